//! Helpers for runs that must reach a verdict. An inconclusive run is retried up to twice before its test
//! fails.

use std::collections::BTreeSet;
use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::thread;

use serde_json::json;
use tempfile::TempDir;

use super::processes::{await_clients, listeners};
use super::{Run, command, run, test_dir_with_step};

const MAX_RETRIES: usize = 2;

/// Asserts that the system is valid under faults, and that the faults with these names have taken effect.
#[track_caller]
pub(super) fn survives(dir: &TempDir, flags: &str, faults: &[&str]) -> Run {
    assert_survives(&mut command(dir.path(), &format!("--strict {flags}")), faults)
}

/// Like [`survives`], for any command that prints a run's JSON report.
#[track_caller]
pub(super) fn assert_survives(command: &mut Command, faults: &[&str]) -> Run {
    assert_survives_until(command, faults, || true)
}

/// Like [`assert_survives`], but also retries while `has_evidence` returns false. The retries can run out, so
/// the caller must still assert that condition afterwards.
#[track_caller]
pub(super) fn assert_survives_until(
    command: &mut Command,
    faults: &[&str],
    has_evidence: impl Fn() -> bool,
) -> Run {
    assert!(!faults.is_empty(), "a run without faults survives nothing: use `decided`");
    let run = repeat_until(command, |run| {
        run.assert_harmless();
        !run.is_unknown() && run.ineffective_faults(faults).is_empty() && has_evidence()
    });
    run.assert_verdict("valid");
    assert_eq!(run.ineffective_faults(faults), [""; 0], "these faults had no effect: {run}");
    run
}

/// Executes a run, and retries up to twice if its verdict is unknown.
pub(super) fn decided(dir: &TempDir, flags: &str) -> Run {
    decide(&mut command(dir.path(), flags))
}

/// Like [`decided`], for any command. It doesn't retry if a node crashed, or if the online and final checks
/// disagree.
pub(super) fn decide(command: &mut Command) -> Run {
    repeat_until(command, |run| !run.is_unknown() || run.has_crash_or_mismatch())
}

/// Asserts that a short run is invalid. Retries if the run misses the violation, since it may have executed
/// too few ops.
#[track_caller]
pub(super) fn detects(dir: &TempDir, flags: &str) -> Run {
    let has_missed = |run: &Run| matches!(run.code, Some(0 | 2)) && !run.has_crash_or_mismatch();
    let run = repeat_until(&mut command(dir.path(), flags), |run| !has_missed(run));
    run.assert_verdict("invalid");
    run
}

/// Retries a command until `shows_enough` accepts its run or the retries run out, and returns the last run.
/// New entries in the working directory are deleted before each retry.
#[expect(clippy::print_stdout, reason = "the CI log must show which runs were retried")]
pub(super) fn repeat_until(command: &mut Command, shows_enough: impl Fn(&Run) -> bool) -> Run {
    let dir = command.get_current_dir().expect("the command has a working directory").to_owned();
    let prepared = entries(&dir);
    let mut run = attempt(command, &dir);
    for _ in 0..MAX_RETRIES {
        if shows_enough(&run) {
            break;
        }
        println!("repeated after: {}", run.reason());
        for path in entries(&dir).difference(&prepared) {
            fs::remove_file(path).or_else(|_| fs::remove_dir_all(path)).unwrap();
        }
        // Keep retries out of the log that `.ci/budget` uses to count runs, because their number depends on
        // machine load.
        run = attempt(command.env_remove("HARNESS_RUN_LOG"), &dir);
    }
    run
}

/// Executes a run, and asserts that it listens only on loopback addresses.
fn attempt(command: &mut Command, dir: &Path) -> Run {
    let harness = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let pid = harness.id();
    thread::scope(|scope| {
        let observer = scope.spawn(|| await_clients(pid, dir).then(|| listeners(pid)));
        let mut run = Run::from(harness.wait_with_output().unwrap());
        run.load_report(dir);
        for address in observer.join().unwrap().unwrap_or_default() {
            let is_local = address.parse().is_ok_and(|address: SocketAddr| address.ip().is_loopback());
            assert!(is_local, "the run listens at {address}: {run}");
        }
        run
    })
}

fn entries(dir: &Path) -> BTreeSet<PathBuf> {
    fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()).collect()
}

#[test]
fn run_whose_fault_never_comes_is_unknown() {
    let dir = test_dir_with_step("after = 100000000\nlasting = '1s'\nfault = 'kill'\nnodes = ['n1']");
    let run = run(&dir, "--nodes 1 --schedule schedule.toml --time-limit 1 --rate 200");
    run.assert_verdict("unknown");
    assert!(run.reason().contains("none had an effect"), "{run}");
    assert_eq!(run.report["untested"][0]["fault"], "kill", "{run}");
    assert_eq!(
        run.report["skipped"],
        json!(["kill n1 after 100000000 ops: not injected, the run had ended"])
    );
}

/// Returns a fake harness command that prints the next of `reports` each time it runs. Each tuple is a
/// verdict, and whether a kill took effect.
fn reporter(dir: &TempDir, reports: &[(&str, bool)]) -> Command {
    let line = |(verdict, took_effect): &(&str, bool)| {
        let faults = json!([{ "fault": "kill", "took_effect": took_effect }]);
        json!({ "verdict": verdict, "faults": faults, "failings": { "ended": [], "stuck": [] } }).to_string()
    };
    fs::write(dir.path().join("reports"), reports.iter().map(line).collect::<Vec<_>>().join("\n")).unwrap();
    let script = "report=$(head -n 1 reports); sed -i 1d reports; echo \"$report\"
        case $report in *unknown*) exit 2;; *invalid*) exit 1;; esac";
    let mut shell = Command::new("sh");
    shell.args(["-c", script]).current_dir(dir);
    shell
}

#[test]
fn only_a_valid_run_with_effects_survives() {
    let is_accepted = |reports: &[(&str, bool)], faults: &[&str]| {
        let dir = tempfile::tempdir().unwrap();
        let check = || drop(assert_survives(&mut reporter(&dir, reports), faults));
        thread::scope(|scope| scope.spawn(check).join().is_ok())
    };
    let [good, idle, unknown] = [("valid", true), ("valid", false), ("unknown", true)];
    assert!(is_accepted(&[unknown, idle, good], &["kill"]));
    assert!(!is_accepted(&[unknown, unknown, unknown, good], &["kill"]));
    assert!(!is_accepted(&[idle, idle, idle, good], &["kill"]));
    assert!(!is_accepted(&[("invalid", true), good], &["kill"]));
    assert!(!is_accepted(&[good, good, good], &["kill", "kill"]));
    assert!(!is_accepted(&[good, good, good], &["pause"]));
}
