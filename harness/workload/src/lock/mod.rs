//! The lock workload: each client acquires a lock, holds it for a while, and releases it. The checker
//! verifies that no two clients hold the same lock at the same time.
//!
//! In many systems a lock expires, so that a crashed client can't hold it forever. This creates a hazard. A
//! client that pauses for longer than the expiry time, for example during garbage collection, still believes
//! that it holds the lock after another client has acquired it. The `pause` fault makes clients pause like
//! this occasionally.
//!
//! Fencing tokens are the standard solution. Each holder receives a higher token than all previous holders.
//! The holder sends its token with each write to a shared register, which rejects tokens lower than the
//! highest it has seen. With `--fencing`, the checker allows holders to overlap. It verifies instead that
//! tokens increase, and that no write with an old token succeeds.

mod redis;
mod store;

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use checker::Checker;
use checker::lock::{Lock, Op, Ret};
use history::{Key, Kind, Observation, Outcome, Process};
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use crate::generator::{Generator, Next, Now, Remark, Workload};
use crate::registry::{DataType, Definition, Flag};
use crate::sql::Table;

const FENCING: Flag = Flag::new(
    "fencing",
    "Use fencing tokens in the lock workload: each lock holder gets a higher token than the previous holders, and \
     writes to a register that rejects lower tokens. Only the register is checked",
);

pub(crate) fn definition() -> Definition<Locks> {
    let description = "clients acquire and release a few locks, and the pause fault also pauses clients; checks that no \
         two clients hold a lock at the same time, or with --fencing, that tokens only increase and no \
         write with an old token succeeds";
    let data_type = DataType {
        help: "Acquires and releases of a lock",
        description: "a lock that only one client can hold at a time; initially free",
    };
    Definition::new("lock", description, |choice| Locks { fencing: choice.has(FENCING), ..Locks::default() })
        .with_flags(&[FENCING])
        .for_programs()
        .for_stores()
        .for_redis()
        .for_sql(|locks| Table::Locks { expiry_ms: locks.expiry_ms, fencing: locks.fencing })
        .with_data_type(data_type)
}

/// The parameters of the lock workload.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Locks {
    /// The number of locks.
    pub locks: u64,
    /// The time after which a lock expires, in milliseconds. Applies only to systems whose locks expire.
    pub expiry_ms: u64,
    /// True if clients occasionally pause while they hold a lock.
    pub clients_pause: bool,
    /// True if each holder receives a fencing token, and uses it to write to a register.
    pub fencing: bool,
}

impl Default for Locks {
    fn default() -> Locks {
        Locks { locks: 2, expiry_ms: 300, clients_pause: false, fencing: false }
    }
}

impl Workload for Locks {
    type Op = Op;
    type Ret = Ret;

    fn generator(&self, seed: u64) -> Box<dyn Generator<Op = Op, Ret = Ret>> {
        Box::new(Clients {
            locks: *self,
            rng: ChaCha8Rng::seed_from_u64(seed),
            last: 0,
            open: BTreeMap::new(),
            held: BTreeMap::new(),
            idle_until: BTreeMap::new(),
            abandoned: Vec::new(),
            has_had_holder: false,
            concluded: false,
        })
    }

    fn checkers(&self) -> Vec<Box<dyn Checker<Op, Ret>>> {
        vec![Box::new(Lock)]
    }

    fn taken(&self, op: &Op, outcome: Outcome<Ret>, took: Duration) -> Result<Outcome<Ret>, String> {
        Ok(match (op, outcome) {
            (Op::Acquire(_), Outcome::Ok(Ret::Done)) if self.fencing => {
                return Err(
                    "with --fencing, `acquire` must return the number of the holder in `result`".to_owned()
                );
            }
            // Record `info` if the response took more than half of the expiry time. The expiry timer may have
            // started right after the request was sent, so the lock could expire while the client is using
            // it.
            (Op::Acquire(_), Outcome::Ok(Ret::Done | Ret::Token(_)))
                if 2 * took > Duration::from_millis(self.expiry_ms) =>
            {
                Outcome::Info("the response arrived so late that the lock may have expired".to_owned())
            }
            // The client stops using the lock even if the release failed. A `fail` would tell the checker
            // that the client still holds the lock, so record `info` instead.
            (Op::Release(_), Outcome::Fail(why)) => Outcome::Info(why),
            (_, outcome) => outcome,
        })
    }

    fn remark_on_pauses(&self, times: usize) -> Option<Remark> {
        let paused = format!("pauses of 0.5 to 2 s while a client held a lock: {times}");
        Some(match times {
            0 if self.clients_pause => Remark::Doubt("no client was paused while holding a lock".to_owned()),
            0 => Remark::Note(
                "not tested: a lock that expires while it is held; add --nemesis pause".to_owned(),
            ),
            _ if self.fencing => Remark::Note(paused),
            _ => Remark::Note(format!("{paused}; a lock that can expire during a pause needs --fencing")),
        })
    }

    fn with_pauses(self) -> Locks {
        Locks { clients_pause: true, ..self }
    }
}

/// The time for which a client normally holds a lock, in nanoseconds.
const HOLD_TIME: Range<u64> = 1_000_000..20_000_000;
/// The time for which a paused client holds a lock, in nanoseconds.
const PAUSE_TIME: Range<u64> = 500_000_000..2_000_000_000;
/// With the `pause` fault, each lock holder after the first pauses with probability `1 / PAUSE_ONE_IN`.
const PAUSE_ONE_IN: u32 = 20;
/// The time that a client waits before it requests a lock again, in nanoseconds.
const IDLE_TIME: Range<u64> = 1_000_000..50_000_000;

