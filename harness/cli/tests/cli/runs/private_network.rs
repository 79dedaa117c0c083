//! Tests of runs whose nodes are in private network namespaces. They are skipped if the machine forbids
//! namespaces.

use std::fs;
use std::os::unix::fs::symlink;
use std::process::{Command, Stdio};

use tempfile::TempDir;

use super::attempts::assert_survives_until;
use super::processes::becomes_true;
use super::{
    EXAMPLES, Run, assert_survives, command, decided, evidence, has_namespaces, is_installed, run, survives,
    test_dir,
};

/// Returns a command that runs the harness under the shell command `wrapper`.
fn command_in(wrapper: &str, dir: &TempDir, flags: &str) -> Command {
    let script = format!("exec {wrapper} \"$0\" run --json --out . --strict --rate 300 {flags}");
    let mut shell = Command::new("sh");
    shell.args(["-c", &script, env!("CARGO_BIN_EXE_harness")]).current_dir(dir);
    shell
}

/// Creates a directory with a system file whose nodes run `script` to start Redis in a private network.
fn redis(script: &str) -> TempDir {
    let file = format!("protocol = 'redis'\nnetwork = 'private'\nstart = ['sh', '-c', 'cd /tmp; {script}']");
    test_dir(&[("system.toml", &file)])
}

#[test]
#[ignore = "night: real run"]
fn cache_server_accepts_other_hosts_of_the_private_network() {
    if !has_namespaces() {
        return;
    }
    let dir = test_dir(&[]);
    let server = dir.path().join("cache-server");
    symlink(env!("CARGO_BIN_EXE_harness"), &server).unwrap();
    let start = format!("['{}', '--bind', '{{host}}', '--port', '{{port}}']", server.display());
    let file = format!("protocol = 'redis'\nnetwork = 'private'\nnodes = 1\nstart = {start}");
    fs::write(dir.path().join("system.toml"), file).unwrap();
    decided(&dir, "--system system.toml --nemesis none --time-limit 2").assert_verdict("valid");
}

#[test]
fn ordinary_user_gets_bad_packets_partitions_and_a_capture() {
    if !has_namespaces() {
        return;
    }
    let bad_packets = fs::read_to_string(format!("{EXAMPLES}/bad-packets.toml")).unwrap();
    let cut_clients =
        "at = '3s'\nlasting = '3s'\nfault = 'partition'\nblocks = [['clients'], ['n1', 'n2', 'n3']]";
    let out = test_dir(&[("schedule.toml", &format!("{bad_packets}[[step]]\n{cut_clients}"))]);
    let flags = "--schedule schedule.toml --time-limit 7 --capture";
    let mut as_user = command_in("unshare --map-user=1000 --map-group=1000", &out, flags);
    let fates = [("lost", "dropped: lost"), ("duplicated", "duplicate\0"), ("overtaken", "reordered")];
    let packets = |fate: &str| -> u64 {
        let links = evidence(&out, "heal-packets").remove(0)["packets"].take();
        links.as_object().unwrap().values().map(|link| link[fate].as_u64().unwrap()).sum()
    };
    let has_all_fates = || fates.iter().all(|(fate, _)| packets(fate) > 0);
    assert_survives_until(&mut as_user, &["packets", "partition"], has_all_fates);

    // At most six ops may succeed during the partition, because each of the six clients may have had one
    // reply in flight.
    let history = fs::read_to_string(out.path().join("latest/history.jsonl")).unwrap();
    let is_cut = |line: &&str| line.contains("\"f\":\"partition\"") && line.contains("evidence");
    let during = history.lines().skip_while(|line| !is_cut(line)).skip(1);
    let during: Vec<&str> = during.take_while(|line| !line.contains("heal-partition")).collect();
    let successes = during.iter().filter(|line| line.contains("\"type\":\"ok\"")).count();
    assert!(successes <= 6 && during.len() > successes, "{during:#?}");
    assert!(evidence(&out, "heal-partition")[0]["links"]["clients→n1"]["bytes"].as_u64() > Some(0));

    let capture = fs::read(out.path().join("latest/traffic.pcapng")).unwrap();
    let capture = String::from_utf8_lossy(&capture);
    for (fate, comment) in fates {
        let count = packets(fate);
        assert!(count <= capture.matches(comment).count() as u64, "{count} × {comment}");
        assert!(count > 0, "no packet was {comment}");
    }
    assert!(capture.contains("healed: packets n1→n2"));
}

