//! Lets a running server handle its own peer requests, and serve HTTP pages next to `/metrics`.

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::{StatusCode, Uri};
use tonic::Status;

/// Server-specific handlers for peer requests and for HTTP requests on the metrics port. Register them with
/// [`Handle::extend`](crate::Handle::extend).
pub trait Extension: Send + Sync {
    /// Handles a request that another node sent with [`ask_peer`](crate::Handle::ask_peer). An unknown topic
    /// must return `Unimplemented`, as releases without this service do.
    fn answer<'a>(&'a self, topic: &'a str, question: Bytes) -> BoxFuture<'a, Result<Bytes, Status>>;

    /// Handles a `GET` on the metrics port. Returns the status, content type and body, or `None` to let the
    /// node handle the request.
    fn page<'a>(&'a self, uri: &'a Uri) -> BoxFuture<'a, Option<(StatusCode, &'static str, String)>>;
}
