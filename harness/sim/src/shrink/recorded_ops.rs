//! Records the ops of one run and replays them in another.
//!
//! A generator reacts to responses, so one different response changes the later ops. To find out whether a
//! failure needs an op, the other ops must stay the same. A replay therefore issues each op at its recorded
//! time from its recorded client, regardless of responses. A busy client issues its next op as soon as it is
//! idle.
//!
//! Final reads run in order after all faults are healed. Each is attempted up to [`TRIES`] times.

use std::collections::{BTreeSet, VecDeque};
use std::marker::PhantomData;

use history::{Invocation, Key, Kind, Line, Observation, Operation, Process, Unreadable};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use workload::{Generator, Next, Now};

use crate::clients::ops::OpSource;

/// The maximum number of attempts for a final read.
const TRIES: u32 = 20;

/// A recorded op, as in a replay file.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ReplayOp {
    /// The invocation time, in nanoseconds since the start. Serialized as a string such as `"1.5s"`.
    #[serde(with = "crate::durations::nanoseconds")]
    pub time: u64,
    /// The client, counted from 0: process p belongs to client p modulo the concurrency.
    #[serde(rename = "seat")]
    pub client: u64,
    /// The key, if the workload has keys.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<Key>,
    /// The name of the op.
    pub f: String,
    /// The op's argument.
    #[serde(default, skip_serializing_if = "Value::is_null")]
    pub value: Value,
    /// True if the op is a final read, issued after all faults were healed.
    #[serde(default, rename = "last", skip_serializing_if = "std::ops::Not::not")]
    pub is_final_read: bool,
}

impl ReplayOp {
    /// Parses the op into the workload's op type.
    pub(crate) fn read<O: Operation>(&self) -> Result<O, Unreadable> {
        O::read_invocation(&Invocation { f: self.f.clone(), value: self.value.clone() })
    }
}

/// Extracts the ops from a history whose final reads begin at line `concluded`. Keeps only the first final
/// read of each key, because a replay does its own retries.
pub(crate) fn record<O: Operation>(
    lines: &[Line<O, O::Ret>],
    concluded: usize,
    concurrency: usize,
) -> Vec<ReplayOp> {
    let mut finished = BTreeSet::new();
    let ops = lines.iter().enumerate().filter_map(|(index, line)| {
        let Line::Client(Observation { time, process, key, kind: Kind::Invoke(op), .. }) = line else {
            return None;
        };
        let is_final_read = index >= concluded;
        if is_final_read && key.as_ref().is_some_and(|key| !finished.insert(key.clone())) {
            return None;
        }
        let Invocation { f, value } = op.invocation();
        let client = process.0 % concurrency as u64;
        Some(ReplayOp { time: *time, client, key: key.clone(), f, value, is_final_read })
    });
    ops.collect()
}

/// An op that has not been issued yet.
#[derive(Clone, Copy)]
struct Queued {
    /// The position in the recording. If several ops are due, the lowest position goes first.
    place: usize,
    /// The number of earlier attempts.
    tries: u32,
}

/// A generator that issues recorded ops.
pub(crate) struct RecordedOps<O> {
    ops: Vec<ReplayOp>,
    /// The remaining ops of each client.
    clients: Vec<VecDeque<Queued>>,
    /// Each client's op in progress, if any.
    open: Vec<Option<Queued>>,
    concluded: bool,
    given_up: usize,
    types: PhantomData<fn() -> O>,
}

impl<O> RecordedOps<O> {
    /// Creates a generator that replays `ops`. It panics later if [`ReplayOp::read`] can't parse an op.
    pub(crate) fn new(ops: &[ReplayOp], concurrency: usize) -> RecordedOps<O> {
        let (ops, open) = (ops.to_vec(), vec![None; concurrency]);
        RecordedOps {
            clients: queues(&ops, false, concurrency),
            ops,
            open,
            concluded: false,
            given_up: 0,
            types: PhantomData,
        }
    }
}

/// Builds each client's queue, from either the final reads or all other ops.
fn queues(ops: &[ReplayOp], final_reads: bool, concurrency: usize) -> Vec<VecDeque<Queued>> {
    let mut clients = vec![VecDeque::new(); concurrency];
    for (place, op) in ops.iter().enumerate().filter(|(_, op)| op.is_final_read == final_reads) {
        let client = usize::try_from(op.client).unwrap_or_default() % concurrency;
        clients[client].push_back(Queued { place, tries: 0 });
    }
    clients
}

fn client(process: Process, concurrency: usize) -> usize {
    usize::try_from(process.0 % concurrency as u64).expect("there are few clients")
}

impl<O: Operation> Generator for RecordedOps<O> {
    type Op = O;
    type Ret = O::Ret;

    fn next(&mut self, now: Now<'_>) -> Next<O> {
        let mut soonest: Option<u64> = None;
        let mut due: Option<(usize, Process)> = None;
        for process in now.free {
            let Some(Queued { place, .. }) = self.clients[client(*process, self.open.len())].front() else {
                continue;
            };
            let time = self.ops[*place].time;
            if time > now.time && !self.concluded {
                soonest = Some(soonest.map_or(time, |soonest| soonest.min(time)));
            } else if due.is_none_or(|(first, _)| *place < first) {
                due = Some((*place, *process));
            }
        }
        if let Some((place, process)) = due {
            let client = client(process, self.open.len());
            self.open[client] = self.clients[client].pop_front();
            let op = self.ops[place].read().expect("recorded ops are readable");
            return Next::Invoke { process, key: self.ops[place].key.clone(), op };
        }
        let over = self.clients.iter().all(VecDeque::is_empty) && self.open.iter().all(Option::is_none);
        if self.concluded && over { Next::Done } else { Next::Wait { until: soonest } }
    }

    fn observe(&mut self, seen: &Observation<O, O::Ret>) {
        if matches!(seen.kind, Kind::Invoke(_)) {
            return;
        }
        let client = client(seen.process, self.open.len());
        let Some(Queued { place, tries }) = self.open[client].take() else { return };
        if self.concluded && !matches!(seen.kind, Kind::Ok(_)) {
            if tries + 1 < TRIES {
                // Retry with the next client, because this client's node may be permanently down.
                let next = (client + 1) % self.clients.len();
                self.clients[next].push_back(Queued { place, tries: tries + 1 });
            } else {
                self.given_up += 1;
            }
        }
    }

    fn conclude(&mut self) {
        self.concluded = true;
        self.clients = queues(&self.ops, true, self.open.len());
        self.open.fill(None);
    }

    fn given_up(&self) -> usize {
        self.given_up
    }
}

/// A generator for queue workloads. It replays recorded ops, then switches to the workload's own generator to
/// drain the queue.
pub(crate) struct Drained<O: Operation> {
    current: OpSource<O>,
    drain: Option<OpSource<O>>,
}

impl<O: Operation + 'static> Drained<O> {
    pub(crate) fn new(recorded: RecordedOps<O>, drain: OpSource<O>) -> Drained<O> {
        Drained { current: Box::new(recorded), drain: Some(drain) }
    }
}

impl<O: Operation> Generator for Drained<O> {
    type Op = O;
    type Ret = O::Ret;

    fn next(&mut self, now: Now<'_>) -> Next<O> {
        self.current.next(now)
    }

    fn observe(&mut self, seen: &Observation<O, O::Ret>) {
        self.current.observe(seen);
    }

    fn conclude(&mut self) {
        if let Some(drain) = self.drain.take() {
            self.current = drain;
        }
        self.current.conclude();
    }
}
