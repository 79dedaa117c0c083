//! Implements `--seeds` and `--seed`, which run a program deterministically in virtual time. The
//! `search` module executes the runs.
//!
//! - `args` defines the flags.
//! - `trials` runs a seed, and repeats the run if it is invalid.
//! - `progress` runs a case for longer, to distinguish a stuck cluster from a slow one.
//! - `save` reduces an invalid run, and writes its directory.
//! - `variations` runs similar cases, to measure a failure rate and to test a fix.

mod args;
mod progress;
mod save;
mod trials;
mod variations;

use std::fs;
use std::ops::ControlFlow;
use std::time::{Duration, Instant};

use history::text::count;
use report::exit::{CliError, Exit};
use report::formats::TestCase;
use report::render::{self, Lines};
use report::series::{Definition, Inputs, Series, Summary};
use report::{Board, Totals};
use serde_json::{Value, json};

pub(crate) use self::args::{CaseFile, SeedArgs, Seeds};
use self::save::Saved;
use self::trials::{Trial, Trials};
pub(crate) use self::variations::{save_finding, variations};
use crate::driver::DriverVerdict;
use crate::output;
use crate::test::Test;

const DIVERGED: &str = "this is not the recorded run, which failed, so it proves no fix; use `harness recheck` on the case's directory";

/// Runs all seeds of one `--part`. Then, for each distinct finding, reduces the smallest run that had it.
pub(crate) fn part(tests: &[Test]) -> Result<Exit, CliError> {
    let [test] = tests else {
        return Err(CliError::usage("--part needs a single test, and this challenge has several"));
    };
    let trials = Trials::new(test)?;
    let mut series = open(&trials)?;
    let ended = series.run(&trials, &mut |_, _| trials.log().map(ControlFlow::Continue));
    let ended = ended.and_then(|()| series.reduce_failures(&trials));
    series.conclude_part(ended, &test.output)
}

/// Runs these tests, each with its seeds, until one is not valid.
pub(crate) fn command(tests: &[Test], cases: &mut Vec<TestCase>) -> Result<Exit, CliError> {
    let mut last = (Exit::Valid, Value::Null);
    for test in tests {
        last = search(&Trials::new(test)?, cases)?;
        if last.0 != Exit::Valid {
            break;
        }
    }
    let (exit, object) = last;
    if tests.iter().any(|test| test.output.json) {
        render::json(&object)?;
    }
    Ok(exit)
}

/// Opens the [`Series`] that collects the results of a test's seeds, and prints its header.
fn open(trials: &Trials<'_>) -> Result<Series, CliError> {
    let Trials { test, seeds, .. } = trials;
    // Identify the program by its checksum. Fall back to 0, because a program can be executable without being
    // readable.
    let files = fs::read(&test.program.path).map_or(0, |program| crc32c::crc32c(&program));
    let definition = Definition::new(test.origin.series_name(), files, seeds.range.clone(), seeds.rule);
    let inputs = || {
        let mut inputs = Inputs::default();
        inputs.add_program(&test.program.path);
        test.program.arguments.iter().for_each(|argument| inputs.add_argument(argument));
        Ok(inputs)
    };
    let mut series = Series::open(&test.out, definition, seeds.part, &inputs)?;
    series.set_command(test.origin.with_seeds(Some(format!("{:?}", seeds.range))).command());
    test.output.print(&(trials.announcement() + &series.announcement()))?;
    Ok(series)
}

/// The total cost of a search's runs.
#[derive(Default)]
struct Effort {
    real_time: Duration,
    virtual_time: Duration,
    calls: u64,
}

