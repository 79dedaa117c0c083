//! Simulated clients for randomized tests, and the checks on the responses that they receive.
//!
//! Each write appends a unique line to the state machine, a journal. This makes the history easy to check:
//!
//! - All nodes have the same lines in the same order, without duplicates.
//! - Acknowledged writes are never lost, and failed writes never appear.
//! - Once any client has seen a line, all later reads include it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use raft::{NodeId, RequestId, SessionId};
use replica::{CallId, Config, Unknown};
use wal::MemoryDisk;

use crate::cluster::{Cluster, NODES, Outcome, numbers};

pub(crate) struct Clients {
    pub(crate) cluster: Cluster,
    /// The clients that assign their own request IDs. For all other writes, the node assigns the ID.
    sessions: [Session; 3],
    lines: u64,
    /// The calls that are still waiting for an outcome.
    open: BTreeMap<CallId, PendingCall>,
    done: BTreeSet<CallId>,
    /// The lines that every node's journal must have, in order. The first node to reach a position determines
    /// its line.
    expected: Vec<Bytes>,
    /// For each node, the number of journal lines that have been checked against `expected`.
    compared: BTreeMap<NodeId, usize>,
    /// The acknowledged lines, with their positions, counted from 1.
    acknowledged: BTreeMap<Bytes, usize>,
    /// For each line, the number of attempts to write it that haven't been reported as failed. If the count
    /// is 0, the line must never be applied.
    pending: BTreeMap<Bytes, usize>,
    /// The length of the longest journal that any client has seen.
    known: usize,
}

/// A client with a session, which can retry a request under the same ID.
#[derive(Default)]
struct Session {
    /// The number of sessions that this client had before.
    earlier: u64,
    seq: u64,
    line: String,
    is_waiting: bool,
}

/// A pending call. `known` is the length of the longest journal that any client had seen when the call
/// started.
struct PendingCall {
    node: NodeId,
    /// The line to write; `None` for a read.
    line: Option<Bytes>,
    /// The client's index, if the request has a client-assigned ID and may be a retry.
    client: Option<usize>,
    known: usize,
}

impl Clients {
    pub(crate) fn new(mut config: Config) -> Clients {
        // Use larger segments than the other tests. Creating a segment takes several disk operations, which
        // would use up steps that the run could spend on calls.
        (config.log.segment_size, config.log.zeros_ahead) = (2048, 256);
        Clients {
            cluster: Cluster::with(config),
            sessions: Default::default(),
            lines: 0,
            open: BTreeMap::new(),
            done: BTreeSet::new(),
            expected: Vec::new(),
            compared: NODES.map(|id| (id, 0)).into(),
            acknowledged: BTreeMap::new(),
            pending: BTreeMap::new(),
            known: 0,
        }
    }

    /// Executes one action, such as a message delivery, client call or crash, and checks the results. The
    /// random `number` selects the action.
    pub(crate) fn step(&mut self, number: u64) {
        let [a, b, c, d, ..] = number.to_be_bytes();
        let (any, one, other) = (usize::from(u16::from_be_bytes([a, b])), usize::from(c), usize::from(d));
        let (node, peer) = (NODES[one % 3], NODES[other % 3]);
        let cluster = &mut self.cluster;
        match number % 134 {
            // Usually deliver the oldest message, so that the cluster makes progress.
            0..45 => _ = cluster.deliver(0),
            45..60 => _ = cluster.deliver(any % cluster.mail.len().max(1)),
            60..62 => _ = cluster.mail.remove(any % cluster.mail.len().max(1)),
            // Duplicate a message that was sent earlier.
            62..67 => cluster.mail.extend(cluster.sent.get(any % cluster.sent.len().max(1)).cloned()),
            67..97 => _ = cluster.run_disk(node),
            97..109 => cluster.expire_next(node),
            109..115 => _ = self.write(node),
            115..123 => self.write_in_session(one % 3, peer),
            123..127 => _ = self.read(node),
            127 => self.restart(node, |disk| cut_power(disk, number >> 8)),
            128 => self.restart(node, MemoryDisk::kill),
            129 => _ = cluster.cut.insert((node, peer)),
            130 => cluster.cut.clear(),
            _ => {
                if !cluster.end_batch(node) {
                    cluster.begin_batch(node);
                }
            }
        }
        self.check();
    }

    /// Heals all faults, and advances time until every node serves requests again. Panics if that takes more
    /// than 16 simulated seconds.
    pub(crate) fn run_until_served(&mut self) {
        self.cluster.cut.clear();
        for id in NODES {
            self.cluster.end_batch(id);
        }
        for _ in 0..8 {
            self.run(1);
            let calls = NODES.map(|id| [self.write(id), self.read(id)]);
            self.run(1);
            if calls.as_flattened().iter().all(|call| self.done.contains(call)) {
                // Run past the 5-second call timeout, so that every earlier call must have an outcome.
                self.run(6);
                assert!(self.open.is_empty(), "{} calls have no outcome", self.open.len());
                // Forget old messages, so that later duplicates are mostly recent.
                self.cluster.sent.clear();
                return;
            }
        }
        panic!("a node does not serve, although all faults have been healed");
    }

    pub(crate) fn run(&mut self, seconds: u64) {
        let end = self.cluster.now.mono.after(Duration::from_secs(seconds));
        // Check after each timer, because installing a snapshot could hide a wrongly applied line.
        while self.cluster.run_timer(end) {
            self.check();
        }
        self.check();
    }

    pub(crate) fn write(&mut self, id: NodeId) -> CallId {
        self.lines += 1;
        let line = self.lines.to_string();
        let call = self.cluster.write(id, &line);
        self.add_call(call, id, Some(line), None)
    }

