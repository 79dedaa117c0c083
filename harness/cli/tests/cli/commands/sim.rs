//! `harness sim` and `harness suite`: results are repeatable, failures are reduced, and printed commands
//! repeat them.

use std::path::Path;
use std::process::{Child, Command, Output, Stdio};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value;
use tempfile::TempDir;

use super::{harness, words};

fn object(output: &Output) -> Value {
    serde_json::from_slice(&output.stdout).unwrap()
}

/// Runs a command that the harness has printed, and returns its JSON.
fn run_printed_command(command: &Value) -> Value {
    let words = command.as_str().unwrap().split(' ').skip_while(|word| *word != "sim");
    object(&harness(&words.chain(["--json"]).collect::<Vec<_>>()))
}

#[test]
fn digest_does_not_depend_on_threads() {
    let flags =
        ["sim", "--seeds", "3..9", "--time-limit", "5", "--nemesis", "all", "--workload", "set", "--json"];
    let sweep = |more: &[&str]| object(&harness(&[&flags[..], more].concat()));
    let first = sweep(&[]);
    assert!(first["verdict"] == "valid" && first["runs"] == 6 && first["digest"].is_string(), "{first}");
    for threads in ["1", "2"] {
        assert_eq!(sweep(&["--threads", threads])["digest"], first["digest"]);
    }
    assert_eq!(run_printed_command(&first["repeat"])["digest"], first["digest"]);
    assert_ne!(sweep(&["--nodes", "5"])["digest"], first["digest"], "different runs have different digests");
}

#[test]
fn named_kind_must_take_effect_in_a_short_series() {
    // These runs are only long enough for a few faults, so most kinds never get a turn.
    let verdict = |nemesis| {
        let flags = ["sim", "--seeds", "3..5", "--time-limit", "5", "--json", "--nemesis", nemesis];
        object(&harness(&flags))["verdict"].clone()
    };
    assert_eq!(verdict("partition,kill,pause,power,clock,slow-disk,full-disk,restart,transfer"), "unknown");
    assert_eq!(verdict("all"), "valid");
}

/// Runs `harness sim` on up to 100 seeds with the planted bug R13, which makes leaders serve stale reads.
fn stale(out: &TempDir, more: &[&str]) -> Output {
    let dir = out.path().to_str().unwrap();
    let sweep = ["sim", "--bug", "R13", "--nemesis", "partition,pause", "--seeds", "0..100", "--out", dir];
    let sweep = [&sweep[..], &["--time-limit", "10"]].concat();
    harness(&[&sweep[..], more].concat())
}

#[test]
fn failure_is_reduced_and_repeated_by_printed_commands() {
    let out = tempfile::tempdir().unwrap();
    let found = object(&stale(&out, &["--json"]));
    let reduced = &found["bad"]["shrunk"];
    assert!(reduced["ops"].as_u64().unwrap() <= 12 && reduced["faults"].as_u64().unwrap() <= 3, "{found}");

    assert_eq!(run_printed_command(&found["bad"]["repeat"])["reason"], found["reason"]);
    assert_eq!(run_printed_command(&reduced["repeat"])["sentence"], reduced["sentence"]);
}

