//! `harness suite bugs-raft --method processes`.
//!
//! One list of plans serves all bugs: run k of a search uses plan k modulo the length of the list, with seed k. A plan
//! is a [`Setup`] with a [`FaultPattern`]. The setups make rare situations frequent:
//! * Half of them have disks that lose unsynced data, most of them slow: killing a process loses nothing on real disks.
//! * Half of them take frequent snapshots, since a run is too short for ten thousand entries.
//! * Most have slow links, since on loopback hardly any message is ever in flight.
//! * Some read by leases. The others have short election timeouts.
//!
//! A search ends with the first failure, or when its time is up. Failures are what never happens without a bug: an
//! invalid history, different data on different nodes, a node that stops by itself, a cluster that does not recover.
//! The control runs the same plans without a bug. If it fails, the detections mean nothing.

use std::fmt::Write as _;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use strum::IntoStaticStr;

use engine::{Verdict, run_seeds};
use frontend::Board;
use frontend::exit::Refusal;
use frontend::flags::count;
use frontend::formats::TestCase;
use frontend::signals::on_signal;
use nemesis::{Kind, Kinds, RandomFaults, Schedule, Span, Wait};
use raft::Bug;
use rayon::prelude::*;
use runner::{Disk, Error, Plan, Report, Silent};
use serde_json::{Value, json};
use tokio_util::sync::CancellationToken;
use workload::Name;

use super::report::shortened;
use super::{Findings, case_of_bug, case_of_control, verdict_of};

/// Bugs that clients of real processes cannot show, and why.
pub(super) const UNDETECTABLE: [(Bug, &str); 11] = [
    (Bug::CutOnStaleAppend, "appends come over one connection, which keeps their order"),
    (Bug::IgnoreSessions, "neither clients of etcd's API nor nodes repeat a request under the same ID"),
    (Bug::TrustClocks, "all clocks are right here; `harness run --nemesis clock,partition` shows it"),
    (Bug::SkipChecksum, "there are no flipped bits on the disks of real processes"),
    (Bug::KeepTornTail, "killing a process tears no write"),
    (Bug::IgnoreFailedSync, "syncs of real processes do not fail here"),
    (Bug::SkipPreVote, "unnecessary elections violate nothing"),
    (Bug::SkipQuorumCheck, "a leader that has lost its quorum answers nothing, like a slow one"),
    (Bug::ChangeTwice, "members are changed one at a time here, each after the previous change is committed"),
    (Bug::CountNewOnly, "members are changed one at a time here, so no membership is ever joint"),
    (Bug::KeepTransfer, "leadership is never transferred on request here"),
];

/// Bugs that affect clients only by a rare coincidence: the black-box simulator does not find them in 2,000 s, as [a
/// test](../../cli/tests/cli/commands/levels.rs) checks. They are searched for like all others, and counted separately.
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

/// How long clients and faults are active in a run.
const LENGTH: Duration = Duration::from_secs(8);
/// The longest search for a bug, unless given.
pub(super) const BUDGET: Duration = Duration::from_mins(2);
/// How often the control runs all plans, unless given.
pub(super) const ROUNDS: u32 = 1;

/// How a failure shows.
#[derive(Clone, Copy, PartialEq, Eq, Debug, IntoStaticStr)]
#[strum(serialize_all = "kebab-case")]
enum Symptom {
    /// The history of the clients is invalid.
    History,
    /// Nodes have different data.
    Stores,
    /// A node stopped by itself.
    Ended,
    /// The cluster did not recover after all faults were healed.
    Stuck,
}

impl Symptom {
    fn name(self) -> &'static str {
        self.into()
    }
}

/// A failed run.
struct Detection {
    symptom: Symptom,
    sentence: String,
    seed: u64,
    /// The folder of the run, and the command that repeats its faults.
    folder: Option<(PathBuf, String)>,
}

/// The result of the search for a bug.
struct Row {
    bug: Option<Bug>,
    runs: u64,
    took: Duration,
    found: Option<Detection>,
    /// Why some runs could not have shown anything.
    inconclusive: Vec<String>,
}

