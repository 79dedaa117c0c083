//! Repeats idempotent operations, and merges their attempts again for the invariants.
//!
//! An operation is repeated at three moments: while it is still in flight, after an unknown outcome, and
//! after a success, as if the client had missed the response. Retries therefore occur even in a run without
//! faults.
//!
//! The service promises that all attempts together take effect at most once. So they form one operation,
//! which takes effect between the first invocation and the first acknowledgement.

use std::collections::BTreeMap;

use history::{Attempt, Kind, Observation, Outcome, Process};
use rand::RngExt as _;
use rand::seq::IteratorRandom as _;
use rand_chacha::ChaCha8Rng;
use serde_json::Value;

use super::call::Call;
use crate::generator::Now;

/// The delay before each retry, in nanoseconds. The later ones give a crashed service time to restart.
const BACKOFF: [u64; 3] = [0, 500_000_000, 2_000_000_000];
/// The probability of a concurrent duplicate, and also of a retry after a success.
const DUPLICATE_PROBABILITY: f64 = 0.1;
/// The probability of a retry while the outcome is unknown. Some clients give up, because a retry could
/// repair the half-finished work that an invariant should find.
const RETRY_PROBABILITY: f64 = 0.75;
/// The maximum number of tracked operations. Without a limit, retries whose sender never becomes available
/// again would accumulate.
const MAX_TRACKED: usize = 256;

/// The client identity that all attempts at an operation must share, because a service may scope idempotency
/// keys to a user or a session.
#[derive(PartialEq, Eq)]
pub(super) enum Sender {
    /// Any client that logged in with these arguments. Without a login, all clients are the same user.
    User(Option<Value>),
    /// A single session, identified by its process and the history index of its login, if any.
    Session(Process, Option<u64>),
}

/// An operation that is in flight, or waits for a retry.
struct Tracked {
    call: Call,
    sender: Sender,
    retries: usize,
    in_flight: usize,
    /// The earliest time of the next retry, if one is planned.
    due: Option<u64>,
    has_unknown_attempt: bool,
    is_acknowledged: bool,
}

/// Schedules the retries of idempotent operations. It consumes no random numbers unless such an operation is
/// invoked.
#[derive(Default)]
pub(super) struct Retries {
    /// The operations, by the index of their first invocation.
    tracked: BTreeMap<u64, Tracked>,
    /// Maps each busy process to the key in `tracked` of the operation that it is attempting.
    open: BTreeMap<Process, u64>,
    /// The time at which a concurrent duplicate is due, if any. The duplicate bypasses the rate limit so that
    /// it overlaps the original attempt.
    pub(super) urgent: Option<u64>,
}

impl Retries {
    /// Starts tracking an idempotent operation at its first invocation, and may schedule a concurrent
    /// duplicate.
    pub(super) fn track(
        &mut self,
        seen: &Observation<Call, Value>,
        call: Call,
        sender: Sender,
        rng: &mut ChaCha8Rng,
    ) {
        let due = rng.random_bool(DUPLICATE_PROBABILITY).then_some(seen.time);
        self.urgent = due;
        let op = Tracked {
            call,
            sender,
            retries: 0,
            in_flight: 1,
            due,
            has_unknown_attempt: false,
            is_acknowledged: false,
        };
        self.tracked.insert(seen.index, op);
        self.open.insert(seen.process, seen.index);
        if self.tracked.len() > MAX_TRACKED {
            self.tracked.pop_first();
        }
    }

    /// Starts a retry that is due. `sender` returns the identity with which a process would send a call.
    pub(super) fn next(
        &mut self,
        now: Now<'_>,
        sender: impl Fn(Process, &Call) -> Sender,
        rng: &mut ChaCha8Rng,
    ) -> Option<(Process, Call)> {
        self.urgent = None;
        // Try the newest operation first, so that its retry can overlap an attempt that is still in flight.
        for (index, op) in self.tracked.iter_mut().rev() {
            if op.due.is_none_or(|due| due > now.time) {
                continue;
            }
            let eligible = now.free.iter().copied().filter(|process| sender(*process, &op.call) == op.sender);
            let Some(process) = eligible.choose(rng) else { continue };
            op.due = None;
            op.retries += 1;
            op.in_flight += 1;
            self.open.insert(process, *index);
            return Some((process, Call { retry_of: Some(*index), ..op.call.clone() }));
        }
        None
    }

    /// True if the operation that `process` is attempting has already succeeded in another attempt.
    pub(super) fn is_acknowledged(&self, process: Process) -> bool {
        self.open.get(&process).and_then(|index| self.tracked.get(index)).is_some_and(|op| op.is_acknowledged)
    }

    /// Records the outcome of an attempt, and decides whether to schedule a retry.
    pub(super) fn complete(&mut self, seen: &Observation<Call, Value>, rng: &mut ChaCha8Rng) {
        let Some(index) = self.open.remove(&seen.process) else { return };
        let Some(op) = self.tracked.get_mut(&index) else { return };
        op.in_flight -= 1;
        op.is_acknowledged |= matches!(seen.kind, Kind::Ok(_));
        op.has_unknown_attempt |= matches!(seen.kind, Kind::Info(_));
        if op.in_flight > 0 || op.due.is_some() {
            return;
        }

        let wants_retry = if op.is_acknowledged {
            op.retries == 0 && rng.random_bool(DUPLICATE_PROBABILITY)
        } else {
            op.has_unknown_attempt && rng.random_bool(RETRY_PROBABILITY)
        };
        if wants_retry && let Some(delay) = BACKOFF.get(op.retries) {
            op.due = Some(seen.time + delay);
        } else {
            self.tracked.remove(&index);
        }
    }
}

/// Merges each retry into the operation that it repeats. The attempts must be in the order of their
/// invocations.
///
/// The operation ends with its first acknowledgement. Without one, it has failed only if all attempts have
/// failed. For example, a timeout followed by `409 Conflict` leaves the outcome unknown.
pub fn merge_retries(attempts: Vec<Attempt<Call, Value>>) -> Vec<Attempt<Call, Value>> {
    let mut merged: Vec<Attempt<Call, Value>> = Vec::with_capacity(attempts.len());
    for attempt in attempts {
        let find = |index: u64| merged.binary_search_by_key(&index, |first| first.invoked.index).ok();
        let Some(position) = attempt.op.retry_of.and_then(find) else {
            merged.push(attempt);
            continue;
        };
        let first = &mut merged[position];
        let is_decisive = match (&first.outcome, &attempt.outcome) {
            (Outcome::Ok(_), Outcome::Ok(_)) => attempt.completed < first.completed,
            (_, Outcome::Ok(_)) | (Outcome::Fail(_), Outcome::Info(_)) => true,
            _ => false,
        };
        if is_decisive {
            first.op.is_answer_unclear = attempt.op.is_answer_unclear;
            first.completed = attempt.completed;
            first.outcome = attempt.outcome;
        }
    }
    merged
}
