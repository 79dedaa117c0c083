//! Decides which missing messages a broker may still be hiding, if its redelivery time is unknown.
//!
//! A broker hides each message that it has delivered, until a consumer acknowledges it or a timeout expires.
//! Without that timeout, no period of empty responses proves that these messages are lost:
//!
//! - A message that was delivered, but never acknowledged.
//! - A message that a dequeue with an unknown outcome may have taken.
//! - A message that waits behind a hidden message, as in a queue that keeps a strict order.
//!
//! A message isn't waiting if it was *passed*, which means that a message that was enqueued after it has been
//! delivered. The generator and the checker both use [`Missing`], so a run drains for as long as its check
//! needs.

use std::collections::BTreeMap;
use std::ops::Range;

use history::{NodeId, Outcome};

use super::drain::MIN_TIMEOUT;
use super::op::{Op, Ret};
use super::timeouts::{Allowance, Explanation};
use crate::messages::Message;

/// After this many failed dequeues in a row, a node's fast errors count as rejections, which take no message.
/// A client may record them as `info`, for example at a read-only replica.
const MAX_SUSPECT_ERRORS: u32 = 5;

/// Tracks the ops whose unknown outcome may have left a message hidden.
#[derive(Default)]
pub(super) struct Unanswered {
    /// The number of consecutive failed dequeues at each node.
    failures: BTreeMap<Option<NodeId>, u32>,
    dequeues: Allowance,
    has_ack: bool,
    /// True if any op had an unknown outcome.
    has_op: bool,
    largest_batch: usize,
}

impl Unanswered {
    /// Records an op that ran during `lasted`, in nanoseconds. Ops must be recorded in completion order.
    pub(super) fn observe(
        &mut self,
        node: Option<NodeId>,
        lasted: Range<u64>,
        op: &Op,
        outcome: &Outcome<Ret>,
    ) {
        self.has_op |= matches!(outcome, Outcome::Info(_));
        if let Op::Ack(_) = op {
            self.has_ack |= matches!(outcome, Outcome::Info(_));
        }
        if !matches!(op, Op::Dequeue(_) | Op::Drain) {
            return;
        }
        if let (Op::Dequeue(_), Outcome::Ok(Ret::Delivered { batch, .. })) = (op, outcome) {
            self.largest_batch = self.largest_batch.max(batch.messages().len());
        }

        let failures = self.failures.entry(node).or_default();
        let is_fast = lasted.end.saturating_sub(lasted.start) < MIN_TIMEOUT;
        let is_rejection = is_fast && *failures >= MAX_SUSPECT_ERRORS;
        *failures = if matches!(outcome, Outcome::Ok(_)) { 0 } else { failures.saturating_add(1) };
        if op.may_have_taken(outcome) && !is_rejection {
            self.dequeues.add(op, self.largest_batch);
        }
    }

    /// True if the dequeues may have taken this many messages.
    fn may_have_taken(&self, messages: usize) -> bool {
        self.dequeues.explains(messages) != Explanation::None
    }
}

/// The situation of a missing message.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Absence {
    /// The message was delivered, but never acknowledged.
    Unacknowledged,
    /// The message was never delivered, but a later message was.
    Passed,
    /// Neither the message nor any later message was delivered.
    Last,
}

/// The missing messages of one queue.
pub(super) struct Missing<'a> {
    absences: Vec<Absence>,
    has_unacknowledged: bool,
    passed: usize,
    unanswered: &'a Unanswered,
}

