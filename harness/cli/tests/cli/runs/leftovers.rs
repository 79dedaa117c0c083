//! Tests that a run that fails, is interrupted or is killed leaves no faults, processes, sockets or shared
//! memory behind.
//!
//! To avoid a race with the end of the run, a test sends its signal while the harness waits for `hold.sh`.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Stdio};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use tempfile::TempDir;

use super::processes::{becomes_true, process_tree, runs};
use super::running::heal;
use super::{Run, command, has_fuse, has_namespaces, run, test_dir};

/// An HTTP server that creates a socket in its data directory. A test adds its own code at `EXTRA`.
const NODE: &str = r"
import http.server, os, socket, socketserver, sys
os.chdir(sys.argv[3])
socket.socket(socket.AF_UNIX).bind('socket')
EXTRA
socketserver.TCPServer.allow_reuse_address = True
socketserver.TCPServer((sys.argv[1], int(sys.argv[2])), http.server.SimpleHTTPRequestHandler).serve_forever()
";

/// A system file with a custom fault, `mark`, which is active while the file `marked` exists.
const SYSTEM: &str = r#"
protocol = "http"
nodes = 1
start = ["python3", "-S", "node.py", "{host}", "{port}", "{data}"]
timeouts = { start = "10m" }
defaults = { concurrency = 1, rate = 10 }
op.get.request = "GET /"
fault.mark = { begin = ["sh", "hold.sh"], heal = ["rm", "-f", "marked"] }
"#;

const HOLD: &str = ": >marked; until [ -e released ]; do sleep 0.05; done";

/// Flags for a run with faults. The faults begin immediately, so a short time limit is enough.
const WITH_FAULTS: &str = "--system system.toml --schedule schedule.toml --time-limit 12";
const WITHOUT_FAULTS: &str = "--system system.toml --time-limit 1";
const PAUSE: &str = "fault = 'pause'";
const MARK: &str = "fault = 'mark'";

/// Returns a project with additional code for the node, additional keys for the system file, and a schedule.
fn project(code: &str, keys: &str, faults: &[&str]) -> TempDir {
    let step = |fault| format!("[[step]]\nat = '0s'\nlasting = '600s'\nnodes = 'all'\n{fault}");
    test_dir(&[
        ("node.py", &NODE.replace("EXTRA", code)),
        ("system.toml", &format!("{SYSTEM}{keys}")),
        ("schedule.toml", &itertools::join(faults.iter().map(step), "\n")),
        ("hold.sh", HOLD),
    ])
}

fn is_marked(project: &TempDir) -> bool {
    project.path().join("marked").exists()
}

fn has_socket(project: &TempDir) -> bool {
    let data = project.path().join("latest/nodes/n1/data");
    assert!(data.is_dir(), "the data of a run that isn't valid must be kept");
    data.join("socket").exists()
}

/// A run that is waiting for `hold.sh`. Dropping it kills the harness.
struct HeldRun {
    harness: Option<Child>,
    processes: BTreeSet<u32>,
    stderr: PathBuf,
}

impl HeldRun {
    fn start(project: &TempDir, flags: &str) -> HeldRun {
        let stderr = project.path().join("stderr");
        let mut harness = command(project.path(), flags);
        let harness = harness.stdout(Stdio::piped()).stderr(File::create(&stderr).unwrap()).spawn().unwrap();
        let pid = harness.id();
        let mut run = HeldRun { harness: Some(harness), processes: BTreeSet::new(), stderr };
        assert!(becomes_true(|| is_marked(project) || !runs(pid)), "hold.sh never started");
        assert!(is_marked(project), "{}", run.finish());
        run.processes = process_tree(pid);
        assert!(run.processes.len() >= 3, "expected the harness, its node and hold.sh");
        run
    }

    fn signal(&self, signal: Signal) {
        let pid = self.harness.as_ref().unwrap().id();
        kill(Pid::from_raw(pid.cast_signed()), signal).unwrap();
    }

    /// Sends a signal, and waits until the harness has stopped its clients.
    fn interrupt(&self, signal: Signal) {
        self.signal(signal);
        let is_healing = || fs::read_to_string(&self.stderr).unwrap().lines().any(|line| line == "healing");
        assert!(becomes_true(is_healing), "the harness didn't start to heal after {signal}");
    }

    /// Asserts that all processes of the run exit, and returns the output of the harness.
    fn finish(mut self) -> Run {
        assert!(becomes_true(|| !self.processes.iter().copied().any(runs)), "a process is still running");
        let mut output = self.harness.take().unwrap().wait_with_output().unwrap();
        output.stderr = fs::read(&self.stderr).unwrap();
        output.into()
    }
}

impl Drop for HeldRun {
    fn drop(&mut self) {
        if let Some(harness) = &mut self.harness {
            let _ = harness.kill().and_then(|()| harness.wait());
        }
    }
}

#[track_caller]
fn assert_heal_removes_mark(project: &TempDir) {
    assert!(is_marked(project));
    let healed = heal(&project.path().join("latest"), "");
    assert!(healed.code == Some(0) && !is_marked(project), "{healed}");
}

