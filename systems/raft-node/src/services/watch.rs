//! etcd's `Watch` service, which exposes [watches](kv::watch) over a gRPC stream.
//!
//! A watch needs read permission for its keys. etcd checks that only when the watch is created. Here it is
//! checked again before events are sent, so a revocation also ends the watches that are already open.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;
use futures_util::stream;
use kv::auth::{Access, Caller};
use kv::watch::{Event, Notice, Watch, WatchId, Watchers};
use kv::{Keys, Revision};
use tokio::time::{Instant, Interval, MissedTickBehavior, interval_at};
use tonic::{Code, Request, Response, Status, Streaming};
use wire::etcdserverpb as pb;
use wire::etcdserverpb::watch_create_request::FilterType;
use wire::etcdserverpb::watch_request::RequestUnion;
use wire::etcdserverpb::watch_server;

use super::{Responses, Services};
use crate::api::Api;
use crate::auth::{self, auth_error};
use crate::mapping;
use crate::rejection::MAX_REQUEST;
use crate::watches::WatchStream;

/// The watch ID for responses that apply to the whole stream.
const WHOLE_STREAM: WatchId = WatchId(-1);

#[tonic::async_trait]
impl watch_server::Watch for Services {
    type WatchStream = Responses<pb::WatchResponse>;

    async fn watch(
        &self,
        request: Request<Streaming<pb::WatchRequest>>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        let (metadata, extensions, requests) = request.into_parts();
        let mut progress = interval_at(Instant::now() + self.progress_every, self.progress_every);
        progress.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let session = Session {
            api: self.api.clone(),
            caller: auth::caller(&extensions),
            readers: BTreeMap::new(),
            watches: self.watch_stream(),
            requests,
            has_requests: true,
            progress,
            fragmented: BTreeSet::new(),
            responses: VecDeque::new(),
        };
        let next = |mut session: Session| async { Ok(Some((session.next().await?, session))) };
        self.respond(&metadata, &extensions, stream::try_unfold(session, next))
    }
}

/// The state of one `Watch` call. The call continues after the client closes its request stream.
struct Session {
    api: Api,
    caller: Caller,
    /// The user and the keys of each watch.
    readers: BTreeMap<WatchId, (Caller, Keys)>,
    watches: WatchStream,
    requests: Streaming<pb::WatchRequest>,
    has_requests: bool,
    progress: Interval,
    /// The watches whose responses may be sent in parts.
    fragmented: BTreeSet<WatchId>,
    /// The unsent responses from the current batch.
    responses: VecDeque<pb::WatchResponse>,
}

impl Session {
    async fn next(&mut self) -> Result<pb::WatchResponse, Status> {
        loop {
            if let Some(response) = self.responses.pop_front() {
                return Ok(response);
            }
            tokio::select! {
                request = self.requests.message(), if self.has_requests => match request? {
                    Some(request) => self.on_request(request).await?,
                    None => self.has_requests = false,
                },
                () = self.watches.due() => {
                    let (mut notices, access) = self.watches.take().await?;
                    if access.is_enabled() {
                        notices.retain(|notice| self.is_still_permitted(notice, &access));
                    }
                    self.send(notices);
                }
                _ = self.progress.tick() => self.send(self.watches.with(Watchers::progress_notes)),
            }
        }
    }

    async fn on_request(&mut self, request: pb::WatchRequest) -> Result<(), Status> {
        match request.request_union {
            Some(RequestUnion::CreateRequest(request)) => self.create(request).await?,
            Some(RequestUnion::CancelRequest(request)) => {
                let id = WatchId(request.watch_id);
                if self.watches.with(|watchers, stream| watchers.cancel(stream, id)) {
                    self.ended(id, Revision(0));
                }
            }
            Some(RequestUnion::ProgressRequest(_)) => self.watches.with(Watchers::request_progress),
            None => {}
        }
        Ok(())
    }

