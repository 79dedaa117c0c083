//! Runs the seeds of a search, decides which runs to keep, and hands their findings to the reducer.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use itertools::Itertools as _;
use report::exit::CliError;
use report::series::{Engine, Series};
use report::signals::is_interrupted;
use report::{Board, Example, Finding, Kind, Rule, RunDirectory, RunOutcome, RunVerdict, Severity};

use super::admission::{Admission, Ticket};
use super::ignore::IgnoreList;
use super::known::KnownFindings;
use super::mix::{Mix, SweepProgress};
use super::novelty::{Novelty, line_kinds};
use super::output::Reductions;
use super::overtime::{ExtraRun, Overtime};
use super::process::{Ended, Launcher};
use super::progress::Announcer;
use super::reduce::{self, Original};
use super::tries::Target;
use super::unsupported::{Unsupported, has_single_node, lacks_successes};
use super::{overload, real_time};
use crate::args::{KeepArg, SearchArgs};
use crate::case::Case;
use crate::plan::Job;
use crate::run::RunError;

/// The search aborts if this many runs end in an error before any run produces a result. That usually means
/// that the system or a flag is misconfigured.
const MAX_EARLY_ERRORS: u64 = 3;
/// The maximum number of failed runs that the reducer tries as a starting point for one finding.
const MAX_REDUCED_RUNS: usize = 3;
/// The maximum number of inconclusive runs whose directories are kept. A few are enough to see why they
/// tested nothing.
const MAX_KEPT_INCONCLUSIVE_RUNS: u64 = 5;

/// The state of a search. It implements [`Engine`] by running the generated case for each seed.
pub(super) struct Search<'a> {
    mix: &'a Mix,
    launcher: &'a Launcher,
    admission: Admission,
    announcer: Announcer,
    deadline: Instant,
    /// The only seed that may run after the deadline, and the purpose of its run.
    extra_run: Option<(u64, ExtraRun)>,
    fails_fast: bool,
    ignored: IgnoreList,
    known: &'a KnownFindings,
    /// The value of `--keep`.
    keep: KeepArg,
    unsupported: Unsupported,
    sweeps: Mutex<SweepProgress>,
    /// The cases of the runs that didn't pass, keyed by seed.
    cases: Mutex<BTreeMap<u64, Case>>,
    inconclusive_runs: AtomicU64,
    /// Set to true to stop the runs in progress.
    is_over: AtomicBool,
}

