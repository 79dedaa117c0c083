//! `maelstrom test --seeds`: searching, repeating and reducing in virtual time.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::process::{Command, Stdio};
use std::sync::LazyLock;

use serde_json::Value;
use tempfile::TempDir;

use super::machine::PYTHON_PATH;
use super::processes::{becomes_true, children, runs};
use super::{Run, test_dir};

const HARNESS: &str = env!("CARGO_BIN_EXE_harness");
/// The `maelstrom test` flags for a short run of the example Raft node.
const RAFT: &str = "--node-count 3 --concurrency 2n --rate 20 --time-limit 5 --nemesis isolate,loss,pause";

/// A Maelstrom node in Bash that handles `init` and `echo`. Tests replace `COMMAND` with a command to run
/// before each echo reply.
const ECHO: &str = r#"#!/bin/bash
while read -r line; do
    [[ $line =~ \"src\":\"(c[0-9]+)\" ]] && client=${BASH_REMATCH[1]}
    [[ $line =~ \"msg_id\":([0-9]+) ]] && body="\"in_reply_to\":${BASH_REMATCH[1]},\"type\":\"init_ok\""
    if [[ $line =~ \"echo\":(\"[^\"]*\") ]]; then
        body="${body/init/echo},\"echo\":${BASH_REMATCH[1]}"
        COMMAND
    fi
    echo "{\"src\":\"n0\",\"dest\":\"$client\",\"body\":{$body}}"
done
"#;

/// True if this machine doesn't allow tracing, in which case the test is skipped with a message.
#[expect(clippy::print_stdout, reason = "a test that is skipped says why")]
pub(super) fn is_skipped() -> bool {
    static SKIP_REASON: LazyLock<Option<String>> = LazyLock::new(|| {
        let (_directory, mut harness) = echo(":", "--seed 0");
        let run = Run::from_command(&mut harness);
        run.stderr.lines().find(|line| line.contains("runs are in real time")).map(str::to_owned)
    });
    if let Some(why) = &*SKIP_REASON {
        println!("skipped: {why}");
    }
    SKIP_REASON.is_some()
}

fn raft(dir: &TempDir, flags: &str, bug: &str) -> Run {
    let words = format!("maelstrom test --json {RAFT} {flags} -- maelstrom example-node {bug}");
    let mut words: Vec<&str> = words.split_whitespace().collect();
    words.splice(2..2, ["--bin", HARNESS]);
    Run::from_command(Command::new(HARNESS).args(words).current_dir(dir))
}

/// Returns a directory with the echo node, and the command that tests it.
fn echo(command: &str, flags: &str) -> (TempDir, Command) {
    let dir = test_dir(&[("node.sh", &ECHO.replace("COMMAND", command))]);
    fs::set_permissions(dir.path().join("node.sh"), fs::Permissions::from_mode(0o755)).unwrap();
    let mut harness = Command::new(HARNESS);
    harness.args("maelstrom test --json -w echo --node-count 1 --time-limit 1 --bin node.sh".split(' '));
    harness.args(flags.split(' ')).current_dir(&dir);
    (dir, harness)
}

fn checksum(run: &Run) -> &Value {
    &run.report["search"]["results"]["checksum"]
}

fn size(run: &Run, what: &str) -> usize {
    run.report["minimized"]["script"][what].as_array().unwrap().len()
}

#[test]
fn seeds_give_the_same_messages_however_they_are_divided() {
    if is_skipped() {
        return;
    }
    let dir = test_dir(&[]);
    let whole = raft(&dir, "--seeds 0..4 --threads 3", "");
    whole.assert_verdict("valid");
    let parts = ["1/2", "2/2"].map(|part| raft(&dir, &format!("--seeds 0..4 --threads 1 --part {part}"), ""));
    assert_ne!(parts[0].report["checksum"], parts[1].report["checksum"]);

    let merged =
        Run::from_command(Command::new(HARNESS).args(["merge", "--json", "store"]).current_dir(&dir));
    merged.assert_verdict("valid");
    assert_eq!(merged.report["runs"], 4);
    assert_eq!(merged.report["checksum"], *checksum(&whole));
    assert_eq!(merged.report["coverage"], whole.report["coverage"]);

    // An `isolate` fault is recorded as a partition, but coverage must count it only as `isolate`.
    let faults = &whole.report["coverage"]["faults"];
    assert!(faults["isolate"].as_u64() > Some(0) && faults["partition"] == 0, "{faults}");
}

#[test]
#[ignore = "night: takes long"]
fn failure_is_repeated_reduced_and_replayed() {
    if is_skipped() {
        return;
    }
    let dir = test_dir(&[]);
    let bug = "--bug skip-read-quorum";
    let found = raft(&dir, "--seeds 7..100", bug);
    found.assert_verdict("invalid");
    assert_eq!(found.report["repetition"], "exact");
    assert!(size(&found, "ops") <= 15 && size(&found, "faults") <= 5, "{found}");

    fs::copy(dir.path().join("store/latest/case.json"), dir.path().join("case.json")).unwrap();
    let replayed = raft(&dir, "--replay case.json", bug);
    replayed.assert_verdict("invalid");
    assert_eq!(replayed.reason(), found.reason());
    assert_eq!(replayed.report["ops"]["count"], size(&found, "ops"));

    let other = raft(&dir, "--replay case.json -w echo", bug);
    assert!(other.code == Some(254) && other.stderr.contains("a case of the workload lin-kv"), "{other}");
}

#[test]
fn storm_is_cut_short_and_the_search_goes_on() {
    if is_skipped() {
        return;
    }
    let storm = r#"while :; do echo '{"src":"n0","dest":"n0","body":{"type":"storm"}}'; done"#;
    let (_directory, mut harness) = echo(storm, "--seeds 0..2 --threads 1");
    let run = Run::from_command(&mut harness);
    run.assert_verdict("unknown");
    assert_eq!(run.report["series"]["runs"], 2);
    let group = &run.report["series"]["unknown"]["a run was cut short by its budget"];
    assert!(group.to_string().contains("beyond the budget"), "{run}");
}

#[test]
#[ignore = "night: real run"]
fn real_time_has_the_same_case_and_its_failure_is_reduced() {
    if is_skipped() {
        return;
    }
    let faults = |flags: &str| {
        let (dir, mut harness) = echo(":", &format!("--nemesis loss,late,pause --seed 2{flags}"));
        Run::from_command(&mut harness).assert_verdict("valid");
        let history = fs::read_to_string(dir.path().join("store/latest/history.jsonl")).unwrap();
        let lines = history.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
        let faults = lines.filter(|line| line["process"] == "nemesis");
        faults.map(|line| (line["f"].clone(), line["value"].clone())).collect::<Vec<_>>()
    };
    assert!(!faults("").is_empty() && faults("") == faults(" --real-time"));

    let (dir, mut harness) = echo("(( ++count < 3 )) || exit 3", "--rate 20");
    Run::from_command(&mut harness).assert_verdict("invalid");
    fs::copy(dir.path().join("store/latest/case.json"), dir.path().join("case.json")).unwrap();
    harness.args(["--replay", "case.json", "--shrink"]);
    assert_eq!(size(&Run::from_command(&mut harness), "ops"), 3);
    assert_eq!(size(&Run::from_command(harness.arg("--real-time")), "ops"), 3);
}

#[test]
fn op_that_never_succeeds_is_a_failure_unless_faults_explain_it() {
    if is_skipped() {
        return;
    }
    let case = r#"{"workload": "lin-kv", "seed": 0, "time_limit": 5000000000, "script": {"ops": null, "faults": [
        {"from": 0, "until": 5000000000, "fault": {"kind": "loss", "percent": 100}}]}}"#;
    let overwhelmed = raft(&test_dir(&[("case.json", case)]), "--replay case.json", "");
    overwhelmed.assert_verdict("unknown");

    // No leader is elected within 0.2 s, so no op would succeed even without faults.
    let hopeless = raft(&test_dir(&[]), "--seed 0 --time-limit 0.2 --nemesis-interval 0.01", "");
    hopeless.assert_verdict("invalid");
    assert_eq!(hopeless.report["rule"], "no-success");
}

#[test]
fn failure_that_does_not_repeat_is_reported_as_such() {
    if is_skipped() {
        return;
    }
    // Make only the first run fail. The marker file is next to the program, because each run gets a new
    // working directory.
    let (_directory, mut harness) = echo(r#"[ -e "$0.ran" ] || { : > "$0.ran"; exit 3; }"#, "--seed 0");
    let run = Run::from_command(&mut harness);
    run.assert_verdict("invalid");
    assert_eq!(run.report["repetition"], "no-failure");
    assert!(run.report["remarks"].to_string().contains("did not repeat"), "{run}");
}

#[test]
fn nondeterministic_call_is_named() {
    if is_skipped() {
        return;
    }
    let (_directory, mut harness) = echo("python3 -c 'import socket; socket.socket()'", "--seed 0 --rate 1");
    let run = Run::from_command(&mut harness);
    run.assert_verdict("valid");
    assert_eq!(run.report["search"]["results"]["situations"]["not repeatable: socket"]["runs"], 1);
}

#[test]
#[ignore = "night: takes long"]
fn endless_computation_names_the_node_and_its_message() {
    if is_skipped() {
        return;
    }
    let (_directory, mut harness) = echo("while :; do :; done", "--seed 0");
    let run = Run::from_command(&mut harness);
    run.assert_verdict("unknown");
    assert!(
        run.reason().starts_with("n0 computed for seconds") && run.reason().contains("Please echo"),
        "{run}"
    );
}

#[test]
fn unsupported_blocking_call_is_unknown() {
    if is_skipped() {
        return;
    }
    let (_directory, mut harness) = echo("mkfifo fifo; : > fifo", "--seeds 0..2");
    let run = Run::from_command(&mut harness);
    run.assert_verdict("unknown");
    assert!(run.reason().contains("in `open`") && run.reason().contains("--seed 0 --real-time"), "{run}");
    assert_eq!(run.report["series"]["runs"], 2, "a later seed could be invalid");
}

#[test]
fn lack_of_descriptors_is_not_blamed_on_the_node() {
    if is_skipped() {
        return;
    }
    let (dir, harness) = echo(":", "--seed 0 --threads 1");
    let code_with = |limit: &str| {
        let mut shell = Command::new("sh");
        shell.args(["-c", &format!(r#"ulimit {limit} && exec "$0" "$@""#), HARNESS]);
        shell.args(harness.get_args()).current_dir(&dir).output().unwrap().status.code()
    };
    // Try a range of limits, because the number of descriptors needed depends on when the signal thread opens
    // its own.
    let codes: Vec<_> = (8..28).map(|limit| code_with(&format!("-n {limit}"))).collect();
    assert!(codes.contains(&Some(255)) && !codes.contains(&Some(1)), "{codes:?}");
    assert_eq!(code_with("-S -n 16"), Some(0));
}

#[test]
fn reducing_does_not_trade_one_crash_for_another() {
    if is_skipped() {
        return;
    }
    // The node exits with 3 at its third op. If the reducer drops the first op, the node exits sooner with 4,
    // which is a different crash.
    let command = r#"[ -e "$0.first" ] || echo "${BASH_REMATCH[1]}" > "$0.first"
        (( ++count > 1 )) || [ "${BASH_REMATCH[1]}" = "$(< "$0.first")" ] || exit 4
        (( count < 3 )) || exit 3"#;
    let (_directory, mut harness) = echo(command, "--seed 0 --rate 10");
    let run = Run::from_command(&mut harness);
    assert!(run.reason().contains("code 3") && size(&run, "ops") == 3, "{run}");
    assert!(run.report["remarks"].to_string().contains("--seed 0 --real-time"), "{run}");
}

#[test]
fn search_is_unknown_if_most_runs_are_overwhelmed() {
    if is_skipped() {
        return;
    }
    // The node keeps its keys in files, and rejects `cas` for a while after each start.
    let dir = test_dir(&[(
        "node.py",
        r#"#!/usr/bin/env python3
import json, pathlib, sys
for count, line in enumerate(sys.stdin):
    message = json.loads(line)
    request = message["body"]
    body = {"type": request["type"] + "_ok", "in_reply_to": request["msg_id"]}
    file = pathlib.Path(str(request.get("key")))
    value = int(file.read_text()) if file.exists() else None
    if request["type"] == "read":
        body["value"] = value
    elif request["type"] == "cas" and (count < 50 or value != request["from"]):
        body.update(type="error", code=11)
    elif "key" in request:
        file.write_text(str(request.get("value", request.get("to"))))
    print(json.dumps({"src": "n0", "dest": message["src"], "body": body}), flush=True)
"#,
    )]);
    fs::set_permissions(dir.path().join("node.py"), fs::Permissions::from_mode(0o755)).unwrap();
    let words = "maelstrom test --json -w lin-kv --node-count 1 --bin node.py --time-limit 1 --rate 200 \
                 --concurrency 4 --nemesis kill --nemesis-interval 0.4 --seeds 0..8";
    let run = Run::from_command(
        Command::new(HARNESS).args(words.split(' ')).env("PATH", &*PYTHON_PATH).current_dir(&dir),
    );
    run.assert_verdict("unknown");
    assert!(run.report["search"]["overwhelmed"].as_u64() > Some(4), "{run}");

    // The verdict must also be unknown with `--part`, and after `merge`.
    for words in [&format!("{words} --part 1/1 --out parts"), "merge --json parts"] {
        let run = Run::from_command(
            Command::new(HARNESS).args(words.split(' ')).env("PATH", &*PYTHON_PATH).current_dir(&dir),
        );
        run.assert_verdict("unknown");
        assert!(run.report["doubts"].to_string().contains("name fewer faults"), "{run}");
    }
}

#[test]
fn series_whose_fault_never_took_effect_is_unknown() {
    if is_skipped() {
        return;
    }
    // The `loss` fault can't take effect, because the single echo node sends no messages to other nodes.
    let (dir, mut harness) = echo(":", "--nemesis loss --seeds 0..2 --junit junit.xml --summary summary.md");
    let alone = Run::from_command(&mut harness);
    alone.assert_verdict("unknown");
    assert_eq!(alone.report["series"]["doubts"][0], "not tested: loss had no effect in any run");
    let page = alone.report["series"]["page"].as_str().unwrap();
    for file in ["junit.xml", "summary.md", page] {
        assert!(
            fs::read_to_string(dir.path().join(file)).unwrap().contains(" had no effect in any run"),
            "{file}"
        );
    }
    Run::from_command(harness.args(["--part", "1/1"])).assert_verdict("unknown");

    // Unlike a series, a single run is valid even if its fault had no effect, as in Maelstrom.
    let (_directory, mut single) = echo(":", "--nemesis loss --seed 0");
    Run::from_command(&mut single).assert_verdict("valid");
}

#[test]
fn number_as_the_name_of_a_node_gets_a_warning() {
    if is_skipped() {
        return;
    }
    let (dir, _) = echo(":", "");
    let node = dir.path().join("node.sh");
    fs::write(&node, fs::read_to_string(&node).unwrap().replace("n0", "3")).unwrap();
    let words =
        "maelstrom test --json -w echo --nodes 3 --time-limit 1 --bin node.sh --nemesis partition --seed 0";
    let run = Run::from_command(Command::new(HARNESS).args(words.split(' ')).current_dir(&dir));
    run.assert_verdict("unknown");
    assert!(run.stderr.contains("use --node-count 3") && run.reason().contains("at least 2 nodes"), "{run}");
}

#[test]
fn runs_are_in_real_time_where_tracing_is_forbidden() {
    let (dir, harness) = echo(":", "--seed 0");
    let source = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/cli/runs/without_ptrace.c");
    let wrapper = dir.path().join("without-ptrace");
    assert!(Command::new("cc").args([source, "-o"]).arg(&wrapper).status().unwrap().success());

    let run =
        Run::from_command(Command::new(wrapper).arg(HARNESS).args(harness.get_args()).current_dir(&dir));
    run.assert_verdict("valid");
    assert_eq!(run.report["search"]["virtual_time"], false);
    assert_eq!(run.stderr.matches("note: runs are in real time").count(), 1, "{run}");
}

#[test]
fn killed_harness_leaves_no_traced_process() {
    if is_skipped() {
        return;
    }
    // The node's child ignores SIGHUP and SIGTERM, and tries to leave the process group.
    let child = r#"setsid bash -c 'trap "" HUP TERM; : > "$0.began"; while :; do sleep 0.001; done' "$0""#;
    let (dir, mut harness) = echo(child, "--seed 0 --time-limit 86400");
    let mut harness = harness.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
    assert!(becomes_true(|| dir.path().join("node.sh.began").exists()));
    let nodes = children(harness.id());
    let descendants: Vec<u32> = nodes.iter().flat_map(|node| children(*node)).collect();
    harness.kill().unwrap();
    harness.wait().unwrap();

    assert!(!descendants.is_empty());
    assert!(becomes_true(|| !nodes.iter().chain(&descendants).any(|process| runs(*process))));
}

#[test]
#[ignore = "night: takes long"]
fn raft_core_is_valid_and_its_bugs_are_found_from_outside() {
    if is_skipped() {
        return;
    }
    let dir = test_dir(&[]);
    let flags = "--concurrency 4n --rate 30 --time-limit 20 --nemesis all";
    raft(&dir, &format!("{flags} --seeds 0..500"), "").assert_verdict("valid");
    for bug in ["ack-before-quorum", "skip-read-quorum", "vote-for-any-log"] {
        let found = raft(&dir, &format!("{flags} --seeds 0..200"), &format!("--bug {bug}"));
        found.assert_verdict("invalid");
        assert!(size(&found, "ops") <= 15 && size(&found, "faults") <= 5, "{found}");
    }
}
