//! Complete runs with the program as it ships: real nodes, real faults, a verdict.
//!
//! A test that never fails proves nothing, and neither does one that always fails. So each bug must be
//! detected, with evidence, and the same plan without it must be valid.

use std::fs;
use std::process::{Command, Output, Stdio};

use nemesis::{Aim, Schedule};
use serde_json::Value;
use tempfile::TempDir;

use super::evidence;

/// Two seconds of calm, a partition around the leader, and time to show its effect. There are many clients,
/// so that many are cut off with the leader: each continues until its first op that needs a quorum. With
/// eight clients, that was four writes in all, which others overwrote before any client had read them. The
/// rate is low, so that on no machine a lost write is overwritten at once.
#[rustfmt::skip]
const PLAN: [&str; 10] = [
    "--nemesis", "partition", "--time-limit", "9", "--seed", "1", "--concurrency", "96", "--rate", "400",
];

/// The exit code, and the JSON output.
fn run(out: &TempDir, arguments: &[&str]) -> (Option<i32>, Value) {
    let (code, report, said) = super::run(out.path(), arguments);
    assert!(report.is_object(), "{said}");
    (code, report)
}

/// With this bug, the run must be invalid, and the evidence must name two ops or more.
fn is_detected(bug: &str) {
    let out = tempfile::tempdir().unwrap();
    let (code, report) = run(&out, &[&PLAN[..], &["--bug", bug, "--fail-fast"]].concat());
    assert_eq!((code, &report["verdict"]), (Some(1), &Value::from("invalid")), "{report:#}");
    let witness = &report["checks"][0]["witness"];
    let named = witness["ops"].as_array().unwrap().iter().filter(|op| op["named"] == true);
    let named: Vec<&Value> = named.collect();
    assert!(named.len() >= 2, "{witness:#}");
    let sentence = witness["sentence"].as_str().unwrap();
    for op in named {
        let process = format!("process {}", op["process"]);
        assert!(sentence.contains(&process), "{process} is missing in: {sentence}");
    }
}

#[test]
fn stale_reads_of_a_deposed_leader_are_detected() {
    is_detected("skip-read-quorum");
}

#[test]
fn acknowledgement_before_a_quorum_is_detected() {
    is_detected("ack-before-quorum");
}

#[test]
fn same_plan_without_a_bug_is_valid() {
    let out = tempfile::tempdir().unwrap();
    let (code, report) = run(&out, &PLAN);
    assert_eq!((code, &report["verdict"]), (Some(0), &Value::from("valid")), "{report:#}");
    assert_eq!(report["faults"][0]["bite"]["bit"], true, "{report:#}");
    let run = fs::read(out.path().join("latest/run.json")).unwrap();
    let run: Value = serde_json::from_slice(&run).unwrap();
    let harness = fs::canonicalize(env!("CARGO_BIN_EXE_harness")).unwrap();
    assert_eq!(
        run["nodes"]["n1"]["program"],
        harness.to_str().unwrap(),
        "the record names the file that ran"
    );
}

/// Kills of a single node that never syncs. On a real disk, the kernel keeps the data, so only a lossy disk
/// shows the bug; and there, a node without the bug loses nothing.
#[test]
fn missing_sync_is_detected_only_on_a_lossy_disk() {
    let kills =
        ["--nemesis", "kill", "--nodes", "1", "--time-limit", "6", "--interval", "1,1", "--seed", "1"];
    let verdict = |more: &[&str]| {
        let out = tempfile::tempdir().unwrap();
        let (_, report) = run(&out, &[&kills[..], more].concat());
        assert_eq!(report["faults"][0]["bite"]["bit"], true, "{report:#}");
        let record: Value =
            serde_json::from_slice(&fs::read(out.path().join("latest/run.json")).unwrap()).unwrap();
        let said = format!("{} {}", report["reason"], report["notes"]);
        (report["verdict"].clone(), record["disk"].clone(), said)
    };
    let (found, disk, notes) = verdict(&["--disk", "lossy", "--bug", "skip-sync"]);
    assert_eq!((&found, &disk), (&"invalid".into(), &"lossy".into()), "{notes}");
    assert!(notes.contains("unsynced bytes lost in kills"), "{notes}");
    let (found, disk, notes) = verdict(&["--disk", "real", "--bug", "skip-sync"]);
    assert_eq!((&found, &disk), (&"valid".into(), &"real".into()), "{notes}");
    let (found, _, notes) = verdict(&["--disk", "lossy"]);
    assert_eq!(found, "valid", "{notes}");
}

/// After a second, the leader is isolated for two seconds.
const ISOLATED_LEADER: &str =
    "at = \"1s\"\nlasting = \"2s\"\nfault = \"partition\"\nshape = \"isolate-leader\"";
