//! Reads the credentials of a request. A token or a password takes precedence over a client certificate.

use std::net::IpAddr;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use http::Extensions;
use http::header::AUTHORIZATION;
use kv::auth::{Caller, TokenDigest};
use node::Accepted;
use sha2::{Digest as _, Sha256};
use tonic::transport::server::Connected as _;

use crate::outgoing::Unsent;

/// The header in which etcd's gRPC clients send their token.
const TOKEN: &str = "token";

/// The identity of a connected client, as far as the connection reveals it.
#[derive(Debug, Default)]
pub(crate) struct Client {
    pub(crate) address: Option<IpAddr>,
    /// The common name in the client's certificate, if certificates are used to identify users.
    certificate_user: Option<Arc<str>>,
}

impl Client {
    pub(crate) fn new(connection: &Accepted, certificates_name_users: bool) -> Client {
        let address = connection.connect_info().remote_addr().map(|address| address.ip());
        let name = if certificates_name_users { connection.common_name() } else { None };
        Client { address, certificate_user: name.filter(|name| !name.is_empty()).map(Arc::from) }
    }
}

/// Marks a request from the JSON gateway. As in etcd, its client certificate doesn't identify a user.
#[derive(Clone, Copy)]
pub(crate) struct ViaGateway;

/// The credentials of a request. This type has no `Debug`, so that a password can't be logged by accident.
pub(super) enum Credentials {
    /// A token, a client certificate, or nothing.
    Caller(Caller),
    /// HTTP Basic credentials, which haven't been verified.
    Basic { user: String, password: String },
}

impl Credentials {
    pub(super) fn from_request<B>(request: &http::Request<B>) -> Credentials {
        let headers = request.headers();
        let Some(header) = headers.get(TOKEN).or_else(|| headers.get(AUTHORIZATION)) else {
            let user = certificate_user(request.extensions());
            return Credentials::Caller(user.map_or(Caller::Anonymous, Caller::User));
        };
        let header = header.as_bytes();
        if let Some(basic) = parse_basic(header) {
            return basic;
        }
        let token = header.strip_prefix(b"Bearer ").unwrap_or(header);
        Credentials::Caller(Caller::Token(digest(token)))
    }
}

fn certificate_user(extensions: &Extensions) -> Option<Arc<str>> {
    let user = extensions.get::<Arc<Unsent>>()?.client.certificate_user.as_ref()?;
    extensions.get::<ViaGateway>().is_none().then(|| Arc::clone(user))
}

fn parse_basic(header: &[u8]) -> Option<Credentials> {
    let decoded = STANDARD.decode(header.strip_prefix(b"Basic ")?).ok()?;
    let (user, password) = str::from_utf8(&decoded).ok()?.split_once(':')?;
    Some(Credentials::Basic { user: user.to_owned(), password: password.to_owned() })
}

/// Returns the caller that the `Gate` middleware has attached to a request, or `Anonymous` if there is none.
pub(crate) fn caller(extensions: &Extensions) -> Caller {
    extensions.get::<Caller>().cloned().unwrap_or(Caller::Anonymous)
}

/// Generates a token for a client, and the digest that the cluster stores.
pub(crate) fn new_token() -> (String, TokenDigest) {
    let token = URL_SAFE_NO_PAD.encode(rand::random::<[u8; 24]>());
    let digest = digest(token.as_bytes());
    (token, digest)
}

/// Hashes a token with truncated SHA-256. A token is long and random, so unlike a password it needs neither a
/// salt nor a slow hash.
fn digest(token: &[u8]) -> TokenDigest {
    *Sha256::digest(token).first_chunk().expect("SHA-256 is longer than a token digest")
}
