//! End-to-end runs of a server with known bugs, which faults or settings expose.
//!
//! A busy machine can stall a run for its whole duration. A run that should find a bug therefore has a long
//! time limit, and ends at the first violation. Other runs are repeated with longer limits until they have
//! done enough work. The number of repetitions depends on the load and can't be budgeted, so those tests run
//! in nightly CI.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use nemesis::{Kind, Rhythm, Roles, Schedule, Time};
use report::{InjectedFault, RunVerdict};
use runner::systems::{Lookup, find};
use runner::{Error, Phase, Plan, Progress, RealRun, Silent, execute};
use serde_json::Value;
use tempfile::TempDir;
use tokio_util::sync::CancellationToken;

use crate::forgetful::{forgetful, write_script};

/// The time after which a run is considered hung.
const LONG: Duration = Duration::from_secs(40);
/// The panic message prefix for a test that failed only by chance. Nightly CI retries a test only if its
/// message has this prefix.
const BAD_LUCK: &str = "bad luck: ";

/// Returns a plan for a two-second run of one `forgetful` node, at a rate that keeps the history short.
fn plan(out: &TempDir) -> Plan {
    plan_with_nodes(out, 1)
}

fn plan_with_nodes(out: &TempDir, nodes: u16) -> Plan {
    let raft = find("raft", &Lookup::default()).unwrap();
    let mut plan = Plan::new(raft, Some(nodes), BTreeMap::new()).unwrap();
    plan.seed = 7;
    plan.nodes.bin = Some(forgetful());
    plan.load.concurrency = Some(3);
    plan.load.rate = 200.0;
    plan.load.time_limit = Duration::from_secs(2);
    plan.injection.rhythm = Rhythm { calm: millis(300), on: millis(300), off: millis(300) };
    plan.output.directory = out.path().into();
    plan
}

fn plan_with_faults(out: &TempDir, kinds: &[Kind]) -> Plan {
    Plan { faults: kinds.to_vec().into(), ..plan(out) }
}

fn plan_with_schedule(out: &TempDir, text: &str) -> Plan {
    let plan = plan(out);
    Plan { faults: Schedule::parse(text, plan.layout.roles()).unwrap().into(), ..plan }
}

fn plan_with_program(out: &TempDir, program: impl Into<PathBuf>) -> Plan {
    let mut plan = plan(out);
    plan.nodes.bin = Some(program.into());
    plan
}

fn plan_with_defect(out: &TempDir, defect: &str) -> Plan {
    let mut plan = plan(out);
    plan.nodes.settings.insert("defect".to_owned(), defect.to_owned());
    plan
}

