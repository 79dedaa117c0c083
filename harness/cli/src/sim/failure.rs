//! A failed run: it is saved in a folder, minimized, and described.

use std::fmt::Write as _;
use std::os::unix::fs::symlink;
use std::path::Path;

use engine::{Example, Folder, FolderError};
use frontend::Board;
use frontend::exit::Refusal;
use frontend::flags::{count, program, quote};
use frontend::render::Lines;
use frontend::signals::stop_on_signal;
use history::printable;
use nemesis::{Schedule, Step};
use serde_json::{Value, json};
use sim::{CheckedRun, NotShrunk, RecordedRun, RunOptions, RunOutcome, RunResult, Shrunk};
use suite::simulated::{faults_flag, only};

use super::arguments::Arguments;
use super::page::{Context, page};
use super::{describe, settings};

/// The minimized run in the folder of a failure, and the name that earlier releases gave it.
const REPLAY_FILE: &str = "replay.json";
const OLD_REPLAY_FILE: &str = "life.json";
const TRACE_FILE: &str = "trace.txt";
const SMALL_TRACE_FILE: &str = "small-trace.txt";

/// What is known of the failure.
pub(super) struct Failure {
    folder: Folder,
    shrunk: Option<Shrunk>,
    /// Why the verdict is invalid, in one sentence.
    pub(super) reason: String,
    pub(super) text: String,
    pub(super) object: Value,
}

/// Saves a failed run in a new directory in `out`, and reduces and describes the selected one of its failures.
pub(super) fn investigate(
    arguments: &Arguments,
    out: &Path,
    seed: u64,
    CheckedRun { result, failures, .. }: &CheckedRun,
    selected: &sim::Failure,
) -> Result<Failure, Refusal> {
    let outcome = &selected.outcome;
    let kind = outcome.kind();
    let board = Board::new();

    // The run is saved first, since minimizing may be interrupted.
    board.phase(&format!("seed {seed} failed ({kind}); repeating it with a trace"));
    let mut recorded = arguments.plan.record(seed, RunOptions::traced().until(stop_on_signal()));
    if recorded.result.outcome.is_failure() {
        recorded.result.outcome.clone_from(outcome);
    }
    let folder = save(arguments, out, seed, &recorded)?;
    let attempt =
        if arguments.shrinks { Some(shrink(arguments, seed, selected, &folder, &board)?) } else { None };
    let (shrunk, details) = match attempt {
        Some(Ok(shrunk)) => {
            let details = describe_shrunk(&shrunk, seed, &recorded.result, &folder);
            (Some(shrunk), details)
        }
        Some(Err(why)) => {
            (None, format!("not minimized: {why}\n{}", describe_events(&recorded.result, &folder)))
        }
        None => (None, describe_events(&recorded.result, &folder)),
    };
    let script_lines = shrunk.as_ref().map(|shrunk| export_script(shrunk, &folder, &board)).transpose()?;
    board.end();

    // The page shows the smallest run that is known.
    let repeat = arguments.command_for(only(seed));
    let replay = format!("{} sim --replay {}", program(), quoted_path(&folder, REPLAY_FILE));
    let context = Context {
        title: format!(
            "{}, {}, seed {seed}, simulated",
            arguments.plan.base().system(),
            arguments.plan.workload()
        ),
        cause: &shrunk.as_ref().map_or_else(|| describe::faults(result), cause),
        is_minimized: shrunk.is_some(),
        trace_file: if shrunk.is_some() { SMALL_TRACE_FILE } else { TRACE_FILE },
        repeat: if shrunk.is_some() { &replay } else { &repeat },
    };
    let shown = shrunk.as_ref().map_or(&recorded, |shrunk| &shrunk.recorded);
    folder.write(Folder::PAGE, page(shown, &context).map_err(Refusal::broken)?)?;

    let reason = format!("seed {seed} failed ({kind}): {outcome}");
    let mut headline = Lines::default();
    headline.add(&reason);
    describe::add_other_failures(&mut headline, failures.iter().filter(|failure| *failure != selected));
    let mut text = format!("\n{headline}\n{details}");
    let _ = writeln!(text, "\nfolder: {}", printable(&folder.path().to_string_lossy()));
    let _ = writeln!(text, "page: {}", quoted_path(&folder, Folder::PAGE));
    if let Some(script_lines) = script_lines {
        let _ = write!(text, "repeat the minimized run: {replay}\n{script_lines}");
    }
    let object = json!({
        "seed": seed,
        "kind": kind.to_string(),
        "sort": kind.to_string(),
        "sentence": outcome.to_string(),
        "witness": witness(outcome),
        "ops": result.counts.all(),
        "faults": result.faults.len(),
        "folder": folder.path(),
        "repeat": repeat,
        "shrunk": shrunk.as_ref().map(|shrunk| object_of(shrunk, &folder, &replay)),
    });
    Ok(Failure { folder, shrunk, reason, text, object })
}

