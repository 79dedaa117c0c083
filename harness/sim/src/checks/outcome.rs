//! The possible outcomes of a simulated run, and the violations that can cause it to fail.

use std::fmt;

use checker::{Verdict, Why};
use raft::{EntryId, Index, NodeId, Property, RequestId, Violation};
use strum::IntoStaticStr;

/// A violation that was detected during the run.
#[derive(Clone, PartialEq, Eq, Debug, IntoStaticStr)]
#[strum(serialize_all = "kebab-case")]
pub enum Breach {
    /// An invariant of the protocol does not hold.
    Invariant(Violation),
    /// A node served a read from a state that lacked entries committed before the read arrived.
    StaleRead {
        /// The node that served the read.
        node: NodeId,
        /// The last index that the node had applied.
        applied: Index,
        /// The last entry that was committed when the read arrived.
        needs: Index,
    },
    /// A node got a different result for a log entry than the entry's first execution did. The first
    /// execution may have been on the same node, before a restart.
    DifferentExecution {
        /// The node that got the different result.
        node: NodeId,
        /// The node that executed the entry first.
        first: NodeId,
        /// The log entry whose results differ.
        entry: EntryId,
    },
    /// Two nodes executed the same entries and have different states.
    DifferentState {
        /// The node whose state differs from the state of `first`.
        node: NodeId,
        /// The node that reached index `upto` first.
        first: NodeId,
        /// The last executed entry.
        upto: Index,
    },
    /// Two nodes have different event files with the same number.
    DifferentFile {
        /// The node whose file differs from the file on `first`.
        node: NodeId,
        /// The node that stored the file first.
        first: NodeId,
        /// The number of the file.
        number: u64,
    },
    /// A node executed one request twice.
    ExecutedTwice {
        /// The node that executed the request again.
        node: NodeId,
        /// The ID of the duplicated request.
        request: RequestId,
        /// The log entry at which the request was first executed.
        first: EntryId,
        /// The log entry at which the request was executed again.
        again: EntryId,
    },
    /// The event rate exceeds that of any healthy run, for example because of an endless message exchange.
    Runaway {
        /// The number of events in one virtual second.
        events: u64,
    },
    /// A node halted because its own disk, or another node, has lost entries.
    Diverged {
        /// The node that halted.
        node: NodeId,
        /// The node's reason for halting.
        why: String,
    },
    /// A projection does not match the events that it was computed from.
    Projection {
        /// The node with the incorrect projection.
        node: NodeId,
        /// A description of the mismatch.
        why: String,
    },
    /// A cache node violated an invariant, or cannot continue.
    Cache {
        /// The node on which the problem was detected.
        node: NodeId,
        /// A description of the violation or error.
        why: String,
    },
    /// A node failed to start, although no fault had damaged its disk.
    RefusedToStart {
        /// The node that failed to start.
        node: NodeId,
        /// The startup error message.
        why: String,
    },
}

impl fmt::Display for Breach {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Breach::Invariant(violation) => write!(f, "{violation}"),
            Breach::StaleRead { node, applied, needs } => {
                write!(f, "{node} served a read at log index {applied} after index {needs} was committed")
            }
            // `node` equals `first` if the node disagrees with its own earlier result, after a restart or a
            // snapshot.
            Breach::DifferentExecution { node, first, entry } if node == first => {
                write!(f, "{node} got a different result when it applied log entry {} again", entry.index)
            }
            Breach::DifferentState { node, first, upto } if node == first => {
                write!(f, "{node} reached a different state when it applied the log up to index {upto} again")
            }
            Breach::DifferentFile { node, first, number } if node == first => {
                write!(f, "{node} stored event file {number} twice, with different contents")
            }
            Breach::DifferentExecution { node, first, entry } => {
                write!(f, "{node} and {first} got different results from log entry {}", entry.index)
            }
            Breach::DifferentState { node, first, upto } => {
                write!(
                    f,
                    "{node} and {first} applied the same log up to index {upto}, but their states differ"
                )
            }
            Breach::DifferentFile { node, first, number } => {
                write!(f, "{node} and {first} have different contents in event file {number}")
            }
            Breach::ExecutedTwice { node, first, again, .. } => {
                write!(
                    f,
                    "{node} executed one request twice, at log indexes {} and {}",
                    first.index, again.index
                )
            }
            Breach::Runaway { events } => write!(
                f,
                "the cluster never came to rest: it processed {events} events in one virtual second"
            ),
            Breach::Diverged { node, why } => write!(f, "{node} halted: {why}"),
            Breach::Projection { node, why } => write!(f, "a projection on {node} is wrong: {why}"),
            Breach::Cache { node, why } => write!(f, "{node}: {why}"),
            Breach::RefusedToStart { node, why } => {
                write!(f, "{node} failed to restart, although no fault had damaged its disk: {why}")
            }
        }
    }
}

