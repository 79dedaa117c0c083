//! Implements `harness suite bugs-raft --method processes`.
//!
//! For each bug, it runs `harness search --system raft --bug NAME --fail-fast` in a child process, as a user
//! would. The control test runs the same search with no bug enabled. If that search finds a violation, the
//! detections can't be trusted.

use std::ffi::OsString;
use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::{Duration, Instant};

use engine::{Example, Kind, Totals, Verdict};
use frontend::Board;
use frontend::exit::Refusal;
use frontend::flags::{LONGEST, count};
use frontend::formats::TestCase;
use frontend::signals::is_interrupted;
use nemesis_net::{Launch, Supervisor};
use raft::Bug;
use serde::Deserialize;
use serde_json::{Value, json};

use super::report::shortened;
use super::summary::Tally;
use super::{Findings, case_of_bug, case_of_control, verdict_of};

/// The bugs that tests with real processes can't detect, each with the reason.
pub(super) const UNDETECTABLE: [(Bug, &str); 7] = [
    (Bug::CutOnStaleAppend, "appends come over one connection, which keeps their order"),
    (Bug::IgnoreSessions, "neither clients of etcd's API nor nodes repeat a request under the same ID"),
    (Bug::SkipPreVote, "unnecessary elections violate nothing"),
    (Bug::SkipQuorumCheck, "a leader that has lost its quorum answers nothing, like a slow one"),
    (Bug::ChangeTwice, "members are changed one at a time here, each after the previous change is committed"),
    (Bug::CountNewOnly, "members are changed one at a time here, so no membership is ever joint"),
    (Bug::KeepTransfer, "leadership is never transferred on request here"),
];

/// Bugs that rarely have an effect that clients can observe. [A test](../../cli/tests/cli/commands/levels.rs)
/// checks that the black-box simulator doesn't find them in 2,000 seconds. The suite still searches for these
/// bugs, but counts them separately.
const RARE: [Bug; 9] = [
    Bug::ForgetVote,
    Bug::ForgetTerm,
    Bug::CompareIndexFirst,
    Bug::CommitOldTerm,
    Bug::ReuseReadRound,
    Bug::CountOldAnswers,
    Bug::CountUnsynced,
    Bug::WrongSnapshotTerm,
    Bug::ChangeBeforeOwnCommit,
];

/// The default time limit for each bug's search.
pub(super) const BUDGET: Duration = Duration::from_mins(2);
/// The default length of the control test (no bug enabled), in rounds of `RUNS_PER_ROUND` runs.
pub(super) const ROUNDS: u32 = 1;
const RUNS_PER_ROUND: u64 = 32;
/// How long an interrupted search may take to end its runs.
const STOP_TIMEOUT: Duration = Duration::from_mins(1);
const POLL: Duration = Duration::from_millis(20);

/// The output of `harness search --json`.
#[derive(Deserialize)]
struct Printed {
    series: Totals,
}

/// The result of the search for one bug, or of the control test if `bug` is `None`.
struct Row {
    bug: Option<Bug>,
    runs: u64,
    took: Duration,
    found: Option<Example>,
    /// The reasons for unknown verdicts, plus an explanation if no run tested enough to reveal a violation.
    inconclusive: Vec<String>,
}

/// The settings of the suite.
pub(super) struct Search<'a> {
    pub(super) bugs: &'a [Bug],
    pub(super) budget: Duration,
    pub(super) rounds: u32,
    pub(super) threads: Option<usize>,
    pub(super) out: &'a Path,
    pub(super) all: bool,
}

/// Returns the bugs that tests with real processes can detect.
pub(super) fn detectable() -> Vec<Bug> {
    Bug::ALL
        .into_iter()
        .filter(|bug| UNDETECTABLE.iter().all(|(undetectable, _)| undetectable != bug))
        .collect()
}

