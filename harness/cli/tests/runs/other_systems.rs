//! Systems that do not speak etcd's protocol.

use std::fs;
use std::path::Path;

use serde_json::Value;

use super::is_installed;

fn run(flags: &str, out: &Path) -> (Option<i32>, Value, String) {
    super::run(out, &flags.split(' ').collect::<Vec<_>>())
}

#[test]
fn redis_survives_kills_only_if_it_syncs() {
    if !is_installed("redis-server") {
        return;
    }
    let out = tempfile::tempdir().unwrap();
    let kill = "--system redis --nemesis kill --interval 1,1 --time-limit 6 --seed 1";
    for workload in ["register", "cas-register", "set", "counter", "bank", "cache-transactions"] {
        let (code, results, said) = run(&format!("{kill} --workload {workload}"), out.path());
        assert_eq!((code, &results["verdict"]), (Some(0), &"valid".into()), "{workload}: {results}\n{said}");
        assert_eq!(results["program"]["system"], "redis");
    }
    let (code, results, said) = run(&format!("{kill} --set appendonly=no"), out.path());
    assert_eq!(code, Some(1), "{results}\n{said}");
    let reason = results["reason"].as_str().unwrap();
    assert!(reason.contains("read nothing from n1"), "{reason}");
}

#[test]
fn system_that_cannot_start_is_reported() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("system.toml");
    let flags = format!("--system {} --nodes 1", file.display());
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
            "n1 ended while it started (exit 3)",
        ),
    ] {
        if let Some(text) = text {
            fs::write(&file, text).unwrap();
        }
        let (code, _, said) = run(&flags, folder.path());
        assert!(said.contains(expected), "{said}");
        assert!(matches!(code, Some(254 | 255)), "{code:?}: {said}");
    }
}
