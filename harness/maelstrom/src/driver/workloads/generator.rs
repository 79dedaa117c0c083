//! Generates ops with the same distributions as Maelstrom's generators, unless `reads_back` is set.

use std::collections::{BTreeMap, BTreeSet};

use history::{Key, Process};
use rand::RngExt as _;
use rand_chacha::ChaCha8Rng;
use serde_json::{Value, json};

use super::read_back::ReadBack;
use super::{Ends, Op, Workload};
use crate::driver::SECOND;
use crate::driver::random::Stream;
use crate::driver::settings::DriverSettings;

/// A `lin-kv` key is retired after this many client processes have used it, or three per node if that is
/// more. A process is replaced after each op with an unknown outcome, so this limits such ops per key.
const PROCESSES_PER_KEY: usize = 20;
/// The average time until a `kafka` client crashes and is replaced.
const CLIENT_LIFETIME: u64 = 30 * SECOND;
/// On average, one in this many `kafka` ops is an `assign`.
const ASSIGN_EVERY: u32 = 64;

pub(crate) struct Generator<'a> {
    settings: &'a DriverSettings,
    rng: ChaCha8Rng,
    /// The next element of a set, or the next fresh key.
    next: u64,
    /// The keys that the transaction and `kafka` workloads currently use, each with its write count.
    keys: Vec<(u64, u64)>,
    /// The key of each group of clients in `lin-kv`, with the processes that have used it.
    registers: BTreeMap<usize, (u64, BTreeSet<Process>)>,
    /// The time of the next simulated crash of a `kafka` client, relative to the start of the workload.
    next_crash: u64,
    pub(crate) read_back: ReadBack,
}

impl<'a> Generator<'a> {
    pub(crate) fn new(settings: &'a DriverSettings) -> Generator<'a> {
        let (keys, registers) = Default::default();
        let mut generator = Generator {
            settings,
            rng: Stream::Ops.of(settings.seed),
            next: 0,
            keys,
            registers,
            next_crash: 0,
            read_back: ReadBack::default(),
        };
        if matches!(settings.workload, Workload::Kafka | Workload::TxnListAppend | Workload::TxnRwRegister) {
            generator.keys = (0..settings.key_count).map(|_| (generator.fresh(), 0)).collect();
        }
        generator
    }

    /// The next op of this client.
    pub(crate) fn next(&mut self, time: u64, client: usize, process: Process, ends: &Ends) -> Op {
        use Workload::{Broadcast, GCounter, GSet, PnCounter};
        match self.settings.workload {
            Workload::Echo => Op::new("echo", format!("Please echo {}", self.rng.random_range(0..128))),
            Workload::UniqueIds => Op::new("generate", ()),
            Broadcast | GSet | GCounter | PnCounter if self.rng.random() => Op::new("read", ()),
            Broadcast => Op::new("broadcast", self.fresh()),
            GSet => Op::new("add", self.fresh()),
            GCounter | PnCounter => match self.rng.random_range(-5..5) {
                ..0 if self.settings.workload == GCounter => self.next(time, client, process, ends),
                delta => Op::new("add", delta),
            },
            Workload::LinKv if self.settings.reads_back => self.op_with_read_back(client),
            Workload::LinKv => self.register_op(client, process),
            Workload::Kafka => self.log_op(time, ends),
            Workload::TxnListAppend => self.transaction("append"),
            Workload::TxnRwRegister => self.transaction("w"),
        }
    }

    fn fresh(&mut self) -> u64 {
        self.next += 1;
        self.next - 1
    }

    /// Generates a `lin-kv` op in read-back mode. If each node has at least two clients, one of them only
    /// reads. That keeps reads flowing while the writers are blocked on a partitioned leader.
    fn op_with_read_back(&mut self, client: usize) -> Op {
        let nodes = self.settings.nodes.len();
        if client < nodes && self.settings.concurrency >= 2 * nodes {
            return self.read_back.read_busy_key();
        }
        self.read_back.next(&mut self.rng)
    }

    /// Generates a `lin-kv` op as Maelstrom does. Each key has two clients per node: one reads, and the other
    /// writes.
    fn register_op(&mut self, client: usize, process: Process) -> Op {
        let nodes = self.settings.nodes.len();
        let group = client / (2 * nodes);
        let is_usable = |(_, users): &(u64, BTreeSet<Process>)| {
            users.contains(&process) || users.len() < PROCESSES_PER_KEY.max(3 * nodes)
        };
        if !self.registers.get(&group).is_some_and(is_usable) {
            let key = self.fresh();
            self.registers.insert(group, (key, BTreeSet::new()));
        }
        let (key, users) = self.registers.get_mut(&group).expect("it was just inserted");
        users.insert(process);
        let key = Some(Key::new(key.to_string()));

        // The last group of clients may have fewer than two per node, which Maelstrom rejects. We instead let
        // each of its clients both read and write.
        let is_whole = (group + 1) * 2 * nodes <= self.settings.concurrency;
        let reads = if is_whole { client % (2 * nodes) < nodes } else { self.rng.random() };
        let from = self.rng.random_range(0..5);
        let to = self.rng.random_range(0..5);
        let op = match self.rng.random_range(0..3) {
            _ if reads => Op::new("read", ()),
            0 => Op::new("write", to),
            _ => Op::new("cas", [from, to]),
        };
        Op { key, ..op }
    }

    fn transaction(&mut self, write: &str) -> Op {
        let length = self.rng.random_range(1..=self.settings.max_txn_length);
        let step = |_| match self.access() {
            (key, Some(value)) => json!([write, key, value]),
            (key, None) => json!(["r", key, null]),
        };
        Op::new("txn", (0..length).map(step).collect::<Value>())
    }

    fn log_op(&mut self, time: u64, ends: &Ends) -> Op {
        if time >= self.next_crash {
            let mean = CLIENT_LIFETIME / self.settings.concurrency as u64;
            self.next_crash = time + self.rng.random_range(0..=2 * mean);
            return Op::new("crash", ());
        }
        if self.rng.random_ratio(1, ASSIGN_EVERY) {
            let slot = self.active_slot();
            let mut keys = BTreeSet::from([self.keys[slot].0.to_string()]);
            if self.rng.random_ratio(1, 3) {
                keys.extend(ends.unpolled().cloned());
            }
            return Op::new("assign", keys.into_iter().collect::<Value>());
        }
        match self.access() {
            (key, Some(message)) => Op::new("send", json!([["send", key.to_string(), message]])),
            (_, None) => Op::new("poll", json!([["poll"]])),
        }
    }

    /// Picks a key. Half of the time, also returns the next value to write to it.
    fn access(&mut self) -> (u64, Option<u64>) {
        let slot = self.active_slot();
        if self.rng.random() {
            return (self.keys[slot].0, None);
        }
        if self.keys[slot].1 >= self.settings.max_writes_per_key {
            self.keys[slot] = (self.fresh(), 0);
        }
        let (key, writes) = &mut self.keys[slot];
        *writes += 1;
        (*key, Some(*writes))
    }

    /// Picks a random index into `keys`. Each index is twice as likely as the previous one.
    fn active_slot(&mut self) -> usize {
        loop {
            let from_end = self.rng.random::<u64>().trailing_ones() as usize;
            if let Some(slot) = self.keys.len().checked_sub(from_end + 1) {
                return slot;
            }
        }
    }
}
