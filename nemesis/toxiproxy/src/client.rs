//! A client for the Toxiproxy HTTP API. It works with both this crate's server and upstream Toxiproxy.
//!
//! It uses plain HTTP, never retries a request, and gives up after [`TIMEOUT`].

use std::collections::BTreeMap;
use std::error::Error as StdError;
use std::fmt::Write as _;
use std::pin::Pin;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::client::conn::http1::handshake;
use hyper::header::{CONTENT_TYPE, HOST, USER_AGENT};
use hyper::{Method, Request, StatusCode, Uri};
use hyper_util::rt::TokioIo;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_util::task::AbortOnDropHandle;

use crate::types::{Proxy, Toxic};

/// The request timeout. It exceeds the 25 seconds after which a server reports its own timeout.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(30);

/// The largest reply that is read, in bytes.
const MAX_REPLY: usize = 16 * 1024 * 1024;

/// The maximum number of characters that an error quotes from a non-JSON response.
const MAX_QUOTE: usize = 200;

/// The `User-Agent` header. It must not look like a browser's, because Toxiproxy servers reject browsers.
const AGENT: &str = concat!("harness/", env!("CARGO_PKG_VERSION"));

/// Why a request failed.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Error {
    /// The address is not a valid plain HTTP server address.
    #[error("`{url}` is not the address of a Toxiproxy server, such as http://127.0.0.1:8474")]
    Address {
        /// The address.
        url: String,
    },
    /// The server is unreachable, or the connection failed. The request may still have been executed.
    #[error("no Toxiproxy server responds at {url}: {cause}")]
    NoResponse {
        /// The server.
        url: String,
        /// The underlying error.
        cause: String,
    },
    /// The server rejected the request.
    #[error("the Toxiproxy server at {url} rejected {request}: {message} (status {status})")]
    Rejected {
        /// The server.
        url: String,
        /// The method and the path.
        request: String,
        /// The HTTP status code.
        status: u16,
        /// The server's message.
        message: String,
    },
    /// The response is not from a Toxiproxy server, or the server's API is incompatible.
    #[error("{url} sent an invalid response to {request}: {cause}")]
    InvalidResponse {
        /// The server.
        url: String,
        /// The method and the path.
        request: String,
        /// The reason that the response is invalid.
        cause: String,
    },
}

/// Changes to a proxy. Fields that are `None` stay unchanged.
#[derive(Clone, Default, Debug, Serialize)]
pub(crate) struct ProxyUpdate {
    /// Whether the proxy is enabled. Disabling it closes all its connections.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) enabled: Option<bool>,
    /// The address to listen on.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) listen: Option<String>,
    /// The address to forward connections to.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) upstream: Option<String>,
}

/// An HTTP client for one Toxiproxy server.
#[derive(Clone, Debug)]
pub struct Client {
    url: String,
    /// The host and the port.
    address: String,
}

impl Client {
    /// Creates a client for the server at an address such as `http://127.0.0.1:8474`. The `http://` is
    /// optional. Doesn't connect yet.
    pub fn new(address: &str) -> Result<Client, Error> {
        let url = if address.contains("://") { address.to_owned() } else { format!("http://{address}") };
        let url = url.trim_end_matches('/').to_owned();
        let is_plain =
            |uri: &Uri| uri.scheme_str() == Some("http") && uri.path() == "/" && uri.query().is_none();
        match url.parse().ok().filter(is_plain).as_ref().and_then(Uri::authority) {
            Some(server) => {
                let address = format!("{}:{}", server.host(), server.port_u16().unwrap_or(80));
                Ok(Client { url, address })
            }
            None => Err(Error::Address { url: address.to_owned() }),
        }
    }

    /// The address of the server.
    pub fn url(&self) -> &str {
        &self.url
    }

    /// The version of the server.
    pub async fn version(&self) -> Result<String, Error> {
        #[derive(Deserialize)]
        struct Version {
            version: String,
        }
        self.get(&["version"]).await.map(|Version { version }| version)
    }

    /// All proxies, by name.
    pub async fn proxies(&self) -> Result<BTreeMap<String, Proxy>, Error> {
        self.get(&["proxies"]).await
    }

    /// Returns the proxy with this name.
    pub async fn proxy(&self, name: &str) -> Result<Proxy, Error> {
        self.get(&["proxies", name]).await
    }

    /// Creates a proxy, ignoring its toxics. If it listens on port 0, the result contains the assigned port.
    pub async fn create(&self, proxy: &Proxy) -> Result<Proxy, Error> {
        let Proxy { name, listen, upstream, enabled, .. } = proxy;
        let body = json!({ "name": name, "listen": listen, "upstream": upstream, "enabled": enabled });
        self.post(&["proxies"], &body).await
    }

    /// Changes a proxy.
    pub(crate) async fn update(&self, name: &str, update: &ProxyUpdate) -> Result<Proxy, Error> {
        self.post(&["proxies", name], update).await
    }

    /// Enables or disables a proxy.
    pub async fn enable(&self, name: &str, enabled: bool) -> Result<Proxy, Error> {
        self.update(name, &ProxyUpdate { enabled: Some(enabled), ..ProxyUpdate::default() }).await
    }

    /// Closes and removes a proxy.
    pub async fn delete(&self, name: &str) -> Result<(), Error> {
        self.send(Method::DELETE, &["proxies", name], None::<&()>).await.map(drop)
    }

    /// Adds a toxic to a proxy.
    pub async fn add_toxic(&self, proxy: &str, toxic: &Toxic) -> Result<Toxic, Error> {
        self.post(&["proxies", proxy, "toxics"], toxic).await
    }

