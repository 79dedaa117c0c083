//! Detects the workloads and node counts that a search samples but the system doesn't support, so that the
//! search can skip them.
//!
//! A server may implement only part of its protocol. For example, a Redis clone may lack `EVAL`. When an
//! operation never succeeds in a run, either the workload doesn't work there, or the faults have exposed a
//! bug. A short trial without faults tells the two apart. Likewise, a system file may accept `--nodes 1`
//! although its server needs a peer.
//!
//! A workload that the system file's `vary` lists is never skipped. If it doesn't work, the search is
//! *unknown*.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use report::{Board, Finding, Kind, RunOutcome, RunVerdict, Severity};

use super::mix::Mix;
use super::process::{Ended, Launcher};
use super::recorded::record_of;
use crate::args::KeepArg;
use crate::case::Case;
use crate::plan::Job;

const TRIAL_SECONDS: f64 = 2.0;

/// The cached result of a short trial run of a workload: the reason why it is unsupported, or `None` if it
/// works.
type Trial = Arc<OnceLock<Option<String>>>;

/// The workloads and node counts that trial runs have shown to be unsupported.
#[derive(Default)]
pub(super) struct Unsupported {
    workloads: Mutex<BTreeMap<String, Trial>>,
    /// The trials of the workloads that the system file lists.
    listed_workloads: Mutex<BTreeMap<String, Trial>>,
    /// The reason why the system doesn't work on a single node.
    single_node: OnceLock<String>,
}

impl Unsupported {
    /// Resets the case's sampled workload and node count to the defaults if they are known to be unsupported.
    pub(super) fn avoid(&self, mut case: Case) -> Case {
        if self.single_node.get().is_some() && has_single_node(&case) {
            case.generated.common.node_counts.clear();
        }
        let is_unsupported = |name: &String| self.reasons().contains_key(name);
        if case.generated.common.workload.as_ref().is_some_and(is_unsupported) {
            case.generated.common.workload = None;
            case.generated.workload_flags.0.clear();
        }
        case
    }

    /// True if the run failed only because the system doesn't support its sampled workload or a single node.
    /// May execute trial runs to find out, and prints a note the first time.
    pub(super) fn explain(
        &self,
        case: &Case,
        ended: &Ended,
        mix: &Mix,
        launcher: &Launcher,
        board: &Board,
        must_stop: &dyn Fn() -> bool,
    ) -> bool {
        if self.explain_workload(case, ended, mix, launcher, board, must_stop) {
            return true;
        }
        // Test for single-node support only if the search itself chose to use one node. If the system file's
        // `vary` lists one node, the system claims to support it, so the failure is reported.
        if !has_single_node(case) || !mix.may_vary_nodes() || outage(ended).is_none() {
            return false;
        }
        if self.single_node.get().is_none()
            && let Some(reason) = try_single_node(case, mix, launcher, must_stop)
            && self.single_node.set(reason.clone()).is_ok()
        {
            board.line(&format!(
                "note: skipping runs on a single node, which fail even without faults: {reason}"
            ));
        }
        self.single_node.get().is_some()
    }

