//! A watch whose stream stays open from one op to the next.

use std::time::Duration;

use futures_util::{FutureExt as _, stream};
use tokio::sync::mpsc;
use tokio::time::timeout;
use tonic::transport::Channel;
use tonic::{Status, Streaming};
use wire::etcdserverpb::watch_client::WatchClient;
use wire::etcdserverpb::watch_request::RequestUnion;
use wire::etcdserverpb::{
    RangeRequest, WatchCreateRequest, WatchProgressRequest, WatchRequest, WatchResponse,
};
use workload::store::{Answer, Events, Keys, Reply, Revision, Watch};

use super::messages::{key_value, range_request, revision};

/// How long an op waits for the first message. etcd sends events of the past every 100 ms.
const WAIT: Duration = Duration::from_millis(150);

/// An open stream with one watch.
#[derive(Debug)]
pub(super) struct Stream {
    pub(super) keys: Keys,
    /// The revision at which it goes on.
    pub(super) next: Revision,
    requests: mpsc::Sender<RequestUnion>,
    responses: Streaming<WatchResponse>,
}

fn ended() -> Status {
    Status::unavailable("the stream of the watch has ended")
}

impl Stream {
    pub(super) async fn open(node: Channel, watch: &Watch) -> Result<Stream, Status> {
        let RangeRequest { key, range_end, .. } = range_request(watch.keys.clone());
        let start_revision = watch.from.map_or(0, |from| from.0);
        let (requests, mut queue) = mpsc::channel(1);
        let create = WatchCreateRequest { key, range_end, start_revision, ..WatchCreateRequest::default() };
        requests.try_send(RequestUnion::CreateRequest(create)).map_err(|_| ended())?;
        let sent = stream::poll_fn(move |context| {
            queue
                .poll_recv(context)
                .map(|request| request.map(|request| WatchRequest { request_union: Some(request) }))
        });
        let mut responses = WatchClient::new(node).watch(sent).await?.into_inner();
        let created =
            responses.message().await?.filter(|first| first.created && !first.canceled).ok_or_else(ended)?;
        let next = watch.from.unwrap_or(Revision(revision(created.header.as_ref()).0.saturating_add(1)));
        Ok(Stream { keys: watch.keys.clone(), next, requests, responses })
    }

    /// Takes what has arrived, up to a progress note. Returns itself, unless the watch has ended.
    pub(super) async fn receive(
        mut self,
        requests_progress: bool,
    ) -> Result<(Reply, Option<Stream>), Status> {
        if requests_progress {
            // If the queue is full, a request is under way.
            let _ = self.requests.try_send(RequestUnion::ProgressRequest(WatchProgressRequest {}));
        }
        let mut got = Events { from: self.next, events: Vec::new(), progress: None };
        let mut message = timeout(WAIT, self.responses.message()).await.ok();
        while let Some(response) = message {
            let response = response?.ok_or_else(ended)?;
            if response.compact_revision > 0 && got.events.is_empty() {
                return Ok((
                    Reply { revision: Revision(response.compact_revision), answer: Answer::Compacted },
                    None,
                ));
            } else if response.canceled {
                return Err(ended());
            } else if response.events.is_empty() {
                got.progress = Some(revision(response.header.as_ref()));
                break;
            }
            got.events
                .extend(response.events.into_iter().map(|event| key_value(event.kv.unwrap_or_default())));
            message = self.responses.message().now_or_never();
        }
        self.next = got.next();
        Ok((Reply { revision: self.next, answer: Answer::Events(got) }, Some(self)))
    }
}
