//! A projection of an event store: clients append transfers between accounts, and query balances that the
//! store computes from them.
//!
//! At the end, each node is queried for every account's balance and for all transfers. The queries are
//! repeated after all nodes have been killed and restarted, which makes them recompute their balances.

use std::collections::{BTreeMap, VecDeque};

use checker::Checker;
use checker::projection::{ALL, Op, Projection, Ret, Transfer};
use history::{Key, Kind, NodeId, Observation, Process};
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use crate::generator::{Generator, Next, Now, Workload};
use crate::registry::{DataType, Definition};

/// The maximum number of attempts for a final query.
const MAX_ATTEMPTS: u32 = 3;

/// A workload of transfers and balances.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Transfers {
    /// The number of accounts.
    pub(crate) accounts: u32,
    /// The number of streams that the transfers are appended to.
    pub(crate) streams: u32,
}

impl Default for Transfers {
    fn default() -> Transfers {
        Transfers { accounts: 8, streams: 4 }
    }
}

pub(crate) fn definition() -> Definition<Transfers> {
    let description = "appends of transfers, and queries of balances that event-store computes from them; checks that \
         each balance is the sum of the transfers up to its position";
    let data_type = DataType {
        help: "Transfers in an event store, and the balances that a projection computes from them",
        description: "each balance is the sum of all transfers up to its position; initially 0",
    };
    Definition::new("projection", description, |_| Transfers::default()).with_data_type(data_type)
}

impl Workload for Transfers {
    type Op = Op;
    type Ret = Ret;

    fn generator(&self, seed: u64) -> Box<dyn Generator<Op = Op, Ret = Ret>> {
        let names =
            |letter: &str, count| (1..=count).map(|number| Key::new(format!("{letter}{number}"))).collect();
        Box::new(TransferOps {
            accounts: names("a", self.accounts),
            streams: names("transfers-", self.streams),
            rng: ChaCha8Rng::seed_from_u64(seed),
            number: 0,
            last: 0,
            nodes: Vec::new(),
            due: BTreeMap::new(),
            open: BTreeMap::new(),
            slots: 0,
            concludes: false,
            given_up: 0,
        })
    }

    fn checkers(&self) -> Vec<Box<dyn Checker<Op, Ret>>> {
        vec![Box::new(Projection)]
    }

    fn outlives_all_nodes(&self) -> bool {
        true
    }
}

/// The key of a final query, and the number of attempts so far.
type Due = (Key, u32);

struct TransferOps {
    accounts: Vec<Key>,
    streams: Vec<Key>,
    rng: ChaCha8Rng,
    /// The event ID of the most recently generated transfer.
    number: u64,
    /// The highest event log position in any response so far.
    last: u64,
    /// The nodes that serve the final queries. Process `p` connects to `nodes[p % nodes.len()]`.
    nodes: Vec<NodeId>,
    /// The remaining final queries for each node, in order.
    due: BTreeMap<NodeId, VecDeque<Due>>,
    /// The processes with an op in flight. The value is `Some` if that op is a final query.
    open: BTreeMap<Process, Option<(NodeId, Due)>>,
    /// The number of concurrent processes.
    slots: usize,
    concludes: bool,
    given_up: usize,
}

impl TransferOps {
    fn node_of(&self, process: Process) -> Option<NodeId> {
        let place = process.0.checked_rem(self.nodes.len() as u64)?;
        self.nodes.get(usize::try_from(place).ok()?).copied()
    }

    fn transfer(&mut self) -> (Key, Op) {
        self.number += 1;
        let from = self.rng.random_range(0..self.accounts.len());
        let to = (from + self.rng.random_range(1..self.accounts.len())) % self.accounts.len();
        let stream = self.streams[self.rng.random_range(0..self.streams.len())].clone();
        let (from, to) = (self.accounts[from].clone(), self.accounts[to].clone());
        (
            stream,
            Op::Transfer(Transfer { event: self.number, from, to, amount: self.rng.random_range(1..=100) }),
        )
    }

    /// Invokes the next final query on a node that has none in flight. The query for all transfers comes
    /// last, so that its result includes every transfer that the balances reflect.
    fn finish(&mut self, now: Now<'_>) -> Next<Op> {
        for &process in now.free {
            let Some(node) = self.node_of(process) else { continue };
            if self.open.values().flatten().any(|(asked, _)| *asked == node) {
                continue;
            }
            if let Some((key, tries)) = self.due.get_mut(&node).and_then(VecDeque::pop_front) {
                self.open.insert(process, Some((node, (key.clone(), tries))));
                let after = Some(self.last).filter(|last| key.as_str() != ALL && *last > 0);
                return Next::Invoke { process, key: Some(key), op: Op::Query { after } };
            }
        }
        let is_done = self.due.values().all(VecDeque::is_empty) && self.open.is_empty();
        // Also stop if every client is idle. Any remaining queries are then for nodes without a client, which
        // happens if there are fewer clients than nodes.
        let is_stuck = now.free.len() == self.slots;
        if is_done || is_stuck { Next::Done } else { Next::Wait { until: None } }
    }
}

impl Generator for TransferOps {
    type Op = Op;
    type Ret = Ret;

    fn next(&mut self, now: Now<'_>) -> Next<Op> {
        self.slots = self.slots.max(now.free.len() + self.open.len());
        if self.concludes {
            return self.finish(now);
        }
        if now.free.is_empty() {
            return Next::Wait { until: None };
        }
        let process = now.free[self.rng.random_range(0..now.free.len())];
        let (key, op) = if self.rng.random_bool(0.5) {
            self.transfer()
        } else {
            let account = self.accounts[self.rng.random_range(0..self.accounts.len())].clone();
            let after = Some(self.last).filter(|last| *last > 0 && self.rng.random_bool(0.3));
            (account, Op::Query { after })
        };
        Next::Invoke { process, key: Some(key), op }
    }

    fn observe(&mut self, seen: &Observation<Op, Ret>) {
        if matches!(seen.kind, Kind::Invoke(_)) {
            self.open.entry(seen.process).or_default();
            return;
        }
        let asked = self.open.remove(&seen.process).flatten();
        if let Kind::Ok(Ret::Appended { position } | Ret::Balance { position, .. }) = &seen.kind {
            self.last = self.last.max(*position);
        }
        if let Some((node, (key, tries))) = asked
            && !matches!(seen.kind, Kind::Ok(_))
        {
            if tries + 1 < MAX_ATTEMPTS {
                self.due.entry(node).or_default().push_front((key, tries + 1));
            } else {
                self.given_up += 1;
            }
        }
    }

    fn conclude(&mut self) {
        self.concludes = true;
        let all: VecDeque<Due> =
            self.accounts.iter().cloned().chain([Key::new(ALL)]).map(|key| (key, 0)).collect();
        self.due = self.nodes.iter().map(|node| (*node, all.clone())).collect();
    }

    fn conclude_at(&mut self, nodes: &[NodeId]) {
        self.nodes = nodes.to_vec();
        self.conclude();
    }

    fn given_up(&self) -> usize {
        self.given_up
    }
}
