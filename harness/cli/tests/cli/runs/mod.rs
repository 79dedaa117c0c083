//! Complete runs: real nodes, real faults, a verdict.
//!
//! CI has one real run for each protocol, fault mechanism and kind of detection, and `.ci/budget.toml` limits
//! their number. The others are marked `#[ignore]`, and `.ci/nightly` runs them. Tests of secrets, false
//! fixes, cleanup and the safety of the user's data always belong in regular CI.
//!
//! A correct system must be *valid*, and its faults must have taken effect: see [`survives`]. On a busy
//! machine, a fault may not affect any client, so an inconclusive run is retried up to twice.

use std::path::Path;
use std::process::{Command, Stdio};
use std::{env, fs};

use serde_json::Value;
use tempfile::TempDir;

use self::attempts::{assert_survives, decide, decided, detects, survives};
use self::machine::{has_fuse, has_namespaces, has_postgres, is_installed};
use self::outcome::Run;

mod applications;
mod attempts;
mod bench_cache;
mod brokers;
mod cache;
mod cleanup;
mod command_ops;
mod conformance;
mod containers;
mod course;
mod coverage;
mod custom_faults;
mod detections;
mod disks;
mod etcd;
mod file_system;
mod findings;
mod footprint;
mod full_disk;
mod leftovers;
mod links;
pub(crate) mod machine;
mod maelstrom;
mod manual;
mod open_files;
mod orders;
mod orders_in_containers;
mod other_systems;
mod outcome;
mod power;
mod private_network;
mod processes;
mod quoted_commands;
mod raft_node;
mod recheck;
mod recovery;
mod requests;
mod roles;
mod running;
mod search;
mod searches;
mod secrets;
mod setup;
mod sql;
mod sql_deployments;
mod system_files;
mod upgrade;
mod virtual_clusters;
mod virtual_faults;
mod virtual_time;

const EXAMPLES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/examples");

/// True under `.ci/nightly`, where tests try more cases and may make timing-dependent assertions.
fn is_nightly() -> bool {
    env::var_os("HARNESS_NIGHT").is_some()
}

/// True under `.ci/nightly --long`, which has time for wide seed sweeps.
fn is_long_nightly() -> bool {
    env::var_os("HARNESS_NIGHT").is_some_and(|value| value == "long")
}

/// Returns a `harness run --json` command with these space-separated flags. `dir` is both its working
/// directory and its output directory.
fn command(dir: &Path, flags: &str) -> Command {
    let mut harness = Command::new(env!("CARGO_BIN_EXE_harness"));
    harness.args(["run", "--json", "--out", "."]).args(flags.split_whitespace());
    harness.current_dir(dir).env("PATH", &*machine::PYTHON_PATH).stdin(Stdio::null());
    harness
}

/// Creates a working directory with these files, and an `examples` link to the manual's examples.
fn test_dir(files: &[(&str, &str)]) -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    std::os::unix::fs::symlink(EXAMPLES, dir.path().join("examples")).unwrap();
    for (name, content) in files {
        fs::write(dir.path().join(name), content).unwrap();
    }
    dir
}

/// Creates a working directory with a one-step `schedule.toml`.
fn test_dir_with_step(step: &str) -> TempDir {
    test_dir(&[("schedule.toml", &format!("[[step]]\n{step}\n"))])
}

/// Executes a run without retrying.
fn run(dir: &TempDir, flags: &str) -> Run {
    Run::from_command(&mut command(dir.path(), flags))
}

/// Reads a JSON file, such as `run.json`, from the latest run in this directory.
fn record(dir: &TempDir, name: &str) -> Value {
    serde_json::from_slice(&fs::read(dir.path().join("latest").join(name)).unwrap()).unwrap()
}

/// Returns the evidence in the latest run's history for faults with this name, such as `heal-kill`.
fn evidence(dir: &TempDir, f: &str) -> Vec<Value> {
    let history = fs::read_to_string(dir.path().join("latest/history.jsonl")).unwrap();
    let lines = history.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
    let halves = lines.filter(|line| line["f"] == f && line["value"]["evidence"].is_object());
    halves.map(|line| line["value"]["evidence"].clone()).collect()
}

/// Runs `harness check` on the latest run directory, asserts its exit code, and returns its output.
#[track_caller]
fn check_again(dir: &TempDir, code: i32) -> String {
    let mut harness = Command::new(env!("CARGO_BIN_EXE_harness"));
    let output = harness.arg("check").arg(dir.path().join("latest")).output().unwrap();
    let printed = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert_eq!(output.status.code(), Some(code), "{printed}");
    printed
}
