//! Runs the candidates of one reduction, and decides whether each still has the finding.
//!
//! Real runs are not deterministic, so a candidate runs several times. If the original case fails often, a
//! candidate must fail twice. Accepting one lucky failure would lead to a case that rarely fails.
//!
//! One of these failures must have the exact name of the finding. Otherwise, the case of a `lost write` could
//! be reduced to one with only stale reads, because both bugs can appear as a `missed write`.
//!
//! A suffix such as `after a flipped bit` is removed from the finding's name once a candidate reproduces the
//! bug without that damage.

mod stored;

use std::ops::ControlFlow;
use std::path::Path;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use engine::{Reducible, run_seeds};
use report::exit::CliError;
use report::signals::is_interrupted;
use report::{Finding, Naming, RunOutcome, RunVerdict};
use runner::{Plan, RealRun};

use super::admission::Admission;
use super::candidate::Candidate;
use super::process::{Ended, Launcher};
use crate::args::KeepArg;
use crate::case::Case;
use crate::plan::Job;

/// The maximum number of runs per candidate. `NEEDED_FAILURES` of them must fail, or fewer if the original
/// case failed less often.
const TRIES: u64 = 4;
const NEEDED_FAILURES: usize = 2;

/// The finding that a reduction must keep.
pub(super) enum Target {
    Signature(String),
    /// The verdict of a run from an earlier release, which recorded no findings. The first finding that
    /// explains this verdict becomes the target.
    Verdict(RunVerdict),
}

/// The runs of one candidate that reproduced the target finding. All other findings are removed from their
/// outcomes.
pub(super) struct Batch {
    pub(super) failed: Vec<RunOutcome>,
}

/// Runs the reducer's candidate cases, and checks whether they reproduce the target finding.
pub(super) struct Tries<'a> {
    plan: &'a Plan,
    launcher: &'a Launcher,
    /// The directory that holds the output of all candidate runs.
    scratch: &'a Path,
    threads: usize,
    admission: Admission,
    target: Target,
    /// The naming scheme of the original run's findings, which differs between releases.
    naming: Naming,
    /// The target's signature in the current naming scheme. Set when a run first reproduces it exactly.
    signature: OnceLock<String>,
    /// The target's name without a suffix such as "(after a flipped bit)". `None` if it has no such suffix.
    plain_name: Option<String>,
    /// True once an accepted candidate has reproduced the finding as `plain_name`. All later candidates must
    /// do so too.
    requires_plain_name: AtomicBool,
    /// The number of a candidate's runs that must reproduce the finding for the candidate to be accepted.
    needed: AtomicUsize,
    /// The end of the time budget. Unset until the original failure has been reproduced.
    deadline: OnceLock<Instant>,
}

