//! Generates the ops of the `lease` workload.
//!
//! After acquiring or extending a lock, a client releases it, renews its lease, attaches the lock's key to a
//! new lease, or abandons the lock so that the lease expires. Some renewals are timed to race with the
//! expiry. At the end, clients request each lock until they acquire it or it has been denied for
//! `MAX_EXPIRY_TIME`.

use std::collections::BTreeMap;
use std::ops::Range;

use checker::lock::{Op, Ret};
use history::{Key, Kind, Observation, Process};
use rand::seq::IndexedRandom as _;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::{Claim, LOCKS, MAX_EXPIRY_TIME, Purpose, TTL};
use crate::generator::{Generator, Next, Now};

/// The delay before a lock holder's next op, unless that op is timed to race with the expiry. All times are
/// in nanoseconds.
const HOLD_TIME: Range<u64> = 1_000_000..200_000_000;
/// The typical delay between a lease's deadline and the leader's proposal to revoke it.
const EXPIRY_LAG: Range<u64> = 0..150_000_000;
/// How long a client without a lock waits between its ops.
const IDLE_TIME: Range<u64> = 1_000_000..50_000_000;

/// A client that has a lock.
struct Holder {
    lock: Key,
    /// The value of the `acquire` op that created the holder's current lease. It also serves as the lease ID.
    lease: Claim,
    /// The holder's next op, to be invoked at `due`.
    op: Op,
    due: u64,
}

/// An op in flight.
struct Open {
    lock: Key,
    op: Op,
    invoked: u64,
}

pub(super) struct Clients {
    rng: ChaCha8Rng,
    last_hold: u64,
    open: BTreeMap<Process, Open>,
    holders: BTreeMap<Process, Holder>,
    idle_until: BTreeMap<Process, u64>,
    /// Leases that no holder uses any more. Any client may revoke them.
    unused: Vec<(Key, Claim)>,
    /// In the final phase, the locks that haven't been acquired yet, each with the time of its first denied
    /// acquire.
    awaited: BTreeMap<Key, Option<u64>>,
    concluded: bool,
}

fn lock(number: u64) -> Key {
    Key::new(format!("lock{number}"))
}

impl Clients {
    pub(super) fn new(seed: u64) -> Clients {
        let (open, holders, idle_until, unused, awaited) = Default::default();
        let rng = ChaCha8Rng::seed_from_u64(seed);
        Clients { rng, last_hold: 0, open, holders, idle_until, unused, awaited, concluded: false }
    }

    /// Chooses the next op for a client that holds no lock: either revoking an unused lease or acquiring a
    /// lock.
    fn request(&mut self) -> Option<(Key, Op)> {
        if let Some((lock, lease)) = self.unused.pop() {
            return Some((lock, Op::Release(lease.number())));
        }
        let (lock, purpose) = if self.concluded {
            let is_unasked = |lock: &&Key| self.open.values().all(|open| open.lock != **lock);
            (self.awaited.keys().find(is_unasked)?.clone(), Purpose::TakeAtEnd)
        } else {
            (lock(self.rng.random_range(0..LOCKS.locks)), Purpose::Take)
        };
        self.last_hold += 1;
        Some((lock, Op::Acquire(Claim { hold: self.last_hold, purpose }.number())))
    }

    /// Chooses a holder's next op and the delay before it, or `None` to abandon the lock. `took` is the
    /// latency of the holder's previous op.
    fn choose_step(&mut self, lease: Claim, took: u64) -> Option<(Op, u64)> {
        let extend = |purpose| Op::Acquire(Claim { purpose, ..lease }.number());
        let release = Op::Release(lease.number());
        if self.concluded {
            return Some((release, 0));
        }
        let moves = if let Purpose::Move(earlier) = lease.purpose { earlier + 1 } else { 0 };
        // Compute a delay that makes a renewal race with the lease's expiry. Subtract up to the previous op's
        // latency, to allow for the time in transit.
        let expiry = TTL + self.rng.random_range(EXPIRY_LAG);
        let last_moment = expiry.saturating_sub(self.rng.random_range(0..=took));
        let soon = self.rng.random_range(HOLD_TIME);
        match self.rng.random_range(0..100) {
            0..45 => Some((release, soon)),
            45..60 => Some((extend(Purpose::Move(moves)), soon)),
            60..70 => Some((extend(Purpose::Renew), soon)),
            70..74 => Some((extend(Purpose::Renew), TTL * 2 / 3 + soon)),
            74..96 => Some((extend(Purpose::Renew), last_moment)),
            _ => None,
        }
    }

