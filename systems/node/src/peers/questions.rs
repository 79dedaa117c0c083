//! Direct requests ("questions") between servers, for information that is not in the log.
//!
//! A question is a unary gRPC call of `/cluster.peer.v1.Questions/TOPIC`. Request and response are opaque
//! bytes, each in a `google.protobuf.BytesValue`. The call shares the connection of the link, so it takes the
//! same route.

use std::convert::Infallible;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use tonic::body::Body;
use tonic::server::NamedService;
use tonic::transport::Channel;
use tonic::{Request, Response, Status};
use tonic_prost::ProstCodec;
use tower::Service;

use crate::shared::Shared;

/// The topic of a no-op request, which is used to measure round-trip times.
pub(super) const PING: &str = "ping";

/// The gRPC service that passes direct peer requests to the server's [`Extension`](crate::Extension).
#[derive(Clone)]
pub(super) struct Questions(pub(super) Arc<Shared>);

impl NamedService for Questions {
    const NAME: &'static str = "cluster.peer.v1.Questions";
}

impl Service<http::Request<Body>> for Questions {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Self::Response, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let extension = self.0.extension();
        let topic = request.uri().path().rsplit('/').next().unwrap_or_default().to_owned();
        let response = tower::service_fn(move |question: Request<Bytes>| {
            let extension = extension.clone();
            let topic = topic.clone();
            async move {
                if topic == PING {
                    return Ok(Response::new(Bytes::new()));
                }
                let extension = extension.ok_or_else(|| Status::unavailable("the server is not running"))?;
                extension.answer(&topic, question.into_inner()).await.map(Response::new)
            }
        });
        let mut grpc = tonic::server::Grpc::new(ProstCodec::<Bytes, Bytes>::default());
        Box::pin(async move { Ok(grpc.unary(response, request).await) })
    }
}

/// Sends a direct request on `topic` to a peer, and returns the response.
pub(super) async fn ask(channel: Channel, topic: &str, question: Request<Bytes>) -> Result<Bytes, Status> {
    let path = format!("/{}/{topic}", Questions::NAME);
    let path = path.parse().map_err(|_| Status::internal(format!("invalid topic {topic:?}")))?;
    let mut grpc = tonic::client::Grpc::new(channel);
    grpc.ready().await.map_err(|error| Status::unavailable(super::chain(&error)))?;
    Ok(grpc.unary(question, path, ProstCodec::<Bytes, Bytes>::default()).await?.into_inner())
}