    fn explain_workload(
        &self,
        case: &Case,
        ended: &Ended,
        mix: &Mix,
        launcher: &Launcher,
        board: &Board,
        must_stop: &dyn Fn() -> bool,
    ) -> bool {
        let Some(workload) = &case.generated.common.workload else { return false };
        if mix.lists_workload(workload) || symptom(ended).is_none() {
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

    /// Makes a run undecided if it has no result because a workload that the system file lists doesn't work.
    /// The run would otherwise be inconclusive, and a search tolerates a few such runs. May execute trial
    /// runs.
    pub(super) fn require_listed_workload(
        &self,
        case: &Case,
        ended: &mut Ended,
        mix: &Mix,
        launcher: &Launcher,
        must_stop: &dyn Fn() -> bool,
    ) {
        let Some(workload) = &case.generated.common.workload else { return };
        let is_tolerated = match &*ended {
            Ended::Outcome(outcome) => {
                outcome.findings().all(|finding| finding.severity() == Severity::Inconclusive)
            }
            // An error on an external cluster ends the search anyway.
            _ => !mix.has_running_nodes(),
        };
        if !is_tolerated || !mix.lists_workload(workload) || outage(ended).is_none() {
            return;
        }

        let mut trials = self.listed_workloads.lock().unwrap_or_else(PoisonError::into_inner);
        let trial = Arc::clone(trials.entry(workload.clone()).or_default());
        drop(trials);
        let reason = trial.get_or_init(|| {
            // Keep the settings, because `vary` may list them together with the workload that needs them.
            let mut trial = workload_trial(case, mix);
            trial.generated.settings.clone_from(&case.generated.settings);
            compare(trial, mix.plain_case(), outage, launcher, must_stop)
        });
        let Some(reason) = reason else { return };

        let sentence = format!("the workload {workload} fails even without faults: {reason}");
        let mut finding =
            Finding::new(Kind::Undecided, format!("the workload {workload} does not work"), sentence);
        let mut synopsis = finding.synopsis();
        synopsis.hint = Some("fix the workload, or remove it from `vary` in the system file".to_owned());
        finding.synopsis = Some(synopsis);
        if let Ended::Outcome(outcome) = ended {
            outcome.set_findings([finding]);
        } else {
            let mut outcome =
                RunOutcome { seed: case.flags().seed.unwrap_or_default(), ..RunOutcome::default() };
            outcome.set_findings([finding]);
            *ended = Ended::Outcome(Box::new(outcome));
        }
    }

    /// Returns a note for each skipped workload, keyed by its name, and a note if single-node runs are
    /// skipped.
    pub(super) fn notes(&self) -> BTreeMap<String, String> {
        let mut notes = self.reasons();
        for (workload, reason) in &mut notes {
            *reason = format!("skipped the workload {workload}: {reason}");
        }
        if let Some(reason) = self.single_node.get() {
            notes.insert("single node".to_owned(), format!("skipped runs on a single node: {reason}"));
        }
        notes
    }

    /// The workloads that can't run, each with the reason.
    fn reasons(&self) -> BTreeMap<String, String> {
        self.trials().iter().filter_map(|(name, trial)| Some((name.clone(), trial.get()?.clone()?))).collect()
    }

    fn trials(&self) -> MutexGuard<'_, BTreeMap<String, Trial>> {
        self.workloads.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Runs the case's workload briefly without faults, and returns the reason if the system doesn't support it.
/// Returns `None` if in doubt, so that the original failure is still reported.
fn try_workload(case: &Case, mix: &Mix, launcher: &Launcher, must_stop: &dyn Fn() -> bool) -> Option<String> {
    compare(workload_trial(case, mix), mix.plain_case(), symptom, launcher, must_stop)
}

/// Returns a case with the workload of `case`, but without its faults and other sampled choices.
fn workload_trial(case: &Case, mix: &Mix) -> Case {
    let mut trial = mix.plain_case();
    trial.generated.common.workload.clone_from(&case.generated.common.workload);
    trial.generated.workload_flags.clone_from(&case.generated.workload_flags);
    trial
}

/// Returns the reason why a case works on the default number of nodes, but not on its single node.
fn try_single_node(
    case: &Case,
    mix: &Mix,
    launcher: &Launcher,
    must_stop: &dyn Fn() -> bool,
) -> Option<String> {
    let mut trial = Case { generated: case.generated.clone(), ..mix.plain_case() };
    trial.clear_faults();
    let mut control = trial.clone();
    control.generated.common.node_counts.clear();
    compare(trial, control, outage, launcher, must_stop)
}

/// Runs `trial` and `control` briefly. Returns the trial's `problem` only if the control works, because
/// otherwise the cause is the system or its setup.
fn compare(
    trial: Case,
    control: Case,
    problem: fn(&Ended) -> Option<String>,
    launcher: &Launcher,
    must_stop: &dyn Fn() -> bool,
) -> Option<String> {
    let directory = tempfile::tempdir().ok()?;
    let run = |mut case: Case| {
        case.chosen.common.time_limit = Some(TRIAL_SECONDS);
        let job = Job::new(case, directory.path().to_owned(), KeepArg::Never);
        launcher.run(Job { repeats_failures: false, ..job }, must_stop).ok()
    };
    let reason = problem(&run(trial)?)?;
    let control = run(control)?;
    (matches!(control, Ended::Outcome(_)) && outage(&control).is_none()).then_some(reason)
}

/// True if the search chose a single node for this case.
pub(super) fn has_single_node(case: &Case) -> bool {
    case.generated.common.chosen_nodes() == Some(1)
}

/// Describes how the system failed to start or to serve. Returns `None` if the run has a wrong result or a
/// crash under load, which is a bug on any number of nodes.
fn outage(ended: &Ended) -> Option<String> {
    match ended {
        Ended::Failure(failure) => Some(failure.why.replace('\n', " ")),
        Ended::Outcome(outcome) => {
            let mut violations =
                outcome.findings().filter(|finding| finding.verdict() == RunVerdict::Invalid);
            let has_bug = violations.any(|finding| match finding.kind {
                Kind::History | Kind::Invariant => true,
                Kind::Crash | Kind::Restart => outcome.ops > 0,
                _ => false,
            });
            if has_bug {
                return None;
            }
            let finding = outcome.finding.as_ref()?;
            match finding.severity() {
                Severity::Inconclusive => symptom(ended),
                _ => Some(finding.sentence.clone()),
            }
        }
        Ended::Interrupted | Ended::NotStarted => None,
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
            operation_that_always_fails(&record_of(outcome).ok()??.details.figures)
        }
        _ => None,
    }
}

/// True if a run is undecided, and one kind of operation never succeeded in it.
pub(super) fn lacks_successes(ended: &Ended) -> bool {
    let Ended::Outcome(outcome) = ended else { return false };
    outcome.finding.as_ref().is_some_and(|finding| finding.severity() == Severity::Undecided)
        && symptom(ended).is_some()
}

/// Describes a kind of operation that never succeeded, if there is one.
fn operation_that_always_fails(figures: &runner::results::Figures) -> Option<String> {
    /// An operation must have failed this often before we conclude that it always does.
    const MIN_FAILURES: u64 = 5;

    let (name, _) =
        figures.by_f.iter().find(|(_, ops)| ops.ok == 0 && ops.fail + ops.info >= MIN_FAILURES)?;
    let error = figures.reasons.first().map_or_default(|(error, _)| format!(" ({error:.200})"));
    Some(format!("no `{name}` succeeded{error}"))
}

/// True if an unsupported workload could explain the run's findings. It can't explain a wrong result or a
/// crash, which is always a bug.
fn may_be_unsupported(outcome: &RunOutcome) -> bool {
    let is_proven = |kind, verdict| verdict == RunVerdict::Invalid && kind != Kind::Liveness;
    outcome.finding.is_some() && !outcome.findings().any(|finding| is_proven(finding.kind, finding.verdict()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bug_on_a_single_node_is_not_an_outage() {
        let is_outage = |kinds: &[Kind], ops| {
            let mut outcome = RunOutcome { ops, ..RunOutcome::default() };
            outcome.set_findings(kinds.iter().map(|kind| Finding::new(*kind, format!("{kind:?}"), "")));
            outage(&Ended::Outcome(Box::new(outcome))).is_some()
        };
        assert!(is_outage(&[Kind::Crash], 0));
        assert!(is_outage(&[Kind::Liveness], 9));
        assert!(!is_outage(&[Kind::Crash], 9));
        assert!(!is_outage(&[Kind::Liveness, Kind::Invariant], 9));
    }
}
