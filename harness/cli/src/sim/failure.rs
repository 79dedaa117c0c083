//! Saves, reduces and describes a failed run.

use std::path::Path;

use history::text::count;
use nemesis::{Schedule, Step};
use report::exit::CliError;
use report::render::{Lines, abridged};
use report::signals::stop_on_signal;
use report::words::{program, quote};
use report::{Board, DirectoryError, Example, RunDirectory, RunRecord, Synopsis};
use serde_json::{Value, json};
use sim::{NotShrunk, RecordedRun, RunOptions, RunResult, Shrunk, SimOutcome};

use super::arguments::Arguments;
use super::page::{Context, page};
use super::synopsis::synopsis;
use super::variations::save_finding;
use super::{describe, record, series};
use crate::sim::sentences::faults_flag;

/// The name of the file that stores the reduced run.
pub(super) const REPLAY_FILE: &str = "replay.json";
pub(super) const SMALL_SCHEDULE_FILE: &str = "small-schedule.toml";
const TRACE_FILE: &str = "trace.txt";
const SMALL_TRACE_FILE: &str = "small-trace.txt";

/// A saved failure, with its reduced case and description.
pub(super) struct SavedFailure {
    directory: RunDirectory,
    shrunk: Option<Shrunk>,
    synopsis: Synopsis,
    reduction: Option<String>,
    steps: Vec<String>,
    record: RunRecord,
    /// The text for `--verbose`.
    pub(super) details: String,
    /// The description of the failure for the JSON output, where it has the key `bad`.
    object: Value,
}

/// Saves a failed run in a new directory under `out`, and then reduces and describes it. A run can have
/// several failures, and `selected` is the one to reduce.
pub(super) fn investigate(
    arguments: &Arguments,
    out: &Path,
    seed: u64,
    result: &RunResult,
    selected: &sim::FailedCheck,
) -> Result<SavedFailure, CliError> {
    let outcome = &selected.outcome;
    let kind = outcome.kind();
    let reason = format!("seed {seed} failed ({kind}): {outcome}");
    let board = Board::new();
    board.line(&format!("found with seed {seed}: {}", abridged(&outcome.to_string())));

    // The run is saved first, since reducing may be interrupted.
    let mut recorded = arguments.plan.record(seed, RunOptions::traced().until(stop_on_signal()));
    if !recorded.result.outcome.is_failure() {
        // The traced rerun was interrupted before it failed, so use the original run's result.
        recorded.result = result.clone();
    }
    recorded.result.outcome.clone_from(outcome);
    let directory = save(arguments, out, seed, &recorded)?;
    let attempt =
        arguments.shrinks.then(|| shrink(arguments, seed, selected, &directory, &board)).transpose()?;
    let reduction = attempt.as_ref().map(|attempt| describe_reduction(attempt, result));
    let shrunk = attempt.and_then(Result::ok);
    let script_lines = shrunk.as_ref().map(|shrunk| export_script(shrunk, &directory)).transpose()?;

    // Show the reduced run if there is one, and otherwise the original run.
    let shown = shrunk.as_ref().map_or(&recorded, |shrunk| &shrunk.recorded);
    board.state(|| "measuring how often it fails".to_owned());
    let plan = &arguments.plan;
    let coverage = series::coverage(plan.system, plan.nodes, &shown.result);
    save_finding(arguments, seed, &selected.signature(), &coverage, &directory)?;
    board.end();
    let synopsis =
        synopsis(shown, shrunk.as_ref().map(|shrunk| &shrunk.file.settings)).map_err(CliError::internal)?;
    let steps = shrunk.as_ref().map_or_default(|shrunk| describe::steps(&shrunk.file, &shown.result));
    let mut record = record::of_failure(arguments, seed, result, selected);
    record.reason = Some(reason.clone());
    record.directory = Some(directory.path().to_owned());
    let repeat = &record.commands.repeat;
    let replay = format!("{} sim --replay {}", program(), quoted_path(&directory, REPLAY_FILE));
    let context = Context {
        title: format!(
            "{}, {}, seed {seed}, simulated",
            arguments.plan.system.name(),
            arguments.plan.workload.name()
        ),
        seed,
        failure: selected,
        synopsis: &synopsis,
        reduction: reduction.as_deref(),
        steps: &steps,
        trace_file: if shrunk.is_some() { SMALL_TRACE_FILE } else { TRACE_FILE },
        repeat: if shrunk.is_some() { &replay } else { repeat },
    };
    directory.write(RunDirectory::PAGE, page(shown, &context).map_err(CliError::internal)?)?;

    let mut details = Lines::default();
    details.add(&reason);
    if let Some(shrunk) = &shrunk {
        // Print the seed, which may differ from the original because the reducer tries several.
        details.add(format_args!("steps of the reduced case, which has seed {}:", shrunk.file.seed));
        for step in &steps {
            details.add(format_args!("  {step}"));
        }
        details.add_whole(format_args!("repeat the reduced run: {replay}"));
    }
    let trace_file = directory.file(context.trace_file);
    let trace =
        describe::trace(shown.result.trace.as_deref().unwrap_or_default(), &trace_file.to_string_lossy());
    let details = format!("{details}{}trace:\n{trace}", script_lines.unwrap_or_default());
    let object = json!({
        "seed": seed,
        "kind": kind.to_string(),
        "sentence": outcome.to_string(),
        "witness": witness(outcome),
        "ops": result.counts.all(),
        "faults": result.faults.len(),
        "folder": directory.path().to_string_lossy(),
        "repeat": repeat,
        "shrunk": shrunk.as_ref().map(|shrunk| object_of(shrunk, &directory, &replay)),
    });
    Ok(SavedFailure { directory, shrunk, synopsis, reduction, steps, record, details, object })
}

