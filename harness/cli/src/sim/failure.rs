//! A failed run: it is saved in a folder, minimized, and described.

use std::fmt::Write as _;
use std::os::unix::fs::symlink;
use std::path::Path;

use history::printable;
use nemesis::{Schedule, Step};
use parts::Case;
use runner::folder::Folder;
use serde_json::{Value, json};
use sim::{RecordedRun, RunOptions, RunOutcome, RunResult, Shrunk};
use suite::simulated::{faults_flag, only};
use terminal::exit::Refusal;
use terminal::flags::{count, program, quote};
use terminal::live::Board;
use terminal::render::Lines;
use terminal::signals::stop_on_signal;

use super::arguments::Arguments;
use super::{describe, settings};

/// What is known of the failure.
pub(super) struct Failure {
    pub(super) folder: Folder,
    pub(super) minimized: Option<Case>,
    pub(super) text: String,
    pub(super) object: Value,
}

/// Saves a failure in a new folder in `out`, minimizes and describes it.
pub(super) fn investigate(
    arguments: &Arguments,
    out: &Path,
    seed: u64,
    result: &RunResult,
    board: &Board,
) -> Result<Failure, Refusal> {
    let repeat = arguments.command_for(only(seed));
    // The run is saved first: minimizing may be interrupted.
    board.phase(&format!("seed {seed} failed ({}); repeating it with a trace", result.outcome.kind()));
    let recorded = arguments.plan.record(seed, RunOptions::traced().until(stop_on_signal()));
    let folder = save(arguments, out, seed, &recorded)?;
    let (kind, kept) = (result.outcome.kind(), folder.path().display());
    board.phase(&format!("seed {seed} failed ({kind}); saved in {kept}, minimizing it"));
    let mut seen = |ops, faults, out_of_budget| {
        let left = format!("{} and {} left", count(ops as u64, "op"), count(faults as u64, "fault"));
        board.state(|| format!("{left}, after {}", count(out_of_budget, "event")));
    };
    let shrunk = arguments.plan.shrink(seed, &mut seen, stop_on_signal());
    if let Ok(shrunk) = &shrunk {
        save_shrunk(&folder, shrunk)?;
        board.phase(&format!("seed {seed}: minimized case saved in {kept}; exporting it as a script"));
    }
    let script = shrunk.as_ref().ok().map(|shrunk| shrunk.script(stop_on_signal()));
    if let Some(Ok(script)) = &script {
        folder.write("script.txt", script).map_err(|error| refusal(&error))?;
    }
    board.end();
    let path = |name: &str| folder.file(name).to_string_lossy().into_owned();
    let replay_file = quote(&path(REPLAY_FILE));
    let again = format!("{} sim --replay {replay_file}", program());

    let outcome = &result.outcome;
    let mut headline = Lines::default();
    headline.add(format_args!("seed {seed} failed ({}): {outcome}", outcome.kind()));
    let mut text = format!("\n{headline}");
    let original = (result.counts.all(), result.faults.len());
    let details = match &shrunk {
        Ok(Shrunk { ops, faults, stopped: true, .. }) if (*ops as u64, *faults) == original => format!(
            "\nnot minimized: stopped before anything could be removed\n{}",
            describe_events(&recorded.result, &path("trace.txt"))
        ),
        Ok(Shrunk { file, recorded, ops, faults, stopped, out_of_budget, .. }) => {
            let (ops, faults) = (count(*ops as u64, "op"), count(*faults as u64, "fault"));
            let (ops_text, faults_text) = (describe::ops(file), describe::faults(&recorded.result));
            let settings_text = settings::describe(&file.settings);
            let stopped = match (stopped, out_of_budget) {
                (true, _) => " (stopped early, so it may not be minimal)",
                (_, true) => " (the search ended at its limit, so it may not be minimal)",
                _ => "",
            };
            let other = explain_seed(seed, file.seed);
            let left = ops_text + &faults_text + &settings_text;
            let colon = if left.is_empty() { "" } else { ":" };
            format!(
                "\nminimized to {ops} and {faults}{stopped}{colon}\n{left}{other}{}",
                describe_events(&recorded.result, &path("small-trace.txt"))
            )
        }
        Err(why) => {
            format!("\nnot minimized: {why}\n{}", describe_events(&recorded.result, &path("trace.txt")))
        }
    };
    text.push_str(&details);
    let _ = writeln!(text, "\nfolder: {}", printable(&folder.path().to_string_lossy()));
    if shrunk.is_ok() {
        let _ = writeln!(text, "repeat the minimized run: {again}");
    }
    match &script {
        Some(Ok(script)) => {
            let _ = writeln!(text, "as a Raft script: {} script {}", program(), quote(&path("script.txt")));
            if let Ok(shrunk) = &shrunk
                && !script.contains(&shrunk.recorded.result.outcome.to_string())
            {
                let _ = writeln!(text, "the script violates the same property in another way");
            }
        }
        Some(Err(why)) => {
            let _ = writeln!(text, "no script: {why}");
        }
        None => {}
    }
    let minimized = shrunk.as_ref().ok().map(|shrunk| case_of(shrunk, seed, &repeat));
    let shrunk = shrunk.as_ref().ok().map(|shrunk| object_of(shrunk, &folder, &again));
    let object = json!({
        "seed": seed,
        "kind": outcome.kind().to_string(),
        "sort": outcome.kind().to_string(),
        "sentence": outcome.to_string(),
        "witness": witness(result),
        "ops": result.counts.all(),
        "faults": result.faults.len(),
        "folder": folder.path(),
        "repeat": repeat,
        "shrunk": shrunk,
    });
    Ok(Failure { folder, minimized, text, object })
}

