//! The real runs of `cargo smoke`: a correct cluster is *valid*, and a node that loses writes is *invalid*.
//!
//! Unlike the other tests of the program, these work with the first `cargo harness` build. They need no
//! third-party software, user namespaces or FUSE.

use std::fs;
use std::process::Command;

use serde_json::{Value, json};

/// A schedule that kills all nodes after 30 invocations. With three clients and a long op timeout, most of
/// those operations have completed by then, even on a slow machine.
const SCHEDULE: &str = "
[[step]]
after = 30
lasting = '200ms'
fault = 'kill'
nodes = 'all'
";

/// Kills all nodes once, on disks that lose unsynced data. Returns the exit code and the report.
///
/// On a busy machine, a short run can end before it has tested anything. In that case, it is retried once
/// with a longer time limit.
fn run(flags: &str) -> (Option<i32>, Value) {
    let (code, report) = run_for("6", flags);
    let doubts = report["doubts"].as_array().map_or(&[][..], Vec::as_slice);
    let tested_too_little = !doubts.is_empty() && doubts.iter().all(|doubt| doubt["kind"] == "inconclusive");
    if code == Some(2) && tested_too_little && report["findings"] == json!([]) {
        return run_for("60", flags);
    }
    (code, report)
}

fn run_for(seconds: &str, flags: &str) -> (Option<i32>, Value) {
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("schedule.toml"), SCHEDULE).unwrap();
    let output = Command::new(env!("CARGO_BIN_EXE_harness"))
        .args("run --json --out . --schedule schedule.toml --disk lossy --rate 100".split(' '))
        .args(["--concurrency", "3", "--op-timeout", "60", "--time-limit", seconds])
        .args(flags.split(' '))
        .current_dir(&directory)
        .output()
        .unwrap();
    let report = serde_json::from_slice(&output.stdout)
        .unwrap_or_else(|_| panic!("the run printed no report: {}", String::from_utf8_lossy(&output.stderr)));
    (output.status.code(), report)
}

#[test]
fn correct_cluster_survives_a_crash() {
    let (code, report) = run("--workload register --nodes 3 --strict");

    assert_eq!(code, Some(0), "{report:#}");
    assert_eq!(report["faults"][0]["took_effect"], true, "{report:#}");
}

#[test]
fn node_that_does_not_sync_loses_writes() {
    // No later operation on a set can overwrite a lost element, so the final read always shows the loss.
    let (code, report) = run("--workload set --nodes 1 --bug skip-sync");

    assert_eq!(code, Some(1), "{report:#}");
    assert_eq!(report["diagnosis"]["anomaly"], "lost write", "{report:#}");
}
