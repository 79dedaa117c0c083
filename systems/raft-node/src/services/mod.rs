//! etcd's services, except for `KV`, which is in [`api`](crate::api), and `Cluster`, which all our servers
//! share.

mod auth;
mod election;
mod lease;
mod long_calls;
mod maintenance;
mod watch;

use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream::BoxStream;
use futures_util::{Stream, StreamExt as _};
use kv::LeaseTimers;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use tonic::metadata::MetadataMap;
use tonic::{Code, Extensions, Response, Status};

use crate::api::Api;
use crate::watches::{WatchStream, Watches};
use crate::{leader, probes, rejection};
pub(crate) use long_calls::LongCalls;
pub(crate) use maintenance::VERSION;

/// The responses of a stream.
type Responses<T> = BoxStream<'static, Result<T, Status>>;

/// The state shared by the watch, lease and lock services.
#[derive(Clone)]
pub(crate) struct Services {
    pub(crate) api: Api,
    pub(crate) watches: Arc<Watches>,
    pub(crate) calls: Arc<crate::calls::Calls>,
    pub(crate) timers: Arc<Mutex<LeaseTimers>>,
    /// The maximum election timeout.
    pub(crate) election: Duration,
    /// The interval between watch progress notifications.
    pub(crate) progress_every: Duration,
    /// True if the client port serves the API as JSON too.
    pub(crate) has_gateway: bool,
    /// Cancelled when the server stops.
    pub(crate) closing: CancellationToken,
}

impl Services {
    fn watch_stream(&self) -> WatchStream {
        self.watches.open(self.api.handle().clone())
    }

    /// Repeats an attempt for up to `timeout` while there is no leader, or the node is overloaded. The
    /// attempt must be safe to repeat.
    async fn retry<T, F>(&self, timeout: Duration, attempt: impl Fn() -> F) -> Result<T, Status>
    where
        F: Future<Output = Result<T, Status>>,
    {
        let deadline = Instant::now() + timeout;
        let is_transient =
            |error: &Status| matches!(error.code(), Code::Unavailable | Code::ResourceExhausted);
        loop {
            match attempt().await {
                Err(error) if is_transient(&error) && Instant::now() < deadline => {
                    sleep(self.election / 10).await;
                }
                result => return result,
            }
        }
    }

    /// Waits until the server stops, or loses its leader if `metadata` requires a leader. Returns the call's
    /// error.
    fn interrupted(&self, metadata: &MetadataMap) -> impl Future<Output = Status> + use<> {
        let services = self.clone();
        let needs_leader = leader::is_required(metadata.as_ref());
        async move {
            tokio::select! {
                () = services.closing.cancelled() => rejection::stopped(),
                error = leader::lost(&services.api, services.election), if needs_leader => error,
            }
        }
    }

    /// Streams `responses` until the call is [interrupted](Services::interrupted).
    fn respond<T: Send + 'static>(
        &self,
        metadata: &MetadataMap,
        extensions: &Extensions,
        responses: impl Stream<Item = Result<T, Status>> + Send + 'static,
    ) -> Result<Response<Responses<T>>, Status> {
        let permit = long_calls::admit(extensions)?;
        let mut responses = responses.boxed().take_until(Box::pin(self.interrupted(metadata)));
        let next = move |context: &mut std::task::Context<'_>| {
            let _held_by_the_stream = &permit;
            responses.poll_next_unpin(context).map(|next| next.or_else(|| responses.take_result().map(Err)))
        };
        Ok(Response::new(futures_util::stream::poll_fn(next).boxed()))
    }
}

impl node::Extension for Services {
    fn answer<'a>(&'a self, topic: &'a str, question: Bytes) -> BoxFuture<'a, Result<Bytes, Status>> {
        Box::pin(async move {
            match topic {
                lease::TIME_TO_LIVE => self.answer_time_to_live(question).await,
                _ => Err(Status::unimplemented(format!("raft-node does not support requests about {topic}"))),
            }
        })
    }

    fn page<'a>(&'a self, uri: &'a http::Uri) -> BoxFuture<'a, Option<probes::Page>> {
        if uri.path() == "/metrics" {
            let page = (http::StatusCode::OK, node::MetricsPage::CONTENT_TYPE, crate::metrics::page(self));
            return Box::pin(std::future::ready(Some(page)));
        }
        Box::pin(probes::page(&self.api, uri))
    }
}
