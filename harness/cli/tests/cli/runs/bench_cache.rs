//! `harness bench cache` with real servers. No test asserts a speed.

use std::process::Command;

use serde_json::Value;

use super::attempts::repeat_until;
use super::is_installed;

fn bench(arguments: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_harness"));
    command.args(["bench", "cache", "--json"]).args(arguments);
    command
}

/// Runs a benchmark, and retries if it fails, since a busy machine can spoil a measurement.
fn measured(arguments: &[&str]) -> Value {
    let dir = tempfile::tempdir().unwrap();
    let run = repeat_until(bench(arguments).current_dir(&dir), |run| run.code == Some(0));
    assert_eq!(run.code, Some(0), "{arguments:?}: {run}");
    run.report
}

/// Flags for a short benchmark. Each measurement (`--turn`) must be long enough to complete a command, even
/// on a busy machine.
const SHORT: [&str; 8] = ["--turn", "1", "--rounds", "1", "--keys", "500", "--clients", "4"];

/// Asserts that there are `commands` rows, each with a throughput for the cache, and for Redis if it is
/// installed.
fn assert_figures(flags: &[&str], commands: usize) {
    let against: &[&str] = if is_installed("redis-server") { &["--against", "redis"] } else { &[] };
    let table = measured(&[&SHORT[..], flags, against].concat());
    let rows = table["rows"].as_array().unwrap();
    assert_eq!(rows.len(), commands, "{table}");
    for row in rows {
        let systems = row["systems"].as_array().unwrap();
        assert_eq!(systems.len(), 1 + against.len() / 2, "{row}");
        let speeds = systems.iter().map(|system| &system["medians"]["commands_per_second"]);
        assert!(speeds.into_iter().all(|speed| speed.as_f64().unwrap() > 0.0), "{row}");
        assert_eq!(row["ratio"].is_object(), !against.is_empty(), "{row}");
    }
}

#[test]
#[ignore = "night: real run"]
fn pipelines_have_figures_for_each_system() {
    assert_figures(&["--pipeline", "1,7"], 4);
}

#[test]
fn clusters_have_figures_for_each_system() {
    assert_figures(&["--nodes", "3"], 1);
}

#[test]
#[ignore = "night: real run"]
fn unsharded_cluster_is_compared_with_a_sharded_one() {
    let table = measured(&[&SHORT[..], &["--unsharded"]].concat());
    let row = &table["rows"][0];
    for (index, name) in ["unsharded", "sharded", "relayed"].into_iter().enumerate() {
        assert_eq!(row["systems"][index]["system"], name, "{table}");
    }
    assert!(row["ratio"]["commands_per_second"].as_f64().unwrap() > 0.0, "{table}");
}

#[test]
#[ignore = "night: real run"]
fn memory_grows_with_the_keys() {
    if !is_installed("redis-server") {
        return;
    }
    let memory = measured(&["--memory", "--keys", "50000"]);
    for system in memory["systems"].as_array().unwrap() {
        // A key and its value take 24 bytes before any overhead.
        assert!(system["bytes_per_key"].as_f64().unwrap() > 24.0, "{memory}");
    }
}

#[test]
#[ignore = "night: real run"]
fn failover_measures_the_keys_of_the_killed_node() {
    let outages = measured(&["--failover", "1"]);
    let killed = outages["killed"]["millis"].as_array().unwrap();
    let others = outages["others"]["millis"].as_array().unwrap();
    assert!(!killed.is_empty() && killed.len() + others.len() == 24, "{outages}");
    assert!(killed.iter().all(|outage| outage.as_f64().unwrap() > 0.0), "{outages}");
}

#[test]
fn missing_redis_is_an_error_that_says_what_to_install() {
    for arguments in [&["--against", "redis"][..], &["--memory"]] {
        let output = bench(arguments).env("PATH", "").output().unwrap();
        let said = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(254), "{said}");
        assert!(said.contains("apt-get install redis-server"), "{said}");
    }
}
