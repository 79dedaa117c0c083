//! `harness search` and `harness reduce`: look for bugs in many short runs of real processes, and reduce each
//! finding to a small run that still reproduces it.
//!
//! A search has four steps:
//!
//! 1. One run [measures](calibration) how fast the system starts, fails over and recovers.
//! 2. A [`Mix`] generates a case from each seed, and [adjusts the timing](Mix::set_pace) of its faults to
//!    those measurements.
//! 3. Each case runs in its own [process], as soon as the machine [has spare capacity](admission). If the
//!    runs have left a gap that rules out a *valid* verdict, a few more run in [overtime].
//! 4. Each new finding is [reduced](reduce) and gets a [bug report](bug_report). The search then runs
//!    [variations] of the case to measure how often it fails. Findings that the user listed with
//!    [`--known`](known) skip this step.
//!
//! Real processes are not deterministic. Unless the search uses virtual time, the timing of a case differs
//! from run to run. The case itself depends on the seed, on the seed's position in the search, and on the
//! measured speed. Runs with faults at requests also depend on which requests the earlier runs have tested.

mod admission;
mod bug_report;
mod calibration;
mod candidate;
mod cpu;
mod further_faults;
mod ignore;
mod known;
mod mix;
mod novelty;
mod ops;
mod output;
mod overload;
mod overtime;
mod passes;
pub(crate) mod process;
mod progress;
mod real_time;
mod recorded;
pub(crate) mod reduce;
mod reduction;
mod runs;
mod tries;
mod unsupported;
mod variations;

use std::ops::Range;
use std::time::Duration;

use itertools::Itertools as _;
use report::exit::{CliError, Exit};
use report::flags::{MAX_TIME_LIMIT, seconds, writable_directory};
use report::series::{Series, seeds};
use report::words::{program, quote};
use report::{Board, Rule, RunDirectory, threads};
use runner::{Password, Plan};

use self::calibration::Calibration;
use self::known::KnownFindings;
use self::mix::Mix;
use self::novelty::Novelty;
use self::output::Reductions;
use self::process::Launcher;
use self::runs::Search;
pub(crate) use self::variations::RunVariations;
use crate::args::{RunArgs, SearchArgs};
use crate::case::Case;

/// The number of seeds when `--seeds` is not given. It is large enough that the time budget always runs out
/// first.
const DEFAULT_SEED_COUNT: u64 = 1_000_000_000;
/// The number of runs that must pass before the search can report a valid verdict. Fewer runs aren't enough
/// evidence.
const MIN_VALID_RUNS: u64 = 5;
/// The default number of concurrent runs per core. A run spends most of its time waiting, so several can
/// share a core.
const RUNS_PER_CORE: usize = 4;
/// The time budget when `--for` is not given.
const DEFAULT_BUDGET: Duration = Duration::from_mins(10);

/// Runs `harness search`.
pub(crate) fn search(args: &SearchArgs, password: Option<Password>) -> Result<Exit, CliError> {
    // Validate the flags first, so that a mistake is reported before any run starts.
    let RunArgs { destination, part, flags, .. } = &args.run;
    if args.run.check || args.run.replay.is_some() {
        return Err(CliError::usage("--check and --replay belong to `harness run`"));
    }
    let output = &destination.output;
    output.reports.check()?;
    writable_directory("--out", &destination.out)?;
    let budget = args.budget.map_or(Ok(DEFAULT_BUDGET), |budget| seconds("--for", budget, MAX_TIME_LIMIT))?;
    let reduce_for = seconds("--reduce-for", args.reduce_for, MAX_TIME_LIMIT)?;
    let mut case = Case::from_args(&args.run)?;
    let launcher = Launcher::new(case.take_password(password));
    let mut mix = Mix::new(case.clone())?;
    // Set the size of the thread pool now, because reading the known findings may start the pool.
    use_threads(args.threads, mix.plan())?;
    let known = KnownFindings::read(&args.known)?;
    // With `--known` or `--ignore`, a run continues after its first violation. That violation may be one that
    // the user has listed, and stopping the run there would hide new violations.
    mix.stops_at_violation = known.is_empty() && args.ignore.is_empty();

    // All parts of a split search must use the same seed range. Other searches start at a random seed by
    // default, so that each one tries new cases.
    let given = args.run.seeds.as_deref().map(seeds).transpose()?;
    let part = part.part(given.as_ref().unwrap_or(&(0..DEFAULT_SEED_COUNT)))?;
    let first = flags.seed.unwrap_or_else(|| if part.is_some() { 0 } else { rand::random::<u32>().into() });
    let seeds = given.clone().unwrap_or(first..first.saturating_add(DEFAULT_SEED_COUNT));
    let definition =
        mix.definition(seeds.clone(), budget, &args.ignore, &known, rule_for(&mix)).within(budget);
    // Create the search directory. With `--part`, `Series` creates it instead.
    let directory = part.is_none().then(|| RunDirectory::begin_search(&destination.out)).transpose()?;
    let out = directory.as_ref().map_or(destination.out.as_path(), RunDirectory::path);
    let mut series = Series::open(out, definition, part, &|| mix.inputs())?;
    let seeds_flag = given.map_or_else(|| format!("--seed {first}"), |seeds| format!("--seeds {seeds:?}"));
    series.set_command(command(&case, args, &seeds_flag));
    output.print(&(announcement(&mix, budget, &seeds) + &series.announcement()))?;

    mix.first_seed = seeds.start;
    let calibration =
        if series.unfinished().is_empty() { None } else { calibrate(&mut mix, &launcher, budget)? };
    mix.set_pace(calibration, budget);

    // Run the search, and then reduce its findings. Calibration doesn't count toward `--for`.
    series.restart_clock();
    let mut search = Search::new(args, &mix, &launcher, &known, &series, budget);
    let mut novelty = Novelty::default();
    let mut reductions = Reductions::new();
    let mut ended = search.fill(&mut series, &mut novelty);
    if ended.is_ok() && args.budget.is_none() && !series.is_part() {
        ended = search.close_gaps(&mut series, &mut novelty, rule_for(&mix));
    }
    if ended.is_ok() && !args.no_shrink {
        ended = search.reduce_findings(&mut series, reduce_for, &mut reductions);
    }
    let Some(directory) = directory else { return series.conclude_part(ended, output) };

    let mut attempts = real_time::Attempts::new();
    if ended.is_ok() && mix.plan().capabilities.has_own_clock() {
        ended = real_time::try_findings(series.totals(), &mix.plain_case(), &launcher)
            .map(|found| attempts = found);
    }

    // If the search ended in an error, still print the summary of any findings. If there are no findings,
    // report only the error.
    let summary = series.summary_saved_in(&directory);
    let error = match ended {
        Err(error) if summary.totals().failures.is_empty() => {
            return output.report(&summary.title(), Vec::new(), Err(error));
        }
        ended => ended.err(),
    };
    let printed = if output.json {
        output::print_json(&summary, &reductions, &attempts, calibration, error.as_ref())
    } else {
        output::print_text(&summary, &novelty, &attempts, output)
    };
    let exit =
        output.report(&summary.title(), summary.cases(), printed.map(|()| summary.verdict().into()))?;
    Ok(error.map_or(exit, |error| crate::run::exit_after_error(exit, error, &destination.out)))
}

