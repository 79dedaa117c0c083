//! Locks: clients acquire a lock, use it for a while, and release it.
//!
//! Locks of many systems expire, so that a client that ends does not keep them for ever. A client that stands still for longer,
//! as in a long garbage collection, then goes on as if it held the lock, while another one has got it. With the fault `pause`,
//! clients do that now and then.
//!
//! With fencing, each holder gets a greater number than those before it, and writes with this number to a register that refuses
//! smaller ones.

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
use crate::registry::{Definition, Flag};
use crate::sql::Table;

pub(crate) const FENCING: Flag = Flag::new(
    "fencing",
    "Use fencing tokens in the lock workload: each lock holder gets a higher token than the previous holders, and \
     writes to a register that rejects lower tokens. Only the register is checked",
);

pub(crate) fn definition() -> Definition<Locks> {
    let description = "clients acquire and release a few locks, and the pause fault also pauses clients; checks that no \
         two clients hold a lock at the same time, or with --fencing, that tokens only increase and no \
         write with an old token succeeds";
    Definition::new("lock", description, |choice| Locks { fencing: choice.has(FENCING), ..Locks::default() })
        .with_flags(&[FENCING])
        .for_programs()
        .for_stores()
        .for_redis()
        .for_sql(|locks| Table::Locks { expiry_ms: locks.expiry_ms, fencing: locks.fencing })
}

/// A workload of locks.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Locks {
    /// How many locks there are.
    pub locks: u64,
    /// After how many milliseconds a lock expires, in systems with such locks.
    pub expiry_ms: u64,
    /// Whether clients stand still now and then while they hold a lock.
    pub clients_pause: bool,
    /// Whether each holder gets a greater number, and writes with it.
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
            left: Vec::new(),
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
            // A lock expires so long after the server has given it, which may have been right after the request.
            (Op::Acquire(_), Outcome::Ok(Ret::Done | Ret::Token(_)))
                if 2 * took > Duration::from_millis(self.expiry_ms) =>
            {
                Outcome::Info("the response arrived so late that the lock may have expired".to_owned())
            }
            // The client does not use the lock any more, whether it is free or not.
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

    fn with_fencing(self) -> Locks {
        Locks { fencing: true, ..self }
    }
}

/// How long a client uses a lock, in nanoseconds; and how long it stands still meanwhile, once in so many times.
const USE: Range<u64> = 1_000_000..20_000_000;
const PAUSE: Range<u64> = 500_000_000..2_000_000_000;
const PAUSES: u32 = 20;
/// How long a client waits before it asks for a lock again, in nanoseconds.
const REST: Range<u64> = 1_000_000..50_000_000;

/// A lock and the number of its hold.
type Hold = (Key, u64);

/// What a client does with a lock that it has.
struct Holder {
    lock: Hold,
    /// Until when it only thinks.
    until: u64,
    stands_still: bool,
    /// The number with which it has yet to write.
    token: Option<u64>,
}

/// What the clients do.
struct Clients {
    locks: Locks,
    rng: ChaCha8Rng,
    /// The number of the last hold.
    last: u64,
    open: BTreeMap<Process, (Key, Op)>,
    /// The clients that have a lock.
    held: BTreeMap<Process, Holder>,
    idle_until: BTreeMap<Process, u64>,
    /// Locks that may be held although the answer was lost. Any client releases them.
    left: Vec<Hold>,
    has_had_holder: bool,
    concluded: bool,
}

impl Clients {
    /// When these clients are done with their locks.
    fn ends(&self, are_among: impl Fn(Process) -> bool) -> impl Iterator<Item = (u64, Process)> {
        let holders = self.held.iter().filter(move |(process, _)| are_among(**process));
        holders.map(|(process, holder)| (if self.concluded { 0 } else { holder.until }, *process))
    }
}

impl Generator for Clients {
    type Op = Op;
    type Ret = Ret;

    fn next(&mut self, now: Now<'_>) -> Next<Op> {
        // Clients that have a lock come first: it may expire.
        let end = self.ends(|process| now.free.contains(&process)).min();
        if let Some((_, process)) = end.filter(|(at, _)| *at <= now.time) {
            let Holder { lock: (key, number), token, .. } = &self.held[&process];
            let op = token.map_or(Op::Release(*number), Op::Write);
            return Next::Invoke { process, key: Some(key.clone()), op };
        }
        let mut until = end.map(|(at, _)| at);
        for process in now.free.iter().copied().filter(|process| !self.held.contains_key(process)) {
            let at = self.idle_until.get(&process).copied().unwrap_or(0);
            if at > now.time && !self.concluded {
                until = Some(until.map_or(at, |until| until.min(at)));
            } else if let Some((key, number)) = self.left.pop() {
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
        let (process, time) = (seen.process, seen.time);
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
                // The first holder always pauses, so that a short run tests a pause, too.
                let is_first = !std::mem::replace(&mut self.has_had_holder, true);
                let pauses = self.locks.clients_pause && (self.rng.random_ratio(1, PAUSES) || is_first);
                let uses = self.rng.random_range(if pauses { PAUSE } else { USE });
                self.held.insert(
                    process,
                    Holder { lock: (key, number), until: time + uses, stands_still: pauses, token },
                );
            }
            // The client is gone, and its lock remains.
            (Op::Write(_), Kind::Info(_)) => {
                self.left.extend(self.held.remove(&process).map(|holder| holder.lock));
            }
            (Op::Write(_), _) => {
                self.held
                    .entry(process)
                    .and_modify(|holder| (holder.token, holder.stands_still) = (None, false));
            }
            (Op::Acquire(number), Kind::Info(_)) => self.left.push((key, number)),
            (Op::Acquire(_), _) => {}
            (Op::Release(number), end) => {
                self.held.remove(&process);
                let is_unknown = matches!(end, Kind::Info(_)) && !self.concluded;
                self.left.extend(is_unknown.then_some((key, number)));
            }
        }
        let rest = self.rng.random_range(REST);
        self.idle_until.insert(process, time + rest);
    }

    fn stands_still(&self, process: Process) -> bool {
        !self.concluded && self.held.get(&process).is_some_and(|holder| holder.stands_still)
    }

    fn conclude(&mut self) {
        self.concluded = true;
    }
}

/// The key of the register that this lock protects.
fn register(lock: &str) -> String {
    format!("{lock}-register")
}
