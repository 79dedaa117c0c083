//! The ops of an application as HTTP requests, and the values that these can contain.

use std::collections::{BTreeMap, BTreeSet};

use http::{HeaderName, Method};
use regex_lite::Regex;
use serde_json::Value;

/// The name of the op that the table `[login]` describes.
pub const LOGIN: &str = "login";

/// How the ops of a file are sent.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct HttpApi {
    /// The requests of each op, in their order.
    pub ops: BTreeMap<String, Vec<HttpRequest>>,
    /// Whether each client keeps its cookies.
    pub keeps_cookies: bool,
    /// The statuses which say that a login has ended. None if clients do not log in.
    pub login_ends: Option<Vec<u16>>,
    /// The paths to which the service redirects when a login has ended, if the file names them.
    pub login_pages: Option<Vec<String>>,
}

/// One request. Its texts have placeholders.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct HttpRequest {
    /// Such as `POST`.
    pub method: Method,
    /// The path, with the query.
    pub path: String,
    /// The headers for all ops, and then its own.
    pub headers: Vec<HttpHeader>,
    /// What it sends.
    pub body: Option<HttpBody>,
    /// The origin of each placeholder.
    pub placeholders: BTreeMap<String, Origin>,
    /// The placeholders outside of the headers for all ops.
    pub required: BTreeSet<String>,
    /// What is taken from the response, by name.
    pub take: Vec<(String, Take)>,
    /// The statuses that mean `ok`.
    pub ok: Vec<u16>,
    /// The statuses that mean `fail`.
    pub fail: Vec<u16>,
}

/// A header of a request.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct HttpHeader {
    /// Its name.
    pub name: HeaderName,
    /// Its value, with placeholders.
    pub text: String,
}

/// The body of a request.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum HttpBody {
    /// It is sent as JSON.
    Json(Value),
    /// The fields of a form. A list repeats its field.
    Form(Vec<(String, Value)>),
    /// It is sent as it is.
    Text(String),
}

/// Where the value of a placeholder comes from.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Origin {
    /// An argument of the op, or what an earlier request of the op has taken.
    Op,
    /// An option of the file.
    Option,
    /// The environment variable with this name.
    Environment(String),
    /// The client's cookie with this name.
    Cookie(String),
    /// This part of the answer to the client's login.
    Login(Vec<String>),
    /// The client's cookie with this name, after percent-decoding.
    DecodedCookie(String),
}

/// A part of a response.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Take {
    /// The fields and list indexes that lead to it in a JSON body.
    Field(Vec<String>),
    /// A header.
    Header(HeaderName),
    /// What the first group of this expression matches in the body.
    Pattern(Regex),
}

impl HttpApi {
    /// The parts of the answer to the login that end up in `Authorization` and the like.
    pub fn credentials_of_login(&self) -> BTreeSet<&[String]> {
        let mut paths = BTreeSet::new();
        for request in self.ops.values().flatten() {
            let headers = request.headers.iter().filter(|header| header.has_credentials());
            for name in headers.flat_map(HttpHeader::placeholders) {
                if let Some(Origin::Login(path)) = request.placeholders.get(name) {
                    paths.insert(path.as_slice());
                }
            }
        }
        paths
    }

    /// The environment variables that the requests need.
    pub fn variables(&self) -> BTreeSet<&str> {
        let origins = self.ops.values().flatten().flat_map(|request| request.placeholders.values());
        origins
            .filter_map(|origin| match origin {
                Origin::Environment(variable) => Some(variable.as_str()),
                _ => None,
            })
            .collect()
    }
}

impl HttpHeader {
    /// Whether its value lets a client in.
    pub fn has_credentials(&self) -> bool {
        use http::header::{AUTHORIZATION, COOKIE, PROXY_AUTHORIZATION};
        [AUTHORIZATION, COOKIE, PROXY_AUTHORIZATION].contains(&self.name)
    }

    /// The names of its placeholders.
    pub fn placeholders(&self) -> impl Iterator<Item = &str> {
        crate::placeholders::names_in_op(&self.text)
    }
}