/// Measures the system's speed if the search needs it, and prints the result.
fn calibrate(mix: &mut Mix, launcher: &Launcher, budget: Duration) -> Result<Option<Calibration>, CliError> {
    if !calibration::is_needed(mix) {
        return Ok(None);
    }
    let board = Board::new();
    board.phase("calibrating");
    let (calibration, calls) = calibration::calibrate(mix, launcher, budget)?.unzip();
    mix.calls = calls.unwrap_or_default();
    if let Some(calibration) = calibration {
        let blind = if mix.is_leader_hidden() {
            "; the leader is not known, so more runs get a long fault"
        } else {
            ""
        };
        board.line(&format!("calibrated: {calibration}{blind}"));
    }
    board.end();
    Ok(calibration)
}

/// Sets how many runs may be active concurrently. `given` is the value of `--threads`.
fn use_threads(given: Option<usize>, plan: &Plan) -> Result<(), CliError> {
    // Concurrent runs would interfere with each other on an external cluster, because they would share its
    // nodes.
    let count = if plan.layout.has_running_nodes() { 1 } else { given.unwrap_or(default_threads(plan)) };
    threads::use_threads(Some(count))
}

fn default_threads(plan: &Plan) -> usize {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    // A run in virtual time never idles, so it needs a whole core.
    let usual = if plan.capabilities.has_own_clock() { cores } else { cores * RUNS_PER_CORE };
    usual.min(threads::MAX_THREADS)
}

fn rule_for(mix: &Mix) -> Rule {
    let mut rule = Rule {
        min_valid_runs: MIN_VALID_RUNS,
        requires_failover: mix.expects_failover(),
        requires_requests: mix.requires_requests(),
        requires_kills: !mix.required_kills().is_empty(),
        ..Rule::default()
    };
    if !mix.listed_faults().is_empty() {
        // Every fault listed in `--nemesis` must take effect at least once. By default, this is only checked
        // after 100 runs. Most searches of real processes end sooner, so lower the threshold to one run.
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
    if let Some(budget) = args.budget {
        words.extend(["--for".to_owned(), format!("{budget}s")]);
    }
    let variables = case.compose_variables.shell_prefix();
    format!("{variables}{} search {} {seeds_flag}", program(), words.iter().map(|word| quote(word)).join(" "))
}

fn announcement(mix: &Mix, budget: Duration, seeds: &Range<u64>) -> String {
    format!("seed {}: searching for {} s, with {mix}\n", seeds.start, budget.as_secs_f64())
}

#[cfg(test)]
mod tests {
    use report::{RunOutcome, RunVerdict, Totals};

    use super::runs::with_listed_faults;
    use super::*;

    #[test]
    fn listed_fault_must_take_effect() {
        let verdict = |faults: &str| {
            let mut case = Case::default();
            case.chosen.common.nemesis = faults.parse().ok();
            let mix = Mix::new(case).unwrap();
            let rule = rule_for(&mix);
            let mut totals = Totals::default();
            for _ in 0..MIN_VALID_RUNS {
                let mut outcome = RunOutcome::default();
                outcome.requested_faults.insert("kill".to_owned());
                outcome.coverage.add_faults("kill", 1);
                totals.add(rule.count(with_listed_faults(&outcome, &mix)));
            }
            Rule::verdict(&totals, &rule.doubts(&totals, true))
        };
        assert_eq!(verdict("kill,pause"), RunVerdict::Unknown);
        assert_eq!(["kill", "all", "none"].map(verdict), [RunVerdict::Valid; 3]);
    }
}
