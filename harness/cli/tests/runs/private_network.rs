//! Runs in a private network, where the machine allows one.

use std::fs;
use std::io::{BufRead as _, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};

use serde_json::Value;
use tempfile::{TempDir, tempdir};

use super::cleanup::becomes_true;
use super::{EXAMPLES, evidence, has_namespaces, is_installed, run_in};

/// A folder with these files.
fn folder(files: &[(&str, &str)]) -> TempDir {
    let folder = tempdir().unwrap();
    std::os::unix::fs::symlink(EXAMPLES, folder.path().join("examples")).unwrap();
    for (name, content) in files {
        fs::write(folder.path().join(name), content).unwrap();
    }
    folder
}

/// The report of a run in this folder, and what it printed on standard error. A shell starts it after `before`.
fn run_after(before: &str, folder: &Path, flags: &str) -> (Value, String) {
    let script = format!("{before} \"$0\" run --json --out . --rate 300 {flags}");
    let output = Command::new("sh")
        .args(["-c", &script, env!("CARGO_BIN_EXE_harness")])
        .current_dir(folder)
        .output()
        .unwrap();
    let said = String::from_utf8_lossy(&output.stderr).into_owned();
    (serde_json::from_slice(&output.stdout).expect(&said), said)
}

fn run(folder: &TempDir, flags: &str) -> Value {
    run_after("", folder.path(), flags).0
}

/// A system file for Redis in a private network, which this script starts.
fn redis(script: &str) -> TempDir {
    let file = format!("protocol = 'redis'\nnetwork = 'private'\nstart = ['sh', '-c', 'cd /tmp; {script}']");
    folder(&[("system.toml", &file)])
}

#[test]
fn ordinary_user_gets_bad_packets_and_their_capture() {
    if !has_namespaces() {
        return;
    }
    let out = folder(&[]);
    let flags = "--schedule examples/bad-packets.toml --time-limit 6 --capture";
    let (report, _) = run_after("unshare --map-user=1000 --map-group=1000", out.path(), flags);
    assert_eq!(report["verdict"], "valid", "{report:#}");
    let links = evidence(out.path(), "heal-packets").remove(0)["packets"].take();
    let capture = fs::read(out.path().join("latest/traffic.pcapng")).unwrap();
    let capture = String::from_utf8_lossy(&capture);
    for (count, comment) in
        [("lost", "dropped: lost"), ("duplicated", "duplicate\0"), ("overtaken", "reordered")]
    {
        let count: u64 = links.as_object().unwrap().values().map(|link| link[count].as_u64().unwrap()).sum();
        assert!((1..=capture.matches(comment).count() as u64).contains(&count), "{count} × {comment}");
    }
    assert!(capture.contains("healed: packets n1→n2"));
}

#[test]
fn partition_can_cut_clients_off() {
    if !has_namespaces() {
        return;
    }
    let step = "[[step]]\nat = '1s'\nlasting = '3s'\nfault = 'partition'\nblocks = [['clients'], ['n1']]";
    let out = folder(&[("cut.toml", step)]);
    let report = run(&out, "--nodes 1 --concurrency 20 --schedule cut.toml --time-limit 5");
    assert_eq!(report["verdict"], "valid", "{report:#}");
    assert!(report["figures"]["ops"]["info"].as_u64().unwrap() > 0, "{report:#}");
    assert!(evidence(out.path(), "heal-partition")[0]["links"]["clients→n1"]["bytes"].as_u64().unwrap() > 0);
}

#[test]
fn redis_loses_writes_in_a_cluster_and_with_sentinels() {
    if !has_namespaces() || !is_installed("redis-server") {
        return;
    }
    for example in ["cluster", "sentinel"] {
        let flags =
            format!("--system examples/redis-{example}/system.toml --nemesis partition --interval 10,2");
        let report =
            run(&folder(&[]), &format!("{flags} --workload set --fail-fast --time-limit 90 --seed 1"));
        assert_eq!(report["verdict"], "invalid", "{report:#}");
        assert_eq!(report["faults"][0]["took_effect"], true, "{report:#}");
    }
}

