//! Runs in a private network, where the machine allows one.

use std::fs;
use std::io::{BufRead as _, BufReader};
use std::process::{Command, Stdio};

use tempfile::TempDir;

use super::cleanup::becomes_true;
use super::{
    Run, command, evidence, folder, folder_with_step, has_namespaces, is_installed, is_night, run, run_alone,
    share_machine,
};

/// A run that `wrapper` starts, which is a command of the shell.
fn run_in(wrapper: &str, folder: &TempDir, flags: &str) -> Run {
    let _machine = share_machine();
    let script = format!("{wrapper} \"$0\" run --json --out . --rate 300 {flags}");
    Run::of(Command::new("sh").args(["-c", &script, env!("CARGO_BIN_EXE_harness")]).current_dir(folder))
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
    let run = run_in("unshare --map-user=1000 --map-group=1000", &out, flags);
    run.assert_correct();
    if !run.is_valid() {
        return;
    }
    let links = evidence(&out, "heal-packets").remove(0)["packets"].take();
    let capture = fs::read(out.path().join("latest/traffic.pcapng")).unwrap();
    let capture = String::from_utf8_lossy(&capture);
    for (count, comment) in
        [("lost", "dropped: lost"), ("duplicated", "duplicate\0"), ("overtaken", "reordered")]
    {
        let count: u64 = links.as_object().unwrap().values().map(|link| link[count].as_u64().unwrap()).sum();
        assert!(count <= capture.matches(comment).count() as u64, "{count} × {comment}");
        assert!(count > 0 || !is_night(), "no packet was {comment}");
    }
    assert!(capture.contains("healed: packets n1→n2"));
}

#[test]
fn partition_can_cut_clients_off() {
    if !has_namespaces() {
        return;
    }
    let out =
        folder_with_step("at = '1s'\nlasting = '3s'\nfault = 'partition'\nblocks = [['clients'], ['n1']]");
    let run = run(&out, "--nodes 1 --concurrency 20 --schedule schedule.toml --time-limit 5 --rate 300");
    run.assert_correct();
    if !run.is_valid() {
        return;
    }
    assert!(run.report["figures"]["ops"]["info"].as_u64().unwrap() > 0, "{run}");
    assert!(evidence(&out, "heal-partition")[0]["links"]["clients→n1"]["bytes"].as_u64().unwrap() > 0);
}

#[test]
fn nodes_that_never_agree_are_a_finding() {
    if !has_namespaces() || !is_installed("redis-server") {
        return;
    }
    let out = redis(
        "[ {node} = n2 ] && set -- --replicaof n1 6379; redis-server --protected-mode no --repl-diskless-sync-delay 0 $@",
    );
    let run = run(&out, "--system system.toml --concurrency 1 --time-limit 1 --rate 300");
    run.assert_verdict("invalid");
    let disagreement = run.report["failings"]["disagreement"].as_str().unwrap();
    assert!(disagreement.ends_with("client traffic: both n1 and n3 are primaries"), "{run}");
}

#[test]
fn wrong_address_and_missing_program_are_named() {
    if !has_namespaces() || !is_installed("redis-server") {
        return;
    }
    let out = redis("redis-server --bind 127.0.0.1");
    let error = run(&out, "--system system.toml --nodes 1").report["error"].to_string();
    assert!(error.contains("n1 must listen on 10.77.0.1:6379, but listens on 127.0.0.1:6379"), "{error}");
    assert_eq!(run(&out, "--capture --bin ./none").report["error"], "--bin ./none: there is no such program");
}

#[test]
fn without_namespaces_proxies_serve_where_they_can() {
    if !has_namespaces() {
        return;
    }
    // The limit holds only within the namespace of `unshare`.
    let forbid = "unshare --map-root-user sh -c 'echo 0 >/proc/sys/user/max_user_namespaces; exec \"$@\"' -";
    let (out, remedy) = (folder(&[]), "sysctl user.max_user_namespaces=");
    let said = run_in(forbid, &out, "--capture").stderr;
    assert!(said.contains("--capture needs a private network") && said.contains(remedy), "{said}");
    assert_eq!(said.lines().count(), 1);
    let run = run_in(forbid, &out, "--nemesis packets --interval 2,1 --time-limit 5");
    assert!(run.stderr.starts_with("note: using proxies instead") && run.stderr.contains(remedy), "{run}");
    run.assert_correct();
}

#[test]
fn daemon_does_not_delay_a_shutdown() {
    if !has_namespaces() || !is_installed("redis-server") {
        return;
    }
    let out = redis("setsid --fork sleep 600; redis-server --protected-mode no");
    let flags = "--system system.toml --nodes 1 --nemesis restart --interval 1,1 --time-limit 4 --rate 300";
    let run = run_alone(&out, flags);
    // Redis saves its data after the shell has ended. Had the harness killed it, writes would be lost.
    run.assert_correct();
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
    let _machine = share_machine();
    let mut harness = command(out.path(), "--system system.toml --rate 10");
    let mut harness = harness.env("MARK", mark).stderr(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(harness.stderr.take().unwrap()).lines().map_while(Result::ok);
    let before = lines.find(|line| line == "running").map(|_| marked());
    harness.kill().unwrap();
    harness.wait().unwrap();
    assert!(before > Some(3 * 4), "each node has a helper, init, a server and a daemon: {before:?}");
    assert!(becomes_true(|| marked() == 0));
}
