//! The parts of a run's `results.json` that the search, the reducer and the bug report need.
//!
//! Every field has a default, because the file may come from an earlier release.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::path::Path;
use std::time::Duration;

use engine::{Folder, Kind, Outcome, Verdict};
use frontend::exit::Refusal;
use history::Key;
use nemesis::Time;
use serde::Deserialize;
use serde_json::Value;

/// An operation must have failed this often before we conclude that it always does.
const MIN_FAILURES: u64 = 5;

/// The results of a finished run.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct RecordedRun {
    verdict: String,
    pub(super) findings: Vec<RecordedFinding>,
    pub(super) program: Program,
    pub(super) figures: Figures,
    pub(super) faults: Vec<Value>,
    pub(super) startup_s: f64,
    pub(super) recovery_s: Option<f64>,
    leaders: Vec<LeaderChange>,
    checks: Vec<Check>,
    diagnosis: Option<Diagnosis>,
}

#[derive(Deserialize)]
pub(super) struct RecordedFinding {
    pub(super) name: String,
    pub(super) kind: Kind,
    at_s: Option<f64>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Program {
    pub(super) system: Option<String>,
    pub(super) version: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Figures {
    /// How long clients and faults were active.
    pub(super) seconds: f64,
    by_f: BTreeMap<String, Counts>,
    /// The errors of operations with their counts, the most frequent first.
    reasons: Vec<(String, u64)>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Counts {
    ok: u64,
    fail: u64,
    info: u64,
}

#[derive(Deserialize)]
struct LeaderChange {
    seconds: f64,
}

impl Figures {
    /// Describes a kind of operation that never succeeded, if there is one.
    pub(super) fn operation_that_always_fails(&self) -> Option<String> {
        let always_fails = |counts: &Counts| counts.ok == 0 && counts.fail + counts.info >= MIN_FAILURES;
        let (name, _) = self.by_f.iter().find(|(_, counts)| always_fails(counts))?;
        let error = self.reasons.first().map(|(error, _)| format!(" ({error:.200})")).unwrap_or_default();
        Some(format!("no `{name}` succeeded{error}"))
    }
}

#[derive(Deserialize)]
struct Check {
    witness: Option<Witness>,
}

/// The operations that contradict each other.
#[derive(Deserialize)]
pub(super) struct Witness {
    pub(super) key: Option<Key>,
    /// The index of the last line that the contradiction needs.
    pub(super) prefix_ends: u64,
    pub(super) ops: Vec<WitnessOp>,
}

#[derive(Deserialize)]
pub(super) struct WitnessOp {
    pub(super) invoked: u64,
}

#[derive(Deserialize)]
struct Diagnosis {
    to_s: Option<f64>,
}

impl RecordedRun {
    /// Reads the results of a run. Returns `None` if they are missing or unreadable.
    pub(super) fn from_outcome(outcome: &Outcome) -> Option<RecordedRun> {
        RecordedRun::read(outcome.folder.as_deref()?).ok()
    }

    /// Reads the results in a run directory.
    pub(super) fn read(run: &Path) -> Result<RecordedRun, Refusal> {
        let path = run.join(Folder::RESULTS);
        let wrong = |why: &dyn Display| {
            Refusal::wrong(format_args!(
                "{}: {why}; expected the directory of a run of `harness run`",
                path.display()
            ))
        };
        let text = history::read_text(&path).map_err(|error| wrong(&error))?;
        serde_json::from_str(&text).map_err(|error| wrong(&error))
    }

    pub(super) fn verdict(&self) -> Verdict {
        Verdict::of_word(&self.verdict)
    }

    /// Returns when each fault was injected and healed, in the order of injection.
    pub(super) fn fault_periods(&self) -> Vec<(Time, Time)> {
        let time = |fault: &Value, key: &str| Time::deserialize(&fault[key]).ok();
        let period = |fault| Some((time(fault, "began")?, time(fault, "heal_requested")?));
        let mut periods: Vec<_> = self.faults.iter().filter_map(period).collect();
        periods.sort_unstable();
        periods
    }

    /// Returns how many faults began before the finding with this name, if its time is known.
    pub(super) fn faults_before(&self, name: &str) -> Option<usize> {
        let finding = self.findings.iter().find(|finding| finding.name == name)?;
        let found = Time::default().after(Duration::try_from_secs_f64(finding.at_s?).ok()?);
        Some(self.fault_periods().partition_point(|(began, _)| *began <= found))
    }

    /// Returns how long clients and faults were active.
    pub(super) fn duration(&self) -> Duration {
        Duration::try_from_secs_f64(self.figures.seconds).unwrap_or_default()
    }

    /// Returns the times at which another node became the leader.
    pub(super) fn leader_changes(&self) -> impl Iterator<Item = Time> {
        let since_start =
            self.leaders.iter().filter_map(|change| Duration::try_from_secs_f64(change.seconds).ok());
        since_start.map(|time| Time::default().after(time))
    }

    /// Returns the first contradiction in the history, if there is one.
    pub(super) fn witness(&self) -> Option<&Witness> {
        self.checks.iter().find_map(|check| check.witness.as_ref())
    }

    /// Returns the second at which the contradiction was complete, or else the second of the last heal.
    pub(super) fn failure_time(&self) -> f64 {
        self.diagnosis.as_ref().and_then(|diagnosis| diagnosis.to_s).unwrap_or(self.figures.seconds)
    }
}
