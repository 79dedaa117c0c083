//! Generates the ops of a queue's producers and consumers, and drains the queue at the end of the run.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use history::{Kind, Observation, Outcome, Process};
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;

use super::drain::Drain;
use super::hidden::Outstanding;
use super::op::{Batch, Op, Ret, Wanted};
use super::{MARGIN, MAX_REDELIVERY, Queue};
use crate::generator::{Generator, Next, Now};
use crate::messages::Message;

/// Producers outpace consumers until the backlog reaches this size. Consumers that kept up would hide losses,
/// by taking each message before a failover could lose it.
const MAX_BACKLOG: u64 = 2000;

/// The delay after an empty dequeue during the drain, in nanoseconds.
const EMPTY_PAUSE: u64 = 100_000_000;

/// The interval, in nanoseconds, at which some consumer disconnects without acknowledging its message. This
/// is kept rare because it restarts the client, and may stall an ordered queue.
const ABANDON_INTERVAL: Range<u64> = 500_000_000..1_500_000_000;

pub(super) struct Clients {
    rng: ChaCha8Rng,
    last_message: i64,
    has_acks: bool,
    /// How many messages were enqueued and not delivered, roughly.
    backlog: u64,
    /// The acks or the close that each consumer still has to send, in reverse order.
    due: BTreeMap<Process, Vec<Op>>,
    /// The earliest time at which the next consumer disconnects without an ack, or `None` if consumers always
    /// ack.
    abandons_from: Option<u64>,
    /// The open op of each process, and when it began.
    open: BTreeMap<Process, (Op, u64)>,
    /// The progress of the final drain, or `None` during the main phase.
    drain: Option<Drain>,
    /// The time at which the final drain began.
    drain_began: Option<u64>,
    must_be_empty_for: Duration,
    /// The messages that the drain may have to wait for. `None` if the redelivery time is known.
    outstanding: Option<Outstanding>,
    paused_until: BTreeMap<Process, u64>,
}

impl Clients {
    pub(super) fn new(seed: u64, queue: &Queue) -> Clients {
        let (due, open, paused_until) = Default::default();
        let rng = ChaCha8Rng::seed_from_u64(seed);
        Clients {
            rng,
            last_message: 0,
            has_acks: true,
            backlog: 0,
            due,
            abandons_from: queue.abandons.then_some(0),
            open,
            drain: None,
            drain_began: None,
            must_be_empty_for: queue.empty_for(),
            outstanding: queue.redelivery.is_none().then(Outstanding::default),
            paused_until,
        }
    }

    /// Generates no acks, and as many dequeues as enqueues. The queue then runs empty at times, so that a
    /// blocking dequeue has to wait.
    pub(super) fn without_acks(self) -> Clients {
        Clients { has_acks: false, ..self }
    }

    /// Returns the ops that a consumer sends after receiving this batch, in reverse order.
    fn after_delivery(&mut self, batch: &Batch, now: u64) -> Vec<Op> {
        if !self.has_acks {
            return Vec::new();
        }
        if self.abandons_from.is_some_and(|from| from <= now) {
            self.abandons_from = Some(now + self.rng.random_range(ABANDON_INTERVAL));
            return vec![Op::Close];
        }
        batch.messages().iter().rev().map(|message| Op::Ack(Batch::One(message.clone()))).collect()
    }

    fn is_drained(&self) -> bool {
        self.drain.as_ref().and_then(Drain::empty_for) >= Some(self.must_be_empty_for)
    }

    /// True if the broker may still redeliver a missing message, after a drain that has lasted this long.
    fn awaits_redelivery(&self, lasted: Duration) -> bool {
        let Some(outstanding) = &self.outstanding else { return false };
        lasted < Duration::from_secs(MAX_REDELIVERY.into()) + MARGIN
            && outstanding.missing().is_worth_waiting()
    }

    fn continue_drain(&mut self, now: Now<'_>) -> Next<Op> {
        let began = *self.drain_began.get_or_insert(now.time);
        let lasted = Duration::from_nanos(now.time.saturating_sub(began));

        // Wait for in-flight dequeues before finishing, because they may still return a message.
        if self.is_drained() && !self.awaits_redelivery(lasted) {
            return if self.open.is_empty() { Next::Done } else { Next::Wait { until: None } };
        }
        let ready_at = |process: &Process| self.paused_until.get(process).copied().unwrap_or(0);
        match now.free.iter().min_by_key(|process| ready_at(process)) {
            Some(process) if ready_at(process) <= now.time => invoke(*process, Op::Dequeue(Wanted::Any)),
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
        let due = now.free.iter().find_map(|process| Some((*process, self.due.get_mut(process)?.pop()?)));
        if let Some((process, op)) = due {
            return invoke(process, op);
        }
        if self.drain.is_some() {
            return self.continue_drain(now);
        }
        let Some(&process) = now.free.choose(&mut self.rng) else { return Next::Wait { until: None } };
        let thirds = if self.backlog < MAX_BACKLOG { 2 } else { 1 };
        let enqueues =
            if self.has_acks { self.rng.random_ratio(thirds, 3) } else { self.rng.random_ratio(1, 2) };
        if !enqueues {
            return invoke(process, Op::Dequeue(Wanted::Any));
        }
        self.last_message += 1;
        invoke(process, Op::Enqueue(Message::Number(self.last_message)))
    }

    fn observe(&mut self, seen: &Observation<Op, Ret>) {
        let outcome = match &seen.kind {
            Kind::Invoke(op) => {
                self.open.insert(seen.process, (op.clone(), seen.time));
                if let Some(outstanding) = &mut self.outstanding {
                    outstanding.invoked(op);
                }
                return;
            }
            Kind::Ok(ret) => Outcome::Ok(ret.clone()),
            Kind::Fail(why) => Outcome::Fail(why.clone()),
            Kind::Info(why) => Outcome::Info(why.clone()),
        };
        match &outcome {
            Outcome::Ok(Ret::Enqueued(_)) => self.backlog += 1,
            Outcome::Ok(Ret::Delivered { batch, .. }) => {
                self.backlog = self.backlog.saturating_sub(batch.messages().len() as u64);
                let ops = self.after_delivery(batch, seen.time);
                self.due.insert(seen.process, ops);
            }
            // Disconnect after a failed ack, because the broker may not redeliver the message while this
            // consumer is connected.
            Outcome::Fail(_) if matches!(self.open.get(&seen.process), Some((Op::Ack(_), _))) => {
                self.due.insert(seen.process, vec![Op::Close]);
            }
            Outcome::Info(_) => drop(self.due.remove(&seen.process)),
            Outcome::Ok(Ret::Empty) => {
                self.backlog = 0;
                self.paused_until.insert(seen.process, seen.time + EMPTY_PAUSE);
            }
            _ => {}
        }
        let Some((op, began)) = self.open.remove(&seen.process) else { return };
        if let Some(outstanding) = &mut self.outstanding {
            outstanding.completed(seen.node, began..seen.time, &op, &outcome);
        }
        if let Some(drain) = &mut self.drain {
            drain.observe(seen.node, began..seen.time, &op, &outcome);
        }
    }

    fn conclude(&mut self) {
        self.abandons_from = None;
        self.drain = Some(Drain::default());
        self.drain_began = None;
    }
}
