//! What a server adds to the ports of its node once it runs: answers to other nodes, and pages beside `/metrics`.

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::{StatusCode, Uri};
use tonic::Status;

/// The part of a server that other nodes and monitors reach through its node: see
/// [`Handle::extend`](crate::Handle::extend).
pub trait Extension: Send + Sync {
    /// Answers a question that the same server on another node has [asked](crate::Handle::ask_peer). An unknown
    /// topic must get the code `Unimplemented`, as it does from releases that answer no questions.
    fn answer<'a>(&'a self, topic: &'a str, question: Bytes) -> BoxFuture<'a, Result<Bytes, Status>>;

    /// The response to a `GET` at the address for metrics: its status, content type and body. `None` leaves the
    /// request to the node.
    fn page<'a>(&'a self, uri: &'a Uri) -> BoxFuture<'a, Option<(StatusCode, &'static str, String)>>;
}
