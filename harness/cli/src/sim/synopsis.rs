//! Explains a failed simulated run: what went wrong, on which node, and under which faults.

use std::time::Duration;

use checker::{Assessment, Budget, Checker as _, Diagnosis, IsolationAnomaly, Leadership, Why};
use history::{Plain, ReadError, Reader, Txn};
use nemesis::{AppliedFault, Time};
use raft::{Property, Violation};
use report::Synopsis;
use sim::{Breach, RecordedRun, RunResult, SimOutcome, SimSettings};
use transactions::{Check, Isolation};

use super::{describe, settings};
use crate::fault_sentences::{in_past_tense, length};

/// The maximum number of recent faults that a synopsis lists.
const MAX_FAULTS: usize = 3;
/// The number of final trace events in a synopsis. With more, the summary might truncate the last event,
/// which matters most.
const TRACE_LINES: usize = 4;

/// Returns the synopsis of a failed run that was recorded with a trace. Pass `settings` for a reduced run,
/// because any unusual setting that survived the reduction is part of the cause.
pub(super) fn synopsis(
    recorded: &RecordedRun,
    settings: Option<&SimSettings>,
) -> Result<Synopsis, ReadError> {
    let RecordedRun { result, history } = recorded;
    let settings = settings.and_then(settings::describe);
    if matches!(result.outcome, SimOutcome::Invalid(_)) {
        let history = Reader::<_, Plain>::new(history.as_slice()).read_all()?;
        let leadership = Leadership::default();
        if let Some(diagnosis) =
            Diagnosis::from_assessment(&history.untyped(), &assessment(recorded), Some(&leadership))
        {
            let mut synopsis = diagnosis.synopsis();
            synopsis.sentences.extend(settings);
            return Ok(synopsis);
        }
    }

    let mut synopsis = Synopsis::new(headline(&result.outcome));
    let when = match time_of_failure(result) {
        Some(time) => at_time(time),
        None => "Before the clients started".to_owned(),
    };
    synopsis.add_sentence(&format!("{when}, {}", result.outcome));
    synopsis.sentences.extend(faults(result));
    synopsis.sentences.extend(settings);
    synopsis.figure = describe::last_events(result.trace.as_deref().unwrap_or_default(), TRACE_LINES);
    Ok(synopsis)
}

/// Formats a time as in `At 1.234 s`. Early times get more digits, because a reduced run can end within a
/// millisecond.
fn at_time(time: Duration) -> String {
    let decimals = if time.as_millis() < 10 { 6 } else { 3 };
    format!("At {:.decimals$} s", time.as_secs_f64())
}

/// Returns the time from the start of the clients to the failure, which ends the run. Returns `None` if the
/// clients never started.
pub(super) fn time_of_failure(result: &RunResult) -> Option<Duration> {
    let has_begun = result.began > 0;
    has_begun.then(|| Duration::from_nanos(result.lasted.saturating_sub(result.began)))
}

/// Returns what the checker has found in the history of a failed run.
pub(super) fn assessment(RecordedRun { result, history }: &RecordedRun) -> Assessment {
    // Report unknown if the failure didn't come from the checker, because the history may not have been
    // checked.
    let SimOutcome::Invalid(witness) = &result.outcome else {
        return Assessment::new(checker::Verdict::Unknown { why: Why::OutOfTime }, Vec::new());
    };
    let mut assessment = Assessment::new(checker::Verdict::Invalid { witness: witness.clone() }, Vec::new());
    assessment.isolation_anomaly = isolation_anomaly(history, &assessment.verdict);
    assessment
}

/// Returns the isolation anomaly behind an invalid verdict. Checks the history again, because the run's
/// result keeps only the witness.
fn isolation_anomaly(lines: &[u8], verdict: &checker::Verdict) -> Option<IsolationAnomaly> {
    let history = Reader::<_, Txn>::new(lines).read_all().ok()?;
    let assessment = Check::new(Isolation::StrictSerializable).assess(&history, &Budget::default());
    if assessment.verdict == *verdict { assessment.isolation_anomaly } else { None }
}

