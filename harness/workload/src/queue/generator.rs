//! Producers and consumers of a queue, and the drain at the end.

use std::collections::BTreeMap;
use std::time::Duration;

use history::{Kind, Observation, Outcome, Process};
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;

use super::drain::Drain;
use super::op::{Op, Ret};
use crate::generator::{Generator, Next, Now};
use crate::messages::Message;

/// Producers are faster than consumers until so many messages wait. A consumer that keeps up would hide a loss, by taking
/// each message before the failover.
const MAX_BACKLOG: u64 = 2000;

/// How long a client waits after an empty answer during the drain, in nanoseconds.
const EMPTY_PAUSE: u64 = 100_000_000;

pub(super) struct Clients {
    rng: ChaCha8Rng,
    last_message: i64,
    /// How many messages were enqueued and not delivered, roughly.
    backlog: u64,
    /// The message that each consumer has to acknowledge next.
    unacked: BTreeMap<Process, Message>,
    /// The open op of each process, and when it began.
    open: BTreeMap<Process, (Op, u64)>,
    /// Present during the drain.
    drain: Option<Drain>,
    must_be_empty_for: Duration,
    paused_until: BTreeMap<Process, u64>,
}

impl Clients {
    pub(super) fn new(seed: u64, must_be_empty_for: Duration) -> Clients {
        let (unacked, open, paused_until) = Default::default();
        let rng = ChaCha8Rng::seed_from_u64(seed);
        Clients {
            rng,
            last_message: 0,
            backlog: 0,
            unacked,
            open,
            drain: None,
            must_be_empty_for,
            paused_until,
        }
    }

    fn is_drained(&self) -> bool {
        self.drain.as_ref().and_then(Drain::empty_for) >= Some(self.must_be_empty_for)
    }

    fn continue_drain(&mut self, now: Now<'_>) -> Next<Op> {
        // An open dequeue may still return a message.
        if self.is_drained() {
            return if self.open.is_empty() { Next::Done } else { Next::Wait { until: None } };
        }
        let ready_at = |process: &Process| self.paused_until.get(process).copied().unwrap_or(0);
        match now.free.iter().min_by_key(|process| ready_at(process)) {
            Some(process) if ready_at(process) <= now.time => invoke(*process, Op::Dequeue(None)),
            waiting => Next::Wait { until: waiting.map(ready_at) },
        }
    }
}

fn invoke(process: Process, op: Op) -> Next<Op> {
    Next::Invoke { process, key: None, op }
}

impl Generator for Clients {
    type Op = Op;
    type Ret = Ret;

    fn next(&mut self, now: Now<'_>) -> Next<Op> {
        if let Some((process, message)) =
            now.free.iter().find_map(|process| self.unacked.remove_entry(process))
        {
            return invoke(process, Op::Ack(message));
        }
        if self.drain.is_some() {
            return self.continue_drain(now);
        }
        let Some(&process) = now.free.choose(&mut self.rng) else { return Next::Wait { until: None } };
        let thirds = if self.backlog < MAX_BACKLOG { 2 } else { 1 };
        if !self.rng.random_ratio(thirds, 3) {
            return invoke(process, Op::Dequeue(None));
        }
        self.last_message += 1;
        invoke(process, Op::Enqueue(Message::Number(self.last_message)))
    }

    fn observe(&mut self, seen: &Observation<Op, Ret>) {
        let outcome = match &seen.kind {
            Kind::Invoke(op) => {
                self.open.insert(seen.process, (op.clone(), seen.time));
                return;
            }
            Kind::Ok(ret) => Outcome::Ok(ret.clone()),
            Kind::Fail(why) => Outcome::Fail(why.clone()),
            Kind::Info(why) => Outcome::Info(why.clone()),
        };
        match &outcome {
            Outcome::Ok(Ret::Enqueued(_)) => self.backlog += 1,
            Outcome::Ok(Ret::Delivered { message, .. }) => {
                self.backlog = self.backlog.saturating_sub(1);
                self.unacked.insert(seen.process, message.clone());
            }
            Outcome::Ok(Ret::Empty) => {
                self.backlog = 0;
                self.paused_until.insert(seen.process, seen.time + EMPTY_PAUSE);
            }
            _ => {}
        }
        if let (Some((op, began)), Some(drain)) = (self.open.remove(&seen.process), &mut self.drain) {
            drain.observe(seen.node, began..seen.time, &op, &outcome);
        }
    }

    fn conclude(&mut self) {
        self.drain = Some(Drain::default());
    }
}