/// All nodes are killed, again and again.
const KILL_ALL: &str =
    "at = \"1s\"\nevery = \"1500ms\"\nlasting = \"200ms\"\nfault = \"kill\"\nnodes = \"all\"";
/// As many clients as in [`PLAN`], for the same reason.
#[rustfmt::skip]
const MANY: [&str; 6] = ["--concurrency", "96", "--rate", "400", "--time-limit", "4"];
/// Fewer clients, for workloads in which unanswered ops make the check slow.
#[rustfmt::skip]
const SOME: [&str; 6] = ["--concurrency", "24", "--rate", "400", "--time-limit", "4"];
/// An unanswered op could explain the violation, so there is at most one for each kill: one client, and no election in
/// which requests time out. Snapshots are frequent, so that even a slow node restarts from a new one each time.
#[rustfmt::skip]
const FEW: [&str; 12] = [
    "--nodes", "1", "--concurrency", "1", "--rate", "200", "--time-limit", "10",
    "--set", "snapshot-count=5", "--set", "snapshot-catchup-entries=2",
];

/// With this fault, the workload detects this bug, and without the bug the run is valid. Checking the folder
/// of the run gives the same verdict.
fn is_detected_by(workload: &str, bug: &str, fault: &str, plan: &[&str]) {
    let out = tempfile::tempdir().unwrap();
    let schedule = out.path().join("schedule.toml");
    fs::write(&schedule, format!("[[step]]\n{fault}\n")).unwrap();
    let schedule = schedule.to_str().unwrap();
    let asked = ["--workload", workload, "--schedule", schedule, "--seed", "1"];
    for (more, code, verdict) in [(&["--bug", bug, "--fail-fast"][..], 1, "invalid"), (&[], 0, "valid")] {
        let (ended, report) = run(&out, &[&asked[..], plan, more].concat());
        assert_eq!((ended, &report["verdict"]), (Some(code), &Value::from(verdict)), "{more:?}: {report:#}");
        // On a busy machine, the first one may meet no client.
        let mut faults = report["faults"].as_array().unwrap().iter();
        assert!(faults.any(|fault| fault["took_effect"] == true), "{report:#}");
        let check = &report["checks"][0];
        assert_eq!((&check["name"], &check["verdict"]), (&workload.into(), &verdict.into()), "{report:#}");

        let again = check_again(&out);
        let said = String::from_utf8_lossy(&again.stdout);
        assert_eq!(again.status.code(), Some(code), "{said}");
        assert!(said.contains(&format!("checked as {workload} in ")), "{said}");
    }
}

/// Checks the folder of the latest run.
fn check_again(out: &TempDir) -> Output {
    let mut harness = Command::new(env!("CARGO_BIN_EXE_harness"));
    harness.arg("check").arg(out.path().join("latest")).stdin(Stdio::null()).output().unwrap()
}

#[test]
fn lost_add_is_detected_in_a_set() {
    is_detected_by("set", "ack-before-quorum", ISOLATED_LEADER, &MANY);
}

/// Executing a write or an add to a set twice has no effect. Only a counter shows it.
#[test]
fn repeated_execution_is_detected_in_a_counter() {
    is_detected_by("counter", "execute-twice", KILL_ALL, &FEW);
}

#[test]
fn skipped_event_is_detected_by_a_watch() {
    is_detected_by("watch", "start-watch-late", ISOLATED_LEADER, &SOME);
}

#[test]
fn revision_of_two_leaders_is_detected_as_a_repeated_id() {
    is_detected_by("unique-ids", "ack-before-quorum", ISOLATED_LEADER, &MANY);
}

#[test]
fn stale_balances_are_detected_in_a_bank() {
    is_detected_by("bank", "skip-read-quorum", ISOLATED_LEADER, &SOME);
}

/// A primary that is cut off goes on answering, and all of that is lost.
#[test]
fn too_old_losses_are_detected_in_an_async_set() {
    let plan = ["--system", "cache", "--concurrency", "6", "--rate", "400", "--time-limit", "5"];
    is_detected_by("async-set", "ignore-window", ISOLATED_LEADER, &plan);
}

/// A primary that is cut off does not tell its clients that another node may have taken over. Values are outdated when that
/// has happened and one was replaced, so the partition is longer than others. It begins when the clients keep many values, also on
/// a busy machine.
#[test]
fn outdated_values_are_detected_in_cached_reads() {
    let plan = ["--system", "cache", "--concurrency", "12", "--rate", "6000", "--time-limit", "11"];
    let long = ISOLATED_LEADER.replace("at = \"1s\"\nlasting = \"2s\"", "at = \"4s\"\nlasting = \"5s\"");
    is_detected_by("cached-reads", "ignore-doubt", &long, &plan);
}

