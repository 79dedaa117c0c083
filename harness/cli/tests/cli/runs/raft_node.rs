//! Tests that runs against real `raft-node` clusters are valid under faults.

use std::fs;

use nemesis::{Aim, Roles, Schedule};
use tempfile::TempDir;

use super::{check_again, decided, evidence, record, survives, test_dir, test_dir_with_step};

/// A schedule step that isolates the leader for two seconds, after 200 client ops.
pub(super) const ISOLATE_LEADER: &str =
    "after = 200\nlasting = '2s'\nfault = 'partition'\nshape = 'isolate-leader'";
/// A schedule step that kills all nodes every 1.5 s.
pub(super) const KILL_ALL: &str =
    "after = 100\nevery = '1500ms'\nlasting = '200ms'\nfault = 'kill'\nnodes = 'all'";

/// Runs `workload` under the schedule step `step`. Asserts that the run is valid, and that `harness check`
/// agrees.
pub(super) fn assert_no_false_alarm(workload: &str, step: &str, flags: &str) {
    let dir = test_dir_with_step(step);
    let plan = "--schedule schedule.toml --rate 300 --time-limit 4";
    let fault = if step == KILL_ALL { "kill" } else { "partition" };
    survives(&dir, &format!("--workload {workload} {plan} {flags}"), &[fault]);
    assert_checked_as(&dir, workload);
}

fn assert_checked_as(dir: &TempDir, workload: &str) {
    assert_eq!(record(dir, "results.json")["checks"][0]["name"], workload);
    let printed = check_again(dir, 0);
    assert!(printed.contains(&format!("checked as {workload}\n")), "{printed}");
}

/// A schedule with clock drift, a pause, a restart and a kill, in that order.
const FAULTS_OF_PROCESSES: &str = "
[[step]]
at = '0.5s'
lasting = '1s'
fault = 'clock'
nodes = 'all'
skew = { drift = 20 }

[[step]]
at = '2s'
lasting = '1s'
fault = 'pause'
nodes = 'leader'

[[step]]
at = '4s'
lasting = '0.5s'
fault = 'restart'
nodes = ['n2']

[[step]]
at = '6s'
lasting = '0.5s'
fault = 'kill'
nodes = 'all'
";

#[test]
fn watches_survive_faults_of_processes_and_clocks() {
    let dir = test_dir(&[("schedule.toml", FAULTS_OF_PROCESSES)]);
    let flags =
        "--workload watch --concurrency 12 --schedule schedule.toml --rate 150 --time-limit 8 --seed 7";
    survives(&dir, flags, &["clock", "pause", "restart", "kill"]);
    assert_checked_as(&dir, "watch");

    // Each fault records the process state or exit status that the kernel reported. State `T` means stopped.
    assert_eq!(evidence(&dir, "pause")[0]["states"][0]["state"], "T");
    assert_ne!(evidence(&dir, "heal-pause")[0]["states"][0]["state"], "T");
    assert_eq!(evidence(&dir, "restart")[0]["deaths"][0]["status"], "exit 0");
    assert_eq!(evidence(&dir, "kill")[0]["deaths"][0]["status"], "signal 9");

    // The run directory has everything needed to examine and repeat the run.
    let record = record(&dir, "run.json");
    let harness = fs::canonicalize(env!("CARGO_BIN_EXE_harness")).unwrap();
    assert_eq!(record["nodes"]["n1"]["program"], harness.to_str().unwrap(), "the file that ran");
    assert_eq!(record["nodes"]["n1"]["program_name"], "raft-node");
    assert_eq!((&record["disk"], &record["seed"]), (&"real".into(), &7.into()));
    assert!(record["binary"]["crc32c"].is_string());
    assert_eq!(fault_targets(&dir).len(), 4);
    let page = fs::read_to_string(dir.path().join("latest/report.html")).unwrap();
    assert!(page.contains("raft, watch, faults: ") && page.contains("seed 7"));
    assert!(dir.path().join("latest/nodes/n1/stderr").exists());
}

#[test]
#[ignore = "night: real run"]
fn register_survives_an_isolated_leader() {
    assert_no_false_alarm("register", ISOLATE_LEADER, "--concurrency 96");
}

#[test]
#[ignore = "night: real run"]
fn set_survives_an_isolated_leader() {
    assert_no_false_alarm("set", ISOLATE_LEADER, "--concurrency 96");
}

#[test]
#[ignore = "night: real run"]
fn unique_ids_survive_an_isolated_leader() {
    assert_no_false_alarm("unique-ids", ISOLATE_LEADER, "--concurrency 96");
}

#[test]
#[ignore = "night: real run"]
fn bank_survives_an_isolated_leader() {
    assert_no_false_alarm("bank", ISOLATE_LEADER, "--concurrency 12");
}

#[test]
#[ignore = "night: real run"]
fn watch_survives_an_isolated_leader() {
    assert_no_false_alarm("watch", ISOLATE_LEADER, "--concurrency 24");
}

#[test]
#[ignore = "night: real run"]
fn watch_accepts_automatic_compaction_and_periodic_progress() {
    let compaction = "--set auto-compaction-mode=revision --set auto-compaction-retention=5";
    let flags = format!("{compaction} --set watch-progress-notify-interval=20ms");
    decided(&test_dir(&[]), &format!("--workload watch --time-limit 3 --rate 300 {flags}"))
        .assert_verdict("valid");
}

