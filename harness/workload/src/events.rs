//! Events: clients append events to streams, read streams in both directions, and read all events at the end.
//!
//! Only a few streams are in use at a time, so that clients contend, and each is replaced after a fixed
//! number of ops. If an append's outcome is unknown, another process retries it with the same events, and the
//! store must deduplicate them. Some successful appends are retried too, as if the response had been lost.
//!
//! The final reads fetch all events from each node. They are repeated after all nodes have been killed and
//! restarted.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use checker::Checker;
use checker::events::{ALL, Events as EventsChecker, Expected, Metadata, Op, Ret};
use history::{Key, Kind, NodeId, Observation, Process};
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use crate::generator::{Generator, Next, Now, Workload};
use crate::keys::{Keys, Share, Spread};
use crate::registry::{DataType, Definition};

/// The maximum number of attempts at each node's final read.
const MAX_ATTEMPTS: u32 = 3;

/// The workload for an event store.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Events {
    /// The number of frequently used streams at any time. Together they receive half of the ops.
    pub hot: usize,
    /// The number of rarely used streams at any time. Together they receive half of the ops.
    pub quiet: usize,
    /// The number of ops after which a stream is replaced.
    pub ops_per_stream: u32,
    /// True if clients also subscribe to streams. Each subscription resumes where the client's previous
    /// subscription stopped.
    pub follows: bool,
    /// True if clients also delete streams, set their metadata, and retry appends from before a deletion.
    pub deletes: bool,
}

impl Events {
    /// Returns the variant in which clients also subscribe to streams.
    pub fn subscription() -> Events {
        Events { follows: true, ..Events::default() }
    }
}

impl Default for Events {
    fn default() -> Events {
        Events { hot: 2, quiet: 16, ops_per_stream: 128, follows: false, deletes: false }
    }
}

pub(crate) fn events() -> Definition<Events> {
    let description = "conditional appends with retries, and reads, on rotating streams of an event store; checks \
         linearizability of the whole store, and one order of all events";
    let data_type = DataType {
        help: "Appends to the streams of an event store, and reads of them",
        description: "events are appended to streams, in one global order; initially empty",
    };
    Definition::new("events", description, |_| Events::default()).with_data_type(data_type)
}

pub(crate) fn subscription() -> Definition<Events> {
    let description = "like events, plus subscriptions that resume where they stopped; checks that no event is skipped \
         or repeated";
    Definition::new("subscription", description, |_| Events::subscription()).checked_as("events")
}

impl Workload for Events {
    type Op = Op;
    type Ret = Ret;

    fn generator(&self, seed: u64) -> Box<dyn Generator<Op = Op, Ret = Ret>> {
        let spread = Spread::Halves { hot: self.hot, quiet: self.quiet };
        let share = Share { ops: self.ops_per_stream, unanswered: u32::MAX };
        Box::new(EventOps {
            keys: Keys::new(spread, share),
            rng: ChaCha8Rng::seed_from_u64(seed),
            number: 0,
            last: BTreeMap::new(),
            open: BTreeMap::new(),
            again: VecDeque::new(),
            slots: 0,
            nodes: Vec::new(),
            finish: None,
            given_up: 0,
            follows: self.follows,
            followed: BTreeMap::new(),
            deletes: self.deletes,
            done: BTreeMap::new(),
        })
    }

    fn checkers(&self) -> Vec<Box<dyn Checker<Op, Ret>>> {
        vec![Box::new(EventsChecker)]
    }

    fn outlives_all_nodes(&self) -> bool {
        true
    }
}

struct EventOps {
    keys: Keys,
    rng: ChaCha8Rng,
    /// The ID of the most recently generated event. IDs are unique within a run.
    number: u64,
    /// The latest revision of each stream, according to the results so far.
    last: BTreeMap<Key, Option<u64>>,
    open: BTreeMap<Process, (Key, Op)>,
    /// The appends that are waiting to be retried, each with its stream.
    again: VecDeque<(Key, Op)>,
    /// The number of concurrent processes.
    slots: usize,
    /// The nodes that serve the final reads. Process `p` connects to `nodes[p % nodes.len()]`.
    nodes: Vec<NodeId>,
    finish: Option<Finish>,
    given_up: usize,
    follows: bool,
    /// The position at which each process's latest subscription stopped, per stream and prefix.
    followed: BTreeMap<(Process, Key, Option<Arc<str>>), u64>,
    deletes: bool,
    /// The successful appends to each stream. Tracked only if `deletes` is set.
    done: BTreeMap<Key, Vec<Op>>,
}