/// Reduces the run of a seed, and saves the result.
fn shrink(
    arguments: &Arguments,
    seed: u64,
    failure: &sim::FailedCheck,
    directory: &RunDirectory,
    board: &Board,
) -> Result<Result<Shrunk, NotShrunk>, CliError> {
    let mut progress = |ops: usize, faults, _| {
        board.state(|| {
            format!("reducing ({} left); press Ctrl-C to stop and keep the finding", size(ops as u64, faults))
        });
    };
    let shrunk = arguments.plan.shrink_failure(seed, Some(failure), &mut progress, stop_on_signal());
    shrunk.iter().try_for_each(|shrunk| save_shrunk(directory, shrunk))?;
    Ok(shrunk)
}

/// Saves a reduced run as a Raft test script, if possible. Returns a message with the command to run it, or
/// the reason why there is no script.
fn export_script(shrunk: &Shrunk, directory: &RunDirectory) -> Result<String, CliError> {
    let script = match shrunk.script(stop_on_signal()) {
        Ok(script) => script,
        Err(why) => return Ok(format!("no script: {why}\n")),
    };
    directory.write("script.txt", &script)?;
    let mut lines =
        format!("as a Raft script: {} script {}\n", program(), quoted_path(directory, "script.txt"));
    if !script.contains(&shrunk.recorded.result.outcome.to_string()) {
        lines.push_str("the script violates the same property in a different way\n");
    }
    Ok(lines)
}

/// Formats the size of a run, as in `3 operations and 1 fault`.
fn size(ops: u64, faults: usize) -> String {
    format!("{} and {}", count(ops, "operation"), count(faults, "fault"))
}

fn describe_reduction(attempt: &Result<Shrunk, NotShrunk>, original: &RunResult) -> String {
    let Shrunk { ops, faults, stopped, out_of_budget, .. } = match attempt {
        Ok(shrunk) => shrunk,
        Err(why) => return format!("Not reduced: {why}."),
    };
    let before = size(original.counts.all(), original.faults.len());
    let after = size(*ops as u64, *faults);
    let limit = match (stopped, out_of_budget) {
        (true, _) => " before the interrupt",
        (_, true) => " before the reducer reached its limit",
        _ => "",
    };
    if before == after {
        format!("Found no smaller case than {after}{limit}.")
    } else {
        format!("Reduced from {before} to {after}{limit}.")
    }
}

