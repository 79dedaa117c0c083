//! Serves gRPC on a listener.
//!
//! Nothing here is generic, and futures are boxed. Otherwise the whole HTTP/2 library would be compiled again
//! in each server.

use std::io;
use std::pin::Pin;
use std::time::Duration;

use futures_util::Stream;
use futures_util::future::BoxFuture;
use tokio_util::sync::CancellationToken;
use tonic::body::Body;
use tonic::service::Routes;
use tonic::transport::Server;
use tower::util::MapRequestLayer;

use crate::accept::{Accepted, ConnectionInfo};
use crate::unserved::Names;

/// A client that sends nothing for this long is pinged, and must answer within the same time.
const KEEPALIVE: Duration = Duration::from_secs(10);

/// A stream of incoming connections.
pub type Connections = Pin<Box<dyn Stream<Item = io::Result<Accepted>> + Send>>;

/// The HTTP settings of a listener.
#[derive(Clone, Copy, Debug)]
pub struct Http {
    /// The server's name in errors about unknown methods.
    pub name: &'static str,
    /// Whether clients may also speak HTTP/1.
    pub accepts_http1: bool,
    /// The HTTP/2 flow-control window in bytes, or `None` for the library's default.
    pub window: Option<u32>,
}

impl Http {
    /// Serves these connections until `stop` is cancelled and all requests have been answered.
    pub fn serve(
        self,
        routes: Routes,
        connections: Connections,
        stop: CancellationToken,
    ) -> BoxFuture<'static, Result<(), tonic::transport::Error>> {
        let server = Server::builder()
            .accept_http1(self.accepts_http1)
            .initial_stream_window_size(self.window)
            .initial_connection_window_size(self.window)
            .http2_keepalive_interval(Some(KEEPALIVE))
            .http2_keepalive_timeout(Some(KEEPALIVE))
            .layer(MapRequestLayer::new(add_addresses))
            .layer(Names(self.name))
            .add_routes(routes);
        Box::pin(server.serve_with_incoming_shutdown(connections, stop.cancelled_owned()))
    }
}

/// Attaches the connection's addresses in the form that `tonic::Request::remote_addr` looks for.
fn add_addresses(mut request: http::Request<Body>) -> http::Request<Body> {
    if let Some(connection) = request.extensions().get::<ConnectionInfo>() {
        let addresses = connection.tcp.clone();
        request.extensions_mut().insert(addresses);
    }
    request
}
