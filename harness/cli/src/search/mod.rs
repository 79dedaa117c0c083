//! `harness search` and `harness reduce`: look for bugs in many short runs of real processes, and reduce each finding
//! to a small run that still reproduces it.
//!
//! A search has four steps:
//!
//! 1. One run [measures](calibration) how fast the system starts, fails over and recovers.
//! 2. A [`Mix`] generates a case from each seed, and [adjusts the timing](pace) of its faults to those measurements.
//! 3. Each case runs in its own [process], as soon as the machine [has spare capacity](admission).
//! 4. Each new finding is [reduced](reduce) and gets a [bug report](bug_report). The search then runs [variations] of
//!    the case to measure how often it fails. Findings that the user listed with [`--known`](known) skip this step.
//!
//! Real processes are not deterministic. Unless the search uses virtual time, the timing of a case differs from run to
//! run. The case itself depends on the seed, on the seed's position in the search, and on the measured speed.

mod admission;
mod bug_report;
mod calibration;
mod candidate;
mod cpu;
mod known;
mod mix;
mod novelty;
mod ops;
mod output;
mod overload;
mod pace;
mod passes;
pub(crate) mod process;
mod progress;
mod recorded;
pub(crate) mod reduce;
mod reduction;
mod tries;
mod unsupported;
mod variations;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::ops::{ControlFlow, Range};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use engine::{Example, Finding, Folder, Kind, Outcome, Rule, Verdict};
use frontend::exit::{Exit, Refusal};
use frontend::flags::{LONGEST, program, quote, seconds, writable_folder};
use frontend::series::{Engine, Series, seeds};
use frontend::signals::is_interrupted;
use frontend::{Board, threads};
use itertools::Itertools as _;
use runner::Password;

use self::admission::{Admission, Ticket};
use self::calibration::Calibration;
use self::known::KnownFindings;
use self::mix::Mix;
use self::novelty::{Novelty, line_kinds};
use self::output::Reductions;
use self::pace::Pace;
use self::process::{Ended, Launcher, discount};
use self::progress::Announcer;
use self::reduce::Original;
use self::tries::Target;
use self::unsupported::UnsupportedWorkloads;
pub(crate) use self::variations::RunVariations;
use crate::args::{KeepArg, RunArgs, SearchArgs};
use crate::case::{Case, run_command};
use crate::plan::Settings;
use crate::run::{Failure, Job};

/// The number of seeds when `--seeds` is not given. It is large enough that the time budget always runs out first.
const DEFAULT_SEED_COUNT: u64 = 1_000_000_000;
/// The number of runs that must pass before the search can report a valid verdict. Fewer runs aren't enough evidence.
const MIN_VALID_RUNS: u64 = 5;
/// The default number of concurrent runs per core. A run spends most of its time waiting, so several can share a
/// core.
const RUNS_PER_CORE: usize = 4;
/// The search aborts if this many runs end in an error before any run produces a result. That usually means that the
/// system or a flag is misconfigured.
const MAX_EARLY_ERRORS: u64 = 3;
/// The maximum number of failed runs that the reducer tries as a starting point for one finding.
const MAX_REDUCED_RUNS: usize = 3;
/// The maximum number of inconclusive runs whose directories are kept. A few are enough to see why they tested
/// nothing.
const MAX_KEPT_INCONCLUSIVE_RUNS: u64 = 5;

/// The state of a search. It implements [`Engine`] by running the generated case for each seed.
struct Search<'a> {
    mix: &'a Mix,
    launcher: &'a Launcher,
    admission: Admission,
    announcer: Announcer,
    deadline: Instant,
    fails_fast: bool,
    /// The values of `--ignore`.
    ignored: &'a [String],
    known: &'a KnownFindings,
    /// The value of `--keep`.
    keep: KeepArg,
    unsupported: UnsupportedWorkloads,
    /// The cases of the runs that didn't pass, keyed by seed.
    cases: Mutex<BTreeMap<u64, Case>>,
    inconclusive_runs: AtomicU64,
    /// Set to true to stop the runs in progress.
    is_over: AtomicBool,
}

