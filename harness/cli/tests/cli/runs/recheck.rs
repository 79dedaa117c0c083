//! Tests that `recheck` and `search --known` work with a saved bug report.
//!
//! The runs use virtual time, and the server loses all its data in every kill, so no result depends on luck.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

use tempfile::TempDir;

use super::virtual_clusters::is_skipped;
use super::{Run, is_installed, test_dir};
use crate::commands::json_keys::assert_keys;

const SYSTEM: &str = r#"
protocol = "redis"
nodes = 1
templates = ["server.conf"]
start = ["redis-server", "{config}/server.conf", "--bind", "{host}", "--port", "{port}", "--dir", "{data}"]
prepare = ["grep", "-qx", "masterauth swordfish7", "{config}/server.conf"]
defaults = { workload = "set", concurrency = 2, rate = 20 }
"#;

const CONFIG: &str = "protected-mode no\nhz 1\nmasterauth swordfish7\n";

const SCHEDULE: &str = "[[step]]\nat = '500ms'\nlasting = '200ms'\nfault = 'kill'\nnodes = 'all'\n";
const RUN: &str =
    "run --system system.toml --virtual-time --schedule schedule.toml --time-limit 1.5 --seed 1";
const FIX: &str = "--set appendonly=yes";

/// Creates a project whose server loses writes when it is killed, and saves the bug report in `known/lost`.
/// Returns `None` if this machine can't run the test.
fn project() -> Option<TempDir> {
    if is_skipped() || !is_installed("redis-server") {
        return None;
    }
    let project = test_dir(&[("system.toml", SYSTEM), ("server.conf", CONFIG), ("schedule.toml", SCHEDULE)]);
    Run::from_command(&mut harness(project.path(), RUN)).assert_verdict("invalid");
    // Give the reducer too little time to try any smaller case, so that the saved case doesn't depend on the
    // machine's speed.
    Run::from_command(&mut harness(project.path(), "reduce histories/runs/latest --for 1ms --threads 1"))
        .assert_verdict("invalid");
    // `recheck` must use the project's `system.toml`. The run directory has a copy, but that copy can't start
    // a node.
    Run::from_command(&mut harness(project.path(), "recheck latest")).assert_verdict("invalid");
    fs::create_dir(project.path().join("known")).unwrap();
    let report = project.path().join("histories/runs/latest/reduced");
    fs::rename(report, project.path().join("known/lost")).unwrap();
    Some(project)
}

fn harness(directory: &Path, words: &str) -> Command {
    let mut harness = Command::new(env!("CARGO_BIN_EXE_harness"));
    harness.args(words.split_whitespace()).arg("--json");
    harness.current_dir(directory).stdin(Stdio::null());
    harness
}

#[track_caller]
fn assert_recheck(project: &TempDir, flags: &str, code: i32, status: &str) {
    let recheck = Run::from_command(&mut harness(project.path(), &format!("recheck known {flags}")));
    assert_eq!(recheck.report["findings"][0]["status"], status, "{recheck}");
    assert_eq!(recheck.code, Some(code), "{recheck}");
}

/// This test combines two scenarios so that they can share a bug report, which takes about ten runs to
/// create.
#[test]
fn bug_report_accepts_only_a_real_fix_and_works_without_its_secret() {
    let Some(project) = project() else { return };
    assert_only_the_real_fix_passes(&project);
    assert_report_works_without_the_project_and_its_password(project);
}

fn assert_only_the_real_fix_passes(project: &TempDir) {
    assert_recheck(project, "--set appendfsync=always", 1, "still-fails");
    assert_recheck(project, FIX, 0, "fixed");

    let replay = Run::from_command(&mut harness(
        project.path(),
        &format!("run --virtual-time --replay known/lost {FIX}"),
    ));
    assert_eq!(replay.report["virtual_time"]["is_recorded_run"], false, "{replay}");
    assert!(replay.report["recheck"].as_str().unwrap().ends_with("recheck known/lost"), "{replay}");

    // A server that rejects all writes or doesn't start loses no writes, but must not count as fixed. This
    // also shows that `recheck` reads the project's `server.conf`, since the report's copy would pass.
    for setting in ["min-replicas-to-write 1", "no-such-setting yes"] {
        fs::write(project.path().join("server.conf"), format!("{CONFIG}{setting}\n")).unwrap();
        assert_recheck(project, FIX, 2, "unknown");
    }
}

fn assert_report_works_without_the_project_and_its_password(project: TempDir) {
    let reader = tempfile::tempdir().unwrap();
    let report = reader.path().join("report");
    fs::rename(project.path().join("known/lost"), &report).unwrap();
    let local_path = project.path().to_str().unwrap().to_owned();
    drop(project);
    for file in fs::read_dir(&report).unwrap().map(|entry| entry.unwrap().path()) {
        let text = fs::read_to_string(&file).unwrap();
        assert!(!text.contains("swordfish7") && !text.contains(&local_path), "{}: {text}", file.display());
    }

    let readme = fs::read_to_string(report.join("README.md")).unwrap();
    let command = readme.lines().find_map(|line| line.strip_prefix("    harness recheck")).unwrap();
    let mut recheck = harness(&report, &format!("recheck {command}"));
    let without_secret = Run::from_command(&mut recheck);
    assert!(
        without_secret.stderr.contains("set the environment variable SECRET_MASTERAUTH"),
        "{without_secret}"
    );
    Run::from_command(recheck.env("SECRET_MASTERAUTH", "another")).assert_verdict("invalid");
}