    async fn create(&mut self, request: pb::WatchCreateRequest) -> Result<(), Status> {
        let wants = |filter| !request.filters().any(|other| other == filter);
        // Copy the keys, because a slice would keep the whole request in memory. An empty key becomes a
        // single zero byte, the smallest valid key.
        let key = if request.key.is_empty() { &[0][..] } else { &request.key };
        let watch = Watch {
            keys: Keys::new(Bytes::copy_from_slice(key), Bytes::copy_from_slice(&request.range_end)),
            start: Revision(request.start_revision),
            puts: wants(FilterType::Noput),
            deletions: wants(FilterType::Nodelete),
            previous: request.prev_kv,
            progress: request.progress_notify,
        };
        let keys = watch.keys.clone();
        let caller = &self.caller;
        match self.api.authorize(caller, |access| access.authorize_read(caller, &keys)).await {
            Ok(()) => {}
            // End the whole stream on a transient error. Clients reopen a failed stream, but never retry a
            // rejected watch.
            Err(error) if matches!(error.code(), Code::Unavailable | Code::ResourceExhausted) => {
                return Err(Status::unavailable(error.message()));
            }
            Err(error) => {
                self.responses
                    .push_back(pb::WatchResponse { created: true, ..self.denial(WHOLE_STREAM, &error) });
                return Ok(());
            }
        }
        let reader = self.api.auth().resolve(&self.caller);

        let id = (request.watch_id != 0).then_some(WatchId(request.watch_id));
        let (created, revision) = self.watches.create(id, watch).await?;
        self.readers.extend(created.ok().map(|id| (id, (reader, keys))));
        if request.fragment {
            self.fragmented.extend(created.ok());
        }
        self.responses.push_back(pb::WatchResponse {
            created: true,
            canceled: created.is_err(),
            cancel_reason: created.err().map_or_default(|why| why.to_string()),
            ..self.response(created.unwrap_or(WHOLE_STREAM), revision)
        });
        Ok(())
    }

    /// Checks that the client may still read the events in a notice, and cancels their watch if it may not.
    fn is_still_permitted(&mut self, notice: &Notice, access: &Access) -> bool {
        let Notice::Events(id, ..) = notice else { return true };
        let Some((reader, keys)) = self.readers.get(id) else { return false };
        let Err(error) = access.authorize_read(reader, keys) else { return true };

        self.watches.with(|watchers, stream| watchers.cancel(stream, *id));
        self.readers.remove(id);
        self.fragmented.remove(id);
        self.responses.push_back(self.denial(*id, &auth_error(error)));
        false
    }

    /// The response that cancels a watch for lack of permission. Clients match the reason, so it has etcd's
    /// format.
    fn denial(&self, id: WatchId, error: &Status) -> pb::WatchResponse {
        let cancel_reason = format!("rpc error: code = {:?} desc = {}", error.code(), error.message());
        pb::WatchResponse { canceled: true, cancel_reason, ..self.response(id, self.api.revision()) }
    }

    fn send(&mut self, notices: Vec<Notice>) {
        for notice in notices {
            match notice {
                Notice::Events(id, events, revision) => self.send_events(id, events, revision),
                Notice::Progress(id, revision) => {
                    self.responses.push_back(self.response(id.unwrap_or(WHOLE_STREAM), revision));
                }
                Notice::Compacted(id, oldest) => self.ended(id, oldest),
            }
        }
    }

    fn send_events(&mut self, id: WatchId, events: Vec<Event>, revision: Revision) {
        let limit = if self.fragmented.contains(&id) { MAX_REQUEST } else { usize::MAX };
        let mut events = events.into_iter().peekable();
        while events.peek().is_some() {
            let mut response = self.response(id, revision);
            let mut size = 0;
            while let Some(event) = events.next_if(|event| size == 0 || size + event.size() <= limit) {
                size += event.size();
                response.events.push(mapping::event(event));
            }
            self.responses.push_back(pb::WatchResponse { fragment: events.peek().is_some(), ..response });
        }
    }

    fn ended(&mut self, id: WatchId, compacted: Revision) {
        self.readers.remove(&id);
        self.fragmented.remove(&id);
        let response = self.response(id, self.api.revision());
        self.responses.push_back(pb::WatchResponse {
            canceled: true,
            compact_revision: compacted.0,
            ..response
        });
    }

    fn response(&self, id: WatchId, revision: Revision) -> pb::WatchResponse {
        pb::WatchResponse { header: Some(self.api.header(revision)), watch_id: id.0, ..Default::default() }
    }
}
