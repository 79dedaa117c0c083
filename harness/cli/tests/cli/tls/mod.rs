//! Tests TLS on the ports of `raft-node`, `cache-server` and `event-store`. The tests are written in Python,
//! so that the servers' TLS library is tested against OpenSSL and stock clients instead of itself.

use std::os::unix::fs::symlink;
use std::process::Command;

use crate::runs::machine::is_installed;

/// The programs that the tests in Python call.
const PROGRAMS: [&str; 6] = ["python3", "openssl", "faketime", "curl", "etcdctl", "redis-cli"];

/// Runs a Python test module or class from this directory.
fn unittest(name: &str) {
    if !PROGRAMS.iter().all(|program| is_installed(program)) {
        return;
    }
    let servers = tempfile::tempdir().unwrap();
    for server in ["raft-node", "cache-server", "event-store"] {
        symlink(env!("CARGO_BIN_EXE_harness"), servers.path().join(server)).unwrap();
    }
    let output = Command::new("python3")
        .args(["-B", "-m", "unittest", name])
        .current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/cli/tls"))
        .env("SERVERS", servers.path())
        .output()
        .unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

#[test]
fn raft_node_admits_only_certified_callers() {
    unittest("ports.RaftNodePorts");
}

#[test]
fn cache_server_admits_only_certified_callers() {
    unittest("ports.CacheServerPorts");
}

#[test]
fn event_store_admits_only_certified_callers() {
    unittest("ports.EventStorePorts");
}

#[test]
fn flags_and_files_work_or_are_rejected() {
    unittest("flags");
}

#[test]
fn raft_node_changes_credentials_one_node_at_a_time() {
    unittest("transitions.RaftNode");
}

#[test]
fn cache_server_changes_credentials_one_node_at_a_time() {
    unittest("transitions.CacheServer");
}

#[test]
fn unsharded_cache_server_changes_credentials_one_node_at_a_time() {
    unittest("transitions.UnshardedCacheServer");
}

#[test]
fn event_store_changes_credentials_one_node_at_a_time() {
    unittest("transitions.EventStore");
}