#[test]
fn transactions_are_strict_serializable() {
    let out = tempfile::tempdir().unwrap();
    let (code, report) = run(&out, &["--workload", "list-append", "--time-limit", "5", "--rate", "100"]);
    assert_eq!((code, &report["verdict"]), (Some(0), &Value::from("valid")), "{report:#}");
    assert!(report["figures"]["by_f"]["txn"]["ok"].as_u64() > Some(50), "{report:#}");
    let again = check_again(&out);
    assert_eq!(again.status.code(), Some(0), "{}", String::from_utf8_lossy(&again.stderr));
}

/// The targets of the faults in the latest run.
fn fault_targets(out: &TempDir) -> Vec<Aim> {
    let schedule = fs::read_to_string(out.path().join("latest/schedule.toml")).unwrap();
    let schedule = Schedule::parse(&schedule, &nemesis::cluster(3)).unwrap();
    schedule.steps.into_iter().map(|step| step.aim).collect()
}

#[test]
fn schedule_repeats_faults_on_the_same_nodes() {
    let out = tempfile::tempdir().unwrap();
    let short = ["--time-limit", "7", "--rate", "100"];
    let drawn = ["--nemesis", "kill,partition", "--interval", "1,1", "--seed", "5"];
    let (_, first) = run(&out, &[&short[..], &drawn].concat());
    let resolved = fault_targets(&out);
    assert!(resolved.len() >= 2, "{first:#}");
    let schedule = out.path().join("schedule.toml");
    fs::copy(out.path().join("latest/schedule.toml"), &schedule).unwrap();

    let (code, again) =
        run(&out, &[&short[..], &["--seed", "6", "--schedule", schedule.to_str().unwrap()]].concat());
    assert_eq!(code, Some(0), "{again:#}");
    assert_eq!(fault_targets(&out), resolved, "neither the seed nor who leads now makes a difference");
}

#[test]
fn member_is_replaced_twice() {
    replace_member_twice("0");
}

/// Each request takes longer here than the harness waits between two of them.
#[test]
fn member_is_replaced_twice_over_slow_links() {
    replace_member_twice("30");
}

/// The second time, the node that is removed has itself replaced another.
fn replace_member_twice(delay: &str) {
    let out = tempfile::tempdir().unwrap();
    let schedule = out.path().join("schedule.toml");
    let step = |at: u8| {
        format!("[[step]]\nat = \"{at}s\"\nlasting = \"1s\"\nfault = \"membership\"\nnodes = [\"n2\"]\n")
    };
    fs::write(&schedule, [step(1), step(8)].concat()).unwrap();
    let path = schedule.to_str().unwrap();
    let arguments = ["--time-limit", "14", "--rate", "100", "--link-delay", delay, "--schedule", path];
    let (code, report) = run(&out, &arguments);
    assert_eq!((code, &report["verdict"]), (Some(0), &Value::from("valid")), "{report:#}");
    let (removals, joinings) = (evidence(out.path(), "membership"), evidence(out.path(), "heal-membership"));
    let [first, second] = [0, 1].map(|turn| removals[turn]["removals"]["n2"]["member"].clone());
    assert_eq!(joinings[0]["joinings"]["n2"]["member"], second, "who joined is who went then");
    assert_ne!(first, second);
    assert!(joinings.iter().all(|joining| joining["joinings"]["n2"]["votes"] == true), "{joinings:#?}");
    assert!(report["faults"].as_array().unwrap().iter().all(|fault| fault["bite"]["bit"] == true));
}

/// Without a quorum, no member can be removed. The fault says so, the member stays, and the run goes on.
#[test]
fn failed_removal_of_a_member_is_reported() {
    let out = tempfile::tempdir().unwrap();
    let schedule = out.path().join("schedule.toml");
    let text = "[[step]]\nat = \"1s\"\nuntil = \"12s\"\nfault = \"kill\"\nnodes = [\"n2\", \"n3\"]\n\
                [[step]]\nat = \"2s\"\nuntil = \"3s\"\nfault = \"membership\"\nnodes = [\"n1\"]\n";
    fs::write(&schedule, text).unwrap();
    let arguments = ["--time-limit", "14", "--rate", "100", "--schedule", schedule.to_str().unwrap()];
    let (code, report) = run(&out, &arguments);
    assert_eq!((code, &report["verdict"]), (Some(0), &Value::from("valid")), "{report:#}");
    assert_eq!(report["untested"][0]["fault"], "membership", "{report:#}");
    let refused = &evidence(out.path(), "membership")[0]["removals"]["n1"]["refused"];
    assert_eq!(refused, "no node returned the list of members", "{report:#}");
    assert!(evidence(out.path(), "heal-membership")[0]["joinings"].is_null(), "the seat was never empty");
}
