//! Complete runs: real nodes, real faults, a verdict.
//!
//! These tests assert only what a busy machine cannot change. A correct system is never *invalid*. Without
//! faults it is *valid*; under faults it may be *unknown*, since load can keep a fault from meeting any client.
//! `.ci/nightly` runs the same tests on an idle machine with a quota, and asks for more: see [`is_night`].

use std::path::Path;
use std::process::{Command, Output, Stdio};
use std::sync::{PoisonError, RwLock, RwLockReadGuard};
use std::{env, fs};

use serde_json::{Value, json};
use tempfile::TempDir;

mod applications;
mod bench_cache;
mod brokers;
mod cache;
mod cleanup;
mod course;
mod detections;
mod disks;
mod etcd;
mod file_system;
mod footprint;
mod links;
mod maelstrom;
mod manual;
mod other_systems;
mod own_faults;
mod power;
mod private_network;
mod raft_node;
mod running;
mod searches;
mod sql;
mod sql_deployments;
mod system_files;
mod upgrade;
mod virtual_time;

const EXAMPLES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/examples");

/// Runs share the machine, except those that have to find a bug.
static MACHINE: RwLock<()> = RwLock::new(());

/// Keeps runs that need the whole machine waiting. A test must not hold two of these guards at once.
fn share_machine() -> RwLockReadGuard<'static, ()> {
    MACHINE.read().unwrap_or_else(PoisonError::into_inner)
}

/// Calls `work` while no other run is in progress.
fn alone<T>(work: impl FnOnce() -> T) -> T {
    let _machine = MACHINE.write().unwrap_or_else(PoisonError::into_inner);
    work()
}

/// Whether `.ci/nightly` runs the tests. Only then may they assert what depends on timing.
fn is_night() -> bool {
    env::var_os("HARNESS_NIGHT").is_some()
}

/// `harness run --json` with flags that are separated by spaces. It works in `folder`, and writes its files there.
fn command(folder: &Path, flags: &str) -> Command {
    let mut harness = Command::new(env!("CARGO_BIN_EXE_harness"));
    harness.args(["run", "--json", "--out", "."]).args(flags.split_whitespace());
    harness.current_dir(folder).stdin(Stdio::null());
    harness
}

/// A folder for a run with these files, and with the examples of the manual in `examples`.
fn folder(files: &[(&str, &str)]) -> TempDir {
    let folder = tempfile::tempdir().unwrap();
    std::os::unix::fs::symlink(EXAMPLES, folder.path().join("examples")).unwrap();
    for (name, content) in files {
        fs::write(folder.path().join(name), content).unwrap();
    }
    folder
}

/// A folder with a `schedule.toml` of one step.
fn folder_with_step(step: &str) -> TempDir {
    folder(&[("schedule.toml", &format!("[[step]]\n{step}\n"))])
}

/// A run that has ended.
struct Run {
    code: Option<i32>,
    /// What it printed on standard output.
    report: Value,
    stderr: String,
}

/// Carries out a run beside others.
fn run(folder: &TempDir, flags: &str) -> Run {
    let _machine = share_machine();
    Run::of(&mut command(folder.path(), flags))
}

/// Carries out a run while no other is in progress.
fn run_alone(folder: &TempDir, flags: &str) -> Run {
    alone(|| Run::of(&mut command(folder.path(), flags)))
}

impl Run {
    fn of(command: &mut Command) -> Run {
        let Output { status, stdout, stderr } = command.output().unwrap();
        let stderr = String::from_utf8_lossy(&stderr).into_owned();
        Run { code: status.code(), report: serde_json::from_slice(&stdout).unwrap_or_default(), stderr }
    }

    /// Asserts the verdict, and the exit code that belongs to it.
    #[track_caller]
    fn assert_verdict(&self, verdict: &str) {
        // `.ci/nightly` lets no quota excuse a message that begins with `false alarm:` or `crash:`.
        assert!(verdict == "invalid" || self.report["verdict"] != "invalid", "false alarm: {self}");
        let code = (0..).zip(["valid", "invalid", "unknown"]).find(|(_, word)| *word == verdict).unwrap().0;
        assert!(self.report["verdict"] == verdict && self.code == Some(code), "expected {verdict}: {self}");
    }