fn quoted_path(directory: &RunDirectory, name: &str) -> String {
    quote(&directory.file(name).to_string_lossy())
}

fn object_of(
    Shrunk { file, recorded, ops, faults, .. }: &Shrunk,
    directory: &RunDirectory,
    again: &str,
) -> Value {
    let path = |name: &str| directory.file(name).to_string_lossy().into_owned();
    json!({
        "ops": ops,
        "faults": faults,
        "nodes": file.nodes,
        "seed": file.seed,
        "kind": recorded.result.outcome.kind().to_string(),
        "sentence": recorded.result.outcome.to_string(),
        "witness": witness(&recorded.result.outcome),
        "replay": path(REPLAY_FILE),
        "repeat": again,
    })
}

impl SavedFailure {
    /// Fills in the series' `example` for this failure: its directory, its synopsis, and the reduced run if
    /// there is one.
    pub(super) fn describe_in(&self, example: &mut Example) {
        example.directory = Some(self.directory.path().to_owned());
        example.synopsis = Some(self.synopsis.clone());
        example.reduction.clone_from(&self.reduction);
        example.repeat.clone_from(&self.record.commands.repeat);
        if let Some(shrunk) = &self.shrunk {
            example.sentence = shrunk.recorded.result.outcome.to_string();
            example.ops = shrunk.ops as u64;
            example.faults = shrunk.faults as u64;
            example.is_reduced = true;
            example.evidence = self.steps.join("\n");
            example.steps.clone_from(&self.steps);
        }
    }

    /// Saves this failure's results without the statistics of the other seeds.
    pub(super) fn save_alone(&self, arguments: &Arguments) -> Result<(), CliError> {
        self.save(&mut json!({ "workload": arguments.plan.workload.name(), "verdict": self.record.verdict }))
    }

    /// Adds this failure to `summary`, the JSON results for all seeds, and saves the JSON in the failure's
    /// directory.
    pub(super) fn save(&self, summary: &mut Value) -> Result<(), CliError> {
        summary["bad"] = self.object.clone();
        summary["reason"] = json!(self.record.reason);
        self.record.add_to_summary(summary);
        Ok(self.directory.save_summary(summary)?)
    }
}

fn witness(outcome: &SimOutcome) -> Value {
    match outcome {
        SimOutcome::Invalid(witness) => json!(witness),
        _ => Value::Null,
    }
}

fn save(
    arguments: &Arguments,
    out: &Path,
    seed: u64,
    recorded: &RecordedRun,
) -> Result<RunDirectory, DirectoryError> {
    let faults = match &arguments.schedule {
        Some(_) => "schedule".to_owned(),
        None => faults_flag(&arguments.kinds).replace(',', "+"),
    };
    let group = format!("sim-{}-{}-{faults}", arguments.plan.system.name(), arguments.plan.workload.name());
    let directory = RunDirectory::begin_run(out, &group, &seed.to_string())?;
    directory.write("history.jsonl", &recorded.history)?;
    let steps: Vec<Step> = recorded.result.faults.iter().cloned().map(Step::from).collect();
    directory.write("schedule.toml", for_simulator(&Schedule::from(steps).to_toml()))?;
    directory.write(TRACE_FILE, recorded.result.trace.as_deref().unwrap_or_default())?;
    Ok(directory)
}

/// Saves the reduced run beside the original one.
fn save_shrunk(directory: &RunDirectory, shrunk: &Shrunk) -> Result<(), CliError> {
    directory.write(SMALL_TRACE_FILE, shrunk.recorded.result.trace.as_deref().unwrap_or_default())?;
    directory.write(SMALL_SCHEDULE_FILE, for_simulator(&shrunk.file.schedule.join("\n")) + "\n")?;
    directory.write(REPLAY_FILE, shrunk.file.to_json())?;
    directory.write("small-history.jsonl", &shrunk.recorded.history)?;
    Ok(())
}

/// Rewrites a schedule's header comment to name `harness sim`.
fn for_simulator(schedule: &str) -> String {
    schedule.replacen("harness run", "harness sim", 1)
}
