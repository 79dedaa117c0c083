//! Finds out which of the sampled workloads the system can't run.
//!
//! A client knows the protocol, but not the server. For example, a Redis clone may lack `EVAL`. When an operation never
//! succeeds in a run, either the workload doesn't work there, or the faults have exposed a bug. A short trial without
//! faults tells the two apart.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use engine::{Kind, Outcome, Verdict};
use frontend::Board;
use frontend::exit::Refusal;

use super::mix::Mix;
use super::process::{Ended, Launcher};
use super::recorded::RecordedRun;
use crate::args::KeepArg;
use crate::case::Case;
use crate::run::Job;

const TRIAL_SECONDS: f64 = 2.0;

/// The workloads that have had a trial, each with the reason why it can't run, if there is one.
#[derive(Default)]
pub(super) struct UnsupportedWorkloads(Mutex<BTreeMap<String, Option<String>>>);

impl UnsupportedWorkloads {
    /// Replaces the sampled workload of a case by the system's default, if it is known not to run.
    pub(super) fn avoid(&self, mut case: Case) -> Case {
        let trials = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let workload = case.generated.common.workload.as_ref();
        if workload.is_some_and(|name| matches!(trials.get(name), Some(Some(_)))) {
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
    ) -> Result<bool, Refusal> {
        let Some(workload) = &case.generated.common.workload else { return Ok(false) };
        if symptom(ended).is_none() {
            return Ok(false);
        }
        // The lock is held during the trial, so that each workload gets only one.
        let mut trials = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(reason) = trials.get(workload) {
            return Ok(reason.is_some());
        }

        let trial = |workload: Option<&Case>| {
            let mut trial = mix.plain_case();
            trial.chosen.common.time_limit = Some(TRIAL_SECONDS);
            if let Some(case) = workload {
                trial.generated.common.workload.clone_from(&case.generated.common.workload);
                trial.generated.workload_flags.clone_from(&case.generated.workload_flags);
            }
            let directory = tempfile::tempdir().map_err(Refusal::broken)?;
            let job = Job::new(trial, directory.path().to_owned(), KeepArg::Never);
            launcher.run(Job { repeats_failures: false, ..job }, must_stop).map(|ended| symptom(&ended))
        };
        // If the default workload doesn't run either, the problem is the system or its setup.
        let mut reason = trial(Some(case))?;
        if reason.is_some() && trial(None)?.is_some() {
            reason = None;
        }
        if let Some(reason) = &reason {
            board.line(&format!(
                "note: skipping the workload {workload}, which fails even without faults: {reason}"
            ));
        }
        Ok(trials.entry(workload.clone()).or_insert(reason).is_some())
    }

    /// A sentence for each workload that was skipped, by a name for that note.
    pub(super) fn notes(&self) -> Vec<(String, String)> {
        let trials = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let note = |(workload, reason): (&String, &Option<String>)| {
            Some((
                format!("workload {workload}"),
                format!("skipped the workload {workload}: {}", reason.as_ref()?),
            ))
        };
        trials.iter().filter_map(note).collect()
    }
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
            RecordedRun::read(outcome.folder.as_deref()?).ok()?.figures.operation_that_always_fails()
        }
        _ => None,
    }
}

/// A wrong result or a crash is a bug in any workload.
fn may_be_unsupported(outcome: &Outcome) -> bool {
    let is_proven = |kind, verdict| verdict == Verdict::Invalid && kind != Kind::Liveness;
    outcome.finding.is_some() && !outcome.findings().any(|finding| is_proven(finding.kind, finding.verdict()))
}