#[test]
#[ignore = "night: a recheck makes many runs"]
fn power_failure_needs_a_measured_rate_and_data_on_the_faulty_disk() {
    if is_skipped() || !is_installed("redis-server") {
        return;
    }
    let schedule = SCHEDULE.replace("kill", "power");
    let config = format!("{CONFIG}appendonly yes\nappendfsync no\n");
    let project =
        test_dir(&[("system.toml", SYSTEM), ("server.conf", &config), ("schedule.toml", &schedule)]);
    Run::from_command(&mut harness(project.path(), RUN)).assert_verdict("invalid");
    fs::rename(
        project.path().join("histories/runs/latest").canonicalize().unwrap(),
        project.path().join("known"),
    )
    .unwrap();

    let fix = "--set appendfsync=always";
    assert_recheck(&project, fix, 2, "unknown");
    assert_recheck(&project, "--measure", 1, "still-fails");
    assert_recheck(&project, fix, 0, "fixed");

    // Move the data next to `{data}`, and keep syncing a log there.
    let start = r#"start = ["sh", "-c", """
        while echo >>{data}/log; do sync {data}/log; sleep 0.1; done &
        exec redis-server {config}/server.conf --bind {host} --port {port} --dir {data}/.."""]"#;
    let moved = SYSTEM.lines().map(|line| if line.starts_with("start") { start } else { line });
    fs::write(project.path().join("system.toml"), moved.collect::<Vec<_>>().join("\n")).unwrap();
    let recheck = Run::from_command(&mut harness(project.path(), "recheck known"));
    recheck.assert_verdict("unknown");
    assert!(recheck.report["findings"][0]["reason"].as_str().unwrap().contains("control runs"), "{recheck}");
}

#[test]
#[ignore = "night: a search repeats its new findings in real time"]
fn known_finding_is_not_reduced_and_hides_none_with_other_faults() {
    const SEARCH: &str = "search --system system.toml --virtual-time --nemesis kill --interval 1,1 \
                          --time-limit 4 --seeds 0..1 --reduce-for 1ms --known known";
    let Some(project) = project() else { return };
    let search = || Run::from_command(&mut harness(project.path(), SEARCH));
    let known = search();
    known.assert_verdict("valid");
    assert_eq!(known.report["known"][0]["runs"], 1, "{known}");
    assert_keys(&known.report, "known.name known.path");
    assert!(!project.path().join("histories/runs/latest-search/finding-1").exists());

    let file = project.path().join("known/lost/finding.json");
    fs::write(&file, fs::read_to_string(&file).unwrap().replace("\"kill\"", "\"partition\"")).unwrap();
    search().assert_verdict("invalid");
}

#[test]
#[ignore = "night: the interrupt must arrive during the reducer's first run"]
fn interrupted_reduction_leaves_a_report_that_follows_its_role() {
    const APPLICATION: &str = r#"
protocol = "redis"
connect-to = "db"
defaults = { workload = "set", concurrency = 2, rate = 20 }
role.db.nodes = 1
role.db.start = ["redis-server", "--bind", "{host}", "--port", "{port}", "--dir", "{data}", "--protected-mode", "no"]
role.worker = { nodes = 1, port = false, start = ["sleep", "600"] }
"#;
    if is_skipped() || !is_installed("redis-server") {
        return;
    }
    let project = test_dir(&[("system.toml", APPLICATION), ("schedule.toml", SCHEDULE)]);
    let run = "run --system system.toml --schedule schedule.toml --time-limit 3";
    Run::from_command(&mut harness(project.path(), run)).assert_verdict("invalid");

    let latest = project.path().join("histories/runs/latest");
    let mut reduce = harness(project.path(), "reduce latest").stdout(Stdio::null()).spawn().unwrap();
    while !latest.join("reduced-runs").exists() && reduce.try_wait().unwrap().is_none() {
        std::thread::sleep(std::time::Duration::from_millis(10));
    }
    Command::new("sh").args(["-c", &format!("kill -INT {}", reduce.id())]).status().unwrap();
    reduce.wait().unwrap();
    fs::rename(latest.join("reduced"), project.path().join("known")).unwrap();
    assert_recheck(&project, "", 1, "still-fails");

    fs::write(project.path().join("system.toml"), APPLICATION.replace("db", "store")).unwrap();
    let renamed = Run::from_command(&mut harness(project.path(), "recheck known"));
    assert!(renamed.stderr.contains("no longer exists (unknown role `db`"), "{renamed}");
}
