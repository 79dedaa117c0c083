//! Converts the failed checks of a simulated run into findings.

use itertools::Itertools as _;
use raft::{NodeId, Violation};
use report::{Finding, Kind};
use sim::{Breach, CheckedRun, FailedCheck, RunResult, SimOutcome};

const NANOS_PER_MILLI: u64 = 1_000_000;

/// Returns the reasons why a run is not valid, the most serious first.
pub(super) fn findings(CheckedRun { result, failures, .. }: &CheckedRun) -> Vec<Finding> {
    if failures.is_empty() {
        return Vec::from_iter(doubt(result));
    }
    failures.iter().map(|failure| convert(failure, result)).collect()
}

fn doubt(RunResult { outcome, unproven, .. }: &RunResult) -> Option<Finding> {
    match outcome {
        SimOutcome::Passed => {
            let finding = Finding::new(Kind::Inconclusive, "nothing to check", unproven.as_ref()?);
            Some(with_hint(finding, "raise --time-limit or --rate, or inject fewer faults"))
        }
        // `why` is one of a few fixed strings, so it can also serve as the finding's signature.
        SimOutcome::Unknown(why) => Some(with_hint(
            Finding::new(Kind::Undecided, why, why),
            "lower --concurrency, --rate or --time-limit",
        )),
        _ => Some(Finding::new(Kind::Undecided, outcome.kind().to_string(), outcome.to_string())),
    }
}

fn with_hint(mut finding: Finding, hint: &str) -> Finding {
    let mut synopsis = finding.synopsis();
    if finding.sentence == finding.signature {
        synopsis.sentences.clear();
    }
    synopsis.hint = Some(hint.to_owned());
    finding.synopsis = Some(synopsis);
    finding
}

pub(super) fn convert(failure: &FailedCheck, result: &RunResult) -> Finding {
    let kind = match &failure.outcome {
        _ if failure.is_panic() => Kind::Crash,
        SimOutcome::Broken(Breach::RefusedToStart { .. }) => Kind::Restart,
        SimOutcome::Invalid(_) | SimOutcome::InvalidResponse(_) => Kind::History,
        SimOutcome::Stuck { .. } => Kind::Liveness,
        _ => Kind::Invariant,
    };
    let mut finding = Finding::new(kind, failure.signature(), failure.outcome.to_string());

    // Use the run's end as the time of the finding, because a run stops at its failure.
    finding.at_millis = Some(result.lasted.saturating_sub(result.began) / NANOS_PER_MILLI);
    finding.faults = result.faults.iter().map(|applied| applied.fault.to_string()).unique().collect();
    finding.fault_ids = (0..result.faults.len()).collect();
    let nodes: Vec<String> = match &failure.outcome {
        SimOutcome::Invalid(witness) => {
            finding.ops = witness.ops.iter().map(|op| op.invoked).collect();
            witness.ops.iter().filter_map(|op| op.node).map(|node| node.to_string()).collect()
        }
        SimOutcome::Broken(breach) => breach_nodes(breach).iter().map(ToString::to_string).collect(),
        _ => Vec::new(),
    };
    finding.nodes = nodes.into_iter().sorted().dedup().collect();
    finding
}

fn breach_nodes(breach: &Breach) -> Vec<NodeId> {
    match breach {
        Breach::DifferentExecution { node, first, .. }
        | Breach::DifferentState { node, first, .. }
        | Breach::DifferentFile { node, first, .. } => vec![*node, *first],
        Breach::StaleRead { node, .. }
        | Breach::ExecutedTwice { node, .. }
        | Breach::Diverged { node, .. }
        | Breach::Projection { node, .. }
        | Breach::Cache { node, .. }
        | Breach::RefusedToStart { node, .. } => vec![*node],
        Breach::Invariant(violation) => violation_nodes(violation),
        Breach::Runaway { .. } => Vec::new(),
    }
}

fn violation_nodes(violation: &Violation) -> Vec<NodeId> {
    match violation {
        Violation::TwoLeaders { first, second: node, .. }
        | Violation::OneNameTwoEntries { first, node, .. }
        | Violation::TwoPasts { first, node, .. }
        | Violation::TwoCommitted { first, node, .. } => vec![*first, *node],
        Violation::LeaderRewrote { leader: node, .. }
        | Violation::LeaderLacks { leader: node, .. }
        | Violation::OutOfPlace { node, .. }
        | Violation::ExecutedOther { node, .. }
        | Violation::OtherBase { node, .. }
        | Violation::ManyChanges { node, .. }
        | Violation::CommittedDropped { node, .. }
        | Violation::NoQuorum { node, .. }
        | Violation::TermFell { node, .. }
        | Violation::VoteChanged { node, .. }
        | Violation::CommitFell { node, .. }
        | Violation::CommitBeyondLog { node, .. }
        | Violation::OutOfTurn { node, .. }
        | Violation::VotedTwice { node, .. }
        | Violation::VoteForgotten { node, .. }
        | Violation::TermForgotten { node, .. }
        | Violation::EntryForgotten { node, .. }
        | Violation::AcknowledgedMissing { node, .. }
        | Violation::TermNotGranted { node, .. }
        | Violation::ReadTooOld { node, .. } => vec![*node],
    }
}