#[test]
fn nodes_that_never_agree_are_a_finding() {
    if !has_namespaces() || !is_installed("redis-server") {
        return;
    }
    let out = redis(
        "[ {node} = n1 ] || set -- --replicaof n1 6379; redis-server --protected-mode no --repl-diskless-sync-delay 0 $@",
    );
    // The nodes start as one cluster, and a fault that is never undone splits it.
    let fault =
        "\n[fault.promote]\nbegin = ['redis-cli', '-h', '{host}', 'replicaof', 'no', 'one']\nheal = ['true']";
    let file = out.path().join("system.toml");
    fs::write(&file, fs::read_to_string(&file).unwrap() + fault).unwrap();
    let step = "step = [{ at = '0s', lasting = '200ms', fault = 'promote', nodes = ['n3'] }]";
    fs::write(out.path().join("steps.toml"), step).unwrap();
    let run =
        decided(&out, "--system system.toml --schedule steps.toml --concurrency 1 --time-limit 1 --rate 300");
    run.assert_verdict("invalid");
    let disagreement = run.report["failings"]["disagreement"].as_str().unwrap();
    assert!(disagreement.ends_with("client traffic: both n1 and n3 are primaries"), "{run}");
}

#[test]
#[ignore = "night: real run"]
fn wrong_address_and_missing_program_are_named() {
    if !has_namespaces() || !is_installed("redis-server") {
        return;
    }
    let out = redis("redis-server --bind 127.0.0.1");
    let error = run(&out, "--system system.toml --nodes 1").report["error"].to_string();
    assert!(error.contains("n1 must listen on 10.77.0.1:6379, but listens on 127.0.0.1:6379"), "{error}");
    assert_eq!(run(&out, "--capture --bin ./none").report["error"], "--bin ./none: there is no such program");
}

/// A command prefix that forbids new user namespaces. The limit applies only inside the namespace that
/// `unshare` creates.
const FORBID_NAMESPACES: &str =
    "unshare --map-root-user sh -c 'echo 0 >/proc/sys/user/max_user_namespaces; exec \"$@\"' -";
const SYSCTL_HINT: &str = "sysctl user.max_user_namespaces=";

#[test]
fn without_namespaces_a_capture_is_rejected() {
    if has_namespaces() {
        let said = Run::from_command(&mut command_in(FORBID_NAMESPACES, &test_dir(&[]), "--capture")).stderr;
        assert!(said.contains("--capture needs a private network") && said.contains(SYSCTL_HINT), "{said}");
        assert_eq!(said.lines().count(), 1);
    }
}

#[test]
#[cfg(target_arch = "x86_64")]
fn without_namespaces_virtual_time_names_the_setting() {
    if has_namespaces() {
        let error =
            Run::from_command(&mut command_in(FORBID_NAMESPACES, &test_dir(&[]), "--virtual-time")).stderr;
        assert!(error.contains("cannot create namespaces") && error.contains(SYSCTL_HINT), "{error}");
    }
}

#[test]
#[ignore = "night: real run"]
fn without_namespaces_proxies_serve_where_they_can() {
    if has_namespaces() {
        let flags = "--nemesis packets --interval 2,1 --time-limit 5";
        let run = assert_survives(&mut command_in(FORBID_NAMESPACES, &test_dir(&[]), flags), &["packets"]);
        assert!(
            run.stderr.starts_with("note: using proxies instead") && run.stderr.contains(SYSCTL_HINT),
            "{run}"
        );
    }
}

#[test]
#[ignore = "night: real run"]
fn daemon_does_not_delay_a_shutdown() {
    if !has_namespaces() || !is_installed("redis-server") {
        return;
    }
    let out = redis("setsid --fork sleep 600; redis-server --protected-mode no");
    let flags = "--system system.toml --nodes 1 --nemesis restart --interval 1,1 --time-limit 4 --rate 300";
    // Redis saves its data after its parent shell has exited. If the harness killed Redis at that point, the
    // run would lose writes.
    survives(&out, flags, &["restart"]);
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
    // `setup` starts when all nodes are up, and keeps the run from ending before the kill.
    let system = out.path().join("system.toml");
    let setup = "\nsetup = ['sh', '-c', ': >started; exec sleep 600']";
    fs::write(&system, fs::read_to_string(&system).unwrap() + setup).unwrap();
    let mut harness = command(out.path(), "--system system.toml --time-limit 1 --start-timeout 600");
    let mut harness = harness.env("MARK", mark).stderr(Stdio::null()).spawn().unwrap();
    let before = becomes_true(|| out.path().join("started").exists()).then(marked);
    harness.kill().unwrap();
    harness.wait().unwrap();
    assert!(before > Some(3 * 4), "each node has a helper, init, a server and a daemon: {before:?}");
    assert!(becomes_true(|| marked() == 0));
}
