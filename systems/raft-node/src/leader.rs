//! The metadata `hasleader: true`: a node that knows no leader refuses the request.
//!
//! Clients of etcd set it to notice that their node is cut off (`clientv3.WithRequireLeader`). It counts for every call,
//! also for reads that the node could answer from its own state. Streams end when their node has lost its leader.

use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::future::{self, Either, Ready};
use replica::Failed;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::Service;

use crate::api::Api;
use crate::refusal;
use crate::services::Services;

/// The metadata key.
const KEY: &str = "hasleader";
/// The methods that wait for the first leader after a start.
const STREAMS: [&str; 3] = ["/Watch", "/LeaseKeepAlive", "/Observe"];

/// Whether a request with these headers needs a leader.
pub(crate) fn is_required(headers: &http::HeaderMap) -> bool {
    headers.get(KEY).is_some_and(|value| value == "true")
}

/// Waits until the node has had no leader for longer than an `election` takes, and returns the error for that.
pub(crate) async fn lost(api: &Api, election: Duration) -> Status {
    let mut misses = 0;
    while misses < 3 {
        tokio::time::sleep(election).await;
        misses = if api.has_leader() { 0 } else { misses + 1 };
    }
    refusal::failed(Failed::NoLeader)
}

/// Services that refuse requests that need a leader while there is none.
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
        let waits = || {
            !self.1.started.is_cancelled() && STREAMS.iter().any(|end| request.uri().path().ends_with(end))
        };
        if is_required(request.headers()) && !self.1.api.has_leader() && !waits() {
            return Either::Right(future::ready(Ok(refusal::failed(Failed::NoLeader).into_http())));
        }
        Either::Left(self.0.call(request))
    }
}