/// Minimizes the run of a seed, and saves the result.
fn shrink(
    arguments: &Arguments,
    seed: u64,
    failure: &sim::Failure,
    folder: &Folder,
    board: &Board,
) -> Result<Result<Shrunk, NotShrunk>, Refusal> {
    board.phase(&format!("seed {seed}: saved in {}, minimizing it", folder.path().display()));
    let mut progress = |ops, faults, events| {
        let left = format!("{} and {} left", count(ops as u64, "op"), count(faults as u64, "fault"));
        board.state(|| format!("{left}, after {}", count(events, "event")));
    };
    let shrunk = arguments.plan.shrink_failure(seed, Some(failure), &mut progress, stop_on_signal());
    shrunk.iter().try_for_each(|shrunk| save_shrunk(folder, shrunk))?;
    Ok(shrunk)
}

/// Saves a minimized run as a Raft script if it can be one, and returns the lines that say so.
fn export_script(shrunk: &Shrunk, folder: &Folder, board: &Board) -> Result<String, Refusal> {
    board.phase(&format!("minimized case saved in {}; exporting it as a script", folder.path().display()));
    let script = match shrunk.script(stop_on_signal()) {
        Ok(script) => script,
        Err(why) => return Ok(format!("no script: {why}\n")),
    };
    folder.write("script.txt", &script)?;
    let mut lines = format!("as a Raft script: {} script {}\n", program(), quoted_path(folder, "script.txt"));
    if !script.contains(&shrunk.recorded.result.outcome.to_string()) {
        lines.push_str("the script violates the same property in another way\n");
    }
    Ok(lines)
}

fn describe_shrunk(shrunk: &Shrunk, seed: u64, original: &RunResult, folder: &Folder) -> String {
    let Shrunk { file, recorded, ops, faults, stopped, out_of_budget, .. } = shrunk;
    if *stopped && *ops as u64 == original.counts.all() && *faults == original.faults.len() {
        let events = describe_events(original, folder);
        return format!("not minimized: stopped before anything could be removed\n{events}");
    }
    let limit = match (stopped, out_of_budget) {
        (true, _) => " (stopped early, so it may not be minimal)",
        (_, true) => " (the search ended at its limit, so it may not be minimal)",
        _ => "",
    };
    let cause = cause(shrunk);
    let colon = if cause.is_empty() { "" } else { ":" };
    format!(
        "minimized to {} and {}{limit}{colon}\n{cause}{}{}",
        count(*ops as u64, "op"),
        count(*faults as u64, "fault"),
        explain_seed(seed, file.seed),
        describe_trace(&recorded.result, &folder.file(SMALL_TRACE_FILE))
    )
}

/// The ops, faults and unusual settings that are left.
fn cause(Shrunk { file, recorded, .. }: &Shrunk) -> String {
    describe::ops(file) + &describe::faults(&recorded.result) + &settings::describe(&file.settings)
}

fn quoted_path(folder: &Folder, name: &str) -> String {
    quote(&folder.file(name).to_string_lossy())
}

