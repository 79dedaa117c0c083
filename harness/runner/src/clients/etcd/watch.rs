//! The client side of an etcd watch. Its gRPC stream stays open across ops, and each op collects the next
//! events.

use std::ops::RangeInclusive;
use std::time::Duration;

use bytes::Bytes;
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
use wire::mvccpb;
use workload::store::{Answer, Events, KeyValue, Keys, Reply, Revision, Watch};

use super::messages::{key_value, range_request, revision};
use crate::clients::grpc::RANGE;

/// How long an op waits for the first message. etcd sends historical events every 100 ms.
const WAIT: Duration = Duration::from_millis(150);

/// An open stream with one watch.
#[derive(Debug)]
pub(super) struct Stream {
    pub(super) keys: Keys,
    /// The first revision whose events the stream hasn't returned yet.
    pub(super) next: Revision,
    present: Present,
    requests: mpsc::Sender<RequestUnion>,
    responses: Streaming<WatchResponse>,
}

/// The revisions that were written while a watch without a start revision was being created. Cleared once an
/// event outside this range arrives.
///
/// Since 3.5.22 and 3.6.2, etcd starts the watch before it reads the revision for its first response, so the
/// first events can be at or below that revision. We drop them, because the history records the watch as
/// starting at the next revision. An event from before the request is kept, so that the checker sees it.
#[derive(Debug)]
struct Present(Option<RangeInclusive<Revision>>);

impl Present {
    /// Drops the leading events that were concurrent with the creation of the watch.
    fn admit(&mut self, events: Vec<mvccpb::Event>) -> Vec<KeyValue> {
        let is_concurrent =
            |event: &KeyValue| self.0.as_ref().is_some_and(|span| span.contains(&event.modified));
        let events = events.into_iter().map(|event| key_value(event.kv.unwrap_or_default()));
        let events: Vec<KeyValue> = events.skip_while(is_concurrent).collect();
        if !events.is_empty() {
            self.0 = None;
        }
        events
    }
}

/// Returns this node's latest applied revision plus one.
async fn next_revision(node: &Channel, key: Bytes) -> Result<Revision, Status> {
    let request = RangeRequest { key, serializable: true, count_only: true, ..RangeRequest::default() };
    let applied = revision(RANGE.call(node, request).await?.header.as_ref());
    Ok(Revision(applied.0.saturating_add(1)))
}

fn ended() -> Status {
    Status::unavailable("the watch stream has ended")
}

impl Stream {
    pub(super) async fn open(node: Channel, watch: &Watch) -> Result<Stream, Status> {
        let RangeRequest { key, range_end, .. } = range_request(watch.keys.clone());
        let start_revision = watch.from.map_or(0, |from| from.0);
        let earliest = match watch.from {
            Some(_) => None,
            None => Some(next_revision(&node, key.clone()).await?),
        };
        let (requests, mut queue) = mpsc::channel(1);
        let progress_notify = !watch.requests_progress;
        let create = WatchCreateRequest {
            key,
            range_end,
            start_revision,
            progress_notify,
            ..WatchCreateRequest::default()
        };
        requests.try_send(RequestUnion::CreateRequest(create)).map_err(|_| ended())?;
        let sent = stream::poll_fn(move |context| {
            queue
                .poll_recv(context)
                .map(|request| request.map(|request| WatchRequest { request_union: Some(request) }))
        });
        let mut responses = WatchClient::new(node).watch(sent).await?.into_inner();
        let created =
            responses.message().await?.filter(|first| first.created && !first.canceled).ok_or_else(ended)?;
        let created_at = revision(created.header.as_ref());
        let next = watch.from.unwrap_or(Revision(created_at.0.saturating_add(1)));
        let present = Present(earliest.map(|earliest| earliest..=created_at));
        Ok(Stream { keys: watch.keys.clone(), next, present, requests, responses })
    }

    /// Collects the events that have arrived, up to a progress notification. Also returns the stream, unless
    /// the watch has ended.
    pub(super) async fn receive(
        mut self,
        requests_progress: bool,
    ) -> Result<(Reply, Option<Stream>), Status> {
        if requests_progress {
            // Ask the server for a progress notification. Ignore a full queue, which means that a request is
            // already pending.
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
            got.events.extend(self.present.admit(response.events));
            message = self.responses.message().now_or_never();
        }
        self.next = got.next();
        Ok((Reply { revision: self.next, answer: Answer::Events(got) }, Some(self)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Passes events with these revisions to `admit`, and returns the revisions that it keeps.
    fn admitted(present: &mut Present, revisions: &[i64]) -> Vec<i64> {
        let event = |&mod_revision: &i64| mvccpb::Event {
            kv: Some(mvccpb::KeyValue { mod_revision, ..Default::default() }),
            ..Default::default()
        };
        present.admit(revisions.iter().map(event).collect()).iter().map(|event| event.modified.0).collect()
    }

    #[test]
    fn watch_from_now_drops_only_its_leading_old_events() {
        let created = || Present(Some(Revision(6)..=Revision(7)));
        assert_eq!(admitted(&mut created(), &[5, 6, 8]), [5, 6, 8], "5 was made before the request");
        let mut present = created();
        assert_eq!(admitted(&mut present, &[6]), [0; 0]);
        assert_eq!(admitted(&mut present, &[7, 8, 7]), [8, 7]);
        assert_eq!(admitted(&mut present, &[7]), [7], "the checker must see a repetition");
        assert_eq!(admitted(&mut Present(None), &[7]), [7], "a watch from a revision drops nothing");
    }
}
