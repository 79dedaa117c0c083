//! What happens to nodes when their harness dies or stops.
//!
//! The tests run themselves again as the harness: no code of a process can react to SIGKILL, so the harness
//! must be a separate process.
#![expect(clippy::unwrap_used, reason = "test helpers may panic")]

use std::fs;
use std::io::{BufRead, BufReader};
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::{Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use nemesis_net::process::describe;
use nemesis_net::{Launch, LaunchError, Supervisor};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

/// A timeout that only a hang can exceed.
const DEADLINE: Duration = Duration::from_mins(2);
/// The environment variable that makes this test binary act as the harness. Its value selects how the node is
/// started.
const ROLE: &str = "NEMESIS_NET_TEST_HARNESS";

/// A shell script that starts a child in its own session, as `postgres` does, and prints the child's PID.
const OUTSIDE: &str = "setsid sh -c 'echo $$; exec sleep 600' & wait";

fn shell(directory: &Path, script: &str) -> Launch {
    Launch {
        program: "/bin/sh".into(),
        arguments: vec!["-c".into(), script.into()],
        stdout: directory.join("stdout"),
        stderr: directory.join("stderr"),
        ..Launch::default()
    }
}

/// Whether a process is running. Zombies are not.
fn runs(pid: u32) -> bool {
    let status = fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
    let state = status.rsplit(") ").next().and_then(|rest| rest.chars().next());
    state.is_some_and(|state| !matches!(state, 'Z' | 'X'))
}

fn becomes_true(what: impl Fn() -> bool) -> bool {
    let deadline = Instant::now() + DEADLINE;
    while !what() {
        if Instant::now() >= deadline {
            return false;
        }
        thread::sleep(Duration::from_millis(5));
    }
    true
}

/// Not a test: the harness process that the next tests start.
#[test]
fn acts_as_the_harness() {
    let Ok(role) = std::env::var(ROLE) else { return };
    let directory = tempfile::tempdir().unwrap();
    if role == "careless" {
        #[expect(clippy::zombie_processes, reason = "it is to outlive this process")]
        let node = Command::new("/bin/sh").args(["-c", "exec sleep 600"]).spawn().unwrap();
        println!("node {}", node.id());
    } else if let Some(script) = match role.as_str() {
        "with-child" => Some("sleep 600 & echo $!; wait"),
        "pausing-outside" => Some(OUTSIDE),
        _ => None,
    } {
        let mut node = Supervisor::start().unwrap().spawn(shell(directory.path(), script)).unwrap();
        let output = || fs::read_to_string(directory.path().join("stdout")).unwrap_or_default();
        assert!(becomes_true(|| output().ends_with('\n')));
        if role == "pausing-outside" {
            node.pause().unwrap();
        }
        println!("node {}", output());
        std::mem::forget(node);
    } else {
        let mut node = Supervisor::start().unwrap().spawn(shell(directory.path(), "exec sleep 600")).unwrap();
        if role == "pausing" {
            node.pause().unwrap();
            assert_eq!(node.await_standstill().unwrap(), Some('T'));
        }
        println!("node {}", node.pid());
        std::mem::forget(node); // Skip `Drop`, which would kill the node.
    }
    thread::sleep(Duration::from_mins(10));
}

/// Starts a harness, kills it once its node runs, and returns the node's process id.
fn kill_a_harness(role: &str) -> u32 {
    let mut harness = Command::new(std::env::current_exe().unwrap())
        .args(["orphans::acts_as_the_harness", "--exact", "--nocapture"])
        .env(ROLE, role)
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let lines = BufReader::new(harness.stdout.take().unwrap()).lines();
    let node = lines.map_while(Result::ok).find_map(|line| {
        let (_, number) = line.split_once("node ")?;
        number.trim().parse().ok()
    });
    let node = node.expect("the harness started its node");
    assert!(runs(node));
    harness.kill().unwrap();
    harness.wait().unwrap();
    node
}

#[test]
fn node_dies_with_a_killed_harness() {
    let node = kill_a_harness("careful");
    assert!(becomes_true(|| !runs(node)), "the node outlived its harness");
}

#[test]
fn paused_node_dies_with_a_killed_harness() {
    let node = kill_a_harness("pausing");
    assert!(becomes_true(|| !runs(node)), "the paused node outlived its harness");
}

/// The kernel's parent-death signal only kills the node itself, so this tests the guard process that kills
/// the rest of the group.
#[test]
fn child_of_a_node_dies_with_a_killed_harness() {
    let child = kill_a_harness("with-child");
    assert!(becomes_true(|| !runs(child)), "the child of a node outlived the harness");
}

/// A paused process can't notice that its parent has exited, so the guard must kill it.
#[test]
fn paused_process_outside_the_group_dies_with_a_killed_harness() {
    let outside = kill_a_harness("pausing-outside");
    assert!(becomes_true(|| !runs(outside)), "the paused process outlived the harness");
}

/// A control for the other tests. Without `PR_SET_PDEATHSIG`, a child does outlive a killed harness.
#[test]
fn ordinary_child_outlives_its_harness() {
    let node = kill_a_harness("careless");
    let alive = runs(node);
    kill(Pid::from_raw(i32::try_from(node).unwrap()), Signal::SIGKILL).unwrap();
    assert!(alive);
}

#[test]
fn node_outlives_the_calling_thread_but_not_its_handle() {
    let directory = tempfile::tempdir().unwrap();
    let launch = shell(directory.path(), "exec sleep 600");
    let asked = thread::spawn(move || Supervisor::start().unwrap().spawn(launch).unwrap());
    let mut node = asked.join().unwrap();
    assert_eq!(node.ended().unwrap(), None);
    let pid = node.pid();
    assert!(runs(pid));
    drop(node);
    assert!(!runs(pid));
}

#[test]
fn killed_node_has_a_wait_status_and_its_successor_a_new_pid() {
    let directory = tempfile::tempdir().unwrap();
    let supervisor = Supervisor::start().unwrap();
    let launch = shell(directory.path(), "echo here; exec sleep 600");
    let mut old = supervisor.spawn(launch.clone()).unwrap();
    let output = || fs::read_to_string(directory.path().join("stdout")).unwrap();
    assert!(becomes_true(|| output() == "here\n"));
    let ending = old.kill().unwrap();
    assert!(ending.killed());
    assert_eq!(describe(ending.status), "signal 9");
    let new = supervisor.spawn(launch).unwrap();
    assert_ne!(new.pid(), old.pid());
    assert!(becomes_true(|| output() == "here\nhere\n"), "the output of both processes is kept");
}

#[test]
fn stop_signals_a_server_outside_the_group_and_reports_a_forced_kill() {
    for (on_signal, grace_period, is_orderly) in
        [("exit", DEADLINE, true), ("", Duration::from_secs(1), false)]
    {
        let directory = tempfile::tempdir().unwrap();
        let server = format!(r#"trap "{on_signal}" TERM; echo $$; while :; do sleep 0.1; done"#);
        let wrapper = shell(directory.path(), &format!("setsid sh -c '{server}' & wait"));
        let mut node = Supervisor::start().unwrap().spawn(wrapper).unwrap();
        let output = || fs::read_to_string(directory.path().join("stdout")).unwrap();
        assert!(becomes_true(|| output().ends_with('\n')));

        assert_eq!(node.stop(grace_period).unwrap().stopped(), is_orderly);
        assert!(!runs(output().trim().parse().unwrap()));
    }
}

#[test]
fn halted_node_stands_still_and_its_kill_leaves_no_child() {
    let directory = tempfile::tempdir().unwrap();
    let mut node = Supervisor::start().unwrap().spawn(shell(directory.path(), OUTSIDE)).unwrap();
    let output = || fs::read_to_string(directory.path().join("stdout")).unwrap();
    assert!(becomes_true(|| output().ends_with('\n')));

    node.halt().unwrap();
    let stat = format!("/proc/{}/stat", node.pid());
    assert!(becomes_true(|| fs::read_to_string(&stat).unwrap().contains(") T ")));
    assert!(node.kill().unwrap().killed());
    assert!(!runs(output().trim().parse().unwrap()));
}

#[test]
fn node_that_exited_does_not_count_as_killed() {
    let directory = tempfile::tempdir().unwrap();
    let mut node = Supervisor::start().unwrap().spawn(shell(directory.path(), "exit 3")).unwrap();
    let pid = node.pid();
    assert!(becomes_true(|| !runs(pid)));
    let ending = node.kill().unwrap();
    assert!(!ending.killed());
    assert_eq!(describe(ending.status), "exit 3");
}

#[test]
fn paused_node_is_stopped_until_resumed() {
    let directory = tempfile::tempdir().unwrap();
    // Use a busy loop instead of `sleep`. A shell that is spawning a child when SIGSTOP arrives may never
    // appear as stopped.
    let answering = "trap 'echo here' USR1; echo ready; while :; do :; done";
    let mut node = Supervisor::start().unwrap().spawn(shell(directory.path(), answering)).unwrap();
    let output = || fs::read_to_string(directory.path().join("stdout")).unwrap();
    assert!(becomes_true(|| output() == "ready\n"));
    node.pause().unwrap();
    assert_eq!(node.await_standstill().unwrap(), Some('T'));
    kill(Pid::from_raw(i32::try_from(node.pid()).unwrap()), Signal::SIGUSR1).unwrap();
    let other = Supervisor::start().unwrap().spawn(shell(directory.path(), "sleep 0.1")).unwrap();
    assert!(becomes_true(|| !runs(other.pid())), "another process runs meanwhile");
    assert_eq!(output(), "ready\n");
    assert_ne!(node.resume().unwrap().unwrap(), 'T');
    assert!(becomes_true(|| output() == "ready\nhere\n"));
}

#[test]
fn state_shows_a_node_resumed_by_others() {
    let directory = tempfile::tempdir().unwrap();
    let endless = shell(directory.path(), "while :; do :; done");
    let mut node = Supervisor::start().unwrap().spawn(endless).unwrap();
    assert_ne!(node.state().unwrap().unwrap(), 'T');
    node.pause().unwrap();
    node.await_standstill().unwrap();
    assert_eq!(node.state().unwrap(), Some('T'));
    kill(Pid::from_raw(i32::try_from(node.pid()).unwrap()), Signal::SIGCONT).unwrap();
    assert_ne!(node.state().unwrap().unwrap(), 'T', "SIGCONT has woken it when `kill` returns");
    node.kill().unwrap();
    assert_eq!(node.state().unwrap(), None);
}

#[test]
fn paused_node_can_be_killed_stopped_and_dropped() {
    let directory = tempfile::tempdir().unwrap();
    let supervisor = Supervisor::start().unwrap();
    let paused = |name: &str, script: &str| {
        let output = || fs::read_to_string(directory.path().join("stdout")).unwrap();
        let mut node = supervisor.spawn(shell(directory.path(), script)).unwrap();
        assert!(becomes_true(|| output().ends_with(&format!("{name}\n"))));
        node.pause().unwrap();
        assert_eq!(node.await_standstill().unwrap(), Some('T'));
        node
    };
    let mut node = paused("first", "echo first; exec sleep 600");
    assert!(node.kill().unwrap().killed());
    node.pause().unwrap();
    assert_eq!((node.await_standstill().unwrap(), node.resume().unwrap()), (None, None), "it is gone");

    let polite = "trap 'exit 7' TERM; echo polite; while :; do :; done";
    let ending = paused("polite", polite).stop(DEADLINE).unwrap();
    assert_eq!(ending.status.code(), Some(7), "it continued and handled the signal");

    let node = paused("last", "echo last; exec sleep 600");
    let pid = node.pid();
    drop(node);
    assert!(!runs(pid));
}

#[test]
fn stop_kills_only_after_the_timeout() {
    let directory = tempfile::tempdir().unwrap();
    let supervisor = Supervisor::start().unwrap();
    let output = |word: &str| fs::read_to_string(directory.path().join("stdout")).unwrap().ends_with(word);

    let polite = "trap 'exit 7' TERM; echo polite; while :; do sleep 0.01; done";
    let mut polite = supervisor.spawn(shell(directory.path(), polite)).unwrap();
    assert!(becomes_true(|| output("polite\n")), "it handles the signal from here on");
    assert_eq!(polite.stop(DEADLINE).unwrap().status.code(), Some(7));

    let stubborn = "trap '' TERM; echo stubborn; while :; do sleep 0.01; done";
    let mut stubborn = supervisor.spawn(shell(directory.path(), stubborn)).unwrap();
    assert!(becomes_true(|| output("stubborn\n")));
    assert_eq!(stubborn.stop(Duration::from_millis(50)).unwrap().status.signal(), Some(9));
}

#[test]
fn launch_error_names_the_file() {
    let directory = tempfile::tempdir().unwrap();
    let supervisor = Supervisor::start().unwrap();
    let missing = Launch { program: "/nowhere/raft-node".into(), ..shell(directory.path(), "") };
    let error = supervisor.spawn(missing).unwrap_err();
    assert!(matches!(error, LaunchError::Program { .. }));
    assert!(error.to_string().starts_with("cannot start /nowhere/raft-node: "), "{error}");
    let unwritable = Launch { stdout: directory.path().join("none/out"), ..shell(directory.path(), "") };
    assert!(supervisor.spawn(unwritable).unwrap_err().to_string().contains("none/out"));
}

/// For a node started by a script without `exec`, faults must affect all of its processes.
#[test]
fn faults_affect_children_of_a_node() {
    let directory = tempfile::tempdir().unwrap();
    let supervisor = Supervisor::start().unwrap();
    // Starts a node with a child, and returns the child's process id.
    let start = |name: &str, child: &str, and_then: &str| {
        let file = directory.path().join(name);
        let script = format!("{child} & echo $! >{}; {and_then}", file.display());
        let node = supervisor.spawn(shell(directory.path(), &script)).unwrap();
        let number = || fs::read_to_string(&file).ok()?.trim().parse::<u32>().ok();
        assert!(becomes_true(|| number().is_some()));
        (node, number().unwrap())
    };

    let (mut node, child) = start("killed", "sleep 600", "wait");
    node.pause().unwrap();
    assert_eq!(node.await_standstill().unwrap(), Some('T'));
    let state = fs::read_to_string(format!("/proc/{child}/stat")).unwrap();
    assert!(state.contains(") T "), "the child is stopped, too: {state}");
    node.kill().unwrap();
    assert!(!runs(child), "the child has ended when `kill` returns");

    let (mut node, child) = start("left", "(trap '' TERM; exec sleep 600)", "exit 3");
    node.stop(Duration::from_millis(50)).unwrap();
    assert!(!runs(child), "a remaining child that ignores SIGTERM is killed");
}

#[test]
fn faults_affect_descendants_outside_the_group() {
    let directory = tempfile::tempdir().unwrap();
    let mut node = Supervisor::start().unwrap().spawn(shell(directory.path(), OUTSIDE)).unwrap();
    let outside = || fs::read_to_string(directory.path().join("stdout")).unwrap().trim().parse::<u32>().ok();
    assert!(becomes_true(|| outside().is_some()));
    let outside = outside().unwrap();
    let state = || fs::read_to_string(format!("/proc/{outside}/stat")).unwrap();
    node.pause().unwrap();
    assert_eq!(node.await_standstill().unwrap(), Some('T'));
    assert!(state().contains(") T "), "{}", state());
    node.resume().unwrap();
    assert!(!state().contains(") T "), "{}", state());
    node.kill().unwrap();
    assert!(!runs(outside), "it has ended when `kill` returns");
}

/// Some programs, such as `postgres`, won't run as root.
#[test]
fn root_is_hidden_from_a_program_that_rejects_it() {
    let directory = tempfile::tempdir().unwrap();
    let launch =
        Launch { refuses_root: true, ..shell(directory.path(), "id -u; touch mine; exec sleep 600") };
    let launch = Launch { directory: Some(directory.path().into()), ..launch };
    let mut node = Supervisor::start().unwrap().spawn(launch).unwrap();
    assert!(becomes_true(|| directory.path().join("mine").exists()));
    assert_ne!(fs::read_to_string(directory.path().join("stdout")).unwrap(), "0\n");
    assert!(node.kill().unwrap().killed());
}
