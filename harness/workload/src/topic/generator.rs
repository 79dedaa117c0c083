//! Generates the ops of producers and consumers.
//!
//! At the end of a run, a marker message is sent to each log, and the log is read at each node from the start
//! up to the marker. This distinguishes a lagging replica from a replica that has lost messages.

use std::collections::{BTreeMap, BTreeSet};

use history::{Key, Kind, NodeId, Observation, Process};
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;

use super::op::{Op, Ret};
use crate::generator::{Generator, Next, Now};
use crate::messages::{Message, Offset};

const LOGS: usize = 2;
/// On average, a consumer seeks once in `MOVES` polls. One seek in `RESTARTS` goes to the start of the log,
/// and the others go to a recent offset.
const MOVES: u32 = 30;
const RESTARTS: u32 = 10;
/// The final reads are abandoned after this many nanoseconds without progress.
const PROGRESS_TIMEOUT: u64 = 20_000_000_000;
/// How long a final read waits after an empty poll, in nanoseconds.
const EMPTY_PAUSE: u64 = 100_000_000;

pub(super) struct Clients {
    rng: ChaCha8Rng,
    last_message: i64,
    /// For each log, the first offset of the last poll that returned something.
    recent: [Option<Offset>; LOGS],
    /// The `(process, log)` pairs for which an `assign` has succeeded, so that the process can poll the log.
    assigned: BTreeSet<(Process, usize)>,
    /// The log and the op that each process has in flight.
    open: BTreeMap<Process, (usize, Op)>,
    end: Option<End>,
}

/// The state of the final phase, which sends a marker message to each log and reads up to it at every node.
#[derive(Default)]
struct End {
    nodes: usize,
    markers: [Option<Message>; LOGS],
    /// The read in progress of each process: its log, and when it may poll again.
    reading: BTreeMap<Process, (usize, u64)>,
    /// The `(log, node)` pairs whose final read has reached the log's marker message.
    complete: BTreeSet<(usize, u64)>,
    /// The `(log, node)` pairs for which a final poll succeeded or a final read timed out. Each of these
    /// reads must reach the marker. A node that only rejects reads never appears here.
    begun: BTreeSet<(usize, u64)>,
    last_progress: Option<u64>,
}

impl End {
    fn node_of(&self, process: Process) -> u64 {
        process.0 % self.nodes as u64
    }

    /// Returns a log that still needs a final read at this process's node. The log's marker message must be
    /// acknowledged, and no other process may be reading the log at that node.
    fn unread(&self, process: Process) -> Option<usize> {
        let node = self.node_of(process);
        let is_taken =
            |log| self.reading.iter().any(|(other, (read, _))| *read == log && self.node_of(*other) == node);
        (0..LOGS).find(|log| {
            self.markers[*log].is_some() && !self.complete.contains(&(*log, node)) && !is_taken(*log)
        })
    }

    /// Returns the number of incomplete final reads. Each log needs at least one complete read.
    fn missing(&self) -> usize {
        let unread = (0..LOGS).filter(|log| !self.complete.iter().any(|(read, _)| read == log));
        unread.count().max(self.begun.difference(&self.complete).count())
    }

    fn observe(&mut self, seen: &Observation<Op, Ret>, log: usize, op: Op) {
        if !matches!(op, Op::Send(_)) && matches!(seen.kind, Kind::Ok(Ret::Polled(_)) | Kind::Info(_)) {
            self.begun.insert((log, self.node_of(seen.process)));
        }
        match (&seen.kind, op) {
            (Kind::Ok(_), Op::Send(marker)) => {
                self.markers[log] = Some(marker);
                self.last_progress = Some(seen.time);
            }
            (Kind::Ok(Ret::Polled(records)), _) if records.is_empty() => {
                self.reading.insert(seen.process, (log, seen.time + EMPTY_PAUSE));
            }
            (Kind::Ok(Ret::Polled(records)), _) => {
                self.last_progress = Some(seen.time);
                if records.iter().any(|(_, message)| Some(message) == self.markers[log].as_ref()) {
                    self.complete.insert((log, self.node_of(seen.process)));
                    self.reading.remove(&seen.process);
                }
            }
            (Kind::Ok(_), _) => {}
            _ => drop(self.reading.remove(&seen.process)),
        }
    }
}

