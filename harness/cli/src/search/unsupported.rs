//! Finds out which of the sampled workloads the system can't run.
//!
//! A client knows the protocol, but not the server. For example, a Redis clone may lack `EVAL`. When an operation never
//! succeeds in a run, either the workload doesn't work there, or the faults have exposed a bug. A short trial without
//! faults tells the two apart.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use engine::{Kind, Outcome, Verdict};
use frontend::Board;

use super::mix::Mix;
use super::process::{Ended, Launcher};
use super::recorded::record_of;
use crate::args::KeepArg;
use crate::case::Case;
use crate::run::Job;

const TRIAL_SECONDS: f64 = 2.0;

/// The result of a workload's trial: the reason why it can't run, if there is one.
type Trial = Arc<OnceLock<Option<String>>>;

/// The trials of workloads, by name.
#[derive(Default)]
pub(super) struct UnsupportedWorkloads(Mutex<BTreeMap<String, Trial>>);

impl UnsupportedWorkloads {
    /// Replaces the sampled workload of a case by the system's default, if it is known not to run.
    pub(super) fn avoid(&self, mut case: Case) -> Case {
        let is_unsupported = |name: &String| self.reasons().contains_key(name);
        if case.generated.common.workload.as_ref().is_some_and(is_unsupported) {
            case.generated.common.workload = None;
            case.generated.workload_flags.0.clear();
        }
        case
    }

    /// True if the run of this case went wrong only because its sampled workload can't run. Says so the first time.
    pub(super) fn explain(
        &self,
        case: &Case,
        ended: &Ended,
        mix: &Mix,
        launcher: &Launcher,
        board: &Board,
        must_stop: &dyn Fn() -> bool,
    ) -> bool {
        let Some(workload) = &case.generated.common.workload else { return false };
        if mix.lists_workloads() || symptom(ended).is_none() {
            return false;
        }
        let trial = Arc::clone(self.trials().entry(workload.clone()).or_default());
        let reason = trial.get_or_init(|| {
            let reason = try_workload(case, mix, launcher, must_stop)?;
            board.line(&format!(
                "note: skipping the workload {workload}, which fails even without faults: {reason}"
            ));
            Some(reason)
        });
        reason.is_some()
    }

    /// The workloads that can't run, each with the reason.
    pub(super) fn reasons(&self) -> BTreeMap<String, String> {
        self.trials().iter().filter_map(|(name, trial)| Some((name.clone(), trial.get()?.clone()?))).collect()
    }

    fn trials(&self) -> MutexGuard<'_, BTreeMap<String, Trial>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Returns the reason why the workload of a case can't run. If in doubt it returns `None`, so that the run still counts.
fn try_workload(case: &Case, mix: &Mix, launcher: &Launcher, must_stop: &dyn Fn() -> bool) -> Option<String> {
    let directory = tempfile::tempdir().ok()?;
    let run = |case: Case| {
        let job = Job::new(case, directory.path().to_owned(), KeepArg::Never);
        launcher.run(Job { repeats_failures: false, ..job }, must_stop).ok()
    };
    let mut control = mix.plain_case();
    control.chosen.common.time_limit = Some(TRIAL_SECONDS);
    let mut trial = control.clone();
    trial.generated.common.workload.clone_from(&case.generated.common.workload);
    trial.generated.workload_flags.clone_from(&case.generated.workload_flags);

    let reason = symptom(&run(trial)?)?;
    // If the default workload doesn't pass either, the problem is the system or its setup.
    matches!(run(control)?, Ended::Outcome(outcome) if outcome.finding.is_none()).then_some(reason)
}

/// Describes how a run failed, if an unsupported workload could fail in that way.
fn symptom(ended: &Ended) -> Option<String> {
    match ended {
        Ended::Failure(failure)
            if failure.is_users && !failure.is_of_system && !failure.is_rejected_setting =>
        {
            Some(failure.why.clone())
        }
        Ended::Outcome(outcome) if may_be_unsupported(outcome) => {
            operation_that_always_fails(&record_of(outcome).ok()??.details.figures)
        }
        _ => None,
    }
}

/// Describes a kind of operation that never succeeded, if there is one.
fn operation_that_always_fails(figures: &runner::report::Figures) -> Option<String> {
    /// An operation must have failed this often before we conclude that it always does.
    const MIN_FAILURES: u64 = 5;

    let (name, _) =
        figures.by_f.iter().find(|(_, ops)| ops.ok == 0 && ops.fail + ops.info >= MIN_FAILURES)?;
    let error = figures.reasons.first().map(|(error, _)| format!(" ({error:.200})")).unwrap_or_default();
    Some(format!("no `{name}` succeeded{error}"))
}

/// A wrong result or a crash is a bug in any workload.
fn may_be_unsupported(outcome: &Outcome) -> bool {
    let is_proven = |kind, verdict| verdict == Verdict::Invalid && kind != Kind::Liveness;
    outcome.finding.is_some() && !outcome.findings().any(|finding| is_proven(finding.kind, finding.verdict()))
}