fn case_of(Shrunk { file, recorded, ops, faults, .. }: &Shrunk, seed: u64, repeat: &str) -> Case {
    Case {
        seed,
        sentence: recorded.result.outcome.to_string(),
        ops: *ops as u64,
        faults: *faults as u64,
        minimized: true,
        evidence: describe::ops(file)
            + &describe::faults(&recorded.result)
            + &settings::describe(&file.settings),
        repeat: repeat.to_owned(),
        folder: None,
    }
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
        "witness": witness(&recorded.result),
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
    /// Why the verdict is invalid, in one sentence.
    pub(super) fn reason(&self) -> String {
        let said = |field: &str| self.object[field].as_str().unwrap_or_default().to_owned();
        format!("seed {} failed ({}): {}", self.object["seed"], said("sort"), said("sentence"))
    }

    /// Saves the results of the whole sweep in the folder of the failure.
    pub(super) fn save(&self, results: &Value) -> Result<(), Refusal> {
        self.folder.write_json("results.json", results).map_err(Refusal::broken)
    }
}

fn witness(result: &RunResult) -> Value {
    match &result.outcome {
        RunOutcome::Invalid(witness) => json!(witness),
        _ => Value::Null,
    }
}

fn describe_events(result: &RunResult, original: &str) -> String {
    let trace = describe::trace(result.trace.as_deref().unwrap_or_default(), original);
    format!("what happened:\n{trace}\n{}", describe::outcome(&result.outcome))
}

fn save(arguments: &Arguments, out: &Path, seed: u64, recorded: &RecordedRun) -> Result<Folder, Refusal> {
    let faults = match &arguments.schedule {
        Some(_) => "schedule".to_owned(),
        None => faults_flag(&arguments.kinds).replace(',', "+"),
    };
    let group = format!("sim-{}-{}-{faults}", arguments.plan.system(), arguments.plan.workload);
    let write = || {
        let folder = Folder::named(out, &group, &seed.to_string())?;
        folder.write("history.jsonl", &recorded.history)?;
        let steps: Vec<Step> = recorded.result.faults.iter().cloned().map(Step::from).collect();
        let schedule = Schedule::from(steps).to_toml().replacen("harness run", "harness sim", 1);
        folder.write("schedule.toml", schedule)?;
        folder.write("trace.txt", recorded.result.trace.as_deref().unwrap_or_default())?;
        Ok(folder)
    };
    write().map_err(|error| refusal(&error))
}

/// The minimized run in the folder of a failure, and the name that earlier releases gave it.
const REPLAY_FILE: &str = "replay.json";
const OLD_REPLAY_FILE: &str = "life.json";

/// Saves the minimized run beside the original one.
fn save_shrunk(folder: &Folder, shrunk: &Shrunk) -> Result<(), Refusal> {
    let write = || {
        folder.write("small-trace.txt", shrunk.recorded.result.trace.as_deref().unwrap_or_default())?;
        folder.write(
            "small-schedule.toml",
            shrunk.file.schedule.join("\n").replacen("harness run", "harness sim", 1) + "\n",
        )?;
        folder.write(REPLAY_FILE, shrunk.file.to_json())?;
        folder.write("small-history.jsonl", &shrunk.recorded.history)
    };
    write().map_err(|error| refusal(&error))?;
    symlink(REPLAY_FILE, folder.file(OLD_REPLAY_FILE)).map_err(Refusal::broken)
}

fn refusal(error: &runner::Error) -> Refusal {
    if error.is_users() { Refusal::wrong(error) } else { Refusal::broken(error) }
}
