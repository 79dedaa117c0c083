//! Tracks each message of a queue or log, and detects the anomalies that queues and logs have in common.

use std::collections::hash_map::Entry as Slot;

use history::{Attempt, Operation};
use rustc_hash::FxHashMap;

use super::findings::{Anomaly, Findings, Relevance, acknowledged, named};
use super::values::{Message, Offset};

/// The messages of one queue or log. Ops are identified by their positions in the history.
pub(crate) struct Ledger<'a, O: Operation> {
    attempts: &'a [Attempt<O, O::Ret>],
    /// One entry per message, in send order. Messages that were never sent come last.
    pub(crate) entries: Vec<Entry<'a>>,
    positions: FxHashMap<&'a Message, usize>,
    /// Maps each offset to the first message seen there, as an index into `entries`, and to the op that saw
    /// the message.
    at_offset: FxHashMap<Offset, (usize, usize)>,
}

/// The send, first delivery and offset of one message.
pub(crate) struct Entry<'a> {
    pub(crate) message: &'a Message,
    pub(crate) send: Option<usize>,
    /// The earliest-completing op that returned the message.
    pub(crate) delivery: Option<usize>,
    /// The first offset reported for the message, and the op that reported it.
    pub(crate) offset: Option<(Offset, usize)>,
    /// These two flags ensure that each anomaly is counted only once per message.
    is_stored_twice: bool,
    has_conflict: bool,
}