fn millis(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

async fn run(plan: Plan, progress: Arc<dyn Progress>, cancel: CancellationToken) -> Result<RealRun, Error> {
    plan.check()?;
    execute(&plan, progress, cancel).await
}

async fn go(plan: Plan) -> Result<RealRun, Error> {
    run(plan, Arc::new(Silent), CancellationToken::new()).await
}

/// Runs until the first violation.
async fn detect(mut plan: Plan) -> RealRun {
    plan.checks.fail_fast = true;
    plan.load.time_limit = LONG;
    go(plan).await.unwrap()
}

/// Repeats a run, doubling its time limit each time, until `is_enough` accepts the report.
async fn go_until(mut plan: Plan, is_enough: impl Fn(&RealRun) -> bool) -> RealRun {
    loop {
        // Each run needs a layout of its own, which holds the output of its nodes.
        plan.layout = plan.system.layout(Some(plan.node_count()), &plan.nodes.settings).unwrap();
        let report = go(plan.clone()).await.unwrap();
        if is_enough(&report) {
            return report;
        }
        assert_no_false_alarm(&report);
        assert!(plan.load.time_limit < LONG, "{:?}, {:?}", report.details.figures.ops, report.faults);
        plan.load.time_limit *= 2;
    }
}

#[track_caller]
fn assert_no_false_alarm(report: &RealRun) {
    assert!(report.verdict != RunVerdict::Invalid, "false alarm: {}", reasons_and_notes(report));
}

#[track_caller]
fn assert_valid(report: &RealRun) {
    assert_no_false_alarm(report);
    assert_eq!(report.verdict, RunVerdict::Valid, "{}", reasons_and_notes(report));
}

/// Asserts that a short run is invalid. If the run merely missed the bug, the panic message starts with
/// `BAD_LUCK`, so that nightly CI retries the test.
#[track_caller]
fn assert_invalid_with_luck(report: &RealRun) {
    let results = fs::read_to_string(directory_of(report).join("results.json")).unwrap();
    let results: Value = serde_json::from_str(&results).unwrap();
    let mut problems = ["findings", "doubts"].into_iter().flat_map(|key| results[key].as_array().unwrap());
    let has_missed = problems.all(|problem| problem["kind"] == "inconclusive");
    assert!(!has_missed, "{BAD_LUCK}the bug did not appear: {}", reasons_and_notes(report));
    assert_eq!(report.verdict, RunVerdict::Invalid, "{}", reasons_and_notes(report));
}

/// Whether the history is long enough for a verdict.
fn has_many_ops(report: &RealRun) -> bool {
    report.details.figures.ops.ok >= 100
}

fn directory_of(report: &RealRun) -> &Path {
    report.directory.as_deref().unwrap()
}

fn has_ops_and_effective_fault(report: &RealRun) -> bool {
    has_many_ops(report) && report.faults.iter().any(InjectedFault::took_effect)
}

/// True if at least one fault had an effect, and so did every fault that overlapped an op.
fn faults_took_effect(report: &RealRun) -> bool {
    let faults = &report.faults;
    faults.iter().any(InjectedFault::took_effect)
        && faults.iter().all(|fault| fault.took_effect() || fault.ops == 0)
}

/// All reasons and notes of a report.
fn reasons_and_notes(report: &RealRun) -> String {
    format!("{:?} {:?}", report.reason, report.details.notes)
}

fn lines(directory: &Path, f: &str) -> Vec<Value> {
    let history = fs::read_to_string(directory.join("history.jsonl")).unwrap();
    let lines = history.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
    lines.filter(|line| line["f"] == f).collect()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "night: real run"]
async fn correct_run_is_valid_and_writes_all_files() {
    let out = tempfile::tempdir().unwrap();
    let report = go_until(plan(&out), has_many_ops).await;
    assert_valid(&report);
    assert!(report.details.figures.p50_ms.is_some());

    let directory = out.path().join("latest");
    assert_eq!(fs::canonicalize(&directory).unwrap(), directory_of(&report));
    let json = |name: &str| -> Value {
        serde_json::from_str(&fs::read_to_string(directory.join(name)).unwrap()).unwrap()
    };
    assert_eq!(json("results.json")["verdict"], "valid");
    let run = json("run.json");
    assert_eq!((&run["seed"], &run["versions"]["n1"]), (&Value::from(7), &Value::from("forgetful")));
    assert!(run["binary"]["crc32c"].is_string());
    let program = fs::canonicalize(forgetful()).unwrap();
    assert_eq!(run["nodes"]["n1"]["program"], program.to_str().unwrap());
    assert_eq!(run["binary"]["path"], program.to_str().unwrap());
    assert!(directory.join("certificate.json").exists());
    let page = fs::read_to_string(directory.join("report.html")).unwrap();
    assert!(page.contains("raft, register, faults: none, seed 7"), "{}", &page[..300]);
    assert!(directory.join("nodes/n1/stderr").exists());
    assert_eq!(lines(&directory, "await-health").len(), 2);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "night: real run"]
async fn lost_data_after_a_kill_is_invalid() {
    let out = tempfile::tempdir().unwrap();
    let killed = plan_with_faults(&out, &[Kind::Kill]);
    let report = detect(killed).await;
    assert_eq!(report.verdict, RunVerdict::Invalid, "{:?}", report.reason);
    assert!(report.reason.is_some());
    assert!(faults_took_effect(&report), "{:?}", report.faults);

    let kills = lines(directory_of(&report), "kill");
    assert_eq!(kills[0]["value"]["nodes"][0], "n1");
    assert_eq!(kills[1]["value"]["evidence"]["deaths"][0]["status"], "signal 9");
    let heals = lines(directory_of(&report), "heal-kill");
    assert!(heals[1]["value"]["evidence"]["births"][0]["pid"].is_u64());

    let schedule = fs::read_to_string(directory_of(&report).join("schedule.toml")).unwrap();
    let schedule = Schedule::parse(&schedule, &Roles::single(nemesis::cluster(1))).unwrap();
    assert_eq!(schedule.steps.len(), report.faults.len());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "night: a recorded schedule has fixed times, which a busy machine misses"]
async fn recorded_faults_show_the_same_bug_again() {
    let out = tempfile::tempdir().unwrap();
    let report = go(plan_with_faults(&out, &[Kind::Kill])).await.unwrap();
    assert_invalid_with_luck(&report);
    let schedule = fs::read_to_string(directory_of(&report).join("schedule.toml")).unwrap();
    let again = go(plan_with_schedule(&out, &schedule)).await.unwrap();
    assert_invalid_with_luck(&again);
    assert!(
        again.details.skipped.is_empty(),
        "{BAD_LUCK}the run missed the time of a step: {:?}",
        again.details.skipped
    );
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "night: real run"]
async fn step_after_the_time_limit_is_reported() {
    let out = tempfile::tempdir().unwrap();
    let text = "[[step]]\nat = \"600s\"\nlasting = \"1s\"\nfault = \"kill\"\nnodes = \"leader\"\n";
    let mut plan = plan_with_schedule(&out, text);
    plan.load.time_limit = millis(100);
    let report = go(plan).await.unwrap();
    assert_eq!(report.details.skipped, ["kill leader at 600s: not injected, the run had ended"]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "night: real run"]
async fn lost_data_after_a_restart_is_invalid() {
    let out = tempfile::tempdir().unwrap();
    let restarted = plan_with_faults(&out, &[Kind::Restart]);
    let report = detect(restarted).await;
    assert_eq!(report.verdict, RunVerdict::Invalid, "{}", reasons_and_notes(&report));
    assert!(faults_took_effect(&report), "{:?}", report.faults);
    assert!(!reasons_and_notes(&report).contains("exited unexpectedly"), "{}", reasons_and_notes(&report));
    let death = &lines(directory_of(&report), "restart")[1]["value"]["evidence"]["deaths"][0];
    assert_eq!((&death["status"], &death["killed"]), (&Value::from("signal 15"), &Value::from(true)));
    assert!(
        lines(directory_of(&report), "heal-restart")[1]["value"]["evidence"]["births"][0]["pid"].is_u64()
    );
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "night: real run"]
async fn restart_of_a_node_that_must_be_killed_counts_only_with_a_finding() {
    let out = tempfile::tempdir().unwrap();
    let script = out.path().join("deaf");
    write_script(&script, &format!("#!/bin/sh\ntrap '' TERM\nexec '{}' \"$@\"\n", forgetful().display()));
    // The node ignores SIGTERM and is killed after five seconds. Keep the clients running a little longer
    // than that.
    let text = "[[step]]\nafter = 1\nlasting = \"7s\"\nfault = \"restart\"\nnodes = \"one\"\n";
    let mut plan = plan_with_schedule(&out, text);
    plan.nodes.bin = Some(script);
    plan.load.time_limit = Duration::from_secs(8);
    let report = go(plan).await.unwrap();
    let fault = &report.faults[0];
    // A forced restart only counts as effective if a finding follows. That usually happens here, because the
    // server loses its data.
    assert_eq!(fault.took_effect(), report.verdict == RunVerdict::Invalid, "{fault}");
    let was_forced = fault.reason().ends_with("no process stopped when it was asked to");
    assert!(was_forced || fault.ops == 0, "{fault}");
    let death = &lines(directory_of(&report), "restart")[1]["value"]["evidence"]["deaths"][0];
    assert_eq!((&death["status"], &death["killed"]), (&Value::from("signal 9"), &Value::from(false)));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "night: real run"]
async fn repeated_and_conditional_faults_are_recorded_with_their_times() {
    let out = tempfile::tempdir().unwrap();
    let text =
        "[[step]]\nafter = 60\nevery = \"400ms\"\nlasting = \"150ms\"\nfault = \"pause\"\nnodes = \"one\"\n
        [[step]]\nwhen = \"leader-changed\"\nlasting = \"1s\"\nfault = \"kill\"\nnodes = \"one\"\n";
    let repeated = plan_with_schedule(&out, text);
    let report = go_until(repeated, |report| report.faults.len() >= 2).await;
    let before = fs::read_to_string(directory_of(&report).join("history.jsonl")).unwrap();
    let before = before.lines().take_while(|line| !line.contains("\"nemesis\""));
    let invoked = before.filter(|line| line.contains("\"invoke\"")).count();
    assert!(invoked >= 60, "after {invoked} ops");
    assert!(report.faults.iter().all(|fault| fault.name() == "pause"), "one node has one leader");
    assert_eq!(
        report.details.skipped.last().unwrap(),
        "kill one when leader-changed: not injected, the run had ended"
    );

    let recorded = fs::read_to_string(directory_of(&report).join("schedule.toml")).unwrap();
    let recorded = Schedule::parse(&recorded, &Roles::single(nemesis::cluster(1))).unwrap();
    let applied = recorded.exact_faults().expect("a recorded schedule has fixed times only");
    let times: Vec<Time> = report.faults.iter().map(|fault| fault.began).collect();
    assert_eq!(applied.len(), times.len());
    assert!(applied.iter().zip(&times).all(|(done, began)| done.at <= *began));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "night: real run"]
async fn fail_fast_ends_the_run_at_the_first_violation() {
    let out = tempfile::tempdir().unwrap();
    let report = detect(plan_with_defect(&out, "invented-values")).await;
    assert_eq!(report.verdict, RunVerdict::Invalid, "{:?}", report.reason);
    let why = report.details.notes.iter().find(|note| note.starts_with("ended early"));
    assert!(why.is_some_and(|note| note.contains("returned 4711")), "{:?}", report.details.notes);
    assert_eq!(
        lines(directory_of(&report), "await-health").len(),
        2,
        "the cluster recovers for the final reads"
    );
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "night: real run"]
async fn fail_fast_does_not_end_a_valid_run() {
    let out = tempfile::tempdir().unwrap();
    let mut plan = plan(&out);
    plan.checks.fail_fast = true;
    let report = go_until(plan, has_many_ops).await;
    assert_valid(&report);
    assert_eq!(lines(directory_of(&report), "await-health").len(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn data_that_no_client_wrote_is_invalid() {
    let out = tempfile::tempdir().unwrap();
    let report = go(plan_with_defect(&out, "text-values")).await.unwrap();
    assert_eq!(report.verdict, RunVerdict::Invalid, "{}", reasons_and_notes(&report));

    let words = "a value that no client wrote: `blah`";
    let results = fs::read_to_string(directory_of(&report).join("results.json")).unwrap();
    let results: Value = serde_json::from_str(&results).unwrap();
    assert!(results["reason"].as_str().unwrap().contains(words), "{results:#}");
    let violation = &results["violations"][0];
    let line =
        lines(directory_of(&report), "read").into_iter().find(|line| line["index"] == violation["index"]);
    let line = line.unwrap();
    assert_eq!((&line["type"], &line["node"]), (&Value::from("info"), &violation["node"]));
    assert!(line["error"].as_str().unwrap().contains(words), "{line}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "night: real run"]
async fn nodes_without_replication_are_invalid() {
    let out = tempfile::tempdir().unwrap();
    let report = detect(plan_with_nodes(&out, 3)).await;
    assert_eq!(report.verdict, RunVerdict::Invalid);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "night: real run"]
async fn faults_without_effect_make_the_verdict_unknown() {
    let out = tempfile::tempdir().unwrap();
    let alone = plan_with_faults(&out, &[Kind::Partition]);
    let report = go_until(alone, has_many_ops).await;
    assert_eq!(report.verdict, RunVerdict::Unknown);
    let reason = report.reason.unwrap();
    assert!(reason.contains("none had an effect") && reason.contains("needs 2 nodes"), "{reason}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "night: real run"]
async fn kinds_of_fault_without_time_are_reported_as_untested() {
    let out = tempfile::tempdir().unwrap();
    let mut short = plan_with_faults(&out, &[Kind::Pause, Kind::Kill]);
    short.injection.rhythm = Rhythm { calm: millis(300), on: millis(1500), off: LONG };
    let report = go_until(short, has_ops_and_effective_fault).await;
    assert_eq!(report.verdict, RunVerdict::Unknown);
    let results = fs::read_to_string(directory_of(&report).join("results.json")).unwrap();
    let results: Value = serde_json::from_str(&results).unwrap();
    assert_eq!(results["untested"].as_array().unwrap().len(), 1);
    assert_eq!(results["untested"][0]["fault"], "kill");
    assert_eq!(results["untested"][0]["why"], "was not injected: the run was too short");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "night: real run"]
async fn cancelled_run_ends_immediately() {
    let out = tempfile::tempdir().unwrap();
    let cancel = CancellationToken::new();
    let mut endless = plan(&out);
    endless.load.time_limit = Duration::from_hours(1);
    let report = run(endless, Arc::new(CancelAt(Phase::Running, cancel.clone())), cancel).await.unwrap();
    assert_eq!(report.verdict, RunVerdict::Unknown);
    assert!(report.reason.unwrap().contains("interrupted"));
}

/// A progress observer that cancels the run when the given phase begins.
struct CancelAt(Phase, CancellationToken);

impl Progress for CancelAt {
    fn phase(&self, phase: Phase) {
        if phase == self.0 {
            self.1.cancel();
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "night: real run"]
async fn run_that_is_cancelled_in_any_phase_is_unknown_and_has_a_report() {
    use Phase::{Checking, FinalReads, Healing, Running, Starting, Stopping};
    for phase in [Starting, Running, Healing, FinalReads, Stopping, Checking] {
        let out = tempfile::tempdir().unwrap();
        let cancel = CancellationToken::new();
        let report = run(plan(&out), Arc::new(CancelAt(phase, cancel.clone())), cancel).await.unwrap();
        assert_eq!(report.verdict, RunVerdict::Unknown, "{phase:?}");
        assert!(report.reason.as_ref().unwrap().contains("interrupted"), "{phase:?}");
        assert!(directory_of(&report).join("report.html").exists(), "{phase:?}");
    }
}

/// A progress observer that cancels the run when the first fault is injected.
struct CancelAtFault(CancellationToken);

impl Progress for CancelAtFault {
    fn fault(&self, _time: Duration, _line: &str) {
        self.0.cancel();
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "night: real run"]
async fn killed_node_is_not_reported_as_crashed() {
    let out = tempfile::tempdir().unwrap();
    let cancel = CancellationToken::new();
    let mut killed = plan_with_faults(&out, &[Kind::Kill]);
    killed.load.time_limit = LONG;
    let report = run(killed, Arc::new(CancelAtFault(cancel.clone())), cancel).await.unwrap();
    assert!(!reasons_and_notes(&report).contains("exited unexpectedly"), "{}", reasons_and_notes(&report));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "night: real run"]
async fn paused_node_loses_no_data() {
    let out = tempfile::tempdir().unwrap();
    let paused = plan_with_faults(&out, &[Kind::Pause]);
    let report = go_until(paused, has_ops_and_effective_fault).await;
    assert_valid(&report);
    let state = |f: &str| lines(directory_of(&report), f)[1]["value"]["evidence"]["states"][0].clone();
    let (before, after) = (state("pause"), state("heal-pause"));
    assert_eq!((&before["node"], &before["state"]), (&Value::from("n1"), &Value::from("T")));
    assert_eq!(lines(directory_of(&report), "heal-pause")[1]["value"]["evidence"]["found"][0], before);
    assert_eq!(before["pid"], after["pid"]);
    assert_ne!(after["state"], "T");
}

/// Makes the [`mortal`] node in this directory exit when the clients start.
struct EndNode(PathBuf);

impl Progress for EndNode {
    fn phase(&self, phase: Phase) {
        if phase != Phase::Running {
            return;
        }
        let pid = fs::read_to_string(self.0.join("pid")).unwrap();
        let runs = || {
            let stat = fs::read_to_string(format!("/proc/{}/stat", pid.trim()));
            stat.is_ok_and(|stat| !stat.contains(") Z "))
        };
        fs::write(self.0.join("end"), "").unwrap();
        let began = Instant::now();
        while runs() {
            assert!(began.elapsed() < LONG, "the node does not end");
            std::thread::sleep(millis(5));
        }
    }
}

/// Writes a script for a node that exits with code 3 when the file `end` appears. After a restart, it runs
/// normally.
fn mortal(directory: &TempDir) -> PathBuf {
    let [script, end, ended, pid] = ["mortal", "end", "ended", "pid"].map(|name| directory.path().join(name));
    let node = forgetful();
    let signal = end.display();
    let mark = ended.display();
    let node = node.display();
    let pid = pid.display();
    let text = format!(
        "#!/bin/sh\n[ -e '{mark}' ] && exec '{node}' \"$@\"\necho $$ > '{pid}'\n'{node}' \"$@\" &\n\
         until [ -e '{signal}' ]; do sleep 0.01; done\n: > '{mark}'\nkill -9 $!\nexit 3\n",
    );
    write_script(&script, &text);
    script
}

async fn assert_exit_is_detected(kinds: &[Kind]) {
    let out = tempfile::tempdir().unwrap();
    let mut plan = plan_with_faults(&out, kinds);
    plan.nodes.bin = Some(mortal(&out));
    plan.load.rate = 3.0;
    plan.injection.rhythm =
        Rhythm { calm: Duration::from_secs(1), on: millis(300), off: Duration::from_secs(9) };
    let report = run(plan, Arc::new(EndNode(out.path().to_owned())), CancellationToken::new()).await.unwrap();
    assert_ne!(report.verdict, RunVerdict::Valid);
    let said = reasons_and_notes(&report);
    assert!(said.contains("n1 exited unexpectedly (exit 3)"), "{said}");
}

#[tokio::test(flavor = "multi_thread")]
async fn crashed_node_makes_the_verdict_unknown() {
    assert_exit_is_detected(&[]).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "night: real run"]
async fn kill_does_not_hide_an_earlier_crash() {
    assert_exit_is_detected(&[Kind::Kill]).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "night: real run"]
async fn program_that_does_not_start_is_an_error() {
    let out = tempfile::tempdir().unwrap();
    let missing = plan_with_program(&out, "/nowhere/raft-node");
    let error = go(missing).await.unwrap_err();
    assert!(error.to_string().contains("/nowhere/raft-node"), "{error}");
    assert!(error.is_users());
    let ends = plan_with_program(&out, "/bin/false");
    let error = go(ends).await.unwrap_err();
    assert!(error.to_string().contains("n1 exited during startup (exit 1)"), "{error}");
    assert!(!error.is_users());
    let wrong = out.path().join("wrong");
    write_script(&wrong, "#!/bin/sh\nexit 254\n");
    let error = go(plan_with_program(&out, wrong)).await.unwrap_err();
    assert!(error.is_users(), "the node reports wrong input");
}
