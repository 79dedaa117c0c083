//! Tests of `harness run --virtual-time`, which runs a whole cluster deterministically by intercepting its
//! system calls.

use std::fs;
use std::process::{Command, Stdio};

use serde_json::Value;
use tempfile::TempDir;

use super::machine::PYTHON_PATH;
use super::processes::{becomes_true, process_tree, runs};
use super::{Run, command, has_namespaces, is_installed, is_long_nightly, record, run, test_dir};
use crate::commands::json_keys::{assert_keys_of_a_case, assert_keys_of_a_finding};

const HARNESS: &str = env!("CARGO_BIN_EXE_harness");
pub(super) const REDIS: &str =
    "exec redis-server --bind {host} --port {port} --dir {data} --protected-mode no";

pub(super) fn is_skipped() -> bool {
    super::virtual_time::is_skipped() || !has_namespaces()
}

fn checksum(run: &Run) -> &str {
    run.report["virtual_time"]["checksum"].as_str().unwrap_or_else(|| panic!("{run}"))
}

/// Creates a directory with a one-node system that runs this shell script and speaks the Redis protocol.
pub(super) fn one_node(script: &str) -> TempDir {
    let system = format!("protocol = 'redis'\nnodes = 1\nstart = ['sh', '-c', '''{script}''']");
    test_dir(&[("system.toml", &system), ("machine_calls.py", include_str!("machine_calls.py"))])
}