    /// Asserts what a correct system shows under faults: no violation, no node that crashed, and recovery in the end.
    #[track_caller]
    fn assert_correct(&self) {
        assert!(self.report["verdict"].is_string(), "crash: of the harness: {self}");
        assert!(self.report["failings"]["ended"] == json!([]), "crash: of a node: {self}");
        assert!(!self.reason().contains("the check during the run found"), "false alarm: {self}");
        let may_be_unknown = !is_night();
        self.assert_verdict(if may_be_unknown && !self.is_valid() { "unknown" } else { "valid" });
        assert_eq!(self.report["failings"]["stuck"], json!([]), "{self}");
    }

    /// A valid run with faults had one that took effect; with `--strict`, one of each kind.
    fn is_valid(&self) -> bool {
        self.report["verdict"] == "valid"
    }

    fn faults(&self) -> &[Value] {
        self.report["faults"].as_array().unwrap()
    }

    fn effective_faults(&self) -> Vec<&Value> {
        self.faults().iter().filter(|fault| fault["took_effect"] == true).collect()
    }

    fn reason(&self) -> &str {
        self.report["reason"].as_str().unwrap_or_default()
    }

    /// Whether the system under test is missing. Then the test is skipped with a message.
    #[expect(clippy::print_stdout, reason = "a test that is skipped says why")]
    fn is_skipped(&self) -> bool {
        let is_missing = self.stderr.contains("is not installed");
        if is_missing {
            println!("skipped: {}", self.stderr.trim());
        }
        is_missing
    }
}

impl std::fmt::Display for Run {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "exit code {:?}\n{}\n{:#}", self.code, self.stderr, self.report)
    }
}

/// A JSON file of the latest run in this folder, such as `run.json`.
fn record(folder: &TempDir, name: &str) -> Value {
    serde_json::from_slice(&fs::read(folder.path().join("latest").join(name)).unwrap()).unwrap()
}

/// What the history of the latest run has as evidence for the faults with this name, such as `heal-kill`.
fn evidence(folder: &TempDir, f: &str) -> Vec<Value> {
    let history = fs::read_to_string(folder.path().join("latest/history.jsonl")).unwrap();
    let lines = history.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
    let halves = lines.filter(|line| line["f"] == f && line["value"]["evidence"].is_object());
    halves.map(|line| line["value"]["evidence"].clone()).collect()
}

/// Asserts that `harness check` gives the folder of the latest run this exit code, and returns what it printed.
#[track_caller]
fn check_again(folder: &TempDir, code: i32) -> String {
    let mut harness = Command::new(env!("CARGO_BIN_EXE_harness"));
    let output = harness.arg("check").arg(folder.path().join("latest")).output().unwrap();
    let printed = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert_eq!(output.status.code(), Some(code), "{printed}");
    printed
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

/// Whether this user can mount a FUSE file system.
#[expect(clippy::print_stdout, reason = "a test that is skipped says why")]
fn has_fuse() -> bool {
    let opens =
        Command::new("unshare").args(["--map-root-user", "--mount", "sh", "-c", ": <>/dev/fuse"]).output();
    let has = opens.is_ok_and(|output| output.status.success());
    if !has {
        println!("skipped: the test needs user namespaces and access to /dev/fuse");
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

/// Whether Debian's PostgreSQL server is installed. Its folder also exists if only the client is.
#[expect(clippy::print_stdout, reason = "a test that is skipped says why")]
fn has_postgres() -> bool {
    let mut versions = fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten();
    let has = versions.any(|version| version.path().join("bin/initdb").exists());
    if !has {
        println!("skipped: the test needs PostgreSQL from Debian");
    }
    has
}