#[test]
fn failure_directory_has_history_trace_and_replay_file() {
    let out = tempfile::tempdir().unwrap();
    let output = stale(&out, &["--json"]);
    let object: Value = serde_json::from_slice(&output.stdout).unwrap();
    let seed = object["bad"]["seed"].as_u64().unwrap();
    let dir = Path::new(object["bad"]["folder"].as_str().unwrap());
    assert!(dir.ends_with(format!("sim-raft-register-partition+pause/{seed}")), "{}", dir.display());
    assert_eq!(std::fs::canonicalize(out.path().join("latest")).unwrap(), dir);
    let read = |name: &str| std::fs::read_to_string(dir.join(name)).unwrap();
    let results: Value = serde_json::from_str(&read("results.json")).unwrap();
    assert_eq!(results, object, "the file has the printed results");
    assert!(read("trace.txt").contains(" calls "));
    nemesis::Schedule::parse_simulated(&read("schedule.toml"), &nemesis::cluster(3)).unwrap();

    for (name, bad) in [("history.jsonl", &object["bad"]), ("small-history.jsonl", &object["bad"]["shrunk"])]
    {
        let checked = harness(&["check", dir.join(name).to_str().unwrap()]);
        let text = words(&checked);
        if bad["kind"] == "history" {
            assert_eq!(checked.status.code(), Some(1), "{name}: {text}");
        } else {
            // A reduced run may violate an invariant before any client gets a response, which leaves nothing
            // to check.
            let code = if text.contains("Nothing to check") { 2 } else { 0 };
            assert_eq!(checked.status.code(), Some(code), "{name}: {text}");
            let sentence = bad["sentence"].as_str().unwrap();
            assert!(
                text.contains("the run itself was invalid: ") && text.contains(sentence),
                "{name}: {text}"
            );
        }
    }
    let again = harness(&["sim", "--replay", dir.join("replay.json").to_str().unwrap(), "--json"]);
    assert_eq!(again.status.code(), Some(1));
    let again: Value = serde_json::from_slice(&again.stdout).unwrap();
    assert_eq!(again["sentence"], object["bad"]["shrunk"]["sentence"]);
    assert_eq!(again["witness"], object["bad"]["shrunk"]["witness"]);
    assert!(again["signatures"].is_array(), "{again}");
}

#[test]
fn schedule_applies_to_every_run() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("schedule.toml");
    std::fs::write(&path, "[[step]]\nat = \"1s\"\nuntil = \"2s\"\nfault = \"kill\"\nnodes = [\"n2\"]\n")
        .unwrap();
    let schedule = path.to_str().unwrap();
    let output = harness(&["sim", "--schedule", schedule, "--seeds", "0..4", "--json"]);
    assert_eq!(output.status.code(), Some(0));
    let object: Value = serde_json::from_slice(&output.stdout).unwrap();
    let kill = serde_json::json!({ "kind": "kill", "runs": 4, "injected": 4, "effective": 4 });
    assert_eq!(object["faults"], serde_json::json!([kill]));
    assert_eq!([&object["coverage"]["faults"]["kill"], &object["coverage"]["faults"]["pause"]], [4, 0]);
    assert_eq!(object["time_limit"], 3.0, "a second longer than the last fault");
}

#[test]
fn trace_is_printed_line_by_line() {
    let output = harness(&["sim", "--seeds", "7", "--time-limit", "2", "--trace"]);
    assert_eq!(output.status.code(), Some(0));
    let trace = String::from_utf8(output.stderr).unwrap();
    assert!(trace.contains(" is now n") && trace.contains("@t1 leader"), "{trace}");
    assert!(trace.contains(" Heartbeat round="), "nothing is left out: {trace}");
}

#[test]
fn run_reports_each_failed_check() {
    // A lease that expires early violates an assertion, and often also lets two clients hold one lock. A run
    // with both failures must report both.
    let out = tempfile::tempdir().unwrap();
    let flags =
        "sim -w lock --nemesis kill --bug ignore-renewal --time-limit 15 --seeds 0..8 --part 1/1 --no-shrink";
    let mut flags: Vec<&str> = flags.split(' ').collect();
    flags.extend(["--json", "--out", out.path().to_str().unwrap()]);

    let series: Value = serde_json::from_slice(&harness(&flags).stdout).unwrap();

    let seeds = |signature: &str| series["failures"][signature]["seeds"].as_array().unwrap();
    let has_both = seeds("history").iter().any(|seed| seeds("assertion: no lease ends early").contains(seed));
    assert!(has_both, "{series}");
}