impl<'a> Tries<'a> {
    pub(super) fn new(
        plan: &'a Plan,
        launcher: &'a Launcher,
        scratch: &'a Path,
        threads: usize,
        target: Target,
        original: &RealRun,
    ) -> Tries<'a> {
        let after_damage = original.findings.iter().find(|finding| {
            finding.precondition.is_some()
                && matches!(&target, Target::Signature(name) if *name == finding.signature)
        });
        Tries {
            plan,
            launcher,
            scratch,
            // Run one at a time on an external cluster, where concurrent runs would interfere.
            threads: if plan.layout.has_running_nodes() { 1 } else { threads },
            admission: Admission::new(0, !plan.layout.has_containers()),
            target,
            naming: original.naming(),
            plain_name: after_damage.map(|finding| finding.plain_name().to_owned()),
            requires_plain_name: AtomicBool::new(false),
            signature: OnceLock::new(),
            needed: 1.into(),
            deadline: OnceLock::new(),
        }
    }

    /// Starts the time budget, after the `original` case has failed again.
    pub(super) fn start_budget(&self, original: &Batch, budget: Duration) {
        self.needed.store(original.failed.len().min(NEEDED_FAILURES), Ordering::Relaxed);
        self.deadline.get_or_init(|| Instant::now() + budget);
    }

    /// From now on, accepts a candidate only if all of its runs fail.
    pub(super) fn require_reliable_failure(&self) {
        self.needed.store(usize::try_from(TRIES).expect("the number is small"), Ordering::Relaxed);
    }

    /// Runs each case once, concurrently, until `visit` breaks or the `deadline` passes. Calls `visit` in
    /// order with each case's index, and with its outcome if the run reproduced the exact finding.
    pub(super) fn probe(
        &self,
        cases: &[Case],
        deadline: Instant,
        visit: &mut dyn FnMut(usize, Option<RunOutcome>) -> ControlFlow<()>,
    ) -> Result<(), CliError> {
        let is_decided = AtomicBool::new(false);
        let must_stop =
            || is_decided.load(Ordering::Relaxed) || is_interrupted() || Instant::now() >= deadline;
        let first = self.admission.next_seed();
        let index = |number: u64| usize::try_from(number - first).expect("it is an index of `cases`");
        let run = |number| self.launch(number, cases[index(number)].clone(), &must_stop);
        let flow = run_seeds(first..first + cases.len() as u64, self.threads, &run, &mut |number, ended| {
            let flow = match ended {
                Ok(Ended::Outcome(outcome)) => {
                    let failed = self.with_target(*outcome).filter(|run| self.is_certain(run));
                    visit(index(number), failed).map_break(Ok)
                }
                Ok(Ended::Failure(_)) => visit(index(number), None).map_break(Ok),
                Ok(Ended::Interrupted | Ended::NotStarted) => ControlFlow::Break(Ok(())),
                Err(error) => ControlFlow::Break(Err(error)),
            };
            is_decided.store(flow.is_break(), Ordering::Relaxed);
            flow
        });
        flow.break_value().unwrap_or(Ok(()))
    }

    fn launch(
        &self,
        number: u64,
        case: Case,
        must_stop: &(dyn Fn() -> bool + Sync),
    ) -> Result<Ended, CliError> {
        // Wait for spare CPU time, because a starved cluster rarely reproduces the original failure.
        let Some(_ticket) = self.admission.admit(number, must_stop) else { return Ok(Ended::NotStarted) };
        let job = Job::new(case, self.scratch.join(format!("try-{number}")), KeepArg::Never);
        self.launcher.run(Job { repeats_failures: false, ..job }, must_stop)
    }

    pub(super) fn is_out_of_time(&self) -> bool {
        self.deadline.get().is_some_and(|deadline| Instant::now() >= *deadline)
    }

    /// Runs a candidate up to `tries` times. Stops early once it is clear whether `enough` runs fail, or when
    /// `must_stop` returns true.
    fn batch(
        &self,
        candidate: &Candidate,
        tries: u64,
        enough: usize,
        must_stop: &(dyn Fn() -> bool + Sync),
    ) -> Result<Batch, CliError> {
        let is_decided = AtomicBool::new(false);
        let must_stop = || is_decided.load(Ordering::Relaxed) || must_stop();
        let is_original = self.deadline.get().is_none();
        // Continue from the next number that `Admission` expects. The previous batch may have canceled runs
        // before they used their numbers.
        let first = self.admission.next_seed();
        let run = |number| self.launch(number, candidate.to_case(), &must_stop);

        let mut failed: Vec<RunOutcome> = Vec::new();
        let mut errors = Vec::new();
        let mut remaining = tries;
        let flow = run_seeds(first..first + tries, self.threads, &run, &mut |_, ended| {
            let result = match ended {
                Ok(Ended::Outcome(outcome)) => {
                    failed.extend(self.with_target(*outcome));
                    Ok(())
                }
                // Abort, because the failed run may have left a fault active on the external cluster.
                Ok(Ended::Failure(failure)) if self.plan.layout.has_running_nodes() => {
                    Err(failure.to_cli_error())
                }
                Ok(Ended::Failure(failure)) => {
                    errors.push(failure);
                    Ok(())
                }
                Ok(Ended::Interrupted | Ended::NotStarted) => Ok(()),
                Err(error) => Err(error),
            };
            remaining -= 1;
            let has_certain = failed.iter().any(|run| self.is_certain(run));
            let counted = counted_failures(failed.len(), has_certain, enough);
            if result.is_ok() && needs_more_runs(counted, remaining, enough, is_original) {
                return ControlFlow::Continue(());
            }
            is_decided.store(true, Ordering::Relaxed);
            ControlFlow::Break(result)
        });
        flow.break_value().transpose()?;

        // If every run of the original case ended in an error, abort the reduction. The same errors in a
        // smaller candidate only cause that candidate to be rejected.
        if is_original && errors.len() as u64 == tries {
            return Err(errors[0].to_cli_error());
        }
        // Put the runs with exactly the target finding first, because the first run is used for the bug
        // report.
        failed.sort_by_key(|run| (self.plain_target(run).is_none(), !self.is_certain(run)));
        Ok(Batch { failed })
    }

    /// Returns the outcome with only the target among its findings, or None if it doesn't have that finding.
    pub(super) fn with_target(&self, mut outcome: RunOutcome) -> Option<RunOutcome> {
        let finding = self.find_target(&outcome)?.clone();
        outcome.set_findings([finding]);
        Some(outcome)
    }

    /// Returns the name of the finding to reproduce, or `None` if only a verdict is known so far.
    pub(super) fn name(&self) -> Option<&str> {
        match (self.signature.get(), &self.target) {
            (Some(name), _) | (None, Target::Signature(name)) => Some(name),
            (None, Target::Verdict(_)) => None,
        }
    }

    /// True if a run has a finding with exactly the target's name, rather than only a similar finding that
    /// may be the same bug.
    pub(super) fn is_certain(&self, run: &RunOutcome) -> bool {
        if self.plain_target(run).is_some() {
            return true;
        }
        let Some(name) = self.signature.get() else { return false };
        run.findings().any(|finding| finding.has_name(name, Naming::Current))
    }

    /// Returns the target finding if the run reproduced it without its precondition, such as a flipped bit.
    pub(super) fn plain_target<'o>(&self, run: &'o RunOutcome) -> Option<&'o Finding> {
        let name = self.plain_name.as_deref()?;
        run.findings().find(|finding| {
            finding.verdict() == RunVerdict::Invalid && finding.has_name(name, Naming::Current)
        })
    }

    fn find_target<'o>(&self, outcome: &'o RunOutcome) -> Option<&'o Finding> {
        let plain = self.plain_target(outcome);
        if plain.is_some() || self.requires_plain_name.load(Ordering::Relaxed) {
            return plain;
        }
        if let Target::Verdict(verdict) = self.target {
            let first = outcome.findings().find(|finding| stored::explains_verdict(finding, verdict))?;
            self.signature.get_or_init(|| first.signature.clone());
        }
        let name = self.name()?;
        let naming = if self.signature.get().is_some() { Naming::Current } else { self.naming };
        let finding = outcome.recurrence_of(name, naming)?;
        if finding.has_name(name, naming) {
            // Pin the target to its current name, because a name from an earlier release may cover several
            // bugs.
            let current = if naming == Naming::Current { name } else { finding.signature.as_str() };
            self.signature.get_or_init(|| current.to_owned());
        }
        Some(finding)
    }
}