/// Identifies one acquisition of a lock, by the lock's key and the sequence number of the `acquire`
/// operation.
type Hold = (Key, u64);

/// The state of a client that holds a lock.
struct Holder {
    lock: Hold,
    /// The time at which the client sends its next operation, which is a write or the release.
    until: u64,
    /// True if the client is paused until its next operation.
    stands_still: bool,
    /// The fencing token, if the client has not yet written with it.
    token: Option<u64>,
}

/// The generator for the lock workload, which tracks the state of every client.
struct Clients {
    locks: Locks,
    rng: ChaCha8Rng,
    /// The sequence number of the most recent `acquire` operation.
    last: u64,
    open: BTreeMap<Process, (Key, Op)>,
    /// The clients that currently hold a lock.
    held: BTreeMap<Process, Holder>,
    idle_until: BTreeMap<Process, u64>,
    /// Locks that may still be held, because an operation on them had an unknown outcome. The next idle
    /// client will release them.
    abandoned: Vec<Hold>,
    has_had_holder: bool,
    concluded: bool,
}

impl Clients {
    /// For each lock holder that matches `is_selected`, returns the time at which its next operation is due.
    fn ends(&self, is_selected: impl Fn(Process) -> bool) -> impl Iterator<Item = (u64, Process)> {
        let holders = self.held.iter().filter(move |(process, _)| is_selected(**process));
        holders.map(|(process, holder)| (if self.concluded { 0 } else { holder.until }, *process))
    }
}

impl Generator for Clients {
    type Op = Op;
    type Ret = Ret;

    fn next(&mut self, now: Now<'_>) -> Next<Op> {
        // Serve lock holders first, because their locks may expire.
        let end = self.ends(|process| now.free.contains(&process)).min();
        if let Some((_, process)) = end.filter(|(at, _)| *at <= now.time) {
            let Holder { lock: (key, number), token, .. } = &self.held[&process];
            let op = token.map_or(Op::Release(*number), Op::Write);
            return Next::Invoke { process, key: Some(key.clone()), op };
        }

        // An abandoned lock could block every client, so idle clients release abandoned locks before they
        // acquire new locks.
        let mut until = end.map(|(at, _)| at);
        for process in now.free.iter().copied().filter(|process| !self.held.contains_key(process)) {
            let at = self.idle_until.get(&process).copied().unwrap_or(0);
            if at > now.time && !self.concluded {
                until = Some(until.map_or(at, |until| until.min(at)));
            } else if let Some((key, number)) = self.abandoned.pop() {
                return Next::Invoke { process, key: Some(key), op: Op::Release(number) };
            } else if !self.concluded {
                self.last += 1;
                let key = Key::new(format!("lock{}", self.rng.random_range(0..self.locks.locks.max(1))));
                return Next::Invoke { process, key: Some(key), op: Op::Acquire(self.last) };
            }
        }
        if self.concluded && self.held.is_empty() { Next::Done } else { Next::Wait { until } }
    }

    fn urgent(&self) -> Option<u64> {
        self.ends(|process| !self.open.contains_key(&process)).min().map(|(at, _)| at)
    }

    fn observe(&mut self, seen: &Observation<Op, Ret>) {
        let process = seen.process;
        let time = seen.time;
        // A completion event doesn't include the operation, and may lack the key, so remember both from the
        // invocation.
        if let Kind::Invoke(op) = seen.kind {
            self.open.extend(seen.key.clone().map(|key| (process, (key, op))));
            return;
        }
        let Some((key, op)) = self.open.remove(&process) else { return };
        match (op, &seen.kind) {
            (Op::Acquire(number), Kind::Ok(ret @ (Ret::Done | Ret::Token(_)))) => {
                let token = match ret {
                    Ret::Token(token) if self.locks.fencing => Some(*token),
                    _ => None,
                };
                // With the `pause` fault, the first holder always pauses, so that even a short run tests a
                // pause.
                let is_first = !std::mem::replace(&mut self.has_had_holder, true);
                let pauses = self.locks.clients_pause && (self.rng.random_ratio(1, PAUSE_ONE_IN) || is_first);
                let hold_time = self.rng.random_range(if pauses { PAUSE_TIME } else { HOLD_TIME });
                self.held.insert(
                    process,
                    Holder { lock: (key, number), until: time + hold_time, stands_still: pauses, token },
                );
            }
            // A client's process ID is retired after an `info` outcome, so another client has to release the
            // lock.
            (Op::Write(_), Kind::Info(_)) => {
                self.abandoned.extend(self.held.remove(&process).map(|holder| holder.lock));
            }
            // After its write, the holder only has to release the lock.
            (Op::Write(_), _) => {
                self.held
                    .entry(process)
                    .and_modify(|holder| (holder.token, holder.stands_still) = (None, false));
            }
            // The lock may have been granted, so make sure that it gets released.
            (Op::Acquire(number), Kind::Info(_)) => self.abandoned.push((key, number)),
            (Op::Acquire(_), _) => {}
            (Op::Release(number), end) => {
                self.held.remove(&process);
                // If the outcome of the release is unknown, retry it, unless the run is ending.
                let is_unknown = matches!(end, Kind::Info(_)) && !self.concluded;
                if is_unknown {
                    self.abandoned.push((key, number));
                }
            }
        }
        let rest = self.rng.random_range(IDLE_TIME);
        self.idle_until.insert(process, time + rest);
    }

    fn stands_still(&self, process: Process) -> bool {
        !self.concluded && self.held.get(&process).is_some_and(|holder| holder.stands_still)
    }

    fn conclude(&mut self) {
        self.concluded = true;
    }
}

/// Returns the key of the register that this lock protects.
fn register(lock: &str) -> String {
    format!("{lock}-register")
}