impl Clients {
    pub(super) fn new(seed: u64) -> Clients {
        let (assigned, open) = Default::default();
        Clients {
            rng: ChaCha8Rng::seed_from_u64(seed),
            last_message: 0,
            recent: [None; LOGS],
            assigned,
            open,
            end: None,
        }
    }

    fn invoke(&mut self, process: Process, log: usize, op: Op) -> Next<Op> {
        self.open.insert(process, (log, op.clone()));
        Next::Invoke { process, key: Some(Key::new(format!("t{log}"))), op }
    }

    fn send(&mut self, process: Process, log: usize) -> Next<Op> {
        self.last_message += 1;
        self.invoke(process, log, Op::Send(Message::Number(self.last_message)))
    }

    fn next_at_end(&mut self, now: Now<'_>) -> Next<Op> {
        let end = self.end.as_mut().expect("the run has concluded");
        let deadline = *end.last_progress.get_or_insert(now.time) + PROGRESS_TIMEOUT;
        if now.time >= deadline {
            return Next::Done;
        }

        // Continue a read in progress if possible. Otherwise send a missing marker, or else start a new read.
        let mut wake = deadline;
        for process in now.free {
            match end.reading.get(process) {
                Some(&(log, ready_at)) if ready_at <= now.time => {
                    return self.invoke(*process, log, Op::Poll);
                }
                Some(&(_, ready_at)) => wake = wake.min(ready_at),
                None => {}
            }
        }
        let idle: Vec<Process> =
            now.free.iter().copied().filter(|process| !end.reading.contains_key(process)).collect();
        let unmarked = (0..LOGS)
            .find(|log| end.markers[*log].is_none() && !self.open.values().any(|(open, _)| open == log));
        if let Some((log, process)) = unmarked.zip(idle.choose(&mut self.rng)) {
            return self.send(*process, log);
        }
        if let Some((process, log)) = idle.iter().find_map(|process| Some((*process, end.unread(*process)?)))
        {
            end.reading.insert(process, (log, 0));
            return self.invoke(process, log, Op::Assign(None));
        }

        // Finish without waiting for a node that rejects reads. `missing` doesn't count such a node, and its
        // clients start no new read while they back off.
        let is_over = self.open.is_empty() && end.reading.is_empty() && end.missing() == 0;
        if is_over { Next::Done } else { Next::Wait { until: Some(wake) } }
    }
}

impl Generator for Clients {
    type Op = Op;
    type Ret = Ret;

    fn next(&mut self, now: Now<'_>) -> Next<Op> {
        if self.end.is_some() {
            return self.next_at_end(now);
        }
        let Some(&process) = now.free.choose(&mut self.rng) else { return Next::Wait { until: None } };
        let log = self.rng.random_range(0..LOGS);
        if self.rng.random_bool(0.6) {
            return self.send(process, log);
        }
        if self.assigned.contains(&(process, log)) && !self.rng.random_ratio(1, MOVES) {
            return self.invoke(process, log, Op::Poll);
        }
        let from = self.recent[log].filter(|_| !self.rng.random_ratio(1, RESTARTS));
        self.invoke(process, log, Op::Assign(from))
    }

    fn observe(&mut self, seen: &Observation<Op, Ret>) {
        if matches!(seen.kind, Kind::Invoke(_)) {
            return;
        }
        let Some((log, op)) = self.open.remove(&seen.process) else { return };
        match &seen.kind {
            Kind::Ok(Ret::Done) => drop(self.assigned.insert((seen.process, log))),
            Kind::Ok(Ret::Polled(records)) => {
                self.recent[log] = records.first().map(|(offset, _)| *offset).or(self.recent[log]);
            }
            Kind::Info(_) => self.assigned.retain(|(process, _)| *process != seen.process),
            _ => {}
        }
        if let Some(end) = &mut self.end {
            end.observe(seen, log, op);
        }
    }

    fn conclude(&mut self) {
        self.conclude_at(&[NodeId(1)]);
    }

    fn conclude_at(&mut self, nodes: &[NodeId]) {
        self.end = Some(End { nodes: nodes.len(), ..End::default() });
    }

    fn given_up(&self) -> usize {
        self.end.as_ref().map_or(0, |end| end.missing().max(end.reading.len()))
    }
}