/// How a run ended.
#[derive(Clone, PartialEq, Debug)]
pub enum SimOutcome {
    /// No check failed, and the cluster recovered.
    Passed,
    /// A violation was detected during the run.
    Broken(Breach),
    /// An assertion of the system or of the simulator failed, or the log audit found a violation.
    Panicked(String),
    /// The history of the clients is not valid.
    Invalid(Box<checker::Witness>),
    /// A response was not valid for the request.
    InvalidResponse(String),
    /// The cluster made no progress after all faults were healed.
    Stuck {
        /// The reason for the lack of progress.
        missing: Missing,
        /// The state of each node.
        nodes: String,
    },
    /// There is no verdict, for this reason.
    Unknown(String),
    /// The run was interrupted before it reached a verdict.
    Stopped,
}

/// The reason why a cluster makes no progress. The first variant that applies is reported, because a missing
/// leader, for example, also causes the later symptoms.
#[derive(Clone, Copy, PartialEq, Eq, Debug, IntoStaticStr)]
#[strum(serialize_all = "kebab-case")]
pub enum Missing {
    /// There is no leader.
    Leader,
    /// A node has halted or failed to start.
    Node,
    /// A membership change does not complete.
    Members,
    /// A node does not catch up with the log.
    Entries,
    /// Projections do not catch up, or do not emit their events.
    Projections,
    /// Clients get no responses.
    Answers,
}

/// The reason why a run failed, without details. Reducing a failing case must preserve it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Reason {
    /// This Raft invariant was violated.
    Property(Property),
    /// A [`Breach`] other than a Raft invariant occurred. Holds the variant's name.
    Breach(&'static str),
    /// The assertion at this source location failed.
    Assertion(String),
    /// The end-of-run log audit found this rule violated.
    Audit(&'static str),
    /// A response was not valid for its request.
    InvalidResponse,
    /// The cluster made no progress, for this reason.
    Missing(Missing),
    /// Any other outcome, identified only by its kind.
    Kind(OutcomeKind),
}

impl Reason {
    pub(crate) fn signature(&self, kind: OutcomeKind) -> String {
        let reason = match self {
            Reason::Property(property) => property.to_string(),
            Reason::Breach(name) => name.replace('-', " "),
            Reason::Assertion(location) => location.clone(),
            Reason::Audit(rule) => (*rule).to_owned(),
            Reason::InvalidResponse => "invalid response".to_owned(),
            Reason::Missing(missing) => format!("missing {}", <&str>::from(*missing)),
            Reason::Kind(kind) => return kind.to_string(),
        };
        format!("{kind}: {reason}")
    }
}

/// The kind of an outcome. Failures of one kind often have the same cause.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum OutcomeKind {
    /// No check failed.
    Passed,
    /// A violation was detected inside the nodes.
    Broken,
    /// An assertion or the log audit failed.
    Panicked,
    /// A violation was visible to clients.
    Invalid,
    /// The cluster made no progress after all faults were healed.
    Stuck,
    /// There is no verdict.
    Unknown,
}

impl SimOutcome {
    /// Converts the history checker's verdict into the outcome of a run that passed all other checks.
    pub(crate) fn from_verdict(verdict: Verdict) -> SimOutcome {
        match verdict {
            Verdict::Valid { .. } => SimOutcome::Passed,
            Verdict::Invalid { witness } => SimOutcome::Invalid(witness),
            Verdict::Unknown { why: Why::OutOfTime } => {
                SimOutcome::Unknown("the checker ran out of steps".into())
            }
            Verdict::Unknown { why: Why::OutOfMemory } => {
                SimOutcome::Unknown("the checker ran out of memory".into())
            }
        }
    }

