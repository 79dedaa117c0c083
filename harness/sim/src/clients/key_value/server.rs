//! Serves watches and expires leases on a simulated node, using the same code as `raft-node`.

use std::collections::VecDeque;
use std::ops::Range;
use std::time::Duration;

use kv::watch::{Notice, StreamId, Watchers};
use kv::{Answer as StoreAnswer, Command, Leadership, LeaseTimers, Query, Store};
use raft::{Mono, Now, StateMachine as _};
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use replica::Replica;
use workload::store::{Answer, Events, Keys, Reply, Revision, Watch};

use super::{Call, key_value, run, write};
use crate::cluster::disk::SimDisk;
use crate::run::settings::SimSettings;
use crate::system::Background;

/// The maximum number of open watch streams.
const STREAMS: usize = 6;
/// The interval between periodic progress notifications.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(100);
/// Simulates a stall between deciding to expire a lease and proposing the expiry. One in `STALL_EVERY`
/// expiries stalls, for `STALL` milliseconds. A stall ends early once another node is leader, because that is
/// when a stale expiry is most dangerous.
const STALL_EVERY: u32 = 2;
const STALL: Range<u64> = 0..4000;

/// An open stream with one watch.
struct Stream {
    id: StreamId,
    keys: Keys,
    /// The revision at which the client resumes.
    next: Revision,
    /// The last periodic progress notification, if the client hasn't read it.
    note: Option<Revision>,
}

#[derive(Default)]
pub(crate) struct Server {
    /// A copy of the node's key-value store, from which watches are served. `work` keeps it up to date.
    store: Store,
    watchers: Watchers,
    /// The open streams, least recently used first.
    streams: VecDeque<Stream>,
    opened: u64,
    next_notes: Mono,
    timers: LeaseTimers,
    /// The pending command that expires leases, and the time to propose it.
    expiry: Option<(Command, Mono)>,
}

impl Background<Store> for Server {
    fn begin(_: SimDisk, _: raft::NodeId, _: u32, _: &SimSettings) -> Server {
        Server::default()
    }

    fn work(&mut self, replica: &Replica<Store, SimDisk>, _: &SimDisk, now: Now) -> Vec<Call> {
        let store = replica.machine();
        if (store.revision(), store.compacted()) != (self.store.revision(), self.store.compacted()) {
            self.store = store.clone();
        }
        self.watchers.advance(store);
        self.watchers.woken().for_each(drop);
        if now.mono >= self.next_notes {
            self.next_notes = now.mono.after(PROGRESS_INTERVAL);
            self.send_progress_notes();
        }
        self.end_leases(replica, now.mono).iter().map(write).collect()
    }

    fn is_settled(&self, replica: &Replica<Store, SimDisk>) -> bool {
        self.store.revision() == replica.machine().revision()
    }

    fn outstanding(&self, replica: &Replica<Store, SimDisk>) -> Option<String> {
        let Ok(StoreAnswer::Leases(leases)) = replica.machine().query(&Query::Leases).result else {
            return None;
        };
        leases.first().map(|lease| format!("lease {} does not expire", lease.0))
    }
}

impl Server {
    /// Returns a command that expires leases, if one is due to be proposed.
    fn end_leases(&mut self, replica: &Replica<Store, SimDisk>, now: Mono) -> Option<Command> {
        let status = replica.status();
        if self.expiry.is_none() {
            let leadership = Leadership { node: status.id, term: status.term, leader: status.leader };
            let command = self.timers.tick(replica.machine(), leadership, now)?;
            // Seed the generator with the virtual time, which varies between calls but is reproducible.
            let mut rng = ChaCha8Rng::seed_from_u64(now.0);
            let stall = if rng.random_ratio(1, STALL_EVERY) { rng.random_range(STALL) } else { 0 };
            self.expiry = Some((command, now.after(Duration::from_millis(stall))));
        }
        let is_deposed = status.leader.is_some_and(|leader| leader != status.id);
        self.expiry.take_if(|(_, due)| *due <= now || is_deposed).map(|(command, _)| command)
    }

    fn send_progress_notes(&mut self) {
        for stream in &mut self.streams {
            if let Some(Notice::Progress(_, revision)) = self.watchers.progress_notes(stream.id).pop() {
                stream.note = Some(Revision(revision.0));
            }
        }
    }

    /// Reads a watch's events up to the next progress notification. Reuses the open stream for these keys and
    /// this revision, or opens a new stream.
    pub(crate) fn watch(&mut self, watch: &Watch) -> Reply {
        let known =
            self.streams.iter().position(|open| open.keys == watch.keys && Some(open.next) == watch.from);
        let mut stream =
            known.and_then(|place| self.streams.remove(place)).unwrap_or_else(|| self.open(watch));
        if watch.requests_progress {
            self.watchers.request_progress(stream.id);
        }
        let mut got = Events { from: stream.next, events: Vec::new(), progress: stream.note.take() };
        let notices =
            if got.progress.is_some() { Vec::new() } else { self.watchers.take(&self.store, stream.id) };
        for notice in notices {
            match notice {
                Notice::Events(_, events, _) => {
                    got.events.extend(events.into_iter().map(|event| key_value(event.kv)));
                }
                Notice::Progress(_, revision) => got.progress = Some(Revision(revision.0)),
                Notice::Compacted(_, oldest) => {
                    // Assert this here, because the history checker allows for automatic compaction, and so
                    // would accept a false compaction notice.
                    assert!(oldest <= self.store.compacted().next(), "a watch skips only compacted events");
                    self.watchers.close(stream.id);
                    return Reply { revision: Revision(oldest.0), answer: Answer::Compacted };
                }
            }
        }
        self.streams.push_back(Stream { next: got.next(), ..stream });
        Reply { revision: got.next(), answer: Answer::Events(got) }
    }

    fn open(&mut self, watch: &Watch) -> Stream {
        if self.streams.len() >= STREAMS
            && let Some(oldest) = self.streams.pop_front()
        {
            self.watchers.close(oldest.id);
        }
        self.opened += 1;
        let id = StreamId(self.opened);
        let start = kv::Revision(watch.from.map_or(0, |from| from.0));
        let mut created = kv::watch::Watch::from_keys(run(watch.keys.clone()), start);
        created.progress = !watch.requests_progress;
        self.watchers.create(&self.store, id, None, created).expect("a group has keys");
        let next = watch.from.unwrap_or(Revision(self.store.revision().next().0));
        Stream { id, keys: watch.keys.clone(), next, note: None }
    }
}