#[test]
fn terminated_run_heals_its_fault_and_stops_a_paused_node() {
    let project = project("", "", &[PAUSE, MARK]);
    let run = HeldRun::start(&project, WITH_FAULTS);
    run.interrupt(Signal::SIGTERM);
    fs::write(project.path().join("released"), "").unwrap();

    let run = run.finish();
    run.assert_verdict("unknown");
    assert!(run.stderr.contains("pause n1"), "{run}");
    assert!(run.report["doubts"].to_string().contains("interrupted"), "{run}");
    assert!(!is_marked(&project), "{run}");
    assert!(!has_socket(&project));
}

#[test]
fn second_signal_ends_a_hanging_run_whose_fault_can_still_be_healed() {
    let project = project("", "", &[PAUSE, MARK]);
    let run = HeldRun::start(&project, WITH_FAULTS);
    // Send two different signals, because the kernel could merge two identical ones.
    run.interrupt(Signal::SIGINT);
    run.signal(Signal::SIGTERM);

    let run = run.finish();
    assert!(run.code == Some(255) && run.stdout.is_empty(), "{run}");
    assert_heal_removes_mark(&project);
}

#[test]
fn fault_that_fails_to_begin_is_healed_and_its_error_has_no_secret() {
    let keys = r#"
        secrets = ["password"]
        options.password.default = "hush's-password!"
        fault.jam.begin = ['sh', '-c', ': >marked; echo "wrong password $0"; exit 7', '{password}']
        fault.jam.heal = ["rm", "-f", "marked"]"#;
    let project = project("", keys, &["fault = 'jam'"]);
    let run = run(&project, WITH_FAULTS);
    assert!(run.code == Some(255) && run.stderr.contains("exit 7: wrong password secret-"), "{run}");
    assert!(!run.to_string().contains("hush"), "{run}");
    assert!(!is_marked(&project), "{run}");
    assert!(!has_socket(&project));
}

#[test]
fn failed_startup_in_a_private_network_leaves_no_socket() {
    if !has_namespaces() {
        return;
    }
    let project = project("sys.exit(3)", "", &[]);
    let run = run(&project, &format!("{WITHOUT_FAULTS} --network private"));
    assert!(run.stderr.contains("n1 exited during startup (exit 3)"), "{run}");
    assert!(!has_socket(&project));
}

#[test]
fn killed_run_leaves_no_socket_and_no_shared_memory() {
    const ALLOCATE: &str = "
import ctypes
key = 1 + int.from_bytes(os.urandom(4), 'big') // 4
assert ctypes.CDLL(None).shmget(key, 4096, 0o3600) >= 0  # IPC_CREAT | IPC_EXCL
open(f'/dev/shm/leftover-{key}', 'x').close()
with open('key', 'w') as file: file.write(str(key))";
    if !has_namespaces() {
        return;
    }
    let project = project(ALLOCATE, "leaves-shared-memory = true\nsetup = ['sh', 'hold.sh']", &[]);
    let run = HeldRun::start(&project, &format!("{WITHOUT_FAULTS} --network proxy"));
    assert!(has_socket(&project));
    run.signal(Signal::SIGKILL);
    run.finish();

    let key = fs::read_to_string(project.path().join("latest/nodes/n1/data/key")).unwrap();
    assert!(!Path::new(&format!("/dev/shm/leftover-{key}")).exists());
    let segments = fs::read_to_string("/proc/sysvipc/shm").unwrap();
    assert!(segments.lines().all(|line| line.split_whitespace().next() != Some(&key)), "{segments}");
    assert!(!has_socket(&project));
}

#[test]
fn run_that_is_killed_during_a_stuck_sync_leaves_only_a_fault_that_can_be_healed() {
    // The node waits for the file `marked`, which is created after the disk gets stuck. Its `fsync` therefore
    // never returns.
    const SYNC: &str = "
import threading, time
def sync(file):
    while not os.path.exists(sys.path[0] + '/marked'): time.sleep(0.05)
    os.fsync(file)
file = os.open('log', os.O_WRONLY | os.O_CREAT)
os.write(file, b'entry')
threading.Thread(target=sync, args=[file]).start()";
    if !has_fuse() {
        return;
    }
    let project = project(SYNC, "", &["fault = 'slow-disk'\npace = 'stuck'", MARK]);
    let run = HeldRun::start(&project, WITH_FAULTS);
    assert!(becomes_true(|| run.processes.iter().copied().any(is_syncing)), "the node never synced");
    run.signal(Signal::SIGKILL);
    run.finish();

    let mounts = fs::read_to_string("/proc/self/mountinfo").unwrap();
    assert!(!mounts.contains(project.path().to_str().unwrap()), "{mounts}");
    assert_heal_removes_mark(&project);
}

/// True if a thread of this process is blocked in `fsync`.
fn is_syncing(pid: u32) -> bool {
    let threads = fs::read_dir(format!("/proc/{pid}/task")).into_iter().flatten().flatten();
    let mut calls = threads.filter_map(|thread| fs::read_to_string(thread.path().join("syscall")).ok());
    calls.any(|call| call.starts_with(&format!("{} ", nix::libc::SYS_fsync)))
}