/// Runs the seeds until a run is invalid. Returns the exit status, and the object to print for `--json`.
fn search(trials: &Trials<'_>, cases: &mut Vec<TestCase>) -> Result<(Exit, Value), CliError> {
    let Trials { test, seeds, .. } = *trials;
    let is_single = !seeds.is_search();
    let mut series = open(trials)?;
    let mut effort = Effort::default();
    let mut shown: Option<Trial> = None;
    let started = Instant::now();
    series.run(trials, &mut |_, trial| {
        trials.log()?;
        let Some(trial) = trial else { return Ok(ControlFlow::Break(())) };
        effort.virtual_time += trial.duration();
        effort.calls += trial.run.calls;

        if is_single || trial.run.finding().is_some() {
            shown = Some(trial);
            return Ok(ControlFlow::Break(()));
        }
        // A stuck node usually gets stuck again, which costs seconds per seed. Warn the user but continue,
        // because a later seed may still be invalid.
        if trial.run.was_stuck && shown.is_none() {
            let why = trial.run.results.verdict.reason().unwrap_or_default();
            Board::new().line(&format!("seed {}: {why}; the search goes on, and Ctrl-C ends it", trial.seed));
            shown = Some(trial);
        }
        Ok(ControlFlow::Continue(()))
    })?;
    effort.real_time = started.elapsed();

    // Save a full report for at most one run: a single-seed run, an invalid run, or else the first run with a
    // stuck node.
    let mut shown_run = None;
    if let Some(mut trial) = shown {
        let doubts = series.summary().doubts();
        if trial.run.results.verdict == DriverVerdict::Valid && !doubts.is_empty() {
            trial.run.results.verdict = DriverVerdict::Unknown(doubts.join("; "));
        }
        let seed = trial.seed;
        let finding = trial.run.finding().cloned();
        let saved = save::save(trials, &test.out, trial, finding.as_ref())?;
        match finding {
            Some(finding) => {
                series.update_finding(&finding.signature(), |example| saved.describe_in(example));
            }
            None => series.update_example(seed, |example| saved.describe_in(example)),
        }
        shown_run = Some(saved);
    }

    let summary = if is_single { series.summary() } else { series.saved_summary() };
    let verdict = summary.verdict();
    let mut object = shown_run.as_ref().map_or_else(|| json!({}), |saved| saved.object.clone());
    object["verdict"] = json!(verdict);
    object["coverage"] = json!(summary.totals().coverage);
    object["series"] = summary.object();
    object["search"] = json!({
        "seeds": seeds.range,
        "virtual_time": trials.is_virtual,
        "results": summary.totals(),
        "overwhelmed": summary.totals().inconclusive_runs(),
        "seconds": effort.real_time.as_secs_f64(),
        "seconds_of_runs": effort.virtual_time.as_secs_f64(),
        "traced_calls": effort.calls,
    });
    print(trials, &summary, &effort, shown_run.as_ref())?;
    cases.extend(summary.cases());
    Ok((summary.verdict().into(), object))
}

/// Prints the result of a search. Describes `shown_run` in detail if it is given, and otherwise summarizes
/// all runs.
fn print(
    trials: &Trials<'_>,
    summary: &Summary,
    effort: &Effort,
    shown_run: Option<&Saved>,
) -> Result<(), CliError> {
    let Totals { runs, ops, checksum, situations, .. } = summary.totals();
    let mut details = Lines::default();
    if trials.is_virtual {
        details.add(format_args!(
            "{} and {:.0} s of virtual time in {:.1} s; checksum {checksum:08x}",
            count(*ops, "operation"),
            effort.virtual_time.as_secs_f64(),
            effort.real_time.as_secs_f64()
        ));
    }
    let (mut terminal, more_details) = match shown_run {
        None => (summary.terminal(), summary.details()),
        Some(saved) => {
            saved.report.print_edn(trials.test)?;
            let mut terminal = saved.summary(summary.verdict());
            if *runs > 1 {
                terminal.sentence(format_args!("{}.", summary.counts()));
                summary.notes().iter().for_each(|note| terminal.field("note", note));
                summary.point_to_report(&mut terminal, "all runs");
            }
            if trials.seeds.replay.is_some() && summary.verdict() != report::RunVerdict::Invalid {
                terminal.field("note", DIVERGED);
            }
            (terminal, saved.details())
        }
    };
    for (situation, tally) in situations {
        let how_often = format!("{} in {}", count(tally.times, "time"), count(tally.runs, "run"));
        terminal.field("note", format_args!("{situation} ({how_often})"));
    }
    output::print(trials.test, summary.verdict(), &format!("{details}{more_details}"), &terminal)
}