/// Runs `harness run --check` in virtual time. Returns the exit code and all output as text, since `--check`
/// prints no JSON.
fn trial(dir: &TempDir) -> (Option<i32>, String) {
    let mut harness = Command::new(HARNESS);
    harness.args("run --out . --virtual-time --system system.toml --check".split(' '));
    let output = harness.env("PATH", &*PYTHON_PATH).current_dir(dir).output().unwrap();
    (output.status.code(), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
}

#[test]
fn failure_repeats_in_another_directory_and_shell() {
    if is_skipped() {
        return;
    }
    let flags = "--virtual-time --bug ack-before-quorum --nemesis partition --chain 12 --workload unique-ids --fail-fast";
    let first_dir = test_dir(&[]);
    let first = run(&first_dir, &format!("{flags} --seed 1"));
    first.assert_verdict("invalid");
    assert_eq!(first.report["virtual_time"]["repeated"], true, "{first}");
    assert_keys_of_a_case(&record(&first_dir, "case.json"));

    let other_dir = test_dir(&[]);
    let case = first_dir.path().join("latest/case.json");
    let path = format!("/nonexistent/bin:{}", std::env::var("PATH").unwrap());
    let mut replay = command(other_dir.path(), "--virtual-time --replay");
    let replayed =
        Run::from_command(replay.arg(&case).env("TMUX_PANE", "%7").env("TZ", "Asia/Tokyo").env("PATH", path));
    assert_eq!(checksum(&replayed), checksum(&first));
    assert_eq!(replayed.reason(), first.reason());

    // The checksum must be able to tell two runs apart.
    let [second, third] = [2, 3].map(|seed| {
        let flags = format!("--virtual-time --seed {seed} --time-limit 0.2 --replay");
        Run::from_command(command(other_dir.path(), &flags).arg(&case).env("EXTRA", "1"))
    });
    let note = second.report["virtual_time"]["notes"][0].as_str().unwrap();
    assert!(note.ends_with("; new variables: EXTRA"), "{note}");
    assert_ne!(checksum(&second), checksum(&third));
    let is_recorded_run = |run: &Run| run.report["virtual_time"]["is_recorded_run"].as_bool();
    assert_eq!([&first, &replayed, &second].map(is_recorded_run), [None, Some(true), Some(false)]);
}

#[test]
fn sockets_files_and_signals_behave_as_on_a_real_machine() {
    if is_skipped() || !is_installed("redis-server") {
        return;
    }
    let dir = one_node(&format!("python3 machine_calls.py {{host}} && {REDIS}"));
    let mut python = Command::new("python3");
    python.args(["machine_calls.py", "127.0.0.1"]).env("PATH", &*PYTHON_PATH).current_dir(&dir);
    assert!(python.status().unwrap().success());

    let (code, printed) = trial(&dir);
    assert_eq!(code, Some(0), "{printed}");
    assert!(printed.contains("a second run repeated it exactly"), "{printed}");
}

#[test]
fn statistics_busy_loops_and_rdrand_repeat() {
    if is_skipped() || !is_installed("redis-server") {
        return;
    }
    let statistics = "cat /proc/stat /proc/meminfo /proc/self/stat /proc/self/statm";
    let program = "./hidden_inputs $(grep -ow -m 1 cpuid_fault /proc/cpuinfo)";
    let dir = one_node(&format!("{statistics} && {program} && {REDIS}"));
    let source = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/cli/runs/hidden_inputs.c");
    let mut compiler = Command::new("cc");
    compiler.args([source, "-mrdrnd", "-pthread", "-o", "hidden_inputs"]).current_dir(&dir);
    assert!(compiler.status().unwrap().success());

    let (_, printed) = trial(&dir);
    assert!(printed.contains("a second run repeated it exactly"), "{printed}");
}

#[test]
fn trial_says_where_a_second_run_differs() {
    if is_skipped() || !is_installed("redis-server") {
        return;
    }
    let dir = one_node(&format!("echo uptime $(cat /proc/uptime); {REDIS}"));
    let (code, printed) = trial(&dir);
    assert_eq!(code, Some(254), "{printed}");
    let difference = printed.lines().find(|line| line.contains("a second run was different"));
    assert!(
        difference.is_some_and(|line| line.contains("nodes.log") && line.contains("uptime")),
        "{printed}"
    );
}

#[test]
fn unsupported_tracer_features_are_named() {
    if is_skipped() {
        return;
    }
    let dir = one_node(
        r#"python3 -c "import socket; s = socket.socket(type=socket.SOCK_DGRAM); s.bind(('', 7946)); s.recv(1)""#,
    );
    let gossip = run(&dir, "--virtual-time --system system.toml --start-timeout 1");
    gossip.assert_verdict("unknown");
    assert!(gossip.reason().contains("n1 listens on UDP port 7946"), "{gossip}");

    let ipv6 = one_node(r#"python3 -c "import socket; socket.socket(socket.AF_INET6)""#);
    let ipv6 = run(&ipv6, "--virtual-time --system system.toml");
    ipv6.assert_verdict("unknown");
    assert!(ipv6.reason().contains("n1 failed right after it requested IPv6"), "{ipv6}");

    let packets = run(&dir, "--virtual-time --nemesis packets");
    assert_eq!(packets.code, Some(254), "{packets}");
    assert!(packets.stderr.contains("cannot be combined with the fault `packets`"), "{packets}");
}

#[test]
fn unsupported_call_explains_only_a_failure_right_after_it() {
    if is_skipped() || !is_installed("redis-server") {
        return;
    }
    let after_io_setup = |then: &str| {
        let script = format!("import ctypes, os, socket, time; ctypes.CDLL(None).syscall(206, 1, 0); {then}");
        let dir = one_node(&format!(r#"exec python3 -c "{script}""#));
        run(&dir, "--virtual-time --system system.toml --fail-on-crash --start-timeout 10")
    };
    let crash = after_io_setup("os.abort()");
    crash.assert_verdict("unknown");
    assert!(crash.reason().contains("n1 failed right after it requested io_setup"), "{crash}");

    let hang = after_io_setup("s = socket.create_server(('', {port})); time.sleep(1000)");
    hang.assert_verdict("unknown");
    assert!(hang.reason().contains("n1 stopped responding right after it requested io_setup"), "{hang}");

    after_io_setup("time.sleep(2); os.abort()").assert_verdict("invalid");

    // If only a helper process fails on the unsupported call, the run stays valid and gets a note.
    let helper = r#"python3 -c "import ctypes; exit(ctypes.CDLL(None).syscall(206, 1, 0))""#;
    let survivor =
        run(&one_node(&format!("{helper}; {REDIS}")), "--virtual-time --system system.toml --time-limit 1");
    survivor.assert_verdict("valid");
    assert!(survivor.report["notes"].to_string().contains("io_setup (n1)"), "{survivor}");
}

#[test]
fn nodes_share_neither_tmp_nor_shared_memory() {
    if is_skipped() || !is_installed("redis-server") {
        return;
    }
    // Creating either directory or the shared memory segment fails if the other node's copy is visible.
    let create_segment = "import ctypes; assert ctypes.CDLL(None).shmget(7, 1, 0o3600) >= 0";
    let dir =
        one_node(&format!(r#"mkdir /tmp/own /dev/shm/own && python3 -c "{create_segment}" && {REDIS}"#));
    // Skip the check that the servers form one cluster.
    let file = dir.path().join("system.toml");
    fs::write(&file, fs::read_to_string(&file).unwrap() + "\nagree = ['true']").unwrap();
    let run =
        run(&dir, "--virtual-time --system system.toml --nodes 2 --workload set --time-limit 1 --seed 1");

    // The two servers don't replicate, so each lacks the other's writes.
    run.assert_verdict("invalid");
    assert!(run.report["figures"]["ops"]["ok"].as_u64() > Some(10), "{run}");
}

#[test]
fn nothing_outlives_a_killed_harness() {
    if is_skipped() {
        return;
    }
    let dir = test_dir(&[]);
    let mut harness = command(dir.path(), "--virtual-time --time-limit 3000");
    let mut harness = harness.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
    // Wait for seven processes: the harness, two virtual time helpers, the traced run, and three nodes.
    assert!(becomes_true(|| process_tree(harness.id()).len() >= 7));
    let processes = process_tree(harness.id());
    harness.kill().unwrap();
    harness.wait().unwrap();
    assert!(becomes_true(|| !processes.iter().copied().any(runs)));
}

#[test]
#[ignore = "night: takes long"]
fn correct_clusters_are_valid_and_repeat() {
    if is_skipped() || !is_installed("etcd") {
        return;
    }
    let seeds = if is_long_nightly() { 20 } else { 3 };
    for (system, seed) in itertools::iproduct!(["raft", "etcd"], 0..seeds) {
        let flags = format!(
            "--virtual-time --system {system} --nemesis partition,kill --time-limit 20 --seed {seed}"
        );
        let [first, second] = [(); 2].map(|()| run(&test_dir(&[]), &flags));
        first.assert_verdict("valid");
        assert_eq!(checksum(&first), checksum(&second), "{flags}");
    }
}

#[test]
#[ignore = "night: takes long"]
fn lost_write_of_sentinel_is_reduced_to_a_few_ops() {
    if is_skipped() || !is_installed("redis-server") {
        return;
    }
    let dir = test_dir(&[]);
    // `--reduce-for` counts real time, so make it long enough for a busy machine.
    let words = "search --json --out . --system redis-sentinel --workload set --virtual-time --fail-fast --seed 0 \
                 --reduce-for 60m";
    let search = Run::from_command(Command::new(HARNESS).args(words.split(' ')).current_dir(&dir));
    search.assert_verdict("invalid");
    let reduction = &search.report["findings"][0]["reduction"];
    let size = |key: &str| reduction["after"][key].as_u64().unwrap_or_else(|| panic!("{search}"));
    assert!(size("ops") <= 5 && size("faults") <= 2, "{search}");

    let case = reduction["report"].as_str().unwrap().replace("README.md", "case.json");
    run(&dir, &format!("--virtual-time --replay {case}")).assert_verdict("invalid");
    assert_eq!(record(&dir, "results.json")["virtual_time"]["repeated"], Value::Bool(true));
}

#[test]
fn json_keys_of_a_finding_stay() {
    if is_skipped() || !is_installed("redis-server") {
        return;
    }
    let dir = one_node(&format!("{REDIS} --save \"\""));
    let harness = |words: &str| {
        let run = Run::from_command(
            Command::new(HARNESS).args(words.split_whitespace()).arg("--json").current_dir(&dir),
        );
        run.assert_verdict("invalid");
        run.report
    };
    let flags = "--virtual-time --system system.toml --workload set --nemesis kill --interval 1,1 --time-limit 4 \
                 --rate 10 --concurrency 2 --seeds 1..2 --out .";
    let runs = harness(&format!("run {flags}"));
    // Pass a secret. The bug report omits it, but the search's confirmation run in real time must still get
    // it.
    let search = harness(&format!("search {flags} --reduce-for 1ms --set masterauth=made-up"));
    let reduce = harness("reduce latest --for 1ms");
    assert_keys_of_a_finding(&runs, &search, &reduce);
    assert!(search["findings"][0]["real_time"]["runs"].as_u64() > Some(0), "{search}");
}

#[test]
fn kill_and_restart_also_end_the_daemon_of_a_node() {
    if is_skipped() || !is_installed("redis-server") {
        return;
    }
    // This Redis daemon saves nothing, so an invalid verdict (lost data) shows that the fault really stopped
    // it.
    let dir = one_node(&format!("(setsid sh -c '{REDIS} --save \"\"' &); exec sleep 100000"));
    let flags = "--virtual-time --system system.toml --workload set --interval 1,1 --time-limit 5 --seed 1";
    for fault in ["kill", "restart"] {
        run(&dir, &format!("{flags} --nemesis {fault}")).assert_verdict("invalid");
    }
}

#[test]
fn restart_waits_for_a_slow_daemon_and_kills_one_that_ignores_sigterm() {
    if is_skipped() || !is_installed("redis-server") {
        return;
    }
    let restart = |script: &str| {
        let flags =
            "--virtual-time --system system.toml --workload set --interval 1,1 --time-limit 8 --rate 20";
        run(&one_node(script), &format!("{flags} --nemesis restart --seed 1"))
    };

    // The daemon needs 1.5 s to shut down, and the node fails to restart if the daemon was killed before
    // that. Redis runs in a child that has left the node's process group.
    let slow = format!(
        r#"cd {{data}}
        test -e unsaved && exit 1
        (setsid sh -c 'trap "sleep 1.5; rm unsaved; exit" TERM; touch unsaved; sleep 100000' &)
        setsid sh -c '{REDIS}' & wait"#
    );
    restart(&slow).assert_verdict("valid");

    // This daemon ignores SIGTERM, and the node fails to restart unless the harness has killed the daemon.
    let deaf = format!(
        r#"cd {{data}}
        test -e deaf && kill -0 $(cat deaf) && exit 1
        (setsid sh -c 'trap "" TERM; echo $$ > deaf; exec sleep 100000' &)
        {REDIS}"#
    );
    let killed = restart(&deaf);
    killed.assert_verdict("unknown");
    assert_eq!(killed.report["faults"][0]["because"], "no process stopped when it was asked to", "{killed}");
    assert!(killed.report["coverage"]["facts"]["write_after_faults"].as_u64() > Some(0), "{killed}");
}
