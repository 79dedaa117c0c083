//! The HTTP requests for an application's ops, and their placeholders.

use std::collections::{BTreeMap, BTreeSet};

use http::{HeaderName, Method};
use regex_lite::Regex;
use serde_json::Value;

/// The name of the op that the table `[login]` describes.
pub const LOGIN: &str = "login";

/// The HTTP requests and session settings of a system file.
#[derive(Clone, Debug, Default)]
pub struct HttpApi {
    /// The HTTP requests of each op, by op name, in the order in which they are sent.
    pub ops: BTreeMap<String, Vec<HttpRequest>>,
    /// Whether each client keeps its cookies.
    pub keeps_cookies: bool,
    /// The statuses that indicate an expired session. `None` if clients don't log in.
    pub login_ends: Option<Vec<u16>>,
    /// The paths to which the service redirects when a session has expired, if the file lists them.
    pub login_pages: Option<Vec<String>>,
}

/// A request template. Its strings may contain placeholders.
#[derive(Clone, Debug, Default)]
pub struct HttpRequest {
    /// The method, such as `POST`.
    pub method: Method,
    /// The path, with the query.
    pub path: String,
    /// The headers that all ops share, followed by this request's own headers.
    pub headers: Vec<HttpHeader>,
    /// The request body.
    pub body: Option<HttpBody>,
    /// The source of each placeholder's value, by placeholder name.
    pub placeholders: BTreeMap<String, Origin>,
    /// The placeholders that the request itself uses, not counting the shared headers.
    pub required: BTreeSet<String>,
    /// The values to extract from the response, by name.
    pub take: Vec<(String, Take)>,
    /// The HTTP statuses that mean that the request succeeded.
    pub ok: Vec<u16>,
    /// The HTTP statuses that mean that the request definitely had no effect.
    pub fail: Vec<u16>,
}

/// A header of a request.
#[derive(Clone, Debug)]
pub struct HttpHeader {
    /// The header name.
    pub name: HeaderName,
    /// The header value, with placeholders.
    pub text: String,
}

/// The body of a request.
#[derive(Clone, Debug)]
pub enum HttpBody {
    /// A value that is sent as JSON.
    Json(Value),
    /// The fields of a form. If a value is a list, the field is sent once per item.
    Form(Vec<(String, Value)>),
    /// A string that is sent without encoding.
    Text(String),
}

/// Where the value of a placeholder comes from.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Origin {
    /// An argument of the op, or a value extracted from the response to one of its earlier requests.
    Op,
    /// An option that the system file declares.
    Option,
    /// The environment variable with this name.
    Environment(String),
    /// The client's cookie with this name.
    Cookie(String),
    /// The value at this path in the client's login response.
    Login(Vec<String>),
    /// The client's cookie with this name, after percent-decoding.
    DecodedCookie(String),
}

/// A value to extract from a response.
#[derive(Clone, Debug)]
pub enum Take {
    /// A path of field names and list indexes in a JSON body.
    Field(Vec<String>),
    /// The value of the response header with this name.
    Header(HeaderName),
    /// The first capture group of this regular expression, matched against the body.
    Pattern(Regex),
}

impl HttpApi {
    /// Returns the paths in the login response whose values are sent in credential headers such as
    /// `Authorization`.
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
    /// True if this header carries credentials.
    pub fn has_credentials(&self) -> bool {
        use http::header::{AUTHORIZATION, COOKIE, PROXY_AUTHORIZATION};
        [AUTHORIZATION, COOKIE, PROXY_AUTHORIZATION].contains(&self.name)
    }

    /// Returns the names of the placeholders in the header's value.
    pub fn placeholders(&self) -> impl Iterator<Item = &str> {
        crate::placeholders::names_in_op(&self.text)
    }
}
