//! Tests that no process outlives a harness that is interrupted or killed, and that the partial history can
//! still be checked.

use std::fs;
use std::io::{BufRead as _, BufReader, Read as _};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStderr, Command, Stdio};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use tempfile::TempDir;

use super::is_installed;
use super::processes::{becomes_true, children, listeners, runs};

fn is_node(pid: u32) -> bool {
    fs::read(format!("/proc/{pid}/cmdline")).is_ok_and(|words| words.starts_with(b"raft-node"))
}

fn signal(pid: u32, signal: Signal) {
    kill(Pid::from_raw(i32::try_from(pid).unwrap()), signal).unwrap();
}

/// A run in progress.
struct Run {
    harness: Child,
    /// The PIDs of the harness's children: first the nodes, then the cleanup helpers.
    nodes: Vec<u32>,
    stderr: Option<BufReader<ChildStderr>>,
    out: TempDir,
}

impl Run {
    /// Starts a long run and waits until its clients are active. The test must stop the run.
    fn begin() -> Run {
        let mut run = Run::begin_with(&["--time-limit", "30"]);
        let history = run.history();
        let busy = || fs::read_to_string(&history).is_ok_and(|history| history.lines().count() > 50);
        assert!(becomes_true(busy), "clients work");
        let (nodes, others): (Vec<u32>, Vec<u32>) =
            children(run.harness.id()).into_iter().partition(|child| is_node(*child));
        assert_eq!((nodes.len(), others.len()), (3, 2), "expected three nodes and two cleanup helpers");
        run.nodes = nodes.into_iter().chain(others).collect();
        assert!(run.nodes.iter().all(|node| runs(*node)));
        run
    }

    fn begin_with(arguments: &[&str]) -> Run {
        let out = tempfile::tempdir().unwrap();
        let mut harness = Command::new(env!("CARGO_BIN_EXE_harness"))
            .args(["run", "--rate", "100", "--out"])
            .arg(out.path())
            .args(arguments)
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        let stderr = harness.stderr.take().map(BufReader::new);
        Run { harness, nodes: Vec::new(), stderr, out }
    }

    fn history(&self) -> PathBuf {
        self.out.path().join("latest/history.jsonl")
    }

    /// Waits until the harness announces this phase.
    fn await_phase(&mut self, phase: &str) {
        let mut lines = self.stderr.as_mut().unwrap().lines().map_while(Result::ok);
        assert!(lines.any(|line| line == phase), "the run never reached the phase {phase}");
    }

    /// Waits for the harness to exit, and returns its exit code and output.
    fn end(&mut self) -> (Option<i32>, String) {
        let mut printed = String::new();
        self.harness.stdout.take().unwrap().read_to_string(&mut printed).unwrap();
        (self.harness.wait().unwrap().code(), printed)
    }

    fn node_runs(&self) -> bool {
        self.nodes.iter().any(|node| runs(*node))
    }
}

/// Kills the harness, so that a failing test leaves no processes behind.
impl Drop for Run {
    fn drop(&mut self) {
        let _ = self.harness.kill().and_then(|()| self.harness.wait());
    }
}

#[test]
fn killed_harness_leaves_no_nodes_and_a_valid_history() {
    let mut run = Run::begin();
    // Verify that `listeners` finds ports. Other tests assert that all listeners are local, which an empty
    // list would satisfy.
    assert!(!is_installed("ss") || listeners(run.harness.id()).len() >= 6, "each node has two ports");
    signal(run.harness.id(), Signal::SIGKILL);
    assert_eq!(run.end().0, None);
    assert!(becomes_true(|| !run.node_runs()), "a node outlived its harness");
    let check = Command::new(env!("CARGO_BIN_EXE_harness")).arg("check").arg(run.history()).output().unwrap();
    assert_eq!(check.status.code(), Some(0), "{}", String::from_utf8_lossy(&check.stdout));
}

#[test]
fn interrupted_harness_cleans_up_and_prints_a_verdict() {
    let mut run = Run::begin();
    signal(run.harness.id(), Signal::SIGINT);
    let (code, printed) = run.end();
    assert_eq!(code, Some(2), "{printed}");
    assert!(printed.contains("interrupted") && printed.ends_with("verdict: unknown\n"), "{printed}");
    assert!(!run.node_runs(), "a node outlived its harness");

    let dir = run.out.path().join("latest");
    assert!(dir.join("results.json").exists());
    for node in ["n1", "n2", "n3"] {
        assert!(dir.join("nodes").join(node).join("data").exists(), "it is not known to be valid");
    }
    assert_eq!(temporary_files(run.out.path()), [""; 0]);
    assert_eq!(temporary_files(&dir), [""; 0]);
}

#[test]
#[ignore = "night: real run"]
fn second_interrupt_does_not_wait_for_a_hanging_node() {
    let mut run = Run::begin();
    signal(run.nodes[0], Signal::SIGSTOP);
    signal(run.harness.id(), Signal::SIGINT);
    run.await_phase("stopping");
    signal(run.harness.id(), Signal::SIGINT);
    let (code, printed) = run.end();
    assert_eq!(code, Some(255));
    assert!(!printed.contains("verdict"), "{printed}");
    assert!(becomes_true(|| !run.node_runs()), "a node outlived its harness");
}

#[test]
#[ignore = "night: real run"]
fn run_continues_after_standard_error_was_closed() {
    let mut run = Run::begin_with(&["--time-limit", "2"]);
    drop(run.stderr.take());
    let (code, printed) = run.end();
    assert_eq!(code, Some(0), "{printed}");
    assert!(printed.ends_with("verdict: valid\n"), "{printed}");
}

/// Returns the names of the harness's temporary files in this directory.
fn temporary_files(dir: &Path) -> Vec<String> {
    let names = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().file_name());
    let names = names.map(|name| name.to_string_lossy().into_owned());
    names.filter(|name| name.starts_with("latest.") || name.contains(".new")).collect()
}
