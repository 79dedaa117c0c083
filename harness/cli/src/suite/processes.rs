//! Implements `harness suite bugs-raft --method processes`.
//!
//! For each bug, it runs `harness search --system raft --bug NAME --fail-fast` in a child process, as a user
//! would. The control test runs the same search with no bug enabled. If that search finds a violation, the
//! detections can't be trusted.

use std::ffi::OsString;
use std::path::PathBuf;
use std::time::{Duration, Instant};
use std::{fs, thread};

use nemesis_net::{Launch, Supervisor};
use raft::Bug;
use report::exit::CliError;
use report::flags::MAX_TIME_LIMIT;
use report::signals::is_interrupted;
use report::{Board, Example, Kind, Totals};
use serde::Deserialize;

use super::SuiteArgs;
use super::results::{Detection, Results, Row, Search, Undetectable};

/// The bugs that tests with real processes can't detect, each with the reason.
const UNDETECTABLE: [(Bug, &str); 7] = [
    (Bug::CutOnStaleAppend, "appends come over one connection, which keeps their order"),
    (Bug::IgnoreSessions, "neither clients of etcd's API nor nodes repeat a request under the same ID"),
    (Bug::SkipPreVote, "unnecessary elections violate nothing"),
    (Bug::SkipQuorumCheck, "a leader that has lost its quorum answers nothing, like a slow one"),
    (Bug::ChangeTwice, "members are changed one at a time here, each after the previous change is committed"),
    (Bug::CountNewOnly, "members are changed one at a time here, so no membership is ever joint"),
    (Bug::KeepTransfer, "leadership is never transferred on request here"),
];

/// The default time limit for each bug's search.
const BUDGET: Duration = Duration::from_mins(2);
/// The default length of the control test (no bug enabled), in rounds of `RUNS_PER_ROUND` runs.
const ROUNDS: u32 = 1;
const RUNS_PER_ROUND: u64 = 32;
/// How long an interrupted search may take to end its runs.
const STOP_TIMEOUT: Duration = Duration::from_mins(1);
const POLL: Duration = Duration::from_millis(20);

/// The output of `harness search --json`.
#[derive(Deserialize)]
struct Printed {
    series: Totals,
}

/// Returns the bugs that tests with real processes can detect.
pub(super) fn detectable() -> Vec<Bug> {
    Bug::ALL
        .into_iter()
        .filter(|bug| UNDETECTABLE.iter().all(|(undetectable, _)| undetectable != bug))
        .collect()
}

/// Searches for each bug, and then runs the control test with no bug enabled.
pub(super) fn run(bugs: &[Bug], budget: Option<Duration>, args: &SuiteArgs) -> Result<Results, CliError> {
    let budget = budget.unwrap_or(BUDGET);
    let undetectable = UNDETECTABLE.map(|(bug, why)| Undetectable::new(bug.known(), why)).into();
    let mut results = Results { undetectable, budget: Some(budget), ..Results::default() };

    let board = Board::new();
    for (position, bug) in (1..).zip(bugs).take_while(|_| !is_interrupted()) {
        let (search, _) = run_search(budget, &format!("--bug={bug}"), args)?;
        board.line(&format!("{position}/{} {bug}: {search}", bugs.len()));
        // Omit a search that was interrupted before it found anything, so that its bug isn't reported as
        // missed.
        if search.found.is_some() || !is_interrupted() {
            results.bugs.push(Row::new(bug.known(), search));
        }
    }

    let runs = u64::from(args.control.unwrap_or(ROUNDS)) * RUNS_PER_ROUND;
    if runs > 0 && !is_interrupted() {
        let (control, totals) = run_search(MAX_TIME_LIMIT, &format!("--seeds=0..{runs}"), args)?;
        results.control = control;
        results.doubts = control_doubts(&totals);
    }
    board.end();
    if is_interrupted() {
        results.doubts.insert(0, "stopped early".to_owned());
    }
    Ok(results)
}

/// Runs `harness search` with `flag`, until its first finding or the end of its budget.
fn run_search(budget: Duration, flag: &str, args: &SuiteArgs) -> Result<(Search, Totals), CliError> {
    let limit = format!("--for={}", budget.as_secs_f64());
    let words = ["search", "--system=raft", "--fail-fast", "--no-shrink", "--json", limit.as_str(), flag];
    let mut arguments = Vec::from(words.map(OsString::from));
    if let Some(out) = &args.out {
        arguments.extend([OsString::from("--out"), out.into()]);
    }
    if let Some(threads) = args.threads {
        arguments.push(format!("--threads={threads}").into());
    }

    let started = Instant::now();
    let Printed { series } = run_harness(arguments)?;
    let found = series.failures.values().next().map(|group| detection(&group.smallest));
    Ok((Search { found, runs: Some(series.runs), ..Search::lasting(started.elapsed()) }, series))
}

/// Returns the reasons for unknown verdicts, plus an explanation if no run tested enough to reveal a
/// violation.
fn control_doubts(totals: &Totals) -> Vec<String> {
    let describe = |seed: u64, why: &str| format!("control: seed {seed}: {why}");
    let examples = totals.unknown.values().map(|group| &group.smallest);
    let mut doubts: Vec<String> = examples.map(|example| describe(example.seed, &example.sentence)).collect();
    if totals.conclusive == 0
        && let Some(first) = &totals.first_inconclusive
    {
        doubts.push(describe(first.seed, &first.sentence));
    }
    doubts
}

/// Runs the current executable as a child process, and parses its JSON output. Stops the child on Ctrl-C.
fn run_harness(arguments: Vec<OsString>) -> Result<Printed, CliError> {
    let directory = tempfile::tempdir().map_err(CliError::internal)?;
    let stdout = directory.path().join("stdout");
    let stderr = directory.path().join("stderr");
    let launch = Launch {
        program: PathBuf::from("/proc/self/exe"),
        // Pass on our `argv[0]`, because the child uses it when it prints the command that reproduces a
        // failure.
        name: std::env::args_os().next(),
        arguments,
        stdout: stdout.clone(),
        stderr: stderr.clone(),
        ..Launch::default()
    };
    let supervisor = Supervisor::start().map_err(CliError::internal)?;
    let mut process = supervisor.spawn(launch).map_err(CliError::internal)?;
    while process.ended().map_err(CliError::internal)?.is_none() {
        if is_interrupted() {
            process.stop(STOP_TIMEOUT).map_err(CliError::internal)?;
        }
        thread::sleep(POLL);
    }
    let read = |path| fs::read_to_string(path).unwrap_or_default();
    let printed = serde_json::from_str(&read(stdout));
    printed.map_err(|_| CliError::internal(format_args!("the search has no result: {}", read(stderr).trim())))
}

fn detection(failure: &Example) -> Detection {
    let kind = match failure.kind {
        Some(Kind::Invariant) => "stores",
        Some(Kind::Crash) => "ended",
        Some(Kind::Liveness) => "stuck",
        _ => "history",
    };
    Detection {
        kind: kind.to_owned(),
        sentence: failure.sentence.clone(),
        seed: Some(failure.seed),
        repeat: Some(failure.repeat.clone()),
        directory: failure.directory.clone(),
        ..Detection::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn undetectable_bug_has_reason_and_is_not_searched() {
        assert_eq!(detectable().len() + UNDETECTABLE.len(), Bug::ALL.len());
        assert!(UNDETECTABLE.iter().all(|(bug, why)| !detectable().contains(bug) && !why.is_empty()));
    }
}