/// Searches for each bug, and then runs the control test with no bug enabled.
pub(super) fn suite(search: &Search<'_>) -> Result<Findings, Refusal> {
    let board = Board::new();
    let mut rows = Vec::new();
    for bug in search.bugs.iter().take_while(|_| !is_interrupted()) {
        let limit = [format!("--for={}", search.budget.as_secs_f64()), format!("--bug={bug}")];
        let row = search.row(Some(*bug), &limit)?;
        board.line(&line(&row));
        // Omit a search that was interrupted before it found anything, so that its bug isn't reported as
        // missed.
        if row.found.is_some() || !is_interrupted() {
            rows.push(row);
        }
    }
    let runs = u64::from(search.rounds) * RUNS_PER_ROUND;
    let control = if runs == 0 || is_interrupted() {
        Row { bug: None, runs: 0, took: Duration::ZERO, found: None, inconclusive: Vec::new() }
    } else {
        search.row(None, &[format!("--for={}", LONGEST.as_secs()), format!("--seeds=0..{runs}")])?
    };
    board.end();
    let outcome = Outcome { rows, control, all: search.all, stopped: is_interrupted() };
    Ok(Findings {
        tally: outcome.tally(),
        table: outcome.table(),
        details: outcome.details(),
        object: outcome.object(),
        cases: outcome.cases(),
    })
}

impl Search<'_> {
    /// Runs `harness search` until its first finding, or until the time or seed limit in `flags`.
    fn row(&self, bug: Option<Bug>, flags: &[String]) -> Result<Row, Refusal> {
        let mut arguments: Vec<_> =
            ["search", "--system=raft", "--fail-fast", "--no-shrink", "--json", "--out"]
                .map(Into::into)
                .into();
        arguments.push(self.out.into());
        arguments.extend(flags.iter().map(Into::into));
        arguments.extend(self.threads.map(|threads| format!("--threads={threads}").into()));

        let began = Instant::now();
        let Printed { series } = run_harness(arguments)?;
        let undecided = series.unknown.values().map(|group| (group.smallest.seed, &group.smallest.sentence));
        let useless = series.first_inconclusive.as_ref().filter(|_| series.conclusive == 0);
        let doubts = undecided.chain(useless.map(|first| (first.seed, &first.sentence)));
        let inconclusive = doubts.map(|(seed, why)| format!("seed {seed}: {why}")).collect();
        let found = series.failures.into_values().next().map(|group| group.smallest);
        Ok(Row { bug, runs: series.runs, took: began.elapsed(), found, inconclusive })
    }
}

/// Runs the current executable as a child process, and parses its JSON output. Stops the child on Ctrl-C.
fn run_harness(arguments: Vec<OsString>) -> Result<Printed, Refusal> {
    let folder = tempfile::tempdir().map_err(Refusal::broken)?;
    let (stdout, stderr) = (folder.path().join("stdout"), folder.path().join("stderr"));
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
    let supervisor = Supervisor::start().map_err(Refusal::broken)?;
    let mut process = supervisor.spawn(launch).map_err(Refusal::broken)?;
    while process.ended().map_err(Refusal::broken)?.is_none() {
        if is_interrupted() {
            process.stop(STOP_TIMEOUT).map_err(Refusal::broken)?;
        }
        thread::sleep(POLL);
    }
    let read = |path| fs::read_to_string(path).unwrap_or_default();
    let printed = serde_json::from_str(&read(stdout));
    printed.map_err(|_| Refusal::broken(format_args!("the search has no result: {}", read(stderr).trim())))
}

/// Returns the label for a failure's symptom.
fn symptom(failure: &Example) -> &'static str {
    match failure.kind {
        Some(Kind::Invariant) => "stores",
        Some(Kind::Crash) => "ended",
        Some(Kind::Liveness) => "stuck",
        _ => "history",
    }
}

struct Outcome {
    rows: Vec<Row>,
    control: Row,
    all: bool,
    stopped: bool,
}

impl Outcome {
    fn found_count(&self) -> usize {
        self.rows.iter().filter(|row| row.found.is_some()).count()
    }

    fn doubts(&self) -> Vec<String> {
        let missed: Vec<&str> = self.rows.iter().filter(|row| row.found.is_none()).filter_map(name).collect();
        let missed = (!missed.is_empty()).then(|| format!("not found: {}", missed.join(", ")));
        let stopped = self.stopped.then(|| "stopped early".to_owned());
        let inconclusive = self.control.inconclusive.iter().map(|why| format!("control: {why}"));
        missed.into_iter().chain(stopped).chain(inconclusive).collect()
    }

    fn verdict(&self) -> Verdict {
        verdict_of(self.control.found.is_some(), !self.doubts().is_empty())
    }

    fn cases(&self) -> Vec<TestCase> {
        let mut cases = Vec::new();
        for row in &self.rows {
            let result = row.found.as_ref().map_or("not found", |detection| &detection.sentence);
            cases.push(case_of_bug(name(row).unwrap_or_default(), row.found.is_some(), result, row.took));
        }
        let false_alarm = self.control.found.as_ref().map(|detection| detection.sentence.as_str());
        cases.push(case_of_control(false_alarm, self.control.took));
        cases
    }