    /// Updates the attributes and toxicity of the toxic with the same name.
    pub async fn update_toxic(&self, proxy: &str, toxic: &Toxic) -> Result<Toxic, Error> {
        self.post(&["proxies", proxy, "toxics", &toxic.name], toxic).await
    }

    /// Removes a toxic.
    pub async fn remove_toxic(&self, proxy: &str, toxic: &str) -> Result<(), Error> {
        self.send(Method::DELETE, &["proxies", proxy, "toxics", toxic], None::<&()>).await.map(drop)
    }

    /// Enables all proxies, and removes all toxics.
    pub async fn reset(&self) -> Result<(), Error> {
        self.send(Method::POST, &["reset"], None::<&()>).await.map(drop)
    }

    async fn get<T: DeserializeOwned>(&self, path: &[&str]) -> Result<T, Error> {
        self.send(Method::GET, path, None::<&()>).await?.read()
    }

    /// Sends a `POST` request. Updates use it too, because servers before 2.6 don't support `PATCH`.
    async fn post<T: DeserializeOwned>(&self, path: &[&str], body: &impl Serialize) -> Result<T, Error> {
        self.send(Method::POST, path, Some(body)).await?.read()
    }

    async fn send(
        &self,
        method: Method,
        path: &[&str],
        body: Option<&impl Serialize>,
    ) -> Result<Reply, Error> {
        let body = body.map_or(Ok(Vec::new()), serde_json::to_vec).unwrap_or_default();
        self.exchange(method, joined(path), body).await
    }

    /// Sends a request. The future is boxed, because an `async fn` is compiled again in each crate that
    /// awaits it.
    fn exchange(
        &self,
        method: Method,
        path: String,
        body: Vec<u8>,
    ) -> Pin<Box<dyn Future<Output = Result<Reply, Error>> + Send + '_>> {
        Box::pin(self.ask(method, path, body))
    }

    async fn ask(&self, method: Method, path: String, body: Vec<u8>) -> Result<Reply, Error> {
        let url = self.url.clone();
        let name = format!("{method} {path}");
        let no_response = |cause: String| Error::NoResponse { url: self.url.clone(), cause };
        let request = Request::builder()
            .method(method)
            .uri(path)
            .header(USER_AGENT, AGENT)
            .header(CONTENT_TYPE, "application/json")
            .header(HOST, &self.address)
            .body(Full::<Bytes>::from(body))
            .map_err(|error| no_response(error.to_string()))?;
        let exchange = async {
            // Use a new connection for each request, because the server could close an idle one just as we
            // reuse it.
            let stream =
                TcpStream::connect(&self.address).await.map_err(|error| no_response(error.to_string()))?;
            let (mut requests, connection) =
                handshake(TokioIo::new(stream)).await.map_err(|error| no_response(cause(&error)))?;
            let _connection = AbortOnDropHandle::new(tokio::spawn(connection));
            let reply = requests.send_request(request).await.map_err(|error| no_response(cause(&error)))?;
            let status = reply.status();
            let body = Limited::new(reply.into_body(), MAX_REPLY);
            let body = body.collect().await.map_err(|error| no_response(cause(&*error)))?.to_bytes();
            Ok((status, body))
        };
        let late = || no_response(format!("it took more than {} s", TIMEOUT.as_secs()));
        let (status, body) = timeout(TIMEOUT, exchange).await.map_err(|_| late())??;
        let reply = Reply { url, request: name, body };
        if status.is_success() { Ok(reply) } else { Err(reply.rejected(status)) }
    }
}

/// A response body, with the server and request to name in errors.
struct Reply {
    url: String,
    request: String,
    body: Bytes,
}

impl Reply {
    fn read<T: DeserializeOwned>(self) -> Result<T, Error> {
        serde_json::from_slice(&self.body).map_err(|error| {
            let is_json = serde_json::from_slice::<IgnoredAny>(&self.body).is_ok();
            let cause = if is_json { error.to_string() } else { format!("`{}` is not JSON", self.quote()) };
            Error::InvalidResponse { url: self.url, request: self.request, cause }
        })
    }

    /// Converts an error response. Upstream Toxiproxy sends most errors as JSON, but some as plain text.
    fn rejected(self, status: StatusCode) -> Error {
        #[derive(Deserialize)]
        struct ErrorBody {
            error: String,
        }
        let message = match serde_json::from_slice(&self.body) {
            Ok(ErrorBody { error }) => error,
            Err(_) if self.body.is_empty() => {
                status.canonical_reason().unwrap_or("no reason given").to_owned()
            }
            Err(_) => self.quote(),
        };
        Error::Rejected { url: self.url, request: self.request, status: status.as_u16(), message }
    }

    fn quote(&self) -> String {
        String::from_utf8_lossy(&self.body).trim().chars().take(MAX_QUOTE).collect()
    }
}

/// Builds a URL path, percent-encoding each segment.
fn joined(names: &[&str]) -> String {
    let mut path = String::new();
    for name in names {
        path.push('/');
        for byte in name.bytes() {
            if byte.is_ascii_alphanumeric() || b"-._~".contains(&byte) {
                path.push(char::from(byte));
            } else {
                let _ = write!(path, "%{byte:02X}");
            }
        }
    }
    path
}

/// Returns the message of the innermost source of `error`, such as `Connection refused` instead of
/// `client error`.
fn cause(error: &(dyn StdError + 'static)) -> String {
    let mut innermost = error;
    while let Some(source) = innermost.source() {
        innermost = source;
    }
    innermost.to_string()
}