/// The progress of the final reads: the nodes that succeeded or ran out of attempts, and the attempts per
/// node.
#[derive(Default)]
struct Finish {
    done: BTreeSet<NodeId>,
    tries: BTreeMap<NodeId, u32>,
}

impl EventOps {
    fn append(&mut self, stream: &Key) -> Op {
        let count = if self.rng.random_bool(0.7) { 1 } else { self.rng.random_range(2..=4) };
        let events: Arc<[u64]> = (self.number + 1..=self.number + count).collect();
        self.number += count;
        let last = self.last.get(stream).copied().flatten();
        let expected = match (self.rng.random_range(0..10), last) {
            (0..4, _) => Expected::Any,
            (4..8, Some(last)) => Expected::Exactly(last),
            (8, Some(last)) => Expected::Exactly(last.saturating_sub(1)),
            (9, Some(_)) => Expected::Exists,
            (_, _) if self.rng.random_bool(0.2) => Expected::Exists,
            (..) => Expected::NoStream,
        };
        Op::Append { expected, events }
    }

    /// Generates an op that deletes the stream or sets its metadata.
    fn change(&mut self, stream: &Key) -> Op {
        self.number += 1;
        let event = self.number;
        let last = self.last.get(stream).copied().flatten();
        if self.rng.random_bool(0.6) {
            let expected =
                last.filter(|_| self.rng.random_bool(0.3)).map_or(Expected::Any, Expected::Exactly);
            return Op::Delete { event, expected, is_final: self.rng.random_bool(0.05) };
        }
        let mut metadata = Metadata::default();
        match self.rng.random_range(0..4) {
            0 => metadata.truncate_before = last,
            1 => metadata.max_age = Some(self.rng.random_range(1..=5)),
            _ => metadata.max_count = Some(self.rng.random_range(1..=8)),
        }
        Op::SetMetadata { event, metadata }
    }

    /// Sometimes queues a retry of an old append, to simulate a duplicate that arrives after a deletion.
    fn repeat_old(&mut self, stream: &Key) {
        let done = self.done.get(stream).map_or(&[][..], Vec::as_slice);
        if !done.is_empty() && self.rng.random_bool(0.5) {
            self.again.push_back((stream.clone(), done[self.rng.random_range(0..done.len())].clone()));
        }
    }

    /// Generates a subscription to `stream` or to all events. It resumes where this process's previous
    /// subscription to the same events stopped.
    fn follow(&mut self, process: Process, stream: Key) -> (Key, Op) {
        let (stream, prefix) = match self.rng.random_range(0..4) {
            0 => (stream, None),
            1 => (Key::new(ALL), Some(Arc::from(format!("k{}", self.rng.random_range(1..10))))),
            _ => (Key::new(ALL), None),
        };
        let after = self.followed.get(&(process, stream.clone(), prefix.clone())).copied();
        (stream, Op::Follow { after, prefix })
    }

    fn node_of(&self, process: Process) -> Option<NodeId> {
        let place = process.0.checked_rem(self.nodes.len() as u64)?;
        self.nodes.get(usize::try_from(place).ok()?).copied()
    }

    /// Reads all events from each remaining node, using any free process that is connected to it.
    fn finish(&mut self, now: Now<'_>) -> Next<Op> {
        let Some(finish) = &self.finish else { return Next::Done };
        let asked: BTreeSet<NodeId> = self.open.keys().filter_map(|process| self.node_of(*process)).collect();
        let is_due = |node: &NodeId| !finish.done.contains(node) && !asked.contains(node);
        let free = now.free.iter().find(|process| self.node_of(**process).is_some_and(|node| is_due(&node)));
        match free {
            Some(process) => {
                Next::Invoke { process: *process, key: Some(Key::new(ALL)), op: Op::Read { last: None } }
            }
            None if self.nodes.iter().all(|node| finish.done.contains(node)) => Next::Done,
            // All clients are idle, and none is connected to an unread node, so stop. This happens if there
            // are fewer clients than nodes.
            None if now.free.len() == self.slots => Next::Done,
            None => Next::Wait { until: None },
        }
    }
}