    /// The kind of this outcome.
    pub fn kind(&self) -> OutcomeKind {
        match self {
            SimOutcome::Passed => OutcomeKind::Passed,
            SimOutcome::Broken(_) => OutcomeKind::Broken,
            SimOutcome::Panicked(_) => OutcomeKind::Panicked,
            SimOutcome::Invalid(_) | SimOutcome::InvalidResponse(_) => OutcomeKind::Invalid,
            SimOutcome::Stuck { .. } => OutcomeKind::Stuck,
            SimOutcome::Unknown(_) | SimOutcome::Stopped => OutcomeKind::Unknown,
        }
    }

    /// Returns the failure reason without run-specific details, so that runs can be compared.
    pub(crate) fn reason(&self) -> Reason {
        match self {
            SimOutcome::Broken(Breach::Invariant(violation)) => Reason::Property(violation.property()),
            SimOutcome::Broken(breach) => Reason::Breach(breach.into()),
            // Extract the source location from "message (file:line)". Only `group` needs this, because a
            // run's `FailedCheck` stores the location separately.
            SimOutcome::Panicked(message) => {
                let place = message.rsplit_once(" (").map_or(message.as_str(), |(_, place)| place);
                Reason::Assertion(place.trim_end_matches(')').to_owned())
            }
            SimOutcome::InvalidResponse(_) => Reason::InvalidResponse,
            SimOutcome::Stuck { missing, .. } => Reason::Missing(*missing),
            other => Reason::Kind(other.kind()),
        }
    }

    /// Returns a short label for grouping runs that failed in the same way, such as
    /// `invariant: log matching`.
    pub fn group(&self) -> String {
        self.reason().signature(self.kind())
    }

    /// Whether the run violated safety, failed an assertion or made no progress.
    pub fn is_failure(&self) -> bool {
        !matches!(self.kind(), OutcomeKind::Passed | OutcomeKind::Unknown)
    }
}

impl fmt::Display for OutcomeKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            OutcomeKind::Passed => "good",
            OutcomeKind::Broken => "invariant",
            OutcomeKind::Panicked => "assertion",
            OutcomeKind::Invalid => "history",
            OutcomeKind::Stuck => "stuck",
            OutcomeKind::Unknown => "unknown",
        })
    }
}

impl fmt::Display for SimOutcome {
    /// Describes the outcome in one sentence.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            SimOutcome::Passed => f.write_str("all checks passed"),
            SimOutcome::Broken(breach) => breach.fmt(f),
            SimOutcome::Panicked(message) => write!(f, "an assertion failed: {message}"),
            SimOutcome::Invalid(witness) => f.write_str(&witness.sentence),
            SimOutcome::InvalidResponse(message) => write!(f, "invalid response: {message}"),
            SimOutcome::Stuck { nodes, .. } => {
                write!(f, "the cluster made no progress after all faults were healed: {nodes}")
            }
            SimOutcome::Unknown(why) => write!(f, "unknown: {why}"),
            SimOutcome::Stopped => f.write_str("unknown: the run was stopped"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn node_that_differs_from_itself_is_named_once() {
        let sentence = |first| Breach::DifferentFile { node: NodeId(4), first, number: 9 }.to_string();
        assert_eq!(sentence(NodeId(4)), "n4 stored event file 9 twice, with different contents");
        assert_eq!(sentence(NodeId(2)), "n4 and n2 have different contents in event file 9");
    }

    #[test]
    fn reason_has_no_details() {
        let stuck = |missing, nodes: &str| SimOutcome::Stuck { missing, nodes: nodes.to_owned() }.reason();
        assert_eq!(stuck(Missing::Leader, "n1 is down"), stuck(Missing::Leader, "n2 is down"));
        assert_ne!(stuck(Missing::Leader, ""), stuck(Missing::Entries, ""));
        let failed = |message: &str| SimOutcome::Panicked(message.to_owned()).reason();
        assert_eq!(failed("7 is too much (log.rs:12)"), failed("9 is too much (log.rs:12)"));
        assert_ne!(failed("7 is too much (log.rs:12)"), failed("7 is too much (log.rs:13)"));
        assert_eq!(SimOutcome::InvalidResponse("no key 7".to_owned()).group(), "history: invalid response");
        let node = NodeId(1);
        let rejected =
            |why: &str| SimOutcome::Broken(Breach::RefusedToStart { node, why: why.to_owned() }).reason();
        assert_eq!(rejected("a gap"), rejected("a checksum"));
        assert_ne!(
            rejected("a gap"),
            SimOutcome::Broken(Breach::Diverged { node, why: "a gap".to_owned() }).reason()
        );
    }
}
