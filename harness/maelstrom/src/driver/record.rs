//! The record of a finished run.

use std::collections::{BTreeMap, BTreeSet};

use checker::Witness;
use history::{Completion, History, Line, NodeId, Plain};
use report::Crash;

use crate::driver::journal::Journal;
use crate::driver::script::Script;

/// A history whose ops and results are untyped JSON values.
pub(crate) type PlainHistory = History<Plain, Completion>;

/// The error codes that nodes returned to clients, by the index of the op's invocation.
pub(crate) type ErrorCodes = BTreeMap<u64, i64>;

/// Everything recorded during a run. Timestamps come from the clock of the [`Place`](crate::driver::Place).
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct Record {
    /// The client ops and the faults. As in Maelstrom, errors 20 (key absent) and 22 (value differs) are
    /// recorded as `fail`.
    pub(crate) history: PlainHistory,
    /// The messages, and the nodes' own output.
    pub(crate) journal: Journal,
    /// The ops and faults as they happened, for replay.
    pub(crate) script: Script,
    /// When all nodes were initialized: time 0 of the script.
    pub(crate) began: u64,
    /// Why the run ended.
    pub(crate) ending: Ending,
    /// Protocol errors that did not end the run.
    pub(crate) protocol_errors: Vec<ProtocolError>,
    /// Describes the kind of op or the node that never recovered after the last fault, if any.
    pub(crate) outage: Option<String>,
    pub(crate) error_codes: ErrorCodes,
}

/// Why a run ended.
#[derive(Clone, PartialEq, Debug)]
pub(crate) enum Ending {
    /// The run finished normally.
    Complete,
    /// A node crashed, or broke the protocol.
    Broken(Finding),
    /// The run hit a limit or was interrupted. The string gives the reason.
    Stopped(String),
}

/// A violation of one of the checked rules, such as a crash or a non-linearizable history.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct Finding {
    /// The name of the rule, such as `crash` or `linearizability`.
    pub(crate) rule: &'static str,
    /// A description of what happened and what was expected.
    pub(crate) sentence: String,
    /// The ops that demonstrate the violation.
    pub(crate) witness: Option<Box<Witness>>,
    /// The last lines of the node's standard error, if they may help to explain the finding.
    pub(crate) output: Vec<String>,
    /// The node that ended the run by breaking the rule.
    pub(crate) node: Option<NodeId>,
    /// The time at which `node` broke the rule.
    pub(crate) time: Option<u64>,
    /// The cause, if the node crashed.
    pub(crate) crash: Option<Box<Crash>>,
}

impl Finding {
    /// A finding without further evidence.
    pub(crate) fn new(rule: &'static str, sentence: String) -> Finding {
        Finding { rule, sentence, witness: None, output: Vec::new(), node: None, time: None, crash: None }
    }

    pub(crate) fn of_witness(rule: &'static str, witness: Box<Witness>) -> Finding {
        let sentence = witness.sentence.clone();
        Finding { witness: Some(witness), ..Finding::new(rule, sentence) }
    }

    /// Returns the rule, followed by the cause of a crash. Two runs fail in the same way if their signatures
    /// are equal.
    pub(crate) fn signature(&self) -> String {
        match &self.crash {
            Some(crash) => format!("{}: {}", self.rule, crash.signature()),
            None => self.rule.to_owned(),
        }
    }

    /// Returns the signature that release 0.1.5 gave this finding, if it was different.
    pub(crate) fn former_signature(&self) -> Option<String> {
        Some(format!("{}: {}", self.rule, self.crash.as_ref()?.former_signature()?))
    }
}

/// All occurrences of one kind of protocol error in messages to clients or services.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct ProtocolError {
    /// The name of the violated rule.
    pub(crate) rule: &'static str,
    /// A description of the first occurrence.
    pub(crate) sentence: String,
    /// The number of occurrences.
    pub(crate) count: u64,
    /// The history indexes of the invocations whose replies had this protocol error.
    pub(crate) ops: BTreeSet<u64>,
}

/// The lines of a history, in their order.
pub(crate) fn lines(history: &PlainHistory) -> impl Iterator<Item = Line<Plain, Completion>> {
    // Sort indexes instead of lines, because a long run's results are too large to copy.
    let mut order: Vec<(u64, Source)> = Vec::new();
    for (position, attempt) in history.attempts.iter().enumerate() {
        order.push((attempt.invoked.index, Source::Invocation(position)));
        order.extend(attempt.completed.map(|at| (at.index, Source::Completion(position, at.time))));
    }
    order.extend(
        history.nemesis.iter().enumerate().map(|(position, op)| (op.index, Source::Nemesis(position))),
    );
    order.sort_unstable_by_key(|(index, _)| *index);

    order.into_iter().map(|(index, source)| {
        let (attempt, time, kind) = match source {
            Source::Nemesis(position) => return Line::Nemesis(history.nemesis[position].clone()),
            Source::Invocation(position) => {
                let attempt = &history.attempts[position];
                (attempt, attempt.invoked.time, history::Kind::Invoke(attempt.op.clone()))
            }
            Source::Completion(position, time) => {
                let attempt = &history.attempts[position];
                (attempt, time, attempt.outcome.clone().into())
            }
        };
        let process = attempt.process;
        let node = attempt.node;
        let key = attempt.key.clone();
        Line::Client(history::Observation { index, time, process, node, key, kind })
    })
}

/// A reference to a history line, by its index in `attempts` or `nemesis`.
enum Source {
    Invocation(usize),
    /// The attempt's index and its completion time.
    Completion(usize, u64),
    Nemesis(usize),
}