#[test]
#[ignore = "night: real run"]
fn lease_survives_an_isolated_leader() {
    // Start the partition after 40 ops instead of 200. Each lease op makes several requests, so a busy
    // machine may not reach 200.
    let early = ISOLATE_LEADER.replace("after = 200", "after = 40");
    assert_no_false_alarm("lease", &early, "--concurrency 12");
}

#[test]
#[ignore = "night: real run"]
fn counter_survives_restarts_from_snapshots() {
    let snapshots = "--set snapshot-count=5 --set snapshot-catchup-entries=2";
    assert_no_false_alarm("counter", KILL_ALL, &format!("--nodes 1 --concurrency 1 {snapshots}"));
}

#[test]
#[ignore = "night: real run"]
fn synced_writes_survive_kills_on_a_lossy_disk() {
    assert_no_false_alarm("register", KILL_ALL, "--nodes 1 --disk lossy");
}

/// The run is valid despite the `skip-sync` bug, because a killed process's unsynced writes survive in the
/// kernel's page cache.
#[test]
#[ignore = "night: real run"]
fn missing_sync_does_not_show_on_a_real_disk() {
    assert_no_false_alarm("register", KILL_ALL, "--nodes 1 --disk real --bug skip-sync");
}

#[test]
#[ignore = "night: real run"]
fn transactions_are_strict_serializable() {
    let dir = test_dir(&[]);
    decided(&dir, "--workload list-append --time-limit 3 --rate 100").assert_verdict("valid");
    check_again(&dir, 0);
}

/// The targets of the faults in the latest run.
fn fault_targets(dir: &TempDir) -> Vec<Aim> {
    let schedule = fs::read_to_string(dir.path().join("latest/schedule.toml")).unwrap();
    let schedule = Schedule::parse(&schedule, &Roles::single(nemesis::cluster(3))).unwrap();
    schedule.steps.into_iter().map(|step| step.aim).collect()
}

#[test]
#[ignore = "night: real run"]
fn schedule_repeats_faults_on_the_same_nodes() {
    let dir = test_dir(&[]);
    let short = "--time-limit 7 --rate 100";
    let faults = ["kill", "partition"];
    survives(&dir, &format!("{short} --nemesis kill,partition --interval 1,1 --seed 5"), &faults);
    let resolved = fault_targets(&dir);
    fs::copy(dir.path().join("latest/schedule.toml"), dir.path().join("first.toml")).unwrap();

    survives(&dir, &format!("{short} --seed 6 --schedule first.toml"), &faults);
    assert_eq!(fault_targets(&dir), resolved, "neither the seed nor the current leader makes a difference");
}

#[test]
fn member_is_replaced_twice() {
    replace_member_twice(0);
}

/// With this link delay, each membership request takes longer than the harness's interval between requests.
#[test]
#[ignore = "night: real run"]
fn member_is_replaced_twice_over_slow_links() {
    replace_member_twice(30);
}

/// Replaces n2 twice, so that the second fault removes the member that the first one added. `delay` is the
/// link delay in milliseconds.
fn replace_member_twice(delay: u32) {
    let step =
        |at: u8| format!("[[step]]\nat = '{at}s'\nlasting = '1s'\nfault = 'membership'\nnodes = ['n2']\n");
    let dir = test_dir(&[("schedule.toml", &[step(1), step(8)].concat())]);
    let flags = format!("--time-limit 12 --rate 100 --link-delay {delay} --schedule schedule.toml");
    survives(&dir, &format!("--workload counter {flags}"), &["membership", "membership"]);

    let removals = evidence(&dir, "membership");
    let joinings = evidence(&dir, "heal-membership");
    let [first, second] = [0, 1].map(|turn| &removals[turn]["removals"]["n2"]["member"]);
    assert_eq!(&joinings[0]["joinings"]["n2"]["member"], second, "the new member is removed next");
    assert_ne!(first, second);
    assert!(joinings.iter().all(|joining| joining["joinings"]["n2"]["votes"] == true), "{joinings:#?}");
}

/// Without a quorum, no member can be removed. The run must report the fault as untested, keep the member,
/// and continue.
#[test]
#[ignore = "night: real run"]
fn failed_removal_of_a_member_is_reported() {
    let schedule = "[[step]]\nat = '1s'\nuntil = '12s'\nfault = 'kill'\nnodes = ['n2', 'n3']\n\
                    [[step]]\nat = '2s'\nlasting = '1s'\nfault = 'membership'\nnodes = ['n1']\n";
    let dir = test_dir(&[("schedule.toml", schedule)]);
    let run = decided(&dir, "--time-limit 14 --rate 100 --schedule schedule.toml");
    run.assert_verdict("valid");
    let mut untested = run.report["untested"].as_array().unwrap().iter();
    assert!(untested.any(|untested| untested["fault"] == "membership"), "{run}");
    let rejected = &evidence(&dir, "membership")[0]["removals"]["n1"]["refused"];
    assert_eq!(rejected, "no node returned the list of members", "{run}");
    assert!(evidence(&dir, "heal-membership")[0]["joinings"].is_null(), "no member had to join");
}
