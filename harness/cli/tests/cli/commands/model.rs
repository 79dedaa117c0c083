//! `harness model`: its output, its exit codes, and wrong arguments.

use std::process::Output;

use serde_json::Value;

fn harness(arguments: &[&str]) -> Output {
    super::harness(&[&["model"], arguments].concat())
}

fn object(output: &Output) -> Value {
    serde_json::from_slice(&output.stdout).unwrap()
}

#[test]
fn valid_search_reports_the_same_states_for_any_threads() {
    let json = object(&harness(&["--profile", "figure-8", "--threads", "1", "--json"]));
    let states = json["states"].as_u64().unwrap();
    assert!(states > 10_000, "{json}");
    let again = object(&harness(&["--profile", "figure-8", "--threads", "2", "--json"]));
    assert_eq!(again["states"].as_u64(), Some(states), "however many threads there are");
}

#[cfg(feature = "bugs")]
#[test]
fn counterexample_is_always_the_same() {
    let asked = ["--profile", "figure-8", "--bug", "R7"];
    let told = object(&harness(&[&asked[..], &["--json", "--threads", "1"]].concat()));
    let again = object(&harness(&[&asked[..], &["--json", "--threads", "4"]].concat()));
    assert_eq!(told["counterexample"], again["counterexample"]);
    let script = told["counterexample"]["script"].as_str().unwrap();
    assert!(script.starts_with("cluster nodes=3 append=1 bugs=commit-old-term\n"), "{script}");
}

#[test]
fn invalid_flags_are_rejected() {
    for (wrong, said) in [
        (["--bounds", "endless"], "known: ci, deep"),
        (["--profile", "figur-8"], "did you mean `figure-8`?"),
        (["--system", "redis"], "only raft and cache"),
        (["--time-limit", "0"], "--time-limit"),
        #[cfg(feature = "bugs")]
        (["--bug", "skip-sync"], "in the crate wal"),
        #[cfg(feature = "bugs")]
        (["--bug", "R20"], "snapshot-without-sessions: this bug is in the crate replica"),
        (["--explore", "192.0.2.1:80"], "a local address"),
    ] {
        let output = harness(&wrong);
        let text = String::from_utf8(output.stderr).unwrap();
        assert_eq!(output.status.code(), Some(254), "{wrong:?}: {text}");
        assert!(text.contains(said), "{wrong:?}: {text}");
        assert!(output.stdout.is_empty());
    }
}