fn headline(outcome: &SimOutcome) -> String {
    match outcome {
        SimOutcome::Broken(Breach::Invariant(violation)) => violation_headline(violation),
        SimOutcome::Broken(Breach::StaleRead { node, .. }) => format!("stale read on {node}"),
        SimOutcome::Broken(Breach::DifferentExecution { .. } | Breach::DifferentState { .. }) => {
            "the same log gave different results".to_owned()
        }
        SimOutcome::Broken(Breach::DifferentFile { .. }) => "copies of an event file differ".to_owned(),
        SimOutcome::Broken(Breach::ExecutedTwice { node, .. }) => format!("{node} executed a request twice"),
        SimOutcome::Broken(Breach::Runaway { .. }) => "endless stream of events".to_owned(),
        SimOutcome::Broken(Breach::Diverged { node, .. }) => {
            format!("{node} halted because log entries were lost")
        }
        SimOutcome::Broken(Breach::Projection { node, .. }) => format!("wrong projection on {node}"),
        SimOutcome::Broken(Breach::Cache { .. }) => "violated invariant of the cache".to_owned(),
        SimOutcome::Broken(Breach::RefusedToStart { node, .. }) => format!("{node} failed to restart"),
        SimOutcome::Panicked(_) => "failed assertion".to_owned(),
        SimOutcome::InvalidResponse(_) => "invalid response".to_owned(),
        SimOutcome::Stuck { .. } => "the cluster did not recover".to_owned(),
        SimOutcome::Invalid(_) | SimOutcome::Passed | SimOutcome::Unknown(_) | SimOutcome::Stopped => {
            outcome.group()
        }
    }
}

/// Returns a plain description of a violation, followed by the name of its invariant in the manual.
fn violation_headline(violation: &Violation) -> String {
    let property = violation.property();
    let meaning = match (property, violation) {
        (_, Violation::VoteChanged { .. } | Violation::VotedTwice { .. }) => "a node changed its vote",
        (_, Violation::AcknowledgedMissing { .. }) => "a node acknowledged an entry that it lacks",
        (_, Violation::CommitBeyondLog { .. }) => "a node committed an entry that it lacks",
        (Property::ElectionSafety, _) => "two leaders in one term",
        (Property::LeaderAppendOnly, _) => "a leader deleted its own entry",
        (Property::LogMatching, _) => "the logs contradict each other",
        (Property::LeaderCompleteness, _) => "a new leader lacks a committed entry",
        (Property::StateMachineSafety, _) => "the nodes disagree about what is committed",
        (Property::QuorumHolds, _) => "too few nodes have a committed entry",
        (Property::NoWayBack, _) => "a term or commit index went backward",
        (Property::AppliedInOrder, _) => "an entry was applied out of order",
        (Property::PromisesKept, _) => "a node lost state in a restart",
        (Property::ReadsAreCurrent, _) => "stale read",
        (Property::TermsAreGranted, _) => "an election without enough pre-votes",
        (Property::OneChange, _) => "overlapping membership changes",
    };
    format!("{meaning} (violates the invariant \"{property}\")")
}

/// Returns a sentence for each of the faults that were active most recently, which are the likeliest causes.
fn faults(result: &RunResult) -> Vec<String> {
    if result.faults.is_empty() {
        return vec!["The schedule had no faults up to then.".to_owned()];
    }
    let end = Time(result.lasted.saturating_sub(result.began));
    let mut faults: Vec<&AppliedFault> = result.faults.iter().collect();
    faults.sort_by_key(|fault| (fault.until.min(end), fault.at));
    let mut last = faults.split_off(faults.len().saturating_sub(MAX_FAULTS));
    last.sort_by_key(|fault| fault.at);

    let sentence = |AppliedFault { at, until, fault }: &AppliedFault| {
        let period = if *until <= end { format!(" for {}", length(until.since(*at))) } else { String::new() };
        format!("{}, the simulator {}{period}.", at_time(at.since(Time::default())), in_past_tense(fault))
    };
    let mut sentences: Vec<String> = last.into_iter().map(sentence).collect();
    if !faults.is_empty() {
        sentences.push(format!("The run had {} faults in all.", result.faults.len()));
    }
    sentences
}
