//! A compact, workload-independent log of the timing and outcome of each op.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::time::Duration;

use nemesis::{NodeId, Time};

use super::service_record::ServiceRecord;
use super::thinning::thin;
use super::unserved::{NodeOp, Outcomes};

/// How many times an error must occur between successes before it counts as a normal rejection, such as "seat
/// taken". One or two occurrences may be glitches.
const ENOUGH_ALTERNATIONS: u32 = 3;
/// The maximum number of distinct error messages to track, which bounds memory use.
const MAX_REASONS: usize = 10_000;
/// The words that introduce a status code in an error message, as in "HTTP 409". The empty string matches the
/// start of the message.
const BEFORE_STATUS: [&str; 5] = ["", "http", "status", "code", "error"];

/// The outcome of an op.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) enum LoggedOutcome {
    Success,
    /// The system rejected the op because of its data, for example because a seat is taken.
    Rejection,
    /// The op definitely failed, for a reason other than an explicit rejection.
    Failure(Reason),
    /// The op may or may not have taken effect.
    Unknown,
}

/// The state of fault injection while an op was in flight.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) enum Phase {
    /// No fault was active.
    Calm,
    /// A fault was active for the op's whole duration.
    Fault,
    /// A fault was being injected or healed.
    Transition,
}

/// A hash of an error message that ignores numbers other than status codes. "seat 1 is taken" equals "seat 2
/// is taken", but "HTTP 409" differs from "HTTP 401".
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Reason(u64);

