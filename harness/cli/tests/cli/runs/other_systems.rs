//! Tests of runs against Redis, and of the errors for a system that can't start.

use std::fs;

use super::{is_installed, run, survives, test_dir};

#[test]
#[ignore = "night: real run"]
fn redis_that_syncs_survives_kills() {
    if !is_installed("redis-server") {
        return;
    }
    let kill = "--system redis --nemesis kill --interval 1,1 --time-limit 4 --rate 200 --seed 1";
    for workload in ["register", "cas-register", "set", "counter", "bank", "cache-transactions"] {
        let run = survives(&test_dir(&[]), &format!("{kill} --workload {workload}"), &["kill"]);
        assert_eq!(run.report["program"]["system"], "redis");
    }
}

#[test]
fn system_that_cannot_start_is_reported() {
    let dir = test_dir(&[]);
    let file = dir.path().join("system.toml");
    for (text, expected) in [
        (None, "system.toml: No such file or directory"),
        (
            Some("protocol = \"redis\"\nstrat = [\"x\"]"),
            "system.toml: line 2: unknown key `strat`; did you mean `start`?",
        ),
        (
            Some("protocol = \"redis\"\nstart = [\"no-such-program\"]"),
            "program no-such-program not found in PATH",
        ),
        (
            Some("protocol = \"redis\"\nstart = [\"sh\", \"-c\", \"echo no room; exit 3\"]"),
            "n1 exited during startup (exit 3)",
        ),
    ] {
        if let Some(text) = text {
            fs::write(&file, text).unwrap();
        }
        let run = run(&dir, "--system system.toml --nodes 1");
        assert!(run.stderr.contains(expected), "{run}");
        assert!(matches!(run.code, Some(254 | 255)), "{run}");
    }
}
