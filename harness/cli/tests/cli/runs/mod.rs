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
mod conformance;
mod containers;
mod course;
mod coverage;
mod detections;
mod disks;
mod etcd;
mod file_system;
mod findings;
mod footprint;
mod leftovers;
mod links;
pub(crate) mod machine;
mod maelstrom;
mod manual;
mod orders;
mod orders_in_containers;
mod other_systems;
mod outcome;
mod own_faults;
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

/// Whether `.ci/nightly` runs the tests. Then they try more cases, and may assert what depends on timing.
fn is_night() -> bool {
    env::var_os("HARNESS_NIGHT").is_some()
}

/// True under `.ci/nightly --long`, which has time for wide seed sweeps.
fn is_long_night() -> bool {
    env::var_os("HARNESS_NIGHT").is_some_and(|value| value == "long")
}

/// `harness run --json` with flags that are separated by spaces. It works in `folder`, and writes its files
/// there.
fn command(folder: &Path, flags: &str) -> Command {
    let mut harness = Command::new(env!("CARGO_BIN_EXE_harness"));
    harness.args(["run", "--json", "--out", "."]).args(flags.split_whitespace());
    harness.current_dir(folder).env("PATH", &*machine::PYTHON_PATH).stdin(Stdio::null());
    harness
}

/// Creates a working directory with these files, and an `examples` link to the manual's examples.
fn folder(files: &[(&str, &str)]) -> TempDir {
    let folder = tempfile::tempdir().unwrap();
    std::os::unix::fs::symlink(EXAMPLES, folder.path().join("examples")).unwrap();
    for (name, content) in files {
        fs::write(folder.path().join(name), content).unwrap();
    }
    folder
}

/// Creates a working directory with a one-step `schedule.toml`.
fn folder_with_step(step: &str) -> TempDir {
    folder(&[("schedule.toml", &format!("[[step]]\n{step}\n"))])
}

/// Executes a run without retrying.
fn run(folder: &TempDir, flags: &str) -> Run {
    Run::of(&mut command(folder.path(), flags))
}

/// Reads a JSON file, such as `run.json`, from the latest run in this directory.
fn record(folder: &TempDir, name: &str) -> Value {
    serde_json::from_slice(&fs::read(folder.path().join("latest").join(name)).unwrap()).unwrap()
}

/// Returns the evidence in the latest run's history for faults with this name, such as `heal-kill`.
fn evidence(folder: &TempDir, f: &str) -> Vec<Value> {
    let history = fs::read_to_string(folder.path().join("latest/history.jsonl")).unwrap();
    let lines = history.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
    let halves = lines.filter(|line| line["f"] == f && line["value"]["evidence"].is_object());
    halves.map(|line| line["value"]["evidence"].clone()).collect()
}

/// Runs `harness check` on the latest run directory, asserts its exit code, and returns its output.
#[track_caller]
fn check_again(folder: &TempDir, code: i32) -> String {
    let mut harness = Command::new(env!("CARGO_BIN_EXE_harness"));
    let output = harness.arg("check").arg(folder.path().join("latest")).output().unwrap();
    let printed = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert_eq!(output.status.code(), Some(code), "{printed}");
    printed
}