fn object_of(Shrunk { file, recorded, ops, faults, .. }: &Shrunk, folder: &Folder, again: &str) -> Value {
    let path = |name: &str| folder.file(name).to_string_lossy().into_owned();
    json!({
        "ops": ops,
        "faults": faults,
        "nodes": file.nodes,
        "seed": file.seed,
        "kind": recorded.result.outcome.kind().to_string(),
        "sort": recorded.result.outcome.kind().to_string(),
        "sentence": recorded.result.outcome.to_string(),
        "witness": witness(&recorded.result.outcome),
        "replay": path(REPLAY_FILE),
        "life": path(OLD_REPLAY_FILE),
        "repeat": again,
    })
}

/// Why the minimized run has another seed, if it has.
fn explain_seed(seed: u64, shrunk: u64) -> String {
    if seed == shrunk {
        return String::new();
    }
    format!(
        "the minimized run has seed {shrunk}: removing an op or fault changes later random choices, so \
         several seeds are tried\n"
    )
}

impl Failure {
    /// Gives the example of this failure its folder, and the minimized run.
    pub(super) fn describe_in(&self, example: &mut Example) {
        example.folder = Some(self.folder.path().to_owned());
        if let Some(shrunk) = &self.shrunk {
            example.sentence = shrunk.recorded.result.outcome.to_string();
            example.ops = shrunk.ops as u64;
            example.faults = shrunk.faults as u64;
            example.minimized = true;
            example.evidence = cause(shrunk);
        }
    }

    /// Saves the results of the whole sweep in the folder of the failure.
    pub(super) fn save(&self, results: &Value) -> Result<(), Refusal> {
        Ok(self.folder.write_json(Folder::RESULTS, results)?)
    }
}

fn witness(outcome: &RunOutcome) -> Value {
    match outcome {
        RunOutcome::Invalid(witness) => json!(witness),
        _ => Value::Null,
    }
}

/// The end of a run that was not minimized.
fn describe_events(result: &RunResult, folder: &Folder) -> String {
    describe_trace(result, &folder.file(TRACE_FILE))
}

fn describe_trace(result: &RunResult, file: &Path) -> String {
    let trace = describe::trace(result.trace.as_deref().unwrap_or_default(), &file.to_string_lossy());
    format!("what happened:\n{trace}\n{}", describe::outcome(&result.outcome))
}

fn save(arguments: &Arguments, out: &Path, seed: u64, recorded: &RecordedRun) -> Result<Folder, FolderError> {
    let faults = match &arguments.schedule {
        Some(_) => "schedule".to_owned(),
        None => faults_flag(&arguments.kinds).replace(',', "+"),
    };
    let group = format!("sim-{}-{}-{faults}", arguments.plan.base().system(), arguments.plan.workload());
    let folder = Folder::begin_run(out, &group, &seed.to_string())?;
    folder.write("history.jsonl", &recorded.history)?;
    let steps: Vec<Step> = recorded.result.faults.iter().cloned().map(Step::from).collect();
    folder.write("schedule.toml", for_simulator(&Schedule::from(steps).to_toml()))?;
    folder.write(TRACE_FILE, recorded.result.trace.as_deref().unwrap_or_default())?;
    Ok(folder)
}

/// Saves the minimized run beside the original one.
fn save_shrunk(folder: &Folder, shrunk: &Shrunk) -> Result<(), Refusal> {
    folder.write(SMALL_TRACE_FILE, shrunk.recorded.result.trace.as_deref().unwrap_or_default())?;
    folder.write("small-schedule.toml", for_simulator(&shrunk.file.schedule.join("\n")) + "\n")?;
    folder.write(REPLAY_FILE, shrunk.file.to_json())?;
    folder.write("small-history.jsonl", &shrunk.recorded.history)?;
    symlink(REPLAY_FILE, folder.file(OLD_REPLAY_FILE)).map_err(Refusal::broken)
}

/// The first comment of a schedule names the command that takes it.
fn for_simulator(schedule: &str) -> String {
    schedule.replacen("harness run", "harness sim", 1)
}
