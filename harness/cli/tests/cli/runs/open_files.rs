//! Tests runs whose clients need more file descriptors than the limit allows, and the limit that nodes get.

use std::fs;
use std::process::{Command, Stdio};

use super::outcome::Run;
use super::test_dir;
use super::virtual_clusters::is_skipped;

/// Runs 300 clients after this `ulimit` command. Returns the run and its history.
fn run_under(ulimit: &str) -> (Run, String) {
    let dir = test_dir(&[]);
    let mut shell = Command::new("sh");
    shell.args(["-c", &format!(r#"{ulimit} && exec "$0" "$@""#), env!("CARGO_BIN_EXE_harness")]);
    shell.args("run --json --out . --concurrency 300 --nemesis none --time-limit 10".split(' '));
    let run = Run::from_command(shell.current_dir(dir.path()).stdin(Stdio::null()));
    let history = fs::read_to_string(dir.path().join("latest/history.jsonl")).unwrap();
    (run, history)
}

#[test]
#[ignore = "night: a real run beyond the budget"]
fn low_soft_limit_does_not_affect_clients() {
    let (run, history) = run_under("ulimit -Sn 200");
    assert!(!history.contains("Too many open files"), "{run}");
    run.assert_verdict("valid");
}

#[test]
#[ignore = "night: a real run beyond the budget"]
fn low_hard_limit_is_reported_and_not_blamed_on_the_cluster() {
    let (run, _) = run_under("ulimit -n 200");
    run.assert_verdict("unknown");
    assert_eq!(run.report["doubts"][0]["name"], "the harness has failed", "{run}");
    assert!(run.reason().contains("limit of 200 open files"), "{run}");
}

#[test]
fn nodes_get_the_soft_limit_of_the_user() {
    // The node exits right away, so that no workload runs.
    let system = "protocol = 'redis'\nnodes = 1\nstart = ['sh', '-c', 'ulimit -Sn >\"$LIMIT_FILE\"; exit 1']";
    let mut commands = vec!["run", "search --seeds 0..1 --nemesis none"];
    if !is_skipped() {
        commands.push("run --virtual-time");
    }
    for command in commands {
        let dir = test_dir(&[("system.toml", system)]);
        let file = dir.path().join("limit");
        let mut shell = Command::new("sh");
        shell.args(["-c", r#"ulimit -Sn 500 && exec "$0" "$@""#, env!("CARGO_BIN_EXE_harness")]);
        shell.args(command.split(' ')).args(["--system", "system.toml"]).env("LIMIT_FILE", &file);
        let output = shell.current_dir(dir.path()).stdin(Stdio::null()).output().unwrap();
        assert_eq!(fs::read_to_string(file).ok().as_deref(), Some("500\n"), "{command}: {output:?}");
    }
}