impl<'a> Search<'a> {
    /// Prepares to run the unfinished seeds of a series. `budget` is the value of `--for`.
    pub(super) fn new(
        args: &'a SearchArgs,
        mix: &'a Mix,
        launcher: &'a Launcher,
        known: &'a KnownFindings,
        series: &Series,
        budget: Duration,
    ) -> Search<'a> {
        Search {
            mix,
            launcher,
            admission: Admission::new(series.unfinished().start, !mix.has_containers()),
            announcer: Announcer::default(),
            deadline: Instant::now() + series.time_left().unwrap_or(budget),
            extra_run: None,
            fails_fast: args.run.flags.fail_fast && !series.is_part(),
            ignored: IgnoreList::new(&args.ignore),
            known,
            keep: args.run.keep.unwrap_or(KeepArg::Never),
            unsupported: Unsupported::default(),
            sweeps: Mutex::new(SweepProgress::new(series.totals().coverage.requests().clone())),
            cases: Mutex::default(),
            inconclusive_runs: 0.into(),
            is_over: AtomicBool::new(false),
        }
    }

    /// Runs the remaining seeds of the series, until the search runs out of time or has a reason to stop
    /// early.
    pub(super) fn fill(&self, series: &mut Series, novelty: &mut Novelty) -> Result<(), CliError> {
        let mut has_finding = false;
        let mut errors = Vec::new();
        let has_earlier_results = series.totals().conclusive > 0;
        series.run_on(&self.announcer.board, self, &mut |_, (ended, line_kinds)| {
            match ended {
                Ended::Outcome(outcome) => {
                    novelty.add(&outcome.coverage, line_kinds);
                    has_finding |= outcome.findings().any(|finding| finding.verdict() == RunVerdict::Invalid);
                }
                // A fault from the failed run may still be active on the external cluster, so it isn't safe
                // to continue.
                Ended::Failure(failure) if self.mix.has_running_nodes() => return Err(self.abort(&failure)),
                Ended::Failure(failure) => errors.push(failure),
                Ended::Interrupted | Ended::NotStarted => {}
            }

            // If the first few runs all end in errors, the setup is probably wrong and more runs won't help.
            let is_hopeless = novelty.runs == 0 && errors.len() as u64 >= MAX_EARLY_ERRORS;
            if is_hopeless && !has_earlier_results {
                return Err(self.abort(&errors[0]));
            }
            let has_enough = self.fails_fast && has_finding;
            Ok(if has_enough { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
        })?;

        if novelty.runs > 0 && self.extra_run.is_none() {
            for warning in self.ignored.warnings() {
                Board::new().line(&warning);
            }
        }

        // A search in which no run produced a result has no verdict, so report the first error.
        match errors.first() {
            Some(first) if novelty.runs == 0 && !has_earlier_results => Err(first.to_cli_error()),
            _ => Ok(()),
        }
    }

    /// Adds runs after the deadline, for as long as they close the gaps that `rule` doesn't accept.
    pub(super) fn close_gaps(
        &mut self,
        series: &mut Series,
        novelty: &mut Novelty,
        rule: Rule,
    ) -> Result<(), CliError> {
        let began = Instant::now();
        let mut overtime = Overtime::default();
        while !self.must_stop()
            && let Some(run) = overtime.next(series.totals(), rule, began.elapsed())
            && let Some(seed) = series.next_seed()
        {
            Board::new().line(&format!("continuing with {run}"));
            self.admission = Admission::new(seed, !self.mix.has_containers());
            self.announcer = Announcer::default();
            series.set_time_left(run.length());
            self.extra_run = Some((seed, run));
            self.fill(series, novelty)?;
            series.set_time_left(Duration::ZERO);
        }
        Ok(())
    }

    /// Runs the case for a seed. Retries if the system doesn't support a sampled choice, or if the run timed
    /// out while the machine was overloaded.
    fn run_case(
        &self,
        seed: u64,
        directory: &Path,
        ticket: &mut Option<Ticket<'_>>,
    ) -> Result<(Case, Ended), CliError> {
        let must_stop = || self.must_stop();
        let run = |case: &Case| {
            let mut case = case.clone();
            if self.mix.is_sweep(&case) {
                case.earlier_requests.clone_from(&self.sweeps().table);
            }
            let job = Job::new(case, directory.to_owned(), self.keep);
            let mut response = self.launcher.run_unfiltered(job, &must_stop)?;
            if let Ended::Outcome(outcome) = &mut response.ended {
                self.mix.request_all_faults(outcome.coverage.requests_mut());
                let is_inconclusive = outcome.finding.as_ref().is_some_and(|finding| {
                    finding.severity() == Severity::Inconclusive && !self.ignored.matches(finding)
                });
                if is_inconclusive {
                    outcome.coverage.requests_mut().forget_faults();
                }
            }
            Ok::<_, CliError>(response)
        };
        let mut case = self.choose_case(seed)?;
        let mut response = run(&case)?;

        // Rerun the seed with the defaults if the system can't run the sampled workload, or can't run on one
        // node.
        let board = &self.announcer.board;
        while self.unsupported.explain(&case, &response.ended, self.mix, self.launcher, board, &must_stop) {
            case = self.unsupported.avoid(case);
            response = run(&case)?;
        }
        // Record which requests a sweep (a run with request faults) has tested. Skip runs without operations,
        // which say nothing about the requests.
        if let Ended::Outcome(outcome) = &response.ended
            && self.mix.is_sweep(&case)
            && outcome.ops > 0
        {
            let has_no_bug = outcome.findings().all(|finding| finding.severity() == Severity::Inconclusive);
            // Don't record a sweep that a bug ended before its first fault, because later sweeps would then
            // be skipped as futile.
            if has_no_bug || outcome.coverage.requests().totals().tested_faults > 0 {
                self.sweeps().add(outcome.coverage.requests());
            }
            // If the sweep found no request to inject faults into, for example because roles only communicate
            // at startup, rerun the seed with other faults. The search needs enough conclusive runs for its
            // verdict.
            let is_futile = self.sweeps().is_futile();
            if is_futile && has_no_bug && self.skips_sweep(seed) {
                board.line("note: skipping faults at requests, because a whole run found no request to hit");
                return self.run_case(seed, directory, ticket);
            }
        }
        // If an operation never succeeded in a short run, repeat the run at full length. The operation may
        // just have lost every race for a few seconds.
        if let Some(longer) = self.mix.lengthened(&case)
            && lacks_successes(&response.ended)
        {
            case = longer;
            response = run(&case)?;
        }
        self.unsupported.require_listed_workload(
            &case,
            &mut response.ended,
            self.mix,
            self.launcher,
            &must_stop,
        );
        if let Some(real) = real_time::case_for_rerun(&case, &response.ended) {
            let ended = self
                .launcher
                .run(Job::new(real.clone(), directory.join("real-time"), self.keep), &must_stop)?;
            if real_time::has_bug(&ended) {
                return Ok((real, ended));
            }
        }
        if !response.may_be_overload {
            return Ok((case, response.ended));
        }

        board.line(&format!(
            "note: seed {seed} timed out while the machine was overloaded; repeating it alone"
        ));
        *ticket = ticket.take().and_then(|ticket| ticket.make_exclusive(&must_stop));
        let rerun = match ticket {
            Some(_) => run(&case)?,
            None => Ended::Interrupted.into(),
        };
        Ok((case, overload::settle(response.ended, rerun)))
    }

    /// Returns the case for a seed. Avoids unsupported workloads and node counts, and sweeps that no longer
    /// make progress.
    fn choose_case(&self, seed: u64) -> Result<Case, CliError> {
        let mut case = if let Some((_, run)) = &self.extra_run {
            self.mix.extra_case(seed, run)?
        } else if self.skips_sweep(seed) {
            self.mix.case_without_sweep(seed)?
        } else {
            self.mix.case(seed)?
        };
        if self.mix.is_sweep(&case) && !self.sweeps().table.required_gaps().is_empty() {
            self.mix.use_all_request_faults(&mut case);
        }
        Ok(self.unsupported.avoid(case))
    }

    fn skips_sweep(&self, seed: u64) -> bool {
        self.extra_run.is_none() && self.mix.skips_sweep(seed, &self.sweeps())
    }

    fn sweeps(&self) -> MutexGuard<'_, SweepProgress> {
        self.sweeps.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Runs a case from which the faults of known findings were removed.
    fn repeat(&self, case: &Case, out: &Path) -> Result<Ended, CliError> {
        let mut ended =
            self.launcher.run(Job::new(case.clone(), out.to_owned(), self.keep), &|| self.must_stop())?;
        match &mut ended {
            // Abort, because the failed run may have left a fault active on the external cluster.
            Ended::Failure(failure) if self.mix.has_running_nodes() => return Err(self.abort(failure)),
            Ended::Outcome(outcome) => self.ignored.apply(outcome),
            _ => {}
        }
        Ok(ended)
    }

    /// Returns the case that was run for a seed. A resumed search no longer has it in memory, and may have a
    /// different calibration, so it reads the generated flags from the run's directory.
    fn case_of(&self, seed: u64, directory: Option<&Path>) -> Result<Case, CliError> {
        if let Some(case) = self.cases.lock().unwrap_or_else(PoisonError::into_inner).get(&seed) {
            return Ok(case.clone());
        }
        let mut case = self.mix.case(seed)?;
        if let Some(saved) = directory.and_then(|directory| Case::read(directory).ok()) {
            case.generated = saved.generated;
        }
        Ok(case)
    }

    fn abort(&self, failure: &RunError) -> CliError {
        self.is_over.store(true, Ordering::Relaxed);
        failure.to_cli_error()
    }

    fn must_stop(&self) -> bool {
        is_interrupted() || self.is_over.load(Ordering::Relaxed)
    }

    /// True if the run's directory should be kept. Also counts inconclusive runs, so that by default at most
    /// `MAX_KEPT_INCONCLUSIVE_RUNS` of them are kept.
    fn is_worth_keeping(&self, outcome: &RunOutcome) -> bool {
        match &outcome.finding {
            _ if self.keep == KeepArg::Always => true,
            None => false,
            Some(finding) if finding.severity() != Severity::Inconclusive => true,
            Some(finding) if self.ignored.matches(finding) => false,
            Some(_) => self.inconclusive_runs.fetch_add(1, Ordering::Relaxed) < MAX_KEPT_INCONCLUSIVE_RUNS,
        }
    }

    /// Reduces one failed run for each finding, and adds the results to `reductions`. With `--part`, an
    /// interrupted reduction isn't saved, so it starts over when the search is resumed.
    pub(super) fn reduce_findings(
        &self,
        series: &mut Series,
        budget: Duration,
        reductions: &mut Reductions,
    ) -> Result<(), CliError> {
        let groups = series
            .totals()
            .ordered_failures()
            .map(|(name, group)| (name.clone(), group.clone()))
            .collect_vec();
        // Reduce crashes and outages first, in case the user stops the search early. They are bugs in any
        // system, while a consistency violation may be a documented weakness.
        let is_violation = |kind| matches!(kind, Some(Kind::History | Kind::Invariant));
        let numbered = (1..).zip(groups).sorted_by_key(|(_, (_, group))| {
            (group.smallest.precondition.is_some(), is_violation(group.smallest.kind))
        });
        // If the user interrupts the reducer, each remaining finding still gets the bug report of its
        // original run.
        let skips_after_interrupt = is_interrupted() || series.is_part();
        for (number, (signature, group)) in numbered {
            let Example { seed, directory, is_reduced, reduced_run, .. } = group.smallest;
            let Some(directory) = directory else { continue };
            if is_reduced || reduced_run.is_some() || (skips_after_interrupt && is_interrupted()) {
                continue;
            }

            // Start with the smallest run that has this finding.
            let run = if series.is_part() { series.out().join(directory) } else { directory };
            let report = series.out().join(format!("finding-{number}"));
            let reduce = |seed, directory: &Path, must_report| {
                let original = Original {
                    case: self.case_of(seed, Some(directory))?,
                    directory,
                    target: Target::Signature(signature.clone()),
                    must_report,
                };
                let is_single = has_single_node(&original.case);
                let mut reduction = reduce::reduce_run(original, &report, self.launcher, budget)?;
                if is_single && let Some(after) = &mut reduction.after {
                    after.outcome.finding.iter_mut().for_each(mention_single_node);
                }
                Ok::<_, CliError>(reduction)
            };

            // If the smallest run doesn't fail again, it may have depended on lucky timing, so try other runs
            // with the same finding. The last run tried gets a bug report even if it doesn't fail again.
            let others = group.seeds.iter().filter(|other| **other != seed).filter_map(|other| {
                Some((
                    *other,
                    run_directory(series.out(), *other).join(RunDirectory::LATEST).canonicalize().ok()?,
                ))
            });
            let mut others = others.take(MAX_REDUCED_RUNS - 1).peekable();
            let mut reduction = reduce(seed, &run, others.peek().is_none())?;
            while let Some((other, directory)) = others.next() {
                if reduction.has_failed_again() || is_interrupted() {
                    break;
                }
                reduction = reduce(other, &directory, others.peek().is_none())?;
            }
            if !(is_interrupted() && series.is_part()) {
                let mut example = series.totals().failures[&signature].smallest.clone();
                reduction.update(&mut example, |path| series.recorded_path(path));
                series.update_finding(&signature, |old| *old = example);
                series.update(|_| {})?;
            }
            reductions.insert(signature, reduction);
        }
        Ok(())
    }
}

impl Engine for Search<'_> {
    /// The result of the run, and the distinct messages in its node logs (without numbers, addresses and
    /// paths).
    type Run = (Ended, BTreeSet<String>);

    fn run(&self, seed: u64, out: &Path) -> Result<Self::Run, CliError> {
        // Wait until the machine has capacity for another run. The search may end in the meantime.
        let is_too_late = || match &self.extra_run {
            Some((extra, _)) => self.must_stop() || seed != *extra,
            None => self.must_stop() || Instant::now() >= self.deadline,
        };
        let Some(ticket) = self.admission.admit(seed, &is_too_late) else {
            return Ok((Ended::NotStarted, BTreeSet::new()));
        };
        let directory = run_directory(out, seed);
        let mut ticket = Some(ticket);
        let (mut case, mut ended) = self.run_case(seed, &directory, &mut ticket)?;
        let mut shown = directory.join(RunDirectory::LATEST);
        if let Ended::Outcome(outcome) = &mut ended {
            let original = outcome.directory.clone();
            let out = directory.join("without-known-faults");
            self.mix.add_coverage(&case, outcome);
            self.known.separate(seed, &mut case, outcome, &|case| self.repeat(case, &out))?;
            if has_single_node(&case) {
                outcome.finding.iter_mut().chain(&mut outcome.other_findings).for_each(mention_single_node);
            }
            if outcome.directory != original {
                shown = out.join(RunDirectory::LATEST);
            }
        }
        drop(ticket);
        if !matches!(&ended, Ended::Outcome(outcome) if outcome.finding.is_none()) {
            self.cases.lock().unwrap_or_else(PoisonError::into_inner).insert(seed, case);
        }

        // Filter out the findings that match `--ignore`, and then decide whether the run's files are
        // worth keeping.
        let mut is_kept = self.keep == KeepArg::Always;
        let mut kinds = BTreeSet::new();
        match &mut ended {
            Ended::Outcome(outcome) => {
                kinds = outcome.directory.as_deref().map_or_default(line_kinds);
                outcome.notes.extend(self.unsupported.notes());
                self.ignored.apply(outcome);
                is_kept = self.is_worth_keeping(outcome);
                if !is_kept {
                    outcome.directory = None;
                }
                self.announcer.announce(seed, outcome, &shown);
                let is_invalid = outcome.finding.as_ref().map(Finding::verdict) == Some(RunVerdict::Invalid);
                self.is_over.fetch_or(is_invalid && self.fails_fast, Ordering::Relaxed);
            }
            // Keep the directory, because `harness heal` needs it to undo any faults that the run left
            // behind.
            Ended::Failure(_) => is_kept = true,
            Ended::Interrupted | Ended::NotStarted => {}
        }
        if !is_kept {
            // Ignore errors, because a leftover directory only wastes space.
            drop(fs::remove_dir_all(directory));
        }
        Ok((ended, kinds))
    }

    fn outcome(&self, seed: u64, (ended, _): &Self::Run) -> Option<RunOutcome> {
        let mut outcome = RunOutcome::default();
        match ended {
            Ended::Outcome(finished) => outcome = with_listed_faults(finished, self.mix),
            Ended::NotStarted => return None,
            // Count an interrupted run as inconclusive. Results are processed in seed order up to the first
            // `None`, so returning `None` here would discard the findings from later seeds.
            Ended::Interrupted => {
                outcome.set_findings([Finding::new(
                    Kind::Inconclusive,
                    "interrupted",
                    "the run was interrupted",
                )]);
            }
            // A run whose settings were rejected tested nothing, so it is `Inconclusive`. Any other error
            // might hide a violation, so that run is `Undecided`: a violation was neither confirmed nor ruled
            // out.
            Ended::Failure(RunError { why, is_users, is_rejected_setting, .. })
                if *is_users || *is_rejected_setting =>
            {
                outcome.notes.insert("error".to_owned(), format!("no result: {why}"));
                outcome.set_findings([Finding::new(Kind::Inconclusive, "no result", why)]);
            }
            Ended::Failure(RunError { why, .. }) => {
                outcome.set_findings([Finding::new(Kind::Undecided, "the harness has failed", why)]);
            }
        }
        outcome.seed = seed;
        if outcome.finding.is_some() && !matches!(ended, Ended::Interrupted) {
            outcome.repeat = self
                .case_of(seed, None)
                .map_or_default(|case| case.run_command(&case.with_absolute_paths().words()));
        }
        Some(outcome)
    }
}

/// Marks every fault listed in `--nemesis` as requested, even if this run didn't sample it. This lets the
/// search report a listed fault that was never injected in any run.
pub(super) fn with_listed_faults(outcome: &RunOutcome, mix: &Mix) -> RunOutcome {
    let mut outcome = outcome.clone();
    outcome.requested_faults.extend(mix.listed_faults());
    outcome
}

/// Says in the headline that the run had a single node, because some systems rely on replicas for durability.
fn mention_single_node(finding: &mut Finding) {
    let mut synopsis = finding.synopsis();
    synopsis.headline = format!("on a single node: {}", synopsis.headline);
    finding.synopsis = Some(synopsis);
}

/// Returns the output directory of the run with this seed.
fn run_directory(out: &Path, seed: u64) -> PathBuf {
    out.join(format!("seed-{seed}"))
}
