//! A test fixture that runs a workload's concurrent clients against one in-memory key-value store.
//!
//! The request, the execution and the reply of a call happen at different times, with other calls in between.
//! Some calls are rejected. Some replies are lost; such a call may have been executed, may be executed later,
//! or never. At the end all calls are answered, including the final reads.

use std::collections::BTreeSet;

use history::{History, Key, Kind, Line, Observation, Outcome, Pairing, Process};
use kv::{Command, Reply, Store};
use raft::StateMachine;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use replica::{Failed, Unknown};
use workload::store::{NextStep, Request};
use workload::{Generator, Next, Now};

use crate::clients::key_value::{Call, StoreOps, answered, call};
use crate::system::Machine as _;

/// A planted store bug that triggers at random.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum StoreBug {
    None,
    /// Reads return an old state.
    OldReads,
    /// Acknowledged writes are lost.
    LostWrites,
    /// Writes are executed again later.
    Duplicates,
}

const CONCURRENCY: u64 = 6;

struct TestStore {
    store: Store,
    /// An earlier state of the store.
    old: Store,
    bug: StoreBug,
    /// Unanswered writes that are still to be executed.
    late: Vec<Command>,
    /// True once the store has stopped rejecting calls and losing replies.
    calm: bool,
    rng: ChaCha8Rng,
}

impl TestStore {
    fn one_in(&mut self, one_in: u32) -> bool {
        self.rng.random_ratio(1, one_in)
    }

    fn has_bug(&mut self, bug: StoreBug, one_in: u32) -> bool {
        self.bug == bug && self.one_in(one_in)
    }

    /// Handles a call, occasionally rejecting it or losing its reply.
    fn outcome(&mut self, call: &Call) -> replica::CallOutcome<Reply> {
        if self.calm {
            return replica::CallOutcome::Done(self.execute(call));
        }
        match self.rng.random_range(0..100) {
            0..3 => return replica::CallOutcome::Failed(Failed::Busy),
            3..6 => {}
            _ => return replica::CallOutcome::Done(self.execute(call)),
        }
        if let Call::Write { command, .. } = call {
            match self.rng.random_range(0..3) {
                0 => {}
                1 => drop(self.execute(call)),
                _ => self.late.push(kv::codec::decode(command.clone()).unwrap()),
            }
        }
        replica::CallOutcome::Unknown(Unknown::Timeout)
    }

    fn execute(&mut self, call: &Call) -> Reply {
        match call {
            Call::Read(query) => {
                assert_eq!(kv::check::query(query, kv::check::MAX_OPS), Ok(()), "the request is valid");
                if self.has_bug(StoreBug::OldReads, 20) {
                    self.old.query(query)
                } else {
                    self.store.query(query)
                }
            }
            Call::Write { request, command } => {
                assert_eq!(*request, None, "only the replica assigns request IDs");
                let command = kv::codec::decode(command.clone()).unwrap();
                assert_eq!(kv::check::command(&command, kv::check::MAX_OPS), Ok(()), "the request is valid");
                if self.one_in(50) {
                    self.old = self.store.clone();
                }
                if self.has_bug(StoreBug::LostWrites, 20) {
                    return self.store.clone().execute(&command);
                }
                if self.has_bug(StoreBug::Duplicates, 10) {
                    self.late.push(command.clone());
                }
                self.store.execute(&command)
            }
            Call::Stale(_) | Call::Change(_) | Call::Members | Call::Transfer(_) => {
                panic!("no workload makes this call")
            }
        }
    }

    /// Executes the oldest delayed write, with a probability of 1 in 20.
    fn execute_late(&mut self) {
        if !self.late.is_empty() && self.one_in(20) {
            let first = self.late.remove(0);
            drop(self.store.execute(&first));
        }
    }
}

/// An op in progress.
struct Underway<W: StoreOps> {
    process: Process,
    key: Option<Key>,
    op: W::Op,
    open: W::Open,
    stage: Stage,
}

enum Stage {
    Sent(Call),
    Ended { changes: bool, outcome: replica::CallOutcome<Reply> },
}

impl Stage {
    fn sent(request: Request) -> Stage {
        let could = request.changes();
        let call = call(request);
        assert_eq!(Store::changes(&call), could, "only calls that can change something go through the log");
        Stage::Sent(call)
    }
}

/// A call that is about to be made.
pub(super) struct Sent<'a, W: StoreOps> {
    pub(crate) workload: &'a W,
    pub(crate) op: &'a W::Op,
    pub(crate) key: Option<&'a Key>,
    pub(crate) call: &'a Call,
    pub(crate) open: &'a W::Open,
}