impl Reason {
    pub(crate) fn from_message(text: &str) -> Reason {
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

/// The timing and outcome of a completed op.
#[derive(Clone, Copy, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "two describe the op, and two its outcome")]
pub(crate) struct LoggedOp {
    pub(crate) began: Time,
    pub(crate) ended: Time,
    pub(crate) node: NodeId,
    /// The ID of the op's name, from [`OpLog::number_of`].
    pub(crate) name: usize,
    pub(crate) is_write: bool,
    /// True if the op reads. This is independent of `is_write`: a transaction can do both, and closing a
    /// queue does neither.
    pub(crate) is_read: bool,
    pub(crate) phase: Phase,
    pub(crate) outcome: LoggedOutcome,
    /// True if `outcome` is a failure that only reports a conflict, such as a serialization failure.
    pub(crate) is_conflict: bool,
    /// True if `outcome` is unknown only because the success came too late, as for a lock that may have
    /// expired in the meantime.
    pub(crate) is_late_success: bool,
    /// The number of ops that this entry represents. It is 1 unless old entries were
    /// [merged](super::thinning).
    pub(crate) count: u32,
}

impl LoggedOp {
    pub(super) fn latency(&self) -> Duration {
        self.ended.since(self.began)
    }

    fn is_error(&self) -> bool {
        matches!(self.outcome, LoggedOutcome::Failure(_) | LoggedOutcome::Unknown)
    }

    pub(crate) fn has_written(&self) -> bool {
        self.is_write && self.outcome == LoggedOutcome::Success
    }
}

/// Infers which error messages are normal rejections, such as "seat taken", for clients that report them as
/// plain failures. An error qualifies if, before the first fault, it alternates with successes of the same op
/// at the same node.
#[derive(Default)]
pub(super) struct Rejections {
    /// The errors since the latest success, by op name, write flag and node.
    recent: HashMap<(usize, bool, NodeId), HashSet<Reason>>,
    alternations: HashMap<(usize, Reason), u32>,
    has_met_fault: bool,
}

impl Rejections {
    fn observe(&mut self, op: &LoggedOp) {
        self.has_met_fault |= op.phase != Phase::Calm;
        if self.has_met_fault {
            return;
        }
        // Include `is_write` in the key, because read-only and writing transactions have the same name.
        let place = (op.name, op.is_write, op.node);
        if op.outcome == LoggedOutcome::Success {
            for reason in self.recent.entry(place).or_default().drain() {
                let key = (op.name, reason);
                if self.alternations.len() < MAX_REASONS || self.alternations.contains_key(&key) {
                    let count = self.alternations.entry(key).or_default();
                    *count = count.saturating_add(1);
                }
            }
        } else if let LoggedOutcome::Failure(reason) = op.outcome
            && let Some(reasons) = self.recent.get_mut(&place)
            && reasons.len() < MAX_REASONS
        {
            reasons.insert(reason);
        }
    }

    /// True if the op succeeded, or was rejected because of its data.
    pub(super) fn is_served(&self, op: &LoggedOp) -> bool {
        match op.outcome {
            LoggedOutcome::Success | LoggedOutcome::Rejection => true,
            LoggedOutcome::Failure(reason) => {
                self.alternations.get(&(op.name, reason)) >= Some(&ENOUGH_ALTERNATIONS)
            }
            LoggedOutcome::Unknown => false,
        }
    }
}

/// A run's completed ops, in order of completion. In a long run, similar old ops are merged into one entry.
#[derive(Default)]
pub(crate) struct OpLog {
    ops: Vec<LoggedOp>,
    /// The length of the prefix of `ops` in which similar ops have been merged.
    thinned: usize,
    names: Vec<Name>,
    rejections: Rejections,
    /// Two records of when ops last worked. The first counts every plain failure as an error. The second
    /// excludes those that `rejections` has identified as normal rejections.
    services: [ServiceRecord; 2],
    outcomes: BTreeMap<NodeOp, Outcomes>,
}

#[derive(Default)]
struct Name {
    text: String,
    last_error: String,
    last_rejection: String,
}

impl OpLog {
    /// Interns an op name, and returns its ID.
    pub(crate) fn number_of(&mut self, name: &str) -> usize {
        self.names.iter().position(|known| known.text == name).unwrap_or_else(|| {
            self.names.push(Name { text: name.to_owned(), ..Name::default() });
            self.names.len() - 1
        })
    }

    /// Appends a completed op, with its error message if it didn't succeed.
    #[cfg(test)]
    pub(crate) fn push(&mut self, op: LoggedOp, error: Option<&str>) {
        self.push_redacted(op, error, error.unwrap_or_default());
    }

    /// Adds a completed op. `error` is kept for display. The op is classified by `original_error`, because a
    /// password such as `replica` may have been redacted from `error`.
    pub(crate) fn push_redacted(&mut self, op: LoggedOp, error: Option<&str>, original_error: &str) {
        let response = error.unwrap_or("rejected");
        if op.outcome != LoggedOutcome::Success {
            let name = &mut self.names[op.name];
            let last = if op.is_error() { &mut name.last_error } else { &mut name.last_rejection };
            response.clone_into(last);
        }

        self.rejections.observe(&op);
        let is_served = self.rejections.is_served(&op);
        let LoggedOp { node, name, is_write, is_read, .. } = op;
        let outcomes = self.outcomes.entry(NodeOp { node, name, is_write, is_read }).or_default();
        outcomes.observe(&op, is_served, response, original_error);
        let [strict, lenient] = &mut self.services;
        strict.observe(&op, !op.is_error());
        lenient.observe(&op, is_served);
        self.ops.push(op);
        self.thinned = thin(&mut self.ops, self.thinned);
    }

    /// Records that a fault has ended.
    pub(crate) fn note_heal(&mut self) {
        self.rejections.has_met_fault = true;
        self.services.iter_mut().for_each(ServiceRecord::note_heal);
    }

    pub(super) fn rejections(&self) -> &Rejections {
        &self.rejections
    }

    /// Returns the record of when ops last worked. With `has_plain_rejections`, failures that [`Rejections`]
    /// has identified as normal rejections don't count as errors.
    pub(super) fn service(&self, has_plain_rejections: bool) -> &ServiceRecord {
        &self.services[usize::from(has_plain_rejections)]
    }

    /// Returns the outcomes of each kind of op at each node.
    pub(super) fn outcomes(&self) -> &BTreeMap<NodeOp, Outcomes> {
        &self.outcomes
    }

    pub(super) fn all(&self) -> &[LoggedOp] {
        &self.ops
    }

    /// Splits the log into the ops that ended before `time` and the remaining ops.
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

    /// Like `last_error`, but takes the op's name instead of its ID.
    pub(crate) fn last_error_of(&self, name: &str) -> Option<&str> {
        self.names.iter().find(|known| known.text == name).map(|known| known.last_error.as_str())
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
