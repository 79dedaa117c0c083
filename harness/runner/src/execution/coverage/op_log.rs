//! What clients have experienced, in a few bytes for each op and in the same terms for all workloads.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::time::Duration;

use nemesis::{NodeId, Time};

use super::service_record::ServiceRecord;
use super::thinning::thin;

/// One or two failures between successes can be accidents of the service.
const ENOUGH_ALTERNATIONS: u32 = 3;
/// Bounds the memory if every error has a different text.
const MAX_REASONS: usize = 10_000;
/// A number after one of these words, or at the start of an error, tells its kind.
const BEFORE_STATUS: [&str; 5] = ["", "http", "status", "code", "error"];

/// How an op has ended.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) enum Answer {
    Success,
    /// The system has refused it because of the data, as when a seat is taken.
    Refusal,
    /// It did not happen, for any other reason.
    Failure(Reason),
    /// Its outcome is unknown.
    Unknown,
}

/// What the nemesis did while an op was open.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) enum Phase {
    /// No fault was active.
    Calm,
    /// A fault was in effect all the time.
    Fault,
    /// A fault was being injected or healed.
    Transition,
}

/// The text of an error. Texts that differ only in their numbers are the same reason, unless the number is a
/// status.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Reason(u64);

impl Reason {
    pub(crate) fn of(text: &str) -> Reason {
        let mut hasher = DefaultHasher::new();
        let mut previous = "";
        for word in text.split(|letter: char| !letter.is_alphanumeric()).filter(|word| !word.is_empty()) {
            let is_status =
                word.len() == 3 && BEFORE_STATUS.iter().any(|known| known.eq_ignore_ascii_case(previous));
            if is_status || !word.contains(|letter: char| letter.is_ascii_digit()) {
                word.hash(&mut hasher);
            }
            previous = word;
        }
        Reason(hasher.finish())
    }
}

/// An op that has ended.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LoggedOp {
    pub(crate) began: Time,
    pub(crate) ended: Time,
    pub(crate) node: NodeId,
    /// Its name, as [`OpLog::number_of`] has numbered it.
    pub(crate) name: usize,
    pub(crate) is_write: bool,
    /// An op can be both, like a transaction, or neither, like the close of a queue.
    pub(crate) is_read: bool,
    pub(crate) phase: Phase,
    pub(crate) answer: Answer,
    /// The number of ops that this entry stands for. It is 1 until the log is [thinned](super::thinning).
    pub(crate) count: u32,
}

impl LoggedOp {
    pub(super) fn latency(&self) -> Duration {
        self.ended.since(self.began)
    }

    fn is_error(&self) -> bool {
        matches!(self.answer, Answer::Failure(_) | Answer::Unknown)
    }

    pub(crate) fn has_written(&self) -> bool {
        self.is_write && self.answer == Answer::Success
    }
}

/// Learns which plain failures the data has caused: those that alternate with successes of the same op at the
/// same node, before the first fault.
#[derive(Default)]
pub(super) struct Refusals {
    /// For each op that has succeeded at a node, the reasons for which it has failed there since.
    recent: HashMap<(usize, bool, NodeId), HashSet<Reason>>,
    alternations: HashMap<(usize, Reason), u32>,
    has_met_fault: bool,
}

impl Refusals {
    fn observe(&mut self, op: &LoggedOp) {
        self.has_met_fault |= op.phase != Phase::Calm;
        if self.has_met_fault {
            return;
        }
        // Transactions have one name, whether they write or not.
        let place = (op.name, op.is_write, op.node);
        if op.answer == Answer::Success {
            for reason in self.recent.entry(place).or_default().drain() {
                let key = (op.name, reason);
                if self.alternations.len() < MAX_REASONS || self.alternations.contains_key(&key) {
                    let count = self.alternations.entry(key).or_default();
                    *count = count.saturating_add(1);
                }
            }
        } else if let Answer::Failure(reason) = op.answer
            && let Some(reasons) = self.recent.get_mut(&place)
            && reasons.len() < MAX_REASONS
        {
            reasons.insert(reason);
        }
    }