    /// Sends a write from a client with a session. Retries the client's last request if it is still pending.
    fn write_in_session(&mut self, client: usize, id: NodeId) {
        let session = &mut self.sessions[client];
        if !session.is_waiting {
            self.lines += 1;
            session.seq += 1;
            session.line = self.lines.to_string();
            session.is_waiting = true;
        }
        let name = SessionId(session.earlier * 10 + client as u64 + 1);
        let request = RequestId { session: name, seq: session.seq };
        let call = self.cluster.write_as(id, request, &session.line);
        let line = Some(session.line.clone());
        self.add_call(call, id, line, Some(client));
    }

    fn read(&mut self, id: NodeId) -> CallId {
        let call = self.cluster.read(id);
        self.add_call(call, id, None, None)
    }

    fn add_call(
        &mut self,
        call: CallId,
        node: NodeId,
        line: Option<String>,
        client: Option<usize>,
    ) -> CallId {
        let line = line.map(Bytes::from);
        if let Some(line) = &line {
            *self.pending.entry(line.clone()).or_default() += 1;
        }
        self.open.insert(call, PendingCall { node, line, client, known: self.known });
        call
    }

    /// Restarts a node. `stop` simulates the crash's effect on its disk.
    pub(crate) fn restart(&mut self, id: NodeId, stop: impl FnOnce(&MemoryDisk)) {
        stop(&self.cluster.disks[&id]);
        self.open.retain(|_, asked| asked.node != id);
        self.compared.insert(id, 0);
        self.cluster.start(id);
    }

    // --- checks -------------------------------------------------------------------------------

    fn check(&mut self) {
        if let Some((id, why)) = self.cluster.halts.first() {
            panic!("{id} halts: {why}");
        }
        for id in NODES {
            self.compare(id);
        }
        for (call, outcome) in std::mem::take(&mut self.cluster.outcomes) {
            let asked = self.open.remove(&call).expect("a call is answered once");
            self.check_outcome(&asked, &outcome);
            if matches!(outcome, Outcome::Done(_)) {
                self.done.insert(call);
            }
            if let Some(client) = asked.client
                && asked.line.is_some_and(|line| line == self.sessions[client].line)
            {
                self.sessions[client].on_outcome(call, &outcome);
            }
        }
    }

    /// Checks that all nodes execute the same lines in the same order, each once.
    fn compare(&mut self, id: NodeId) {
        let lines = self.cluster.journal(id);
        for (place, line) in lines.iter().enumerate().skip(self.compared[&id]) {
            if let Some(expected) = self.expected.get(place) {
                assert_eq!(line, expected, "{id} has a different line at position {}", place + 1);
            } else {
                assert!(!self.expected.contains(line), "line {line:?} is executed twice");
                assert_ne!(self.pending[line], 0, "line {line:?} is executed, but was reported as failed");
                self.expected.push(line.clone());
            }
        }
        self.compared.insert(id, lines.len());
    }

    fn check_outcome(&mut self, asked: &PendingCall, outcome: &Outcome) {
        match (outcome, &asked.line) {
            (Outcome::Done(lines), None) => {
                let (seen, known) = (lines.len(), asked.known);
                assert!(seen >= known, "a read sees {seen} of {known} known lines");
                self.known = self.known.max(seen);
            }
            (Outcome::Done(lines), Some(line)) => {
                let place = lines.len();
                let found = self.expected.get(place - 1);
                assert_eq!(found, Some(line), "a line is not at its acknowledged position {place}");
                let first = *self.acknowledged.entry(line.clone()).or_insert(place);
                assert_eq!(first, place, "a repeated request is answered as the first time");
                assert!(
                    asked.client.is_some() || place > asked.known,
                    "a write was put before lines that were already known"
                );
                self.known = self.known.max(place);
            }
            (Outcome::Failed(_), Some(line)) => {
                let pending = self.pending.get_mut(line).unwrap();
                *pending -= 1;
                let may_be_executed = *pending > 0 || !self.expected.contains(line);
                assert!(may_be_executed, "line {line:?} was executed, but is reported as failed");
            }
            (Outcome::Unknown(_), Some(_)) | (Outcome::Failed(_), None) => {}
            (Outcome::Unknown(_), None) => panic!("a read is never unknown"),
            (Outcome::Leads(_) | Outcome::Members(_), _) => panic!("unexpected outcome"),
        }
    }

    /// Checks that all nodes have all acknowledged lines.
    pub(crate) fn check_acknowledged(&self) {
        for id in NODES {
            for (line, place) in &self.acknowledged {
                let found = self.cluster.journal(id).get(place - 1);
                assert_eq!(found, Some(line), "{id} lost line {line:?} at position {place}");
            }
        }
    }
}

impl Session {
    /// Decides from a call's outcome whether the client retries, sends its next request or opens a new
    /// session.
    fn on_outcome(&mut self, call: CallId, outcome: &Outcome) {
        match outcome {
            Outcome::Done(_) => self.is_waiting = false,
            Outcome::Unknown(Unknown::Forgotten) => {
                *self = Session { earlier: self.earlier + 1, ..Session::default() };
            }
            // Sometimes the client gives up, and continues with its next request.
            Outcome::Unknown(_) => self.is_waiting = call.0.is_multiple_of(2),
            Outcome::Failed(_) | Outcome::Leads(_) | Outcome::Members(_) => {}
        }
    }
}

/// Simulates a power failure. `keep` seeds the choice of unsynced data that survives, and 0 keeps nothing.
fn cut_power(disk: &MemoryDisk, keep: u64) {
    let mut random = numbers(keep);
    disk.cut_power(|| keep != 0 && !random().is_multiple_of(4));
}