/// Runs `harness search`.
pub(crate) fn search(args: &SearchArgs, password: Option<Password>) -> Result<Exit, Refusal> {
    // Validate the flags first, so that a mistake is reported before any run starts.
    let RunArgs { destination, part, flags, .. } = &args.run;
    if args.run.check || args.run.replay.is_some() {
        return Err(Refusal::wrong("--check and --replay belong to `harness run`"));
    }
    let output = &destination.output;
    output.reports.check()?;
    writable_folder("--out", &destination.out)?;
    let budget = seconds("--for", args.budget, LONGEST)?;
    let reduce_for = seconds("--reduce-for", args.reduce_for, LONGEST)?;
    let mut case = Case::from_args(&args.run)?;
    let launcher = Launcher::new(case.take_password(password));
    let known = KnownFindings::read(&args.known)?;
    let mut mix = Mix::new(case.clone())?;
    // With `--known` or `--ignore`, a run continues after its first violation. That violation may be one that the user
    // has listed, and stopping the run there would hide new violations.
    mix.stops_at_violation = known.is_empty() && args.ignore.is_empty();
    use_threads(args.threads, mix.settings())?;

    // All parts of a split search must use the same seed range. Other searches start at a random seed by default, so
    // that each one tries new cases.
    let given = args.run.seeds.as_deref().map(seeds).transpose()?;
    let part = part.part(given.as_ref().unwrap_or(&(0..DEFAULT_SEED_COUNT)))?;
    let first = flags.seed.unwrap_or_else(|| if part.is_some() { 0 } else { rand::random::<u32>().into() });
    let seeds = given.clone().unwrap_or(first..first.saturating_add(DEFAULT_SEED_COUNT));
    let definition =
        mix.definition(seeds.clone(), budget, &args.ignore, &known, rule_for(&mix)).within(budget);
    // Create the search directory. With `--part`, `Series` creates it instead.
    let directory = part.is_none().then(|| Folder::begin_search(&destination.out)).transpose()?;
    let out = directory.as_ref().map_or(destination.out.as_path(), Folder::path);
    let mut series = Series::open(out, definition, part)?;
    let seeds_flag = given.map_or_else(|| format!("--seed {first}"), |seeds| format!("--seeds {seeds:?}"));
    series.set_command(command(&case, args, &seeds_flag));
    output.print(&(announcement(&mix, budget, &seeds) + &series.announcement()))?;

    mix.first_seed = seeds.start;
    let calibration = if series.unfinished().is_empty() { None } else { calibrate(&mix, &launcher, budget)? };
    if calibration::is_needed(&mix) {
        // If calibration failed, assume that the system is fast. The search still tests a slow system, because some of
        // its runs get a long-lasting fault regardless of the calibration.
        mix.pace = Some(Pace { calibration: calibration.unwrap_or_default(), budget });
    }

    // Run the search, and then reduce its findings.
    let fails_fast = flags.fail_fast && !series.is_part();
    let search = Search {
        mix: &mix,
        launcher: &launcher,
        admission: Admission::new(series.unfinished().start),
        announcer: Announcer::default(),
        deadline: Instant::now() + series.time_left().unwrap_or(budget),
        fails_fast,
        ignored: &args.ignore,
        known: &known,
        keep: args.run.keep.unwrap_or(KeepArg::Never),
        unsupported: UnsupportedWorkloads::default(),
        cases: Mutex::default(),
        inconclusive_runs: 0.into(),
        is_over: AtomicBool::new(false),
    };
    let mut novelty = Novelty::default();
    let mut reductions = Reductions::new();
    let mut ended = search.fill(&mut series, &mut novelty);
    if ended.is_ok() && !args.no_shrink {
        ended = search.reduce_findings(&mut series, reduce_for, &mut reductions);
    }
    let Some(directory) = directory else { return series.conclude_part(ended, output) };

    // If the search ended in an error, still print the summary of any findings. If there are no findings, report only
    // the error.
    let summary = series.summary_saved_in(&directory);
    let error = match ended {
        Err(error) if summary.totals().failures.is_empty() => {
            return output.report(&summary.title(), Vec::new(), Err(error));
        }
        ended => ended.err(),
    };
    let printed = if output.json {
        output::print_json(&summary, &reductions, calibration, error.as_ref())
    } else {
        output::print_text(&summary, &novelty, output)
    };
    let exit =
        output.report(&summary.title(), summary.cases(), printed.map(|()| summary.verdict().into()))?;
    Ok(error.map_or(exit, |error| error.tell().worse(exit)))
}

/// Measures the system's speed if the search needs it, and prints the result.
fn calibrate(mix: &Mix, launcher: &Launcher, budget: Duration) -> Result<Option<Calibration>, Refusal> {
    if !calibration::is_needed(mix) {
        return Ok(None);
    }
    let board = Board::new();
    board.phase("calibrating");
    let calibration = calibration::calibrate(mix, launcher, budget)?;
    if let Some(calibration) = calibration {
        let blind = if mix.is_leader_hidden() {
            "; the leader is not known, so half of the runs get a long fault"
        } else {
            ""
        };
        board.line(&format!("calibrated: {calibration}{blind}"));
    }
    board.end();
    Ok(calibration)
}