    fn table(&self) -> String {
        let mut out = String::new();
        for row in &self.rows {
            let _ = writeln!(out, "{}", line(row));
        }
        if self.all {
            for (bug, why) in UNDETECTABLE {
                let _ = writeln!(
                    out,
                    "{:4} {:25} not detectable by this method: {why}",
                    bug.number().unwrap_or(""),
                    bug.name()
                );
            }
        }
        out
    }

    fn tally(&self) -> Tally {
        let Row { runs, found: false_alarm, .. } = &self.control;
        Tally {
            verdict: self.verdict(),
            found: self.found_count(),
            searched: self.rows.len(),
            control: (*runs > 0).then(|| count(*runs, "run")),
            false_alarm: false_alarm.as_ref().map(|found| format!("seed {}: {}", found.seed, found.sentence)),
            doubts: self.doubts(),
            command: false_alarm.as_ref().map(|found| found.repeat.clone()),
        }
    }

    fn details(&self) -> String {
        let mut out = String::new();
        if !self.rows.is_empty() {
            let [common, rare] = [false, true].map(|rare| {
                let these = || self.rows.iter().filter(move |row| row.bug.is_some_and(is_rare) == rare);
                (these().filter(|row| row.found.is_some()).count(), these().count())
            });
            let _ = write!(out, "found: {} of {} bugs", common.0, common.1);
            if rare.1 > 0 {
                let _ = write!(out, ", and {} of {} that rarely affect clients", rare.0, rare.1);
            }
            if self.all {
                let _ = write!(out, "; {} are not detectable by this method", UNDETECTABLE.len());
            }
            out.push('\n');
        }
        for (row, find) in self.rows.iter().filter_map(|row| Some((row, row.found.as_ref()?))) {
            if let Some(folder) = &find.folder {
                let name = name(row).unwrap_or_default();
                let _ = writeln!(out, "{name}: see {}\nrepeat: {}", folder.display(), find.repeat);
            }
        }
        let _ = writeln!(out, "{}", line(&self.control));
        out
    }

    fn object(&self) -> Value {
        let undetectable = UNDETECTABLE
            .map(|(bug, why)| json!({ "number": bug.number(), "bug": bug.name(), "why": why }))
            .to_vec();
        json!({
            "suite": "bugs-raft",
            "method": "processes",
            "world": "real",
            "bugs": self.rows.iter().map(object).collect::<Vec<Value>>(),
            "undetectable": undetectable,
            "not_in_this_world": undetectable,
            "bugs_found": self.found_count(),
            "killed": self.found_count(),
            "bugs_searched": self.rows.len(),
            "hunted": self.rows.len(),
            "control": object(&self.control),
            "doubts": self.doubts(),
            "verdict": self.verdict(),
        })
    }
}

fn is_rare(bug: Bug) -> bool {
    RARE.contains(&bug)
}

fn name(row: &Row) -> Option<&'static str> {
    row.bug.map(Bug::name)
}

fn object(row: &Row) -> Value {
    let found = row
        .found
        .as_ref()
        .map(|find| json!({ "as": symptom(find), "sentence": find.sentence, "seed": find.seed }));
    json!({
        "number": row.bug.and_then(Bug::number),
        "bug": name(row),
        "rare": row.bug.is_some_and(is_rare),
        "found": found,
        "runs": row.runs,
        "seconds": (row.took.as_secs_f64() * 10.0).round() / 10.0,
        "inconclusive": row.inconclusive,
        "silent": row.inconclusive,
    })
}

/// Formats a table row: the bug's number and name, the symptom, the runs, the time and the finding.
fn line(row: &Row) -> String {
    let number = row.bug.and_then(Bug::number).unwrap_or("");
    let (symptom, sentence) = match &row.found {
        Some(find) => (symptom(find), shortened(&find.sentence)),
        None if row.bug.is_none() => ("nothing", String::new()),
        None => ("not found", String::new()),
    };
    let (runs, seconds) = (count(row.runs, "run"), row.took.as_secs_f64());
    let name = name(row).unwrap_or("without a bug");
    format!("{number:4} {name:25} {symptom:10} {runs:>8} {seconds:>8.1} s  {sentence}").trim_end().to_owned()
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
