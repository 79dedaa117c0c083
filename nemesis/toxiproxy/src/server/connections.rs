//! Serves the API's HTTP connections, with limits on their number, header size and duration.

use std::convert::Infallible;
use std::time::Duration;

use axum::Router;
use axum::http::StatusCode;
use axum::response::IntoResponse as _;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::timeout;
use tower::ServiceExt as _;

/// The maximum number of concurrent connections. Additional clients wait.
const MAX_CONNECTIONS: usize = 256;

/// How long a connection may be idle, or take to send the head of a request.
const IDLE_TIMEOUT: Duration = Duration::from_mins(1);

/// How long a request may take, from its head to the reply.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(25);

/// The largest head of a request, in bytes.
const MAX_HEAD: usize = 16 * 1024;

/// The delay after a failed accept. If file descriptors have run out, an immediate retry won't help.
const ACCEPT_RETRY: Duration = Duration::from_millis(20);

/// Serves requests until the future is dropped.
pub(super) async fn serve(listener: TcpListener, routes: Router) {
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            accepted = listener.accept(), if connections.len() < MAX_CONNECTIONS => match accepted {
                Ok((client, _)) => {
                    connections.spawn(answer(client, routes.clone()));
                }
                Err(error) => {
                    tracing::warn!(%error, "a connection to the API could not be accepted");
                    tokio::time::sleep(ACCEPT_RETRY).await;
                }
            },
            Some(_) = connections.join_next() => {}
        }
    }
}

/// Serves the requests on one connection.
async fn answer(client: TcpStream, routes: Router) {
    let service = service_fn(move |request| {
        let reply = routes.clone().oneshot(request);
        async {
            Ok::<_, Infallible>(match timeout(REQUEST_TIMEOUT, reply).await {
                Ok(Ok(reply)) => reply,
                Err(_) => StatusCode::SERVICE_UNAVAILABLE.into_response(),
            })
        }
    });
    let served = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(IDLE_TIMEOUT)
        .max_buf_size(MAX_HEAD)
        .serve_connection(TokioIo::new(client), service)
        .await;
    if let Err(error) = served {
        tracing::debug!(%error, "a connection to the API failed");
    }
}