/// Sets how many runs may be active concurrently. `given` is the value of `--threads`.
fn use_threads(given: Option<usize>, settings: &Settings) -> Result<(), Refusal> {
    // Concurrent runs would interfere with each other on an external cluster, because they would share its nodes.
    let count =
        if settings.layout.has_running_nodes() { 1 } else { given.unwrap_or(default_threads(settings)) };
    threads::use_threads(Some(count))
}

fn default_threads(settings: &Settings) -> usize {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    // A run in virtual time never idles, so it needs a whole core.
    let usual = if settings.place.has_own_clock() { cores } else { cores * RUNS_PER_CORE };
    usual.min(threads::MOST)
}

fn rule_for(mix: &Mix) -> Rule {
    let mut rule = Rule::default();
    rule.min_valid_runs = MIN_VALID_RUNS;
    rule.requires_failover = mix.expects_failover();
    if !mix.listed_faults().is_empty() {
        // Every fault listed in `--nemesis` must take effect at least once. By default, this is only checked after 100
        // runs. Most searches of real processes end sooner, so lower the threshold to one run.
        rule.enough_runs = 1;
    }
    rule
}

/// Returns a command that repeats this search from any working directory.
fn command(case: &Case, args: &SearchArgs, seeds_flag: &str) -> String {
    let mut case = case.with_absolute_paths();
    case.chosen.seed = None;
    let mut words = case.words();
    for pattern in &args.ignore {
        words.push(format!("--ignore={pattern}"));
    }
    for directory in &args.known {
        words.push(format!("--known={}", std::path::absolute(directory).unwrap_or_default().display()));
    }
    if args.no_shrink {
        words.push("--no-shrink".to_owned());
    }
    words.extend(["--for".to_owned(), format!("{}s", args.budget)]);
    format!("{} search {} {seeds_flag}", program(), words.iter().map(|word| quote(word)).join(" "))
}

fn announcement(mix: &Mix, budget: Duration, seeds: &Range<u64>) -> String {
    format!("seed {}: searching for {} s, with {mix}\n", seeds.start, budget.as_secs_f64())
}

