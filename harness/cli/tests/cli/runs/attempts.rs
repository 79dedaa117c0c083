//! Runs that must reach a verdict. One that has shown too little is repeated twice, and then its test fails.

use std::collections::BTreeSet;
use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::thread;

use serde_json::json;
use tempfile::TempDir;

use super::processes::{await_clients, listeners};
use super::{Run, command, folder_with_step, run};

const REPETITIONS: usize = 2;

/// Asserts that the system is valid under faults, and that the faults with these names have taken effect.
#[track_caller]
pub(super) fn survives(folder: &TempDir, flags: &str, faults: &[&str]) -> Run {
    assert_survives(&mut command(folder.path(), &format!("--strict {flags}")), faults)
}

/// The same for any command that prints the JSON of a run.
#[track_caller]
pub(super) fn assert_survives(command: &mut Command, faults: &[&str]) -> Run {
    assert_survives_until(command, faults, || true)
}

/// The same for a test that needs more evidence than the effect of each fault, and must assert it afterwards.
#[track_caller]
pub(super) fn assert_survives_until(
    command: &mut Command,
    faults: &[&str],
    has_evidence: impl Fn() -> bool,
) -> Run {
    assert!(!faults.is_empty(), "a run without faults survives nothing: use `decided`");
    let run = repeat_until(command, |run| {
        run.assert_harmless();
        !run.is_unknown() && run.lacks_effects(faults).is_empty() && has_evidence()
    });
    run.assert_verdict("valid");
    assert_eq!(run.lacks_effects(faults), [""; 0], "these faults had no effect: {run}");
    run
}

/// Carries out a run, and repeats it while it is unknown.
pub(super) fn decided(folder: &TempDir, flags: &str) -> Run {
    decide(&mut command(folder.path(), flags))
}

/// The same for any command, also one that prints text. A crash or a finding is no reason for another
/// attempt.
pub(super) fn decide(command: &mut Command) -> Run {
    repeat_until(command, |run| !run.is_unknown() || run.has_trouble())
}

/// Asserts that a short run is invalid. One that has missed the violation, for lack of ops, is repeated.
#[track_caller]
pub(super) fn detects(folder: &TempDir, flags: &str) -> Run {
    let has_missed = |run: &Run| matches!(run.code, Some(0 | 2)) && !run.has_trouble();
    let run = repeat_until(&mut command(folder.path(), flags), |run| !has_missed(run));
    run.assert_verdict("invalid");
    run
}

/// Returns the first attempt that shows enough, or the last one. Each finds the folder as the test has
/// prepared it.
#[expect(clippy::print_stdout, reason = "the output of the gate shows which runs needed luck")]
pub(super) fn repeat_until(command: &mut Command, shows_enough: impl Fn(&Run) -> bool) -> Run {
    let folder = command.get_current_dir().expect("a run has its own folder").to_owned();
    let prepared = entries(&folder);
    let mut run = attempt(command, &folder);
    for _ in 0..REPETITIONS {
        if shows_enough(&run) {
            break;
        }
        println!("repeated after: {}", run.reason());
        for path in entries(&folder).difference(&prepared) {
            fs::remove_file(path).or_else(|_| fs::remove_dir_all(path)).unwrap();
        }
        // Load decides how many repetitions there are, so the budget does not count them.
        run = attempt(command.env_remove("HARNESS_RUN_LOG"), &folder);
    }
    run
}

/// Carries out a run, and asserts that it opens no port beyond loopback.
fn attempt(command: &mut Command, folder: &Path) -> Run {
    let harness = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let pid = harness.id();
    thread::scope(|scope| {
        let observer = scope.spawn(|| await_clients(pid, folder).then(|| listeners(pid)));
        let mut run = Run::from(harness.wait_with_output().unwrap());
        run.load_report(folder);
        for address in observer.join().unwrap().unwrap_or_default() {
            let is_local = address.parse().is_ok_and(|address: SocketAddr| address.ip().is_loopback());
            assert!(is_local, "the run listens at {address}: {run}");
        }
        run
    })
}

fn entries(folder: &Path) -> BTreeSet<PathBuf> {
    fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()).collect()
}

#[test]
fn run_whose_fault_never_comes_is_unknown() {
    let folder = folder_with_step("after = 100000000\nlasting = '1s'\nfault = 'kill'\nnodes = ['n1']");
    let run = run(&folder, "--nodes 1 --schedule schedule.toml --time-limit 1 --rate 200");
    run.assert_verdict("unknown");
    assert!(run.reason().contains("none had an effect"), "{run}");
    assert_eq!(run.report["untested"][0]["fault"], "kill", "{run}");
    assert_eq!(
        run.report["skipped"],
        json!(["kill n1 after 100000000 ops: not injected, the run had ended"])
    );
}

/// A command that prints the next of these reports at each call: a verdict, and whether a kill took effect.
fn reporter(folder: &TempDir, reports: &[(&str, bool)]) -> Command {
    let line = |(verdict, took_effect): &(&str, bool)| {
        let faults = json!([{ "fault": "kill", "took_effect": took_effect }]);
        json!({ "verdict": verdict, "faults": faults, "failings": { "ended": [], "stuck": [] } }).to_string()
    };
    fs::write(folder.path().join("reports"), reports.iter().map(line).collect::<Vec<_>>().join("\n"))
        .unwrap();
    let script = "report=$(head -n 1 reports); sed -i 1d reports; echo \"$report\"
        case $report in *unknown*) exit 2;; *invalid*) exit 1;; esac";
    let mut shell = Command::new("sh");
    shell.args(["-c", script]).current_dir(folder);
    shell
}

#[test]
fn only_a_valid_run_with_effects_survives() {
    let is_accepted = |reports: &[(&str, bool)], faults: &[&str]| {
        let folder = tempfile::tempdir().unwrap();
        let check = || drop(assert_survives(&mut reporter(&folder, reports), faults));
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