impl Generator for EventOps {
    type Op = Op;
    type Ret = Ret;

    fn next(&mut self, now: Now<'_>) -> Next<Op> {
        self.slots = self.slots.max(now.free.len() + self.open.len());
        if self.finish.is_some() {
            return self.finish(now);
        }
        if now.free.is_empty() {
            return Next::Wait { until: None };
        }
        let process = now.free[self.rng.random_range(0..now.free.len())];
        if self.rng.random_bool(0.3)
            && let Some((key, op)) = self.again.pop_front()
        {
            return Next::Invoke { process, key: Some(key), op };
        }
        let key = self.keys.draw(&mut self.rng);
        if self.follows && self.rng.random_bool(0.4) {
            let (key, op) = self.follow(process, key);
            return Next::Invoke { process, key: Some(key), op };
        }
        if self.deletes && self.rng.random_bool(0.1) {
            let op = self.change(&key);
            return Next::Invoke { process, key: Some(key), op };
        }
        let op = match self.rng.random_range(0..10) {
            0..3 => Op::Read { last: None },
            3..5 => Op::Read { last: Some(self.rng.random_range(1..=5)) },
            _ => self.append(&key),
        };
        Next::Invoke { process, key: Some(key), op }
    }

    fn observe(&mut self, seen: &Observation<Op, Ret>) {
        if let Kind::Invoke(op) = &seen.kind {
            if let Some(key) = &seen.key {
                self.open.insert(seen.process, (key.clone(), op.clone()));
            }
            return;
        }
        let Some((key, op)) = self.open.remove(&seen.process) else { return };
        let node = self.node_of(seen.process);
        if let Some(finish) = &mut self.finish {
            let Some(node) = node else { return };
            let tries = finish.tries.entry(node).or_default();
            *tries += 1;
            if matches!(seen.kind, Kind::Ok(_)) {
                finish.done.insert(node);
            } else if *tries == MAX_ATTEMPTS {
                finish.done.insert(node);
                self.given_up += 1;
            }
            return;
        }
        let is_append = matches!(op, Op::Append { .. });
        match &seen.kind {
            Kind::Info(_) if is_append => self.again.push_back((key, op)),
            Kind::Ok(ret) => {
                match ret {
                    // Ignore this revision, because it refers to the metadata stream rather than to the
                    // stream `key`.
                    Ret::Appended { .. } if matches!(op, Op::SetMetadata { .. }) => {}
                    Ret::Changed { .. } => self.repeat_old(&key),
                    Ret::Appended { revision, .. } => {
                        let last = self.last.entry(key.clone()).or_default();
                        *last = (*last).max(Some(*revision));
                    }
                    Ret::Refused { last } => drop(self.last.insert(key.clone(), *last)),
                    Ret::Followed { upto, .. } => {
                        if let (Op::Follow { prefix, .. }, Some(upto)) = (&op, upto) {
                            self.followed.insert((seen.process, key.clone(), prefix.clone()), *upto);
                        }
                    }
                    Ret::Events(_) | Ret::Gone => {}
                }
                if self.deletes && is_append && matches!(ret, Ret::Appended { .. }) {
                    self.done.entry(key.clone()).or_default().push(op.clone());
                }
                if is_append && self.rng.random_bool(0.05) {
                    self.again.push_back((key, op));
                }
            }
            _ => {}
        }
    }

    fn conclude(&mut self) {
        self.finish = Some(Finish::default());
    }

    fn conclude_at(&mut self, nodes: &[NodeId]) {
        self.nodes = nodes.to_vec();
        self.conclude();
    }

    fn given_up(&self) -> usize {
        self.given_up
    }
}