#[test]
fn nodes_that_never_agree_are_a_finding() {
    if !has_namespaces() || !is_installed("redis-server") {
        return;
    }
    let out = redis(
        "[ {node} = n2 ] && set -- --replicaof n1 6379; redis-server --protected-mode no --repl-diskless-sync-delay 0 $@",
    );
    let report = run(&out, "--system system.toml --concurrency 1 --time-limit 1");
    assert_eq!(report["verdict"], "invalid", "{report:#}");
    assert!(
        report["reason"].as_str().unwrap().ends_with("clients: both n1 and n3 are primaries"),
        "{report:#}"
    );
}

#[test]
fn wrong_address_and_missing_program_are_named() {
    if !has_namespaces() || !is_installed("redis-server") {
        return;
    }
    let out = redis("redis-server --bind 127.0.0.1");
    let error = run(&out, "--system system.toml --nodes 1")["error"].to_string();
    assert!(error.contains("n1 must listen at 10.77.0.1:6379, but listens at 127.0.0.1:6379"), "{error}");
    assert_eq!(run(&out, "--capture --bin ./none")["error"], "--bin ./none: there is no such program");
}

#[test]
fn without_namespaces_proxies_serve_where_they_can() {
    if !has_namespaces() {
        return;
    }
    // The limit holds only within the namespace of `unshare`.
    let forbid = "unshare --map-root-user sh -c 'echo 0 >/proc/sys/user/max_user_namespaces; exec \"$@\"' -";
    let (out, remedy) = (folder(&[]), "sysctl user.max_user_namespaces=");
    let (_, said) = run_after(forbid, out.path(), "--capture");
    assert!(said.contains("--capture needs a private network") && said.contains(remedy), "{said}");
    assert_eq!(said.lines().count(), 1);
    let (report, said) = run_after(forbid, out.path(), "--nemesis packets --interval 2,1 --time-limit 5");
    assert!(said.starts_with("note: proxies take the place") && said.contains(remedy), "{said}");
    assert_eq!(report["verdict"], "valid", "{report:#}");
}

#[test]
fn daemon_does_not_delay_a_shutdown() {
    if !has_namespaces() || !is_installed("redis-server") {
        return;
    }
    let out = redis("setsid --fork sleep 600; redis-server --protected-mode no");
    let report = run(&out, "--system system.toml --nodes 1 --nemesis restart --interval 1,1 --time-limit 4");
    assert_eq!(report["faults"][0]["took_effect"], true, "{report:#}");
    assert_eq!(report["verdict"], "valid", "Redis saves its data after the shell has ended: {report:#}");
}

#[test]
fn killed_harness_leaves_not_even_a_daemon() {
    if !has_namespaces() || !is_installed("redis-server") {
        return;
    }
    let out = redis("setsid --fork sleep 600; redis-server --protected-mode no --set-proc-title no");
    let mark = out.path().to_str().unwrap();
    let marked = || {
        let environments =
            fs::read_dir("/proc").unwrap().flatten().flat_map(|entry| fs::read(entry.path().join("environ")));
        environments.filter(|all| String::from_utf8_lossy(all).contains(mark)).count()
    };
    let mut harness = run_in(out.path(), &["--system", "system.toml", "--rate", "10"]);
    let mut harness = harness.current_dir(&out).env("MARK", mark).stderr(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(harness.stderr.take().unwrap()).lines().map_while(Result::ok);
    let before = lines.find(|line| line == "running").map(|_| marked());
    harness.kill().unwrap();
    harness.wait().unwrap();
    assert!(before > Some(3 * 4), "each node has a helper, init, a server and a daemon: {before:?}");
    assert!(becomes_true(|| marked() == 0));
}
