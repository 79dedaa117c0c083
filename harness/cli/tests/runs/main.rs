//! Complete runs with the program as it ships: real nodes, real faults, a verdict.
#![expect(clippy::unwrap_used, reason = "a test may stop where it stands")]

use std::fs;
use std::path::Path;
use std::process::{Command, Output, Stdio};

use serde_json::Value;

mod bench_cache;
mod cache_transactions;
mod cleanup;
mod disks;
mod etcd;
mod links;
mod manual;
mod other_systems;
mod private_network;
mod raft_node;
mod sql;

const EXAMPLES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/examples");

/// `harness run --json` with these arguments, and a folder for its files.
fn run_in(out: &Path, arguments: &[&str]) -> Command {
    let mut harness = Command::new(env!("CARGO_BIN_EXE_harness"));
    harness.args(["run", "--json", "--out"]).arg(out).args(arguments).stdin(Stdio::null());
    harness
}

/// The exit code, the report, and what was printed on standard error.
fn run(out: &Path, arguments: &[&str]) -> (Option<i32>, Value, String) {
    let Output { status, stdout, stderr } = run_in(out, arguments).output().unwrap();
    let said = String::from_utf8_lossy(&stderr).into_owned();
    (status.code(), serde_json::from_slice(&stdout).unwrap_or_default(), said)
}

/// What the history of the latest run has as evidence for the faults with this name, such as `heal-kill`.
fn evidence(out: &Path, f: &str) -> Vec<Value> {
    let history = fs::read_to_string(out.join("latest/history.jsonl")).unwrap();
    let lines = history.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
    let halves = lines.filter(|line| line["f"] == f && line["value"]["evidence"].is_object());
    halves.map(|line| line["value"]["evidence"].clone()).collect()
}

/// Whether the machine allows a private network. Another program finds that out, so that a bug skips no test.
#[expect(clippy::print_stdout, reason = "a test that is skipped says why")]
fn has_namespaces() -> bool {
    let tried = Command::new("unshare")
        .args("--map-root-user --net --pid --fork --mount-proc true".split(' '))
        .status();
    let has = tried.is_ok_and(|status| status.success());
    if !has {
        println!("skipped: this machine allows no user namespaces");
    }
    has
}

/// Whether a program is installed. If not, the test is skipped with a message.
#[expect(clippy::print_stdout, reason = "a test that is skipped says why")]
fn is_installed(program: &str) -> bool {
    let asked = Command::new(program).arg("--version").stdout(Stdio::null()).status();
    let installed = asked.is_ok_and(|status| status.success());
    if !installed {
        println!("skipped: {program} is not installed");
    }
    installed
}
