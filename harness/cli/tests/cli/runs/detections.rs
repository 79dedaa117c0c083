//! Real runs that must be invalid: a stale read, lost writes, diverged replicas, and a transaction anomaly.
//!
//! Most runs stop at the first violation. Their fault starts once clients have made progress, and repeats up
//! to a generous time limit, so a slow machine only takes longer. Other bugs are found by seeds of the
//! simulator, in recorded histories, and by the [searches](super::searches).

use serde_json::Value;
use tempfile::TempDir;

use super::{
    Run, check_again, decided, detects, has_namespaces, is_installed, is_nightly, record, survives, test_dir,
    test_dir_with_step,
};

/// A schedule step that isolates the leader for long enough that a new leader is elected and accepts writes.
const ISOLATE_LEADER: &str =
    "after = 100\nevery = '6s'\nlasting = '4s'\nfault = 'partition'\nshape = 'isolate-leader'";
const KILL_ALL: &str = "after = 100\nevery = '4s'\nlasting = '200ms'\nfault = 'kill'\nnodes = 'all'";

/// Runs until the first violation.
fn search(dir: &TempDir, flags: &str) -> Run {
    decided(dir, &format!("--fail-fast --time-limit 40 --seed 1 {flags}"))
}

/// Asserts that a run with this fault is invalid, and that checking its directory agrees. `--bug` must be the
/// last flag.
#[track_caller]
fn detected(step: &str, flags: &str) -> Run {
    let dir = test_dir_with_step(step);
    let run = search(&dir, &format!("--schedule schedule.toml {flags}"));
    run.assert_verdict("invalid");
    assert_eq!(run.report["checks"][0]["verdict"], "invalid", "the history shows it: {run}");
    check_again(&dir, 1);

    // In nightly CI, confirm that the bug is the cause: a short run without `--bug` must be valid.
    if is_nightly()
        && let Some((flags, _)) = flags.split_once(" --bug ")
    {
        let control = format!("--schedule schedule.toml --time-limit 8 {flags}");
        survives(&test_dir_with_step(step), &control, &[run.faults()[0]["fault"].as_str().unwrap()]);
    }
    run
}

#[test]
fn stale_read_of_a_deposed_leader_is_detected() {
    let run = detected(ISOLATE_LEADER, "--concurrency 96 --rate 400 --bug skip-read-quorum");

    // The bug causes stale reads, and loses no writes. Accept `missed write` too: on a busy machine, the
    // write may be overwritten before any read proves that it survived.
    let anomaly = run.report["diagnosis"]["anomaly"].as_str();
    assert!(matches!(anomaly, Some("stale read" | "missed write")), "{run}");
    assert_eq!(run.report["writes"]["lost"], Value::Null, "{run}");

    let witness = &run.report["checks"][0]["witness"];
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
#[ignore = "night: real run"]
fn missing_sync_is_detected_on_a_lossy_disk() {
    let run = detected(KILL_ALL, "--nodes 1 --disk lossy --rate 200 --bug skip-sync");
    assert_eq!(run.report["diagnosis"]["anomaly"], "lost write", "{run}");
}

#[test]
#[ignore = "night: real run"]
fn lost_write_of_the_cache_is_detected() {
    detected(ISOLATE_LEADER, "--system cache --concurrency 24 --rate 400 --bug answer-writes-at-once");
}

/// Needs no fault schedule, because the events workload always ends by killing all nodes and reading again.
#[test]
fn lost_event_is_detected() {
    let dir = test_dir(&[]);
    let lossy = "--system event-store --nodes 1 --disk lossy --rate 200 --time-limit 2";
    let run = detects(&dir, &format!("{lossy} --bug skip-sync"));
    assert_eq!(run.report["checks"][0]["verdict"], "invalid", "the history shows it: {run}");
    assert_eq!(record(&dir, "run.json")["disk"], "lossy");
    assert!(run.report["notes"].to_string().contains("unsynced bytes lost in kills"), "{run}");
}

#[test]
#[ignore = "night: real run"]
fn stale_read_is_detected_in_a_private_network() {
    if has_namespaces() {
        detected(ISOLATE_LEADER, "--network private --concurrency 96 --rate 400 --bug skip-read-quorum");
    }
}

#[test]
#[ignore = "night: real run"]
fn lost_write_is_detected_through_a_client_program() {
    if is_installed("python3") {
        detected(KILL_ALL, "--system examples/own-system/system.toml --set save-every=3600 --rate 200");
    }
}

/// The history doesn't show diverged replicas, so the run can't stop early with `--fail-fast`. No fault is
/// needed, because one script execution triggers the bug.
#[test]
fn copies_with_different_data_are_detected() {
    let flags = "--system cache --workload cache-transactions --time-limit 3 --rate 100 --bug repeat-script";
    let run = detects(&test_dir(&[]), flags);
    assert!(run.reason().contains("hold different data"), "{run}");
}

/// PostgreSQL's read committed level isn't serializable, so concurrent transactions cause an anomaly without
/// any fault.
#[test]
fn anomaly_of_a_weak_isolation_level_is_detected() {
    let run = search(&test_dir(&[]), "--system postgres --isolation read-committed --expect serializable");
    if run.is_skipped() {
        return;
    }
    run.assert_verdict("invalid");
    assert!(run.report["checks"][0]["remarks"].to_string().contains("anomalies: "), "{run}");
    let sent = run.report["sent"].to_string();
    assert!(sent.contains("SELECT value FROM ") || sent.contains("ON CONFLICT"), "{sent}");
}
