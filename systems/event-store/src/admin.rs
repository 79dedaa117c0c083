//! The transport for admin RPCs, which go from an `event-store` subcommand to a node, or from one node to
//! another.
//!
//! A call is a gRPC method of `events.admin.v1.Admin` whose request and response are JSON, each in a
//! `google.protobuf.BytesValue`. Only this program uses these methods, so they have no `.proto` file and no
//! public types. To stay compatible during an upgrade, add only optional fields to a call.

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::extract::Request;
use axum::http::uri::PathAndQuery;
use axum::routing::post;
use bytes::Bytes;
use events::access::{AuthStore, Caller};
use futures_util::future::BoxFuture;
use futures_util::{FutureExt as _, stream};
use node::Handle;
use prost::Message;
use raft::NodeId;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::time::timeout;
use tonic::{Code, Status};
use tonic_prost::ProstCodec;

use crate::auth::caller;
use crate::client::Channel;

/// The request type of an admin RPC.
pub(crate) trait Call: Serialize + DeserializeOwned + Send + Sync + 'static {
    /// The gRPC method name. It also identifies the call when one node sends it to another.
    const NAME: &'static str;
    /// The time that a subcommand waits for the response.
    const TIMEOUT: Duration = Duration::from_secs(10);
    type Response: Serialize + DeserializeOwned + Send;
}

fn path<C: Call>() -> String {
    format!("/events.admin.v1.Admin/{}", C::NAME)
}

pub(crate) fn encode(value: &impl Serialize) -> Bytes {
    serde_json::to_vec(value).expect("calls consist of strings and numbers").into()
}

fn decode<T: DeserializeOwned>(json: &[u8]) -> Result<T, Status> {
    serde_json::from_slice(json).map_err(|why| Status::invalid_argument(format!("malformed message: {why}")))
}

/// Decodes a call, passes it to its handler, and encodes the response.
pub(crate) async fn execute<C: Call, F>(call: &[u8], handler: impl FnOnce(C) -> F) -> Result<Bytes, Status>
where
    F: Future<Output = Result<C::Response, Status>>,
{
    Ok(encode(&handler(decode(call)?).await?))
}

/// Adds a route for the admin RPC `C` to the client port's router.
pub(crate) fn route<S, C, F>(router: Router, state: &Arc<S>, handler: fn(Arc<S>, Caller, C) -> F) -> Router
where
    S: Send + Sync + 'static,
    C: Call,
    F: Future<Output = Result<C::Response, Status>> + Send + 'static,
{
    grpc_route(router, &path::<C>(), state, move |state, caller, call: Bytes| async move {
        execute(&call, |call| handler(state, caller, call)).await
    })
}

/// Adds a route for a unary gRPC method that isn't part of a generated service.
pub(crate) fn grpc_route<S, Q, R, F>(
    router: Router,
    path: &str,
    state: &Arc<S>,
    handler: impl Fn(Arc<S>, Caller, Q) -> F + Copy + Send + Sync + 'static,
) -> Router
where
    S: Send + Sync + 'static,
    Q: Message + Default + Send + 'static,
    R: Message + Send + 'static,
    F: Future<Output = Result<R, Status>> + Send + 'static,
{
    let state = Arc::clone(state);
    let handler = move |caller, request| handler(Arc::clone(&state), caller, request).boxed();
    boxed_route(router, path, Arc::new(handler))
}

/// A type-erased handler, so that the generic tonic and axum code is compiled once for all JSON calls.
type BoxedHandler<Q, R> = Arc<dyn Fn(Caller, Q) -> BoxFuture<'static, Result<R, Status>> + Send + Sync>;

fn boxed_route<Q, R>(router: Router, path: &str, handler: BoxedHandler<Q, R>) -> Router
where
    Q: Message + Default + Send + 'static,
    R: Message + Send + 'static,
{
    let serve = move |request: Request| async move {
        // Respond with a one-message stream, which looks unary to the client but sends its headers
        // immediately. The client's channel timeout only covers the wait for headers, so a call can run up to
        // its own `Call::TIMEOUT`.
        let method = tower::service_fn(move |request: tonic::Request<Q>| {
            let response = stream::once(handler(caller(&request), request.into_inner()));
            std::future::ready(Ok::<_, Status>(tonic::Response::new(response)))
        });
        let mut grpc = tonic::server::Grpc::new(ProstCodec::<R, Q>::default());
        grpc.server_streaming(method, request).await.map(Body::new)
    };
    router.route(path, post(serve))
}

/// Sends a call from a subcommand to a node.
pub(crate) async fn send<C: Call>(channel: Channel, call: C) -> Result<C::Response, Status> {
    decode(&send_json(channel, path::<C>(), encode(&call), C::TIMEOUT).await?)
}

async fn send_json(channel: Channel, path: String, call: Bytes, limit: Duration) -> Result<Bytes, Status> {
    let path = PathAndQuery::try_from(path).expect("the name of a call is a valid path");
    let mut grpc = tonic::client::Grpc::new(channel);
    let exchange = async {
        grpc.ready().await.map_err(|why| Status::from_error(why.into()))?;
        grpc.unary(tonic::Request::new(call), path, ProstCodec::<Bytes, Bytes>::default()).await
    };
    match timeout(limit, exchange).await {
        Ok(response) => Ok(response.map_err(explain_unimplemented)?.into_inner()),
        Err(_) => Err(Status::deadline_exceeded(format!("the node did not respond within {limit:?}"))),
    }
}

/// Sends a call to another node. There is no timeout, so the caller must apply one.
pub(crate) async fn ask_peer<C: Call>(
    handle: &Handle<AuthStore>,
    peer: NodeId,
    call: &C,
) -> Result<C::Response, Status> {
    let response = handle.ask_peer(peer, C::NAME, encode(call)).await;
    decode(&response.map_err(explain_unimplemented)?)
}

fn explain_unimplemented(status: Status) -> Status {
    if status.code() == Code::Unimplemented {
        return Status::failed_precondition(
            "the node runs an older version that doesn't support this command",
        );
    }
    status
}