/// Runs `ops` ops of a workload against a test store with this bug, followed by the final reads. Returns the
/// history.
pub(super) fn play<W: StoreOps>(
    workload: &W,
    seed: u64,
    bug: StoreBug,
    ops: usize,
) -> History<W::Op, W::Ret> {
    play_and_watch(workload, seed, bug, ops, &mut |_| {})
}

/// Like [`play`]; `watch` sees every call.
pub(super) fn play_and_watch<W: StoreOps>(
    workload: &W,
    seed: u64,
    bug: StoreBug,
    ops: usize,
    watch: &mut dyn FnMut(Sent<'_, W>),
) -> History<W::Op, W::Ret> {
    let rng = ChaCha8Rng::seed_from_u64(seed);
    let store = TestStore { store: Store::new(), old: Store::new(), bug, late: Vec::new(), calm: false, rng };
    let free = (0..CONCURRENCY).map(Process).collect();
    let generator = workload.generator(seed);
    let mut run = Run { workload, generator, store, free, lines: 0, pairing: Pairing::default() };
    run.phase(ops, watch);
    run.store.calm = true;
    run.generator.conclude();
    run.phase(usize::MAX, watch);
    assert_eq!(run.generator.given_up(), 0, "all final reads were answered");
    run.pairing.finish()
}

struct Run<'a, W: StoreOps> {
    workload: &'a W,
    generator: Box<dyn Generator<Op = W::Op, Ret = W::Ret>>,
    store: TestStore,
    free: BTreeSet<Process>,
    lines: u64,
    pairing: Pairing<W::Op, W::Ret>,
}

impl<W: StoreOps> Run<'_, W> {
    fn phase(&mut self, ops: usize, watch: &mut dyn FnMut(Sent<'_, W>)) {
        let mut asked = 0;
        let mut underway: Vec<Underway<W>> = Vec::new();
        loop {
            self.store.execute_late();
            let idle = underway.is_empty();
            if asked < ops && (idle || self.store.one_in(2)) {
                let free: Vec<Process> = self.free.iter().copied().collect();
                match self.generator.next(Now { time: self.lines, free: &free }) {
                    Next::Invoke { process, key, op } => {
                        asked += 1;
                        underway.push(self.begin(process, key, op));
                    }
                    Next::Wait { .. } => assert!(!idle, "there is an open op to wait for"),
                    Next::Done => asked = ops,
                }
            }
            if underway.is_empty() && asked == ops {
                return;
            }
            let Some(last) = underway.len().checked_sub(1) else { continue };
            let next = underway.swap_remove(self.store.rng.random_range(0..=last));
            underway.extend(self.advance(next, watch));
        }
    }

    fn begin(&mut self, process: Process, key: Option<Key>, op: W::Op) -> Underway<W> {
        assert!(self.free.remove(&process), "process {process} was idle");
        self.push(process, key.clone(), Kind::Invoke(op.clone()));
        let (request, open) = self.workload.begin(&op, key.as_ref());
        Underway { process, key, op, open, stage: Stage::sent(request) }
    }

    fn advance(&mut self, ours: Underway<W>, watch: &mut dyn FnMut(Sent<'_, W>)) -> Option<Underway<W>> {
        let Underway { process, key, op, open, stage } = ours;
        let outcome = match stage {
            Stage::Sent(call) => {
                let (key, op, call, open) = (key.as_ref(), &op, &call, &open);
                watch(Sent { workload: self.workload, op, key, call, open });
                Stage::Ended { changes: Store::changes(call), outcome: self.store.outcome(call) }
            }
            Stage::Ended { changes, outcome } => {
                match answered(self.workload, &op, key.as_ref(), open, changes, outcome).unwrap() {
                    NextStep::Over(outcome) => {
                        let retired = matches!(outcome, Outcome::Info(_));
                        self.free.insert(if retired { Process(process.0 + CONCURRENCY) } else { process });
                        self.push(process, key, outcome.into());
                        return None;
                    }
                    NextStep::Again(request, open) => {
                        return Some(Underway { process, key, op, open, stage: Stage::sent(request) });
                    }
                }
            }
        };
        Some(Underway { process, key, op, open, stage: outcome })
    }

    fn push(&mut self, process: Process, key: Option<Key>, kind: Kind<W::Op, W::Ret>) {
        let seen = Observation { index: self.lines, time: self.lines, process, node: None, key, kind };
        self.lines += 1;
        self.generator.observe(&seen);
        self.pairing.push(Line::Client(seen));
    }
}