/// What to search for.
pub(super) struct Search<'a> {
    pub(super) bugs: &'a [Bug],
    pub(super) budget: Duration,
    pub(super) rounds: u32,
    pub(super) out: &'a Path,
    pub(super) all: bool,
}

/// The bugs that processes can show.
pub(super) fn detectable() -> Vec<Bug> {
    Bug::ALL
        .into_iter()
        .filter(|bug| UNDETECTABLE.iter().all(|(undetectable, _)| undetectable != bug))
        .collect()
}

/// Everything that determines a run, except its faults.
struct Setup {
    nodes: u16,
    workload: Name,
    disk: Disk,
    snapshots: bool,
    lease: bool,
    /// Messages between nodes take 10 ms.
    long_links: bool,
}

/// Every combination of disk, number of nodes and kind of register; the other choices are spread over them.
#[rustfmt::skip]
const SETUPS: [Setup; 8] = [
    Setup { nodes: 3, workload: Name::Register, disk: Disk::Lossy, snapshots: true, lease: false, long_links: false },
    Setup { nodes: 3, workload: Name::Register, disk: Disk::Real, snapshots: true, lease: false, long_links: true },
    Setup { nodes: 5, workload: Name::Register, disk: Disk::Lossy, snapshots: false, lease: false, long_links: true },
    Setup { nodes: 5, workload: Name::Register, disk: Disk::Real, snapshots: false, lease: true, long_links: true },
    Setup { nodes: 3, workload: Name::CasRegister, disk: Disk::Lossy, snapshots: true, lease: false, long_links: true },
    Setup { nodes: 3, workload: Name::CasRegister, disk: Disk::Real, snapshots: false, lease: false, long_links: false },
    Setup { nodes: 5, workload: Name::CasRegister, disk: Disk::Lossy, snapshots: false, lease: true, long_links: false },
    Setup { nodes: 5, workload: Name::CasRegister, disk: Disk::Real, snapshots: true, lease: false, long_links: true },
];

/// The faults of a run.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum FaultPattern {
    /// Random faults.
    Random,
    /// Faults that last much longer than an election.
    LongFaults,
    /// Faults that last about as long as an election.
    ShortFaults,
    /// Leaders are paused, and cut off when they resume.
    PausedLeader,
}

/// Used in turn: 32 runs cover each setup with each pattern.
const FAULT_PATTERNS: [FaultPattern; 4] =
    [FaultPattern::Random, FaultPattern::LongFaults, FaultPattern::ShortFaults, FaultPattern::PausedLeader];

/// Leaders are cut off, killed and paused, and all nodes are killed. In between there is time for wrong answers.
const LONG_FAULTS: &str = r#"
[[step]]
at = "600ms"
every = "~2s"
lasting = "~800ms"
fault = "partition"
shape = "isolate-leader"

[[step]]
at = "1500ms"
every = "~1500ms"
lasting = "200ms"
fault = "kill"
nodes = "all"

[[step]]
at = "2200ms"
every = "~2s"
lasting = "~600ms"
fault = "pause"
nodes = "leader"

[[step]]
at = "2900ms"
every = "~2500ms"
lasting = "300ms"
fault = "membership"
nodes = "leader"

[[step]]
at = "3400ms"
every = "~3s"
lasting = "100ms"
fault = "restart"
nodes = "minority"

[[step]]
at = "4s"
every = "~3s"
lasting = "~1s"
fault = "partition"
shape = "majority"
sever = "cut"
"#;

/// Leaders are cut off for about as long as an election takes, so that two leaders have entries of their own. During
/// that time or right after it, all nodes are killed, with everything that they were about to send or remove. In
/// between, single leaders are killed, with what they have replicated but not answered.
const SHORT_FAULTS: &str = r#"
[[step]]
at = "500ms"
every = "1600ms"
lasting = "450ms"
fault = "partition"
shape = "isolate-leader"

[[step]]
at = "750ms"
every = "1600ms"
lasting = "50ms"
fault = "kill"
nodes = "all"

