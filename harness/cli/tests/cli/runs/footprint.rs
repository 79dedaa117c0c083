//! Tests which ports a run opens and which resources it leaves behind.

use std::fs;
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use tempfile::TempDir;

use super::processes::{await_clients, becomes_true, listeners, process_tree, runs};
use super::{command, has_namespaces, has_postgres, is_installed, test_dir};

/// A run whose clients have begun. It is killed when it is dropped.
struct LongRun {
    harness: Child,
}

impl LongRun {
    fn begin(dir: &TempDir, flags: &str) -> LongRun {
        let mut command = command(dir.path(), &format!("{flags} --time-limit 600 --rate 50"));
        let run = LongRun { harness: command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap() };
        assert!(await_clients(run.harness.id(), dir.path()), "{flags}");
        run
    }

    fn listeners(&self) -> Vec<String> {
        listeners(self.harness.id())
    }
}

impl Drop for LongRun {
    fn drop(&mut self) {
        let processes = process_tree(self.harness.id());
        let _ = self.harness.kill().and_then(|()| self.harness.wait());
        becomes_true(|| !processes.iter().any(|pid| runs(*pid)));
    }
}

/// Asserts that each of these runs listens on loopback, and nowhere else.
fn assert_only_loopback(variants: &[&str]) {
    if !is_installed("ss") {
        return;
    }
    for flags in variants {
        let dir = test_dir(&[]);
        let listeners = LongRun::begin(&dir, flags).listeners();
        let is_local = |address: &String| address.parse().is_ok_and(|at: SocketAddr| at.ip().is_loopback());
        assert!(!listeners.is_empty() && listeners.iter().all(is_local), "{flags}: {listeners:?}");
    }
}

#[test]
#[ignore = "night: real run"]
fn bundled_systems_listen_only_on_loopback() {
    assert_only_loopback(&["--system raft", "--system cache", "--system event-store"]);
}

#[test]
#[ignore = "night: real run"]
fn etcd_listens_only_on_loopback() {
    if is_installed("etcd") {
        assert_only_loopback(&["--system etcd", "--system examples/own-system/etcd.toml"]);
    }
}

#[test]
#[ignore = "night: real run"]
fn redis_and_sentinel_listen_only_on_loopback() {
    if is_installed("redis-server") {
        assert_only_loopback(&["--system redis --nodes 3"]);
    }
}

#[test]
#[ignore = "night: real run"]
fn postgres_listens_only_on_loopback() {
    if has_postgres() {
        assert_only_loopback(&["--system postgres --network proxy"]);
    }
}

#[test]
#[ignore = "night: real run"]
fn mariadb_listens_only_on_loopback() {
    if is_installed("mariadbd") {
        assert_only_loopback(&[
            "--system mariadb --network proxy",
            "--system examples/own-system/mariadb.toml",
        ]);
    }
}

#[test]
#[ignore = "night: real run"]
fn example_server_listens_only_on_loopback() {
    if is_installed("python3") {
        assert_only_loopback(&["--system examples/own-system/replicated.toml"]);
    }
}

/// The example's servers listen on all interfaces, but only inside the private network, so no port may be
/// open on the host.
#[test]
#[ignore = "night: real run"]
fn private_network_opens_no_port_of_the_machine() {
    if is_installed("ss") && is_installed("redis-server") && has_namespaces() {
        let dir = test_dir(&[]);
        let run = LongRun::begin(&dir, "--system examples/redis-sentinel/system.toml");
        assert_eq!(run.listeners(), [""; 0]);
    }
}

/// Asserts that other local users can't log in to a SQL database of the catalog. `login` is a shell command
/// that logs in to port `$PORT` without a password, and `denial` is part of the error that it must print.
fn assert_closed_to_local_users(system: &str, login: &str, denial: &str) {
    if !is_installed("ss") || !has_namespaces() {
        return;
    }
    // By default, there is no port on the host, and the node's Unix sockets are in a private directory.
    let dir = test_dir(&[]);
    let run = LongRun::begin(&dir, &format!("--system {system}"));
    assert_eq!(run.listeners(), [""; 0]);
    let sockets = fs::metadata(dir.path().join("latest/nodes/n1/tmp")).unwrap();
    assert_eq!(sockets.permissions().mode() & 0o077, 0);
    drop(run);

    // On loopback, the server needs a password.
    let dir = test_dir(&[]);
    let _run = LongRun::begin(&dir, &format!("--system {system} --network proxy"));
    let info = fs::read_to_string(dir.path().join("latest/run.json")).unwrap();
    let info: serde_json::Value = serde_json::from_str(&info).unwrap();
    let address: SocketAddr = info["nodes"]["n1"]["client"].as_str().unwrap().parse().unwrap();
    let output =
        Command::new("sh").args(["-c", login]).env("PORT", address.port().to_string()).output().unwrap();
    assert!(String::from_utf8_lossy(&output.stderr).contains(denial), "{output:?}");
}

#[test]
#[ignore = "night: real run"]
fn postgres_is_closed_to_local_users() {
    if has_postgres() {
        let login = "psql -wX -h 127.0.0.1 -p $PORT -U postgres -c 'SELECT 1'";
        assert_closed_to_local_users("postgres", login, "no password supplied");
    }
}

#[test]
#[ignore = "night: real run"]
fn mariadb_is_closed_to_local_users() {
    if is_installed("mariadbd") {
        let login = "mariadb --no-defaults -h 127.0.0.1 -P $PORT -u root -e 'SELECT 1'";
        assert_closed_to_local_users("mariadb", login, "Access denied");
    }
}

#[test]
#[ignore = "night: real run"]
fn postgres_of_a_killed_harness_leaves_no_shared_memory() {
    if !has_postgres() || !has_namespaces() {
        return;
    }
    let dir = test_dir(&[]);
    let run = LongRun::begin(&dir, "--system postgres --network proxy");
    let lock_file = fs::read_to_string(dir.path().join("latest/nodes/n1/data/postmaster.pid")).unwrap();
    let server = lock_file.lines().next().unwrap();
    let maps = fs::read_to_string(format!("/proc/{server}/maps")).unwrap();
    drop(run);

    let files: Vec<&str> = maps.split_whitespace().filter(|word| word.starts_with("/dev/shm/")).collect();
    assert!(!files.is_empty() && !files.iter().any(|file| Path::new(file).exists()), "{files:?}");
    // The fifth column is the process that created a segment.
    let segments = fs::read_to_string("/proc/sysvipc/shm").unwrap();
    assert!(segments.lines().all(|line| line.split_whitespace().nth(4) != Some(server)), "{segments}");
}