impl<'a> Missing<'a> {
    pub(super) fn new(absences: Vec<Absence>, unanswered: &'a Unanswered) -> Missing<'a> {
        let has_unacknowledged = absences.contains(&Absence::Unacknowledged);
        let passed = absences.iter().filter(|absence| **absence == Absence::Passed).count();
        Missing { absences, has_unacknowledged, passed, unanswered }
    }

    /// Explains how the broker may be hiding a message. Returns `None` if a redelivery timeout can't explain
    /// the message's absence.
    pub(super) fn hiding(&self, absence: Absence) -> Option<&'static str> {
        let unanswered = self.unanswered;
        let may_be_blocked = self.has_unacknowledged || unanswered.has_ack || unanswered.may_have_taken(1);
        match absence {
            Absence::Unacknowledged => Some("the broker may still deliver it again"),
            Absence::Passed if unanswered.may_have_taken(self.passed) => {
                Some("a dequeue whose response is missing may have taken it")
            }
            Absence::Last if may_be_blocked => Some("it may be waiting for a redelivery"),
            Absence::Passed | Absence::Last => None,
        }
    }

    /// True if a longer drain could change the verdict.
    ///
    /// This also waits for some messages that already look lost. In a queue with several ordered partitions,
    /// they may be behind an unacknowledged message. And a client that restarts after an unknown outcome may
    /// have prefetched them.
    pub(super) fn is_worth_waiting(&self) -> bool {
        self.has_unacknowledged || (!self.absences.is_empty() && self.unanswered.has_op)
    }
}

/// Follows a run's messages until they are acknowledged. Messages are numbered in the order of their
/// enqueues.
#[derive(Default)]
pub(super) struct Outstanding {
    messages: BTreeMap<i64, State>,
    last_enqueued: i64,
    highest_delivered: i64,
    unanswered: Unanswered,
}

#[derive(Clone, Copy)]
enum State {
    /// The enqueue is in flight, or its outcome is unknown.
    Sent,
    /// The enqueue succeeded, before any message with a number above `last_concurrent` was sent.
    Stored {
        last_concurrent: i64,
    },
    Delivered,
}

impl Outstanding {
    pub(super) fn invoked(&mut self, op: &Op) {
        if let Op::Enqueue(Message::Number(number)) = op {
            self.last_enqueued = *number;
            self.messages.insert(*number, State::Sent);
        }
    }

    /// Records an op that ran during `lasted`, in nanoseconds.
    pub(super) fn completed(
        &mut self,
        node: Option<NodeId>,
        lasted: Range<u64>,
        op: &Op,
        outcome: &Outcome<Ret>,
    ) {
        self.unanswered.observe(node, lasted, op, outcome);
        match (op, outcome) {
            (Op::Enqueue(Message::Number(number)), Outcome::Ok(_)) => {
                if let Some(state @ State::Sent) = self.messages.get_mut(number) {
                    *state = State::Stored { last_concurrent: self.last_enqueued };
                }
            }
            (Op::Enqueue(Message::Number(number)), Outcome::Fail(_)) => _ = self.messages.remove(number),
            (Op::Ack(batch), Outcome::Ok(_) | Outcome::Info(_)) => {
                for number in numbers(batch.messages()) {
                    self.messages.remove(&number);
                }
            }
            (_, Outcome::Ok(Ret::Delivered { batch, .. })) => {
                for number in numbers(batch.messages()) {
                    if let Some(state) = self.messages.get_mut(&number) {
                        *state = State::Delivered;
                        self.highest_delivered = self.highest_delivered.max(number);
                    }
                }
            }
            _ => {}
        }
    }

    pub(super) fn missing(&self) -> Missing<'_> {
        let absences = self.messages.values().filter_map(|state| match *state {
            State::Sent => None,
            State::Stored { last_concurrent } if last_concurrent < self.highest_delivered => {
                Some(Absence::Passed)
            }
            State::Stored { .. } => Some(Absence::Last),
            State::Delivered => Some(Absence::Unacknowledged),
        });
        Missing::new(absences.collect(), &self.unanswered)
    }
}

fn numbers(messages: &[Message]) -> impl Iterator<Item = i64> {
    messages
        .iter()
        .filter_map(|message| if let Message::Number(number) = message { Some(*number) } else { None })
}