    /// Whether an op has succeeded, or was refused because of the data.
    pub(super) fn is_served(&self, op: &LoggedOp) -> bool {
        match op.answer {
            Answer::Success | Answer::Refusal => true,
            Answer::Failure(reason) => {
                self.alternations.get(&(op.name, reason)) >= Some(&ENOUGH_ALTERNATIONS)
            }
            Answer::Unknown => false,
        }
    }
}

/// All ops of a run that have ended, in that order. In a long run, one entry may stand for several old ops.
#[derive(Default)]
pub(crate) struct OpLog {
    ops: Vec<LoggedOp>,
    /// The number of entries at the start of `ops` that have been thinned.
    thinned: usize,
    names: Vec<Name>,
    refusals: Refusals,
    /// The service record without the learned refusals, and with them.
    services: [ServiceRecord; 2],
    outcomes: BTreeMap<(NodeId, usize, bool), Outcomes>,
}

#[derive(Default)]
struct Name {
    text: String,
    last_error: String,
    last_rejection: String,
}

/// Counts of ops.
#[derive(Clone, Copy, Default)]
pub(super) struct Outcomes {
    pub(super) successes: u64,
    pub(super) failures: u64,
}

impl OpLog {
    /// The number that stands for this name of ops.
    pub(crate) fn number_of(&mut self, name: &str) -> usize {
        self.names.iter().position(|known| known.text == name).unwrap_or_else(|| {
            self.names.push(Name { text: name.to_owned(), ..Name::default() });
            self.names.len() - 1
        })
    }

    /// `error` says why the op did not succeed.
    pub(crate) fn push(&mut self, op: LoggedOp, error: Option<&str>) {
        let name = &mut self.names[op.name];
        let outcomes = self.outcomes.entry((op.node, op.name, op.is_read)).or_default();
        if op.answer == Answer::Success {
            outcomes.successes += 1;
        } else {
            outcomes.failures += 1;
            let last = if op.is_error() { &mut name.last_error } else { &mut name.last_rejection };
            error.unwrap_or("rejected").clone_into(last);
        }

        self.refusals.observe(&op);
        let [strict, lenient] = &mut self.services;
        strict.observe(&op, !op.is_error());
        lenient.observe(&op, self.refusals.is_served(&op));
        self.ops.push(op);
        self.thinned = thin(&mut self.ops, self.thinned);
    }

    /// Records that a fault has ended.
    pub(crate) fn note_heal(&mut self) {
        self.refusals.has_met_fault = true;
        self.services.iter_mut().for_each(ServiceRecord::note_heal);
    }

    pub(super) fn refusals(&self) -> &Refusals {
        &self.refusals
    }

    /// Returns the service record. With `has_plain_refusals`, the [learned refusals](Refusals) count as
    /// served.
    pub(super) fn service(&self, has_plain_refusals: bool) -> &ServiceRecord {
        &self.services[usize::from(has_plain_refusals)]
    }

    /// The outcomes of all ops, by their node, their name, and whether they read.
    pub(super) fn outcomes(&self) -> &BTreeMap<(NodeId, usize, bool), Outcomes> {
        &self.outcomes
    }

    pub(super) fn all(&self) -> &[LoggedOp] {
        &self.ops
    }

    /// The ops that ended before this time, and the later ones.
    pub(crate) fn split_at(&self, time: Time) -> (&[LoggedOp], &[LoggedOp]) {
        self.ops.split_at(self.ops.partition_point(|op| op.ended < time))
    }

    pub(super) fn name(&self, number: usize) -> &str {
        &self.names[number].text
    }

    /// The latest error of an op with this name.
    pub(super) fn last_error(&self, number: usize) -> &str {
        &self.names[number].last_error
    }

    /// The response to the latest op with this name that was rejected because of the data.
    pub(super) fn last_rejection(&self, number: usize) -> &str {
        &self.names[number].last_rejection
    }

    /// Returns the error of the latest op that had one.
    pub(crate) fn latest_error(&self) -> Option<&str> {
        let op = self.all().iter().rfind(|op| op.is_error())?;
        Some(self.last_error(op.name))
    }
}