#[test]
fn suite_finds_bugs_and_has_no_false_alarm() {
    let dir = tempfile::tempdir().unwrap();
    let junit = dir.path().join("junit.xml");
    let search = ["suite", "bugs-raft", "--method", "simulator", "--budget", "3000", "--control", "2"];
    let two = ["--only", "R1", "--only", "skip-read-quorum", "--shrink", "--junit", junit.to_str().unwrap()];
    let more = ["--json", "--out", dir.path().to_str().unwrap()];
    let results = object(&harness(&[&search[..], &two, &more].concat()));
    assert!(results["verdict"] == "valid" && results["bugs_found"] == 2, "{results}");
    for bug in results["bugs"].as_array().unwrap() {
        let size = |key: &str| bug["shrunk"][key].as_u64().unwrap();
        assert!(size("ops") <= 12 && size("faults") <= 3, "{bug}");
    }
    let junit = std::fs::read_to_string(&junit).unwrap();
    assert!(junit.contains("tests=\"3\" failures=\"0\""), "{junit}");

    let found = &results["bugs"][0]["found"];
    assert_eq!(run_printed_command(&found["repeat"])["bad"]["sentence"], found["sentence"]);
}

#[test]
#[ignore = "night: a search"]
fn suite_finds_event_store_bug_and_replay_repeats_it() {
    let dir = tempfile::tempdir().unwrap();
    let search = ["suite", "bugs-event-store", "--only", "seal-drops-last", "--budget", "1000", "--json"];
    let output = harness(&[&search[..], &["--control", "1", "--out", dir.path().to_str().unwrap()]].concat());
    assert_eq!(output.status.code(), Some(0), "{}", words(&output));
    let object: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!((&object["suite"], &object["bugs_found"]), (&"bugs-event-store".into(), &1.into()));
    let again = run_printed_command(&object["bugs"][0]["found"]["repeat"]);
    let reduced = run_printed_command(&again["bad"]["shrunk"]["repeat"]);
    assert!(reduced["verdict"] == "invalid" && reduced["bugs"][0] == "seal-drops-last", "{reduced}");
}

/// Waits until the process is ready to handle Ctrl-C. `/proc` lists a handler slightly before it works, so
/// this waits for the SIGTERM handler, which is installed after the SIGINT handler.
pub(super) fn listening(child: &mut Child) {
    let status = format!("/proc/{}/status", child.id());
    let catches = || {
        let text = std::fs::read_to_string(&status).unwrap();
        let mask = text.lines().find_map(|line| line.strip_prefix("SigCgt:")).unwrap();
        u64::from_str_radix(mask.trim(), 16).unwrap() & (1 << (Signal::SIGTERM as u64 - 1)) != 0
    };
    while !catches() {
        assert_eq!(child.try_wait().unwrap(), None, "the process has already exited");
        std::thread::sleep(std::time::Duration::from_millis(1));
    }
}

#[test]
fn interrupt_ends_a_long_run_with_a_report() {
    let day = ["sim", "--seeds", "4..9", "--time-limit", "86400", "--rate", "10", "--nemesis", "all"];
    let mut child = Command::new(env!("CARGO_BIN_EXE_harness"))
        .args(day)
        .arg("--json")
        .current_dir(env!("CARGO_TARGET_TMPDIR"))
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    listening(&mut child);
    kill(Pid::from_raw(child.id().try_into().unwrap()), Signal::SIGINT).unwrap();
    let output = child.wait_with_output().unwrap();
    let text = words(&output);
    assert_eq!(output.status.code(), Some(2), "{text}");
    assert_eq!(object(&output)["doubts"][0], "stopped early: 5 of 5 seeds did not finish, from seed 4");
}

#[test]
#[ignore = "night: a search"]
fn suite_names_bugs_that_it_leaves_out() {
    let output = harness(&["suite", "bugs-raft", "--budget", "1", "--control", "1"]);
    let text = words(&output);
    let line = text.lines().find(|line| line.contains("skip-quorum-check ")).unwrap();
    assert!(line.contains("not searched for, because it has an effect only during a fault"), "{line}");
}