impl<'a, O: Operation> Ledger<'a, O> {
    pub(crate) fn new(attempts: &'a [Attempt<O, O::Ret>]) -> Ledger<'a, O> {
        Ledger {
            attempts,
            entries: Vec::new(),
            positions: FxHashMap::default(),
            at_offset: FxHashMap::default(),
        }
    }

    /// Reserves capacity for this many messages, since growing the table rehashes every message.
    pub(crate) fn reserve(&mut self, messages: usize) {
        self.entries.reserve(messages);
        self.positions.reserve(messages);
    }

    /// Returns the message's position in `entries`, adding an entry if the message is new.
    pub(crate) fn position(&mut self, message: &'a Message) -> usize {
        *self.positions.entry(message).or_insert_with(|| {
            self.entries.push(Entry {
                message,
                send: None,
                delivery: None,
                offset: None,
                is_stored_twice: false,
                has_conflict: false,
            });
            self.entries.len() - 1
        })
    }

    /// Returns the op that sent this message.
    pub(crate) fn send_of(&self, message: &Message) -> Option<usize> {
        self.entries[*self.positions.get(message)?].send
    }

    /// The offsets that are known to hold a message.
    pub(crate) fn offsets(&self) -> impl Iterator<Item = Offset> {
        self.at_offset.keys().copied()
    }

    /// Returns the message at a known offset, and the op that saw it there.
    pub(crate) fn at(&self, offset: Offset) -> (&Entry<'a>, usize) {
        let (entry, op) = self.at_offset[&offset];
        (&self.entries[entry], op)
    }

    /// Records a send. All sends must be recorded before any delivery. A message may only be sent again if
    /// its earlier send failed.
    pub(crate) fn sent(
        &mut self,
        message: &'a Message,
        op: usize,
        offset: Option<Offset>,
        findings: &mut Findings,
    ) {
        let entry = self.position(message);
        match self.entries[entry].send.filter(|earlier| !self.attempts[*earlier].failed()) {
            Some(_) if self.attempts[op].failed() => return,
            Some(earlier) => {
                let (first, second) = (named(&self.attempts[earlier]), named(&self.attempts[op]));
                let why =
                    format!("each message must be sent once, but {first} and {second} both send {message}");
                findings.uncheckable_reason.get_or_insert(why);
            }
            None => self.entries[entry].send = Some(op),
        }
        if let Some(offset) = offset {
            self.placed(entry, offset, op, findings);
        }
    }

    /// Records a delivery, and returns the message's position. Deliveries must be recorded in completion
    /// order.
    pub(crate) fn delivered(
        &mut self,
        message: &'a Message,
        op: usize,
        offset: Option<Offset>,
        findings: &mut Findings,
    ) -> usize {
        let entry = self.position(message);
        if self.entries[entry].delivery.is_none() {
            self.entries[entry].delivery = Some(op);
            self.check_origin(entry, op, findings);
        }
        if let Some(offset) = offset {
            self.placed(entry, offset, op, findings);
        }
        entry
    }

    fn check_origin(&self, entry: usize, op: usize, findings: &mut Findings) {
        let Entry { message, send, .. } = self.entries[entry];
        let returned = || format!("{} returned {message}", named(&self.attempts[op]));
        let Some(send) = send else {
            return findings
                .add(Anomaly::Phantom, || (format!("{}, which was never sent", returned()), vec![op]));
        };
        let sender = &self.attempts[send];
        let (anomaly, what) = if sender.failed() {
            (Anomaly::RefusedButDelivered, "had failed")
        } else if acknowledged(&self.attempts[op]) < Some(sender.invoked.index) {
            (Anomaly::Phantom, "began only later")
        } else if sender.ret().is_none() {
            (Anomaly::UnknownButDelivered, "has an unknown outcome")
        } else {
            return;
        };
        findings.add(anomaly, || (format!("{}, but {} {what}", returned(), named(sender)), vec![send, op]));
    }

    /// Records that an op saw a message at this offset, and checks that against the offsets seen so far.
    fn placed(&mut self, entry: usize, offset: Offset, op: usize, findings: &mut Findings) {
        let message = self.entries[entry].message;
        let of = |op: usize| named(&self.attempts[op]);

        let (first, seen_by) = *self.entries[entry].offset.get_or_insert((offset, op));
        if first != offset && !std::mem::replace(&mut self.entries[entry].is_stored_twice, true) {
            findings.add(Anomaly::StoredTwice, || {
                let sentence = format!(
                    "{message} is at offset {first} for {}, and at {offset} for {}",
                    of(seen_by),
                    of(op)
                );
                (sentence, vec![seen_by, op])
            });
        }

        match self.at_offset.entry(offset) {
            Slot::Vacant(slot) => drop(slot.insert((entry, op))),
            Slot::Occupied(slot) => {
                let (holder, seen_by) = *slot.get();
                if holder != entry && !std::mem::replace(&mut self.entries[entry].has_conflict, true) {
                    let relevance =
                        findings.unless_lost(&[self.entries[holder].send, self.entries[entry].send]);
                    findings.add_with(Anomaly::OffsetConflict, relevance, || {
                        let other = self.entries[holder].message;
                        let sentence = format!(
                            "offset {offset} holds the message {other} for {}, and {message} for {}",
                            of(seen_by),
                            of(op)
                        );
                        (sentence, vec![seen_by, op])
                    });
                }
            }
        }
    }

    /// Returns `(entry index, send op)` for each stored message for which `is_kept` is false, and counts the
    /// acknowledged and kept messages in `findings`.
    ///
    /// A message counts as stored if its send was acknowledged, or if it was delivered after a send with an
    /// unknown outcome.
    pub(crate) fn undelivered(
        &self,
        is_kept: impl Fn(usize, &Entry<'a>) -> bool,
        findings: &mut Findings,
    ) -> Vec<(usize, usize)> {
        let mut undelivered = Vec::new();
        for (position, entry) in self.entries.iter().enumerate() {
            let Some(send) = entry.send else { continue };
            let is_acknowledged = self.attempts[send].ret().is_some();
            let is_recovered = self.attempts[send].is_open() && entry.delivery.is_some();
            if !is_acknowledged && !is_recovered {
                continue;
            }
            findings.fates.acknowledged += usize::from(is_acknowledged);
            if is_kept(position, entry) {
                findings.fates.kept += usize::from(is_acknowledged);
            } else {
                undelivered.push((position, send));
            }
        }
        undelivered
    }

    /// Reports a missing message. It counts as `Lost` if `proof` names an op that proves the loss, and
    /// otherwise as `Unseen` (possibly still in the broker). The result of `why` is appended to the
    /// description.
    pub(crate) fn missing(
        &self,
        (entry, send): (&Entry<'a>, usize),
        proof: Option<usize>,
        why: impl FnOnce() -> String,
        findings: &mut Findings,
    ) {
        let sender = &self.attempts[send];
        let anomaly = if proof.is_some() { Anomaly::Lost } else { Anomaly::Unseen };
        let is_acknowledged = sender.ret().is_some();
        if is_acknowledged && proof.is_some() {
            findings.fates.lost.extend(sender.completed);
        }
        if proof.is_some() {
            findings.lost_sends.insert(send);
        }
        let relevance = if is_acknowledged { Relevance::Full } else { Relevance::Unacknowledged };
        findings.add_with(anomaly, relevance, || {
            let stored =
                if is_acknowledged { "was acknowledged" } else { "took effect, as a delivery shows" };
            let fate = match (entry.delivery, proof) {
                (None, _) => "was never delivered",
                (Some(_), None) => "is still due",
                (Some(_), Some(_)) => "has vanished",
            };
            let sentence =
                format!("{} of {} {stored}, but the message {fate}{}", named(sender), entry.message, why());
            (sentence, [send].into_iter().chain(proof).collect())
        });
    }
}
