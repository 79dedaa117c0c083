//! What `raft-node` does beside its store, with the same code: it serves watches, and ends leases.

use std::collections::VecDeque;

use kv::watch::{Notice, StreamId, Watchers};
use kv::{Leadership, LeaseTimers, Store};
use raft::Now;
use replica::Replica;
use workload::store::{Answer, Events, Keys, Reply, Revision, Watch};

use super::{Call, key_value, run, write};
use crate::cluster::disk::SimDisk;
use crate::run::settings::Settings;
use crate::system::Background;

/// How many streams stay open.
const STREAMS: usize = 6;

#[derive(Default)]
pub(crate) struct Server {
    /// The store, as of the last step.
    store: Store,
    watchers: Watchers,
    /// The open streams, with their keys and where they go on; the one that was used last at the end.
    streams: VecDeque<(StreamId, Keys, Revision)>,
    opened: u64,
    timers: LeaseTimers,
}

impl Background<Store> for Server {
    fn begin(_: SimDisk, _: raft::NodeId, _: u32, _: &Settings) -> Server {
        Server::default()
    }

    fn work(&mut self, replica: &Replica<Store, SimDisk>, _: &SimDisk, now: Now) -> Vec<Call> {
        let (store, status) = (replica.machine(), replica.status());
        if (store.revision(), store.compacted()) != (self.store.revision(), self.store.compacted()) {
            self.store = store.clone();
        }
        self.watchers.advance(store);
        self.watchers.woken().for_each(drop);
        let leadership = Leadership { node: status.id, term: status.term, leader: status.leader };
        self.timers.tick(store, leadership, now.mono).iter().map(write).collect()
    }

    fn is_settled(&self, replica: &Replica<Store, SimDisk>) -> bool {
        self.store.revision() == replica.machine().revision()
    }
}

impl Server {
    /// What a client receives from the stream that is at this revision, or from a new one.
    pub(crate) fn watch(&mut self, watch: Watch) -> Reply {
        let known =
            self.streams.iter().position(|(_, keys, next)| *keys == watch.keys && Some(*next) == watch.from);
        let from = watch.from.unwrap_or(Revision(self.store.revision().next().0));
        let stream = known
            .and_then(|place| self.streams.remove(place))
            .map_or_else(|| self.open(&watch), |known| known.0);
        if watch.requests_progress {
            self.watchers.request_progress(stream);
        }
        let mut got = Events { from, events: Vec::new(), progress: None };
        for notice in self.watchers.take(&self.store, stream) {
            match notice {
                Notice::Events(_, events, _) => {
                    got.events.extend(events.into_iter().map(|event| key_value(event.kv)));
                }
                Notice::Progress(_, revision) => got.progress = Some(Revision(revision.0)),
                Notice::Compacted(_, oldest) => {
                    self.watchers.close(stream);
                    return Reply { revision: Revision(oldest.0), answer: Answer::Compacted };
                }
            }
        }
        self.streams.push_back((stream, watch.keys, got.next()));
        Reply { revision: got.next(), answer: Answer::Events(got) }
    }

    fn open(&mut self, watch: &Watch) -> StreamId {
        if self.streams.len() >= STREAMS
            && let Some((oldest, ..)) = self.streams.pop_front()
        {
            self.watchers.close(oldest);
        }
        self.opened += 1;
        let start = kv::Revision(watch.from.map_or(0, |from| from.0));
        let (stream, watch) = (StreamId(self.opened), kv::watch::Watch::of(run(watch.keys.clone()), start));
        self.watchers.create(&self.store, stream, None, watch).expect("a group has keys");
        stream
    }
}