[[step]]
at = "1300ms"
every = "~800ms"
lasting = "~100ms"
fault = "kill"
nodes = "leader"

[[step]]
at = "1500ms"
every = "1600ms"
lasting = "220ms"
fault = "partition"
shape = "isolate-leader"

[[step]]
at = "1750ms"
every = "1600ms"
lasting = "50ms"
fault = "kill"
nodes = "all"
"#;

/// Leaders are paused for long, and cut off before they resume, so that they have old messages and don't know of their
/// successors, while their clients still call them. Members are replaced as well.
const PAUSED_LEADER: &str = r#"
[[step]]
at = "500ms"
every = "2500ms"
lasting = "1200ms"
fault = "pause"
nodes = "leader"

[[step]]
at = "530ms"
every = "2500ms"
lasting = "1600ms"
fault = "partition"
shape = "isolate-leader"

[[step]]
at = "2300ms"
every = "2500ms"
lasting = "~200ms"
fault = "membership"
nodes = "one"
"#;

/// Random faults of all kinds that processes can be given, with short phases, since a run is short.
fn random_faults() -> Schedule {
    let about = |millis| Some(Wait::About(Span::millis(millis)));
    let random_faults =
        RandomFaults { day: about(800), night: about(3_000), ..RandomFaults::of(Kinds::of(Kind::REAL)) };
    Schedule { random: Some(random_faults), ..Schedule::default() }
}

/// The schedule of a pattern.
fn schedule_of(pattern: FaultPattern, nodes: u16) -> Schedule {
    let steps = match pattern {
        FaultPattern::Random => return random_faults(),
        FaultPattern::LongFaults => LONG_FAULTS,
        FaultPattern::ShortFaults => SHORT_FAULTS,
        FaultPattern::PausedLeader => PAUSED_LEADER,
    };
    Schedule::parse(steps, &nemesis::cluster(nodes)).expect("the schedule is valid, as a test checks")
}

/// The setup and the fault pattern for a seed.
fn setup_of(seed: u64) -> (&'static Setup, FaultPattern) {
    let pick =
        |number: u64, many: usize| usize::try_from(number % many as u64).expect("the remainder is small");
    // Setups 4 apart have the same disk and number of nodes. The shift gives those, too, all patterns in turn.
    (
        &SETUPS[pick(seed, SETUPS.len())],
        FAULT_PATTERNS[pick(seed + seed / 4 + seed / 16, FAULT_PATTERNS.len())],
    )
}

/// The plan for a seed.
fn plan_of(out: &Path, bug: Option<Bug>, seed: u64) -> Plan {
    let (setup, pattern) = setup_of(seed);
    let schedule = schedule_of(pattern, setup.nodes);
    let mut settings = Vec::new();
    if setup.snapshots {
        settings.extend([("snapshot-count", "150"), ("snapshot-catchup-entries", "20")]);
        if setup.long_links {
            // With small pieces, fetching a small snapshot takes as many messages as fetching a large one.
            settings.push(("snapshot-piece", "512"));
        }
    }
    if setup.lease {
        settings.push(("read-lease", "50"));
    } else {
        // Short timeouts lead to more elections in the same time.
        settings.extend([("heartbeat-interval", "20"), ("election-timeout", "100")]);
    }
    if setup.disk == Disk::Lossy {
        // Slow syncs keep data unsynced for longer; most nodes are slow, and the others are not.
        let slow = ["n1:sync-delay", "n3:sync-delay", "n5:sync-delay"];
        let slow = slow.into_iter().take(usize::from(setup.nodes).div_ceil(2));
        settings.extend(slow.map(|disk| (disk, "80")));
    }
    Plan {
        nodes: setup.nodes,
        workload: setup.workload,
        disk: setup.disk,
        link_delay: Duration::from_millis(if setup.long_links { 10 } else { 0 }),
        nemesis: schedule.kinds(),
        schedule: Some(schedule),
        settings: settings.into_iter().map(|(name, value)| (name.to_owned(), value.to_owned())).collect(),
        // Many clients, so that several are cut off together with a leader. A limited rate, so that a lost write is not
        // overwritten at once.
        concurrency: Some(12 * usize::from(setup.nodes)),
        rate: 400.0,
        time_limit: LENGTH,
        fail_fast: true,
        bugs: bug.iter().map(ToString::to_string).collect(),
        seed,
        out: out.to_owned(),
        ..Plan::default()
    }
}

