//! Rejects requests that need a leader: those that arrive before this node has caught up with one, and those
//! with the metadata `hasleader: true`.
//!
//! etcd clients set this metadata to detect that their node is partitioned (`clientv3.WithRequireLeader`). It
//! even applies to reads that the node could serve from local state. Streams that set it end when the node
//! loses its leader.

use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::future::{self, Either, Ready};
use replica::Failed;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::Service;

use crate::api::Api;
use crate::rejection;
use crate::services::Services;

/// The gRPC metadata key with which a client requires a leader.
const KEY: &str = "hasleader";
/// The methods whose streams etcd's clients keep open for a long time, and reopen after an error.
const STREAMS: [&str; 3] = ["/Watch", "/LeaseKeepAlive", "/Observe"];

fn is_stream(uri: &http::Uri) -> bool {
    STREAMS.iter().any(|end| uri.path().ends_with(end))
}

/// Waits until this node has caught up with a leader, for up to the maximum election timeout. Then fails with
/// `Unavailable`, so that the client tries another node.
pub(crate) async fn wait_until_caught_up(services: &Services, uri: &http::Uri) -> Result<(), Status> {
    if services.api.handle().has_caught_up() {
        return Ok(());
    }
    let caught_up = tokio::time::timeout(services.election, services.api.handle().caught_up());
    match services.closing.run_until_cancelled(caught_up).await {
        Some(Ok(())) => Ok(()),
        // Report a timeout on a stream, because "no leader" would make the client abandon its watches and
        // leases instead of reopening the stream.
        Some(Err(_)) if is_stream(uri) => Err(rejection::failed(Failed::ReadTimeout)),
        Some(Err(_)) => Err(rejection::failed(Failed::NoLeader)),
        None => Err(rejection::stopped()),
    }
}

/// Whether a request with these headers needs a leader.
pub(crate) fn is_required(headers: &http::HeaderMap) -> bool {
    headers.get(KEY).is_some_and(|value| value == "true")
}

/// Returns a "no leader" error once three consecutive checks, `election` apart, have found no leader.
pub(crate) async fn lost(api: &Api, election: Duration) -> Status {
    let mut misses = 0;
    while misses < 3 {
        tokio::time::sleep(election).await;
        misses = if api.has_leader() { 0 } else { misses + 1 };
    }
    rejection::failed(Failed::NoLeader)
}

/// Middleware that rejects requests that require a leader while there is none.
#[derive(Clone)]
pub(crate) struct Led<S>(pub(crate) S, pub(crate) Arc<Services>);

impl<S> Service<http::Request<Body>> for Led<S>
where
    S: Service<http::Request<Body>, Response = http::Response<Body>>,
{
    type Response = http::Response<Body>;
    type Error = S::Error;
    type Future = Either<S::Future, Ready<Result<http::Response<Body>, S::Error>>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.0.poll_ready(context)
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        // Let a stream wait for the first leader after a start.
        let waits = || !self.1.api.handle().has_caught_up() && is_stream(request.uri());
        if is_required(request.headers()) && !self.1.api.has_leader() && !waits() {
            return Either::Right(future::ready(Ok(rejection::failed(Failed::NoLeader).into_http())));
        }
        Either::Left(self.0.call(request))
    }
}
