//! Opens outgoing gRPC connections, with or without TLS.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::io;

use futures_util::future::BoxFuture;
use http::uri::Scheme;
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;
use tonic::transport::{Channel, Endpoint, Uri};

use super::stream::{Polled, pending};
use super::{Protocols, Stream, Tls};
use crate::config::detour;
use crate::peers::chain;
use crate::security::PeerCredentials;

/// The address and TLS host name for connecting to another node.
#[derive(Clone, Debug)]
pub(crate) struct Route {
    /// The address to dial: the node's own address, or an override such as a proxy.
    pub(crate) uri: Uri,
    /// The node's own host name. Its certificate must match this name, even behind a proxy.
    pub(super) host: String,
}

impl Route {
    /// Returns the route to the node at `url`, or `None` if the URL is invalid.
    pub(crate) fn to(url: &str, detours: &BTreeMap<String, Uri>) -> Option<Route> {
        let own: Uri = url.parse().ok()?;
        let host = own.host()?.to_owned();
        Some(Route { uri: detour(detours, url).unwrap_or(own), host })
    }

    /// Opens a gRPC connection, after applying `tune` to the endpoint.
    ///
    /// This takes a function pointer and boxes its future to save build time. A generic version would compile
    /// the HTTP/2 client again in each server.
    pub(crate) fn connect(
        &self,
        credentials: &PeerCredentials,
        tune: fn(Endpoint) -> Endpoint,
    ) -> BoxFuture<'static, Result<Channel, String>> {
        // Ignore the URL's scheme, which may be older or newer than the peer's credentials.
        let mut parts = self.uri.clone().into_parts();
        parts.scheme = Some(Scheme::HTTP);
        let uri = Uri::from_parts(parts).unwrap_or_else(|_| self.uri.clone());
        let connecting = connect(tune(Endpoint::from(uri)), self.host.clone(), credentials.tls.clone());
        Box::pin(async { connecting.await.map_err(|error| chain(&*error)) })
    }
}

type Error = Box<dyn std::error::Error + Send + Sync>;

/// Opens a gRPC connection. If `tls` is given, it is used regardless of the URL's scheme, because a cluster
/// that enabled TLS later still has `http://` URLs in its log.
///
/// # Errors
/// The server is unreachable or untrusted, or the URL uses `https` and `tls` is `None`.
pub fn channel(endpoint: Endpoint, tls: Option<&Tls>) -> BoxFuture<'static, Result<Channel, Error>> {
    let host = endpoint.uri().host().unwrap_or_default().to_owned();
    Box::pin(connect(endpoint, host, tls.cloned()))
}

async fn connect(endpoint: Endpoint, host: String, tls: Option<Tls>) -> Result<Channel, Error> {
    let Some(tls) = tls else {
        if endpoint.uri().scheme_str() == Some("https") {
            return Err("the address needs TLS, and no certificates were given".into());
        }
        return Ok(endpoint.connect().await?);
    };
    let connector = tower::service_fn(move |uri: Uri| {
        let host = host.clone();
        let tls = tls.clone();
        async move { handshake(&uri, &host, &tls).await.map(TokioIo::new) }
    });
    Ok(endpoint.connect_with_connector(connector).await?)
}

pub(super) async fn dial(uri: &Uri) -> io::Result<TcpStream> {
    let address = uri.authority().ok_or_else(|| io::Error::other("the address has no host"))?;
    let socket = TcpStream::connect(address.as_str()).await?;
    socket.set_nodelay(true)?;
    Ok(socket)
}

pub(super) async fn handshake(uri: &Uri, host: &str, tls: &Tls) -> io::Result<Stream<TcpStream>> {
    let mut socket = dial(uri).await?;
    let mut session = tls.context().connect(host, Protocols::Http)?;
    poll_fn(|context| pending(session.handshake(&mut Polled(&mut socket, context)))).await?;
    Ok(Stream::new(socket, Some(session)))
}