    /// Handles the completion of an `acquire`.
    fn acquired(&mut self, open: Open, claim: Claim, seen: &Observation<Op, Ret>) {
        let Open { lock, invoked, .. } = open;
        let before = self.holders.remove(&seen.process).map(|holder| holder.lease);
        match &seen.kind {
            Kind::Ok(Ret::Refused) if self.concluded => {
                // Stop trying once the lock has been held long enough for the checker to report it.
                let since = *self.awaited.entry(lock.clone()).or_default().get_or_insert(invoked);
                if invoked - since >= MAX_EXPIRY_TIME {
                    self.awaited.remove(&lock);
                }
            }
            Kind::Ok(Ret::Refused) | Kind::Invoke(_) => {}
            Kind::Ok(_) => {
                self.awaited.remove(&lock);
                let lease = before.filter(|_| claim.purpose == Purpose::Renew).unwrap_or(claim);
                // If the lock's key moved to a new lease, queue the old lease for revocation. The key must
                // survive that revocation.
                self.unused.extend(before.filter(|before| *before != lease).map(|old| (lock.clone(), old)));
                if let Some((op, wait)) = self.choose_step(lease, seen.time - invoked) {
                    self.holders.insert(seen.process, Holder { lock, lease, op, due: seen.time + wait });
                }
            }
            Kind::Fail(_) => {
                let releasing =
                    |lease: Claim| Holder { lock, lease, op: Op::Release(lease.number()), due: seen.time };
                self.holders.extend(before.map(|lease| (seen.process, releasing(lease))));
            }
            // The process is retired after `info`. Let other clients revoke the leases that it may hold, so
            // that the lock soon becomes available again.
            Kind::Info(_) => {
                let granted = (claim.purpose != Purpose::Renew).then_some(claim);
                self.unused.extend(before.into_iter().chain(granted).map(|lease| (lock.clone(), lease)));
                self.awaited.entry(lock).and_modify(|since| *since = None);
            }
        }
    }

    /// Among the lock holders for which `is_ready` is true, finds the holder whose next op is due first.
    /// Returns that time and its process.
    fn first_due(&self, is_ready: impl Fn(&Process) -> bool) -> Option<(u64, Process)> {
        let ready = self.holders.iter().filter(|(process, _)| is_ready(process));
        ready.map(|(process, holder)| (holder.due, *process)).min()
    }
}

impl Generator for Clients {
    type Op = Op;
    type Ret = Ret;

    fn next(&mut self, now: Now<'_>) -> Next<Op> {
        // Serve lock holders first, because their leases may expire.
        let holder = self.first_due(|process| now.free.contains(process));
        if let Some((_, process)) = holder.filter(|(due, _)| *due <= now.time) {
            let Holder { lock, op, .. } = &self.holders[&process];
            return Next::Invoke { process, key: Some(lock.clone()), op: *op };
        }
        let idle_until = |process: &Process| self.idle_until.get(process).copied().unwrap_or(0);
        let others = now.free.iter().copied().filter(|process| !self.holders.contains_key(process));
        let (rested, resting): (Vec<Process>, Vec<Process>) =
            others.partition(|process| idle_until(process) <= now.time);
        let until = resting.iter().map(idle_until).chain(holder.map(|(due, _)| due)).min();
        if let Some(&process) = rested.choose(&mut self.rng)
            && let Some((lock, op)) = self.request()
        {
            return Next::Invoke { process, key: Some(lock), op };
        }
        let is_over = self.concluded && self.awaited.is_empty() && self.holders.is_empty();
        if is_over { Next::Done } else { Next::Wait { until } }
    }

    fn urgent(&self) -> Option<u64> {
        self.first_due(|process| !self.open.contains_key(process)).map(|(due, _)| due)
    }

    fn observe(&mut self, seen: &Observation<Op, Ret>) {
        if let Kind::Invoke(op) = seen.kind {
            let open = seen.key.clone().map(|lock| Open { lock, op, invoked: seen.time });
            self.open.extend(open.map(|open| (seen.process, open)));
            return;
        }
        let Some(open) = self.open.remove(&seen.process) else { return };
        if let Op::Acquire(number) = open.op {
            self.acquired(open, Claim::from_number(number), seen);
        } else {
            // Forget the holder whatever the outcome of the release. If the release had no effect, the lease
            // will expire.
            self.holders.remove(&seen.process);
        }
        self.idle_until.insert(seen.process, seen.time + self.rng.random_range(IDLE_TIME));
    }

    /// Makes all holders abandon their locks, so that the leases have to expire.
    fn conclude(&mut self) {
        self.concluded = true;
        self.holders.clear();
        self.unused.clear();
        self.awaited = (0..LOCKS.locks).map(|number| (lock(number), None)).collect();
    }

    fn given_up(&self) -> usize {
        self.awaited.len()
    }
}