/// Returns the number of failures that count. The result stays below `enough` unless some run reproduced the
/// exact finding (`has_certain`).
fn counted_failures(failed: usize, has_certain: bool, enough: usize) -> usize {
    if has_certain { failed } else { failed.min(enough.saturating_sub(1)) }
}

/// True if the `remaining` runs of a batch can still change its result.
fn needs_more_runs(failed: usize, remaining: u64, enough: usize, is_original: bool) -> bool {
    let missing = enough.saturating_sub(failed) as u64;
    // Keep running the original case even if it can't reach `enough`, because a single failure confirms it.
    missing > 0 && (is_original || missing <= remaining)
}

impl Reducible for Tries<'_> {
    type Case = Candidate;
    type Run = Batch;
    type Error = CliError;

    fn run(&self, candidate: &Candidate) -> Result<Batch, CliError> {
        let tries = if self.plan.capabilities.repeats_exactly() { 1 } else { TRIES };
        let is_original = self.deadline.get().is_none();
        let enough = if is_original { NEEDED_FAILURES } else { self.needed.load(Ordering::Relaxed) };
        // Stop the runs at the deadline, because the reducer discards later results.
        self.batch(candidate, tries, enough, &|| self.is_stopped())
    }

    fn vary(&self, candidate: &mut Candidate, try_number: u64) {
        if self.plan.capabilities.repeats_exactly() && try_number > 0 {
            let seed = candidate.base.flags().seed.unwrap_or_default();
            candidate.base = candidate.base.with_seed(seed.wrapping_add(try_number));
        }
    }

    fn fails_alike(&self, batch: &Batch) -> bool {
        let is_original = self.deadline.get().is_none();
        let has_certain = batch.failed.iter().any(|run| self.is_certain(run));
        let is_accepted =
            (is_original || has_certain) && batch.failed.len() >= self.needed.load(Ordering::Relaxed);
        if is_accepted && batch.failed.iter().any(|run| self.plain_target(run).is_some()) {
            self.requires_plain_name.store(true, Ordering::Relaxed);
        }
        is_accepted
    }

    fn cost(&self, _: &Batch) -> u64 {
        TRIES
    }

    fn is_stopped(&self) -> bool {
        is_interrupted() || self.is_out_of_time()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn batch_ends_when_its_result_is_clear() {
        let smaller_case = |failed, remaining| needs_more_runs(failed, remaining, 2, false);
        assert!(smaller_case(0, 2));
        assert!(smaller_case(1, 1));
        assert!(!smaller_case(0, 1), "it can't fail twice anymore");
        assert!(!smaller_case(2, 2), "it has failed twice");
        assert!(smaller_case(counted_failures(2, false, 2), 2), "both failures may be another bug");
        assert!(needs_more_runs(0, 1, 2, true), "the original case gets its last run");
    }
}
