//! End-to-end tests with servers that recover from a fault slowly, partly, or only after a restart. The
//! `runner` crate tests the same recovery rules on recorded outcomes.

use std::fs;

use tempfile::TempDir;

use super::{Run, has_fuse, run, test_dir};

const SERVER: &str = include_str!("recovery_server.py");

/// Creates a directory with a one-fault schedule and the test server. `quirk` selects how the server
/// misbehaves.
fn server(quirk: &str, fault: &str) -> TempDir {
    let system = format!(
        r#"
protocol = "http"
nodes = 1
start = ["python3", "server.py", "{{host}}", "{{port}}", "{{data}}", "{quirk}"]
defaults = {{ rate = 50, concurrency = 2 }}
op.add = {{ request = "POST /add", weight = 20, fail = [409] }}
op.export = {{ request = "POST /export", weight = 1 }}
invariant = [{{ name = "holds", command = ["echo", '{{"verdict":"valid"}}'] }}]
"#
    );
    let schedule = format!("[[step]]\nafter = 100\nlasting = '300ms'\nfault = '{fault}'\nnodes = 'all'\n");
    test_dir(&[("system.toml", &system), ("server.py", SERVER), ("schedule.toml", &schedule)])
}

fn run_with(directory: &TempDir, flags: &str) -> Run {
    run(directory, &format!("--system system.toml --schedule schedule.toml --time-limit 5 --seed 1 {flags}"))
}

fn notes(run: &Run) -> String {
    run.report["notes"].to_string()
}

#[test]
#[ignore = "night: real run"]
fn slow_recovery_gets_the_whole_timeout() {
    run_with(&server("slow-recovery", "kill"), "").assert_verdict("valid");
}

#[test]
#[ignore = "night: real run"]
fn rare_op_that_stays_broken_is_unknown() {
    let run = run_with(&server("broken-export", "kill"), "");
    run.assert_verdict("unknown");
    assert!(run.reason().starts_with("no `export` succeeded after the last fault"), "{run}");
    assert!(run.reason().contains("clients waited 30 s; raise --start-timeout"), "{run}");
}

#[test]
#[ignore = "night: real run"]
fn op_that_is_always_rejected_after_a_kill_is_unknown() {
    let run = run_with(&server("stale-lock", "kill"), "");
    run.assert_verdict("unknown");
    assert!(run.reason().contains("it worked until a fault, and was then rejected"), "{run}");
}

#[test]
#[ignore = "night: real run"]
fn bit_flip_that_is_detected_late_counts() {
    if !has_fuse() {
        return;
    }
    let directory = server("late-check", "bit-flip");
    let run = run_with(&directory, "");
    run.assert_verdict("valid");
    assert!(run.faults()[0]["because"].to_string().contains("the node detected it"), "{run}");
    let log = fs::read_to_string(directory.path().join("latest/nodes.log")).unwrap();
    assert!(log.contains("the harness restarts it"), "{log}");
}

#[test]
#[ignore = "night: real run"]
fn server_that_stays_read_only_after_a_full_disk_is_restarted() {
    if has_fuse() {
        let run = run_with(&server("none", "full-disk"), "");
        run.assert_verdict("valid");
        assert!(notes(&run).contains("the harness restarted n1"), "{run}");
    }
}

#[test]
#[ignore = "night: real run"]
fn unsynced_startup_file_is_named_and_lost_on_request() {
    if !has_fuse() {
        return;
    }
    let directory = server("unsynced-id", "power");
    let spared = run_with(&directory, "");
    spared.assert_verdict("valid");
    assert!(notes(&spared).contains("never synced (`id` on n1)"), "{spared}");

    let lost = run_with(&directory, "--lose-startup-writes");
    lost.assert_verdict("invalid");
    assert!(lost.reason().contains("does not start after a power failure"), "{lost}");
}
