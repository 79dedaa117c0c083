//! Finds further violations that are masked by a history's first violation.
//!
//! A checker stops at the first contradiction. To get past it, we turn the ops that known anomalies explain
//! into timeouts, and run the checker again. Dropping results can't make a valid history invalid, so any
//! remaining contradiction is real and has a different cause.

use std::time::Instant;

use checker_core::{Assessment, Budget, By, Checker, Verdict, Why, Witness};
use history::{Attempt, History, Operation, Outcome, Untyped};

use super::evidence::Evidence;

/// Checks a history. If it is invalid, this spends the rest of the budget on further kinds of anomaly,
/// which its [`Diagnosis`](super::Diagnosis) then reports. If the budget runs out, a remark says so.
pub fn assess_fully<O: Operation>(
    checker: &dyn Checker<O, O::Ret>,
    history: &History<O, O::Ret>,
    budget: &Budget,
) -> Assessment {
    let began = Instant::now();
    let mut assessment = checker.assess(history, budget);
    add_hidden_violations(&mut assessment, checker, history, budget, began);
    assessment
}

fn add_hidden_violations<O: Operation>(
    assessment: &mut Assessment,
    checker: &dyn Checker<O, O::Ret>,
    history: &History<O, O::Ret>,
    budget: &Budget,
    began: Instant,
) {
    let Some(witness) = assessment.witness() else { return };
    // Two checkers aren't rerun. The transaction checker reports all kinds of anomaly in one run. The
    // final-read checker would mistake an earlier read for the final read once results are dropped.
    let needs_rerun = assessment.isolation_anomaly.is_none() && witness.by.engine != By::LAST_READS;
    let ends = history.attempts.iter().filter_map(|op| op.completed);
    assessment.checked_until = ends.max().map_or(0, |end| end.index);
    if !needs_rerun {
        return;
    }
    let copy_size = size_of_val(history.attempts.as_slice());
    check_repeatedly(assessment, &history.untyped(), &|is_ignored| {
        let Some(memory) = budget.memory.checked_sub(copy_size) else {
            return Verdict::Unknown { why: Why::OutOfMemory };
        };
        let time = budget.time.saturating_sub(began.elapsed());
        checker.check(&without_results(history, is_ignored), &Budget { time, memory, ..*budget })
    });
}

/// Reruns the checker until it finds no new kind of anomaly, and stores the new witnesses. `check` takes
/// one flag per op, and checks the history without the results of the flagged ops.
fn check_repeatedly(
    assessment: &mut Assessment,
    history: &History<Untyped<'_>, ()>,
    check: &dyn Fn(&[bool]) -> Verdict,
) {
    let Some(witness) = assessment.witness() else { return };
    let mut evidence = Evidence::new(history, witness, assessment, None);
    let mut is_ignored = vec![false; history.attempts.len()];
    let mut found: Vec<Witness> = Vec::new();
    let limit = loop {
        // For a standard model, the diagnosis finds named anomalies itself, and reruns only serve to find
        // an unnamed contradiction. Stop once we have one.
        let anomalies = evidence.anomalies();
        if assessment.has_standard_model && anomalies.iter().any(|anomaly| anomaly.name.is_none()) {
            break None;
        }

        // Ignore the ops that the anomalies so far explain. This set grows only with a new kind of
        // anomaly, so the loop ends after a few rounds.
        let mut has_changed = false;
        for (ignored, explained) in
            is_ignored.iter_mut().zip(evidence.explained_ops(&anomalies, &evidence.lagging_keys(&anomalies)))
        {
            has_changed |= explained && !*ignored;
            *ignored |= explained;
        }
        if !has_changed {
            break None;
        }
        match check(&is_ignored) {
            Verdict::Valid { .. } => break None,
            Verdict::Unknown { why } => break Some(why),
            Verdict::Invalid { witness } => {
                evidence.add_objection((*witness).clone(), None);
                found.push(*witness);
            }
        }
    };
    assessment.other_witnesses.extend(found.into_iter().map(|witness| (witness, None)));
    if let Some(why) = limit {
        assessment.note_limit(why);
    }
}

/// Returns a copy of the history in which the marked ops have no result.
fn without_results<O: Operation>(history: &History<O, O::Ret>, is_ignored: &[bool]) -> History<O, O::Ret> {
    let attempts = history.attempts.iter().zip(is_ignored).map(|(attempt, &is_ignored)| {
        let outcome = match attempt.ret() {
            Some(ret) if is_ignored && attempt.op.is_rejected(ret) => Outcome::Fail(String::new()),
            Some(_) if is_ignored => Outcome::Info(String::new()),
            _ => attempt.outcome.clone(),
        };
        Attempt { key: attempt.key.clone(), op: attempt.op.clone(), outcome, ..*attempt }
    });
    History { attempts: attempts.collect(), nemesis: history.nemesis.clone(), ..*history }
}