impl Search<'_> {
    /// Runs the remaining seeds of the series, until the search runs out of time or has a reason to stop early.
    fn fill(&self, series: &mut Series, novelty: &mut Novelty) -> Result<(), Refusal> {
        let mut has_finding = false;
        let mut errors = Vec::new();
        let has_earlier_results = series.totals().conclusive > 0;
        series.run_on(&self.announcer.board, self, &mut |_, (ended, line_kinds)| {
            match ended {
                Ended::Outcome(outcome) => {
                    novelty.add(&outcome.coverage, line_kinds);
                    has_finding |= outcome.findings().any(|finding| finding.verdict() == Verdict::Invalid);
                }
                // A fault from the failed run may still be active on the external cluster, so it isn't safe to
                // continue.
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

        // A search in which no run produced a result has no verdict, so report the first error.
        match errors.first() {
            Some(first) if novelty.runs == 0 && !has_earlier_results => Err(first.refusal()),
            _ => Ok(()),
        }
    }

    /// Runs the case for a seed. Retries if the system doesn't support the workload, or if the run timed out while
    /// the machine was overloaded.
    fn run_case(&self, seed: u64, folder: &Path, ticket: Ticket<'_>) -> Result<(Case, Ended), Refusal> {
        let must_stop = || self.must_stop();
        let run = |case: &Case| {
            self.launcher.run_unfiltered(Job::new(case.clone(), folder.to_owned(), self.keep), &must_stop)
        };
        let mut case = self.unsupported.avoid(self.mix.case(seed)?);
        let mut response = run(&case)?;

        // Rerun the seed with the default workload if the system can't run the sampled workload.
        let board = &self.announcer.board;
        if self.unsupported.explain(&case, &response.ended, self.mix, self.launcher, board, &must_stop) {
            case = self.unsupported.avoid(case);
            response = run(&case)?;
        }
        if !response.may_be_overload {
            return Ok((case, response.ended));
        }

        board.line(&format!(
            "note: seed {seed} timed out while the machine was overloaded; repeating it alone"
        ));
        let rerun = match ticket.make_exclusive(&must_stop) {
            Some(_ticket) => run(&case)?,
            None => Ended::Interrupted.into(),
        };
        Ok((case, overload::settle(response.ended, rerun)))
    }

    /// Returns the case that was run for a seed. The case is regenerated from the seed if it is no longer in memory,
    /// for example in a resumed search.
    fn case_of(&self, seed: u64) -> Result<Case, Refusal> {
        let case = self.cases.lock().unwrap_or_else(PoisonError::into_inner).get(&seed).cloned();
        case.map_or_else(|| self.mix.case(seed), Ok)
    }

    fn abort(&self, failure: &Failure) -> Refusal {
        self.is_over.store(true, Ordering::Relaxed);
        failure.refusal()
    }

    fn must_stop(&self) -> bool {
        is_interrupted() || self.is_over.load(Ordering::Relaxed)
    }

    /// True if the run's directory should be kept. Also counts inconclusive runs, so that by default at most
    /// `MAX_KEPT_INCONCLUSIVE_RUNS` of them are kept.
    fn is_worth_keeping(&self, outcome: &Outcome) -> bool {
        match &outcome.finding {
            _ if self.keep == KeepArg::Always => true,
            None => false,
            Some(finding) if finding.kind != Kind::Inconclusive => true,
            Some(finding) if self.is_ignored(finding) => false,
            Some(_) => self.inconclusive_runs.fetch_add(1, Ordering::Relaxed) < MAX_KEPT_INCONCLUSIVE_RUNS,
        }
    }

    fn is_ignored(&self, finding: &Finding) -> bool {
        self.ignored.iter().any(|pattern| finding.matches(pattern))
    }

    /// Reduces one failed run for each finding, and adds the results to `reductions`. With `--part`, an interrupted
    /// reduction isn't saved, so it starts over when the search is resumed.
    fn reduce_findings(
        &self,
        series: &mut Series,
        budget: Duration,
        reductions: &mut Reductions,
    ) -> Result<(), Refusal> {
        let groups = series.totals().failures.clone();
        // Reduce crashes and outages first, in case the user stops the search early. They are bugs in any system,
        // while a consistency violation may be a documented weakness.
        let is_violation = |kind| matches!(kind, Some(Kind::History | Kind::Invariant));
        let numbered = (1..).zip(groups).sorted_by_key(|(_, (_, group))| is_violation(group.smallest.kind));
        for (number, (signature, group)) in numbered {
            let Example { seed, folder, minimized, .. } = group.smallest;
            let Some(folder) = folder else { continue };
            if minimized || is_interrupted() {
                continue;
            }

            // Start with the smallest run that has this finding.
            let run = if series.is_part() { series.out().join(folder) } else { folder };
            let report = series.out().join(format!("finding-{number}"));
            let reduce = |seed, folder: &Path| {
                let original = Original {
                    case: self.case_of(seed)?,
                    folder,
                    target: Target::Signature(signature.clone()),
                };
                reduce::reduce_run(original, &report, self.launcher, budget)
            };
            let mut reduction = reduce(seed, &run)?;

            // If that run didn't fail again, it may have depended on lucky timing. Try other runs with the same
            // finding.
            let others = group.seeds.iter().filter(|other| **other != seed).filter_map(|other| {
                Some((*other, run_directory(series.out(), *other).join(Folder::LATEST).canonicalize().ok()?))
            });
            for (other, folder) in others.take(MAX_REDUCED_RUNS - 1) {
                if reduction.has_failed_again() || is_interrupted() {
                    break;
                }
                reduction = reduce(other, &folder)?;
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
    /// The result of the run, and the distinct messages in its node logs (without numbers, addresses and paths).
    type Run = (Ended, BTreeSet<String>);

    fn run(&self, seed: u64, out: &Path) -> Result<Self::Run, Refusal> {
        // Wait until the machine has capacity for another run. The search may end in the meantime.
        let is_too_late = || self.must_stop() || Instant::now() >= self.deadline;
        let Some(ticket) = self.admission.admit(seed, &is_too_late) else {
            return Ok((Ended::NotStarted, BTreeSet::new()));
        };
        let folder = run_directory(out, seed);
        let (case, mut ended) = self.run_case(seed, &folder, ticket)?;
        if !matches!(&ended, Ended::Outcome(outcome) if outcome.finding.is_none()) {
            self.cases.lock().unwrap_or_else(PoisonError::into_inner).insert(seed, case);
        }

        // Filter out the findings that match `--known` or `--ignore`, and then decide whether the run's files are
        // worth keeping.
        let mut is_kept = self.keep == KeepArg::Always;
        let mut kinds = BTreeSet::new();
        match &mut ended {
            Ended::Outcome(outcome) => {
                kinds = outcome.folder.as_deref().map(line_kinds).unwrap_or_default();
                for (workload, reason) in self.unsupported.reasons() {
                    outcome
                        .notes
                        .insert(workload.clone(), format!("skipped the workload {workload}: {reason}"));
                }
                self.known.separate(seed, outcome);
                discount(outcome, "ignored", |finding| self.is_ignored(finding));
                is_kept = self.is_worth_keeping(outcome);
                if !is_kept {
                    outcome.folder = None;
                }
                self.announcer.announce(seed, outcome, &folder.join(Folder::LATEST));
                let is_invalid = outcome.finding.as_ref().map(Finding::verdict) == Some(Verdict::Invalid);
                self.is_over.fetch_or(is_invalid && self.fails_fast, Ordering::Relaxed);
            }
            // Keep the directory, because `harness heal` needs it to undo any faults that the run left behind.
            Ended::Failure(_) => is_kept = true,
            Ended::Interrupted | Ended::NotStarted => {}
        }
        if !is_kept {
            // Ignore errors, because a leftover directory only wastes space.
            drop(fs::remove_dir_all(folder));
        }
        Ok((ended, kinds))
    }

    fn outcome(&self, seed: u64, (ended, _): &Self::Run) -> Option<Outcome> {
        let mut outcome = Outcome::default();
        match ended {
            Ended::Outcome(finished) => outcome = with_listed_faults(finished, self.mix),
            Ended::NotStarted => return None,
            // Count an interrupted run as inconclusive. Results are processed in seed order up to the first `None`, so
            // returning `None` here would discard the findings from later seeds.
            Ended::Interrupted => {
                outcome.set_findings([Finding::new(
                    Kind::Inconclusive,
                    "interrupted",
                    "the run was interrupted",
                )]);
            }
            // A run whose settings were rejected tested nothing, so it is `Inconclusive`. Any other error might hide a
            // violation, so that run is `Undecided`: a violation was neither confirmed nor ruled out.
            Ended::Failure(Failure { why, is_users, is_rejected_setting, .. })
                if *is_users || *is_rejected_setting =>
            {
                outcome.notes.insert("error".to_owned(), format!("no result: {why}"));
                outcome.set_findings([Finding::new(Kind::Inconclusive, "no result", why)]);
            }
            Ended::Failure(Failure { why, .. }) => {
                outcome.set_findings([Finding::new(Kind::Undecided, "the harness has failed", why)]);
            }
        }
        outcome.seed = seed;
        if outcome.finding.is_some() && !matches!(ended, Ended::Interrupted) {
            outcome.repeat = self
                .case_of(seed)
                .map(|case| run_command(&case.with_absolute_paths().words()))
                .unwrap_or_default();
        }
        Some(outcome)
    }
}

/// Marks every fault listed in `--nemesis` as requested, even if this run didn't sample it. This lets the search report
/// a listed fault that was never injected in any run.
fn with_listed_faults(outcome: &Outcome, mix: &Mix) -> Outcome {
    let mut outcome = outcome.clone();
    outcome.requested_faults.extend(mix.listed_faults());
    outcome
}

/// Returns the output directory of the run with this seed.
fn run_directory(out: &Path, seed: u64) -> PathBuf {
    out.join(format!("seed-{seed}"))
}

#[cfg(test)]
mod tests {
    use engine::Totals;

    use super::*;

    #[test]
    fn listed_fault_must_take_effect() {
        let verdict = |faults: &str| {
            let mut case = Case::default();
            case.chosen.common.nemesis = Some(faults.to_owned());
            let mix = Mix::new(case).unwrap();
            let rule = rule_for(&mix);
            let mut totals = Totals::default();
            for _ in 0..MIN_VALID_RUNS {
                let mut outcome = Outcome::default();
                outcome.requested_faults.insert("kill".to_owned());
                outcome.coverage.add_faults("kill", 1);
                totals.add(rule.count(with_listed_faults(&outcome, &mix)));
            }
            Rule::verdict(&totals, &rule.doubts(&totals, true))
        };
        assert_eq!(verdict("kill,pause"), Verdict::Unknown);
        assert_eq!(["kill", "all", "none"].map(verdict), [Verdict::Valid; 3]);
    }
}