/// Searches for the bugs, and then runs the control.
pub(super) fn suite(search: &Search<'_>) -> Result<Findings, Refusal> {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()
        .map_err(Refusal::broken)?;
    let stop = CancellationToken::new();
    let stopping = stop.clone();
    runtime.spawn(on_signal(move || stopping.cancel()));
    let board = Board::new();
    let run_plans = |bug: Option<Bug>, enough: &(dyn Fn(&Row) -> bool + Sync)| {
        let began = Instant::now();
        let mut row = Row { bug, runs: 0, took: Duration::ZERO, found: None, inconclusive: Vec::new() };
        if !enough(&row) && !stop.is_cancelled() {
            let run = |seed| {
                let plan = plan_of(search.out, bug, seed);
                evaluate(runtime.block_on(runner::run(plan, Arc::new(Silent), stop.clone())), seed)
            };
            let _ = run_seeds(0..u64::MAX, 1, &run, &mut |seed, shown| {
                row.add(seed, shown);
                row.took = began.elapsed();
                let is_over = row.found.is_some() || enough(&row) || stop.is_cancelled();
                if is_over { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
            });
        }
        board.line(&line(&row));
        row
    };
    let is_over_budget = |row: &Row| row.took >= search.budget;
    let rows: Vec<Row> =
        search.bugs.par_iter().with_max_len(1).map(|bug| run_plans(Some(*bug), &is_over_budget)).collect();
    let length = u64::from(search.rounds) * (SETUPS.len() * FAULT_PATTERNS.len()) as u64;
    let control = run_plans(None, &|row: &Row| row.runs >= length);
    board.end();
    let outcome = Outcome { rows, control, all: search.all, stopped: stop.is_cancelled() };
    Ok(Findings {
        verdict: outcome.verdict(),
        text: outcome.text(),
        object: outcome.object(),
        cases: outcome.cases(),
    })
}

impl Row {
    fn add(&mut self, seed: u64, shown: Result<Shown, Error>) {
        self.runs += 1;
        match shown {
            Ok(Shown::Detection(detection)) => self.found = Some(detection),
            Ok(Shown::Nothing) => {}
            Ok(Shown::Inconclusive(why)) => self.inconclusive.push(format!("seed {seed}: {why}")),
            Err(error) => self.inconclusive.push(format!("seed {seed}: no verdict: {error}")),
        }
    }
}

/// What a run shows.
enum Shown {
    Detection(Detection),
    Nothing,
    /// The run could not have shown anything.
    Inconclusive(String),
}

/// A cluster that does not start is a detection as well. Any other error is one of the harness.
fn evaluate(ended: Result<Report, Error>, seed: u64) -> Result<Shown, Error> {
    let report = match ended {
        Ok(report) => report,
        Err(error @ Error::Start { .. }) => return Ok(start_failed(Symptom::Ended, &error, seed)),
        Err(error @ Error::NotReady { .. }) => return Ok(start_failed(Symptom::Stuck, &error, seed)),
        Err(error) => return Err(error),
    };
    let failings = &report.failings;
    let reason = report.reason.clone().unwrap_or_default();
    let found = match (report.typed_verdict(), &failings.disagreement) {
        (Verdict::Invalid, Some(difference)) if *difference == reason => {
            Some((Symptom::Stores, reason.clone()))
        }
        (Verdict::Invalid, _) => Some((Symptom::History, reason.clone())),
        _ => {
            let ended = failings.ended.first().map(|words| (Symptom::Ended, words.clone()));
            ended.or_else(|| failings.stuck.first().map(|words| (Symptom::Stuck, words.clone())))
        }
    };
    Ok(match found {
        Some((symptom, sentence)) => {
            let again = report.commands.same_faults.clone().unwrap_or(report.commands.repeat);
            Shown::Detection(Detection {
                symptom,
                sentence,
                seed,
                folder: Some((report.folder.clone(), again)),
            })
        }
        None if report.is_valid() => Shown::Nothing,
        None => Shown::Inconclusive(reason),
    })
}

fn start_failed(symptom: Symptom, error: &Error, seed: u64) -> Shown {
    let sentence = error.to_string().lines().next().unwrap_or_default().to_owned();
    Shown::Detection(Detection { symptom, sentence, seed, folder: None })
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

    fn text(&self) -> String {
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
            if let Some((folder, again)) = &find.folder {
                let name = name(row).unwrap_or_default();
                let _ =
                    writeln!(out, "{name}: see {}\nrepeat with the same faults: {again}", folder.display());
            }
        }
        let _ = writeln!(out, "{}", line(&self.control));
        for doubt in self.doubts() {
            let _ = writeln!(out, "{doubt}");
        }
        let _ = writeln!(out, "verdict: {}", self.verdict());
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
        .map(|find| json!({ "as": find.symptom.name(), "sentence": find.sentence, "seed": find.seed }));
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

/// `R2   forget-vote               ended      3 runs    31.4 s  n2 ended by itself …`
fn line(row: &Row) -> String {
    let number = row.bug.and_then(Bug::number).unwrap_or("");
    let (symptom, sentence) = match &row.found {
        Some(find) => (find.symptom.name(), shortened(&find.sentence)),
        None if row.bug.is_none() => ("nothing", String::new()),
        None => ("not found", String::new()),
    };
    let (runs, seconds) = (count(row.runs, "run"), row.took.as_secs_f64());
    let name = name(row).unwrap_or("without a bug");
    format!("{number:4} {name:25} {symptom:10} {runs:>8} {seconds:>8.1} s  {sentence}").trim_end().to_owned()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn every_setup_meets_every_fault_pattern() {
        let kind = |seed: u64| (seed % SETUPS.len() as u64, setup_of(seed).1);
        let all: BTreeSet<String> = (0..32).map(|seed| format!("{:?}", kind(seed))).collect();
        assert_eq!(all.len(), 32);
        for (disk, nodes) in [(Disk::Lossy, 3), (Disk::Lossy, 5), (Disk::Real, 3), (Disk::Real, 5)] {
            let these = (0..16).map(setup_of).filter(|(setup, _)| setup.disk == disk && setup.nodes == nodes);
            let patterns: BTreeSet<String> = these.map(|(_, pattern)| format!("{pattern:?}")).collect();
            assert_eq!(patterns.len(), FAULT_PATTERNS.len(), "{disk:?} {nodes}: {patterns:?}");
        }
        let plans: Vec<Plan> = (0..32).map(|seed| plan_of(Path::new("runs"), None, seed)).collect();
        let with = |setting| plans.iter().filter(|plan| plan.settings.contains_key(setting)).count();
        assert_eq!((with("snapshot-count"), with("read-lease"), with("n1:sync-delay")), (16, 8, 16));
        assert!(plans.iter().all(|plan| plan.bugs.is_empty() && plan.check().is_ok()));
    }

    #[test]
    fn undetectable_bug_has_reason_and_is_not_searched() {
        assert_eq!(detectable().len() + UNDETECTABLE.len(), Bug::ALL.len());
        assert!(UNDETECTABLE.iter().all(|(bug, why)| !detectable().contains(bug) && !why.is_empty()));
    }

    #[test]
    fn failed_start_is_detection_and_full_disk_is_not() {
        let never = Error::NotReady { seconds: 30, missing: "n1 n2".to_owned() };
        let Ok(Shown::Detection(find)) = evaluate(Err(never), 7) else { panic!("a detection was expected") };
        assert_eq!((find.symptom, find.seed), (Symptom::Stuck, 7));
        let full = Error::Machine { what: "a file", source: std::io::ErrorKind::StorageFull.into() };
        assert!(evaluate(Err(full), 7).is_err());
    }
}
