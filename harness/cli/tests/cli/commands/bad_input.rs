//! Tests how the CLI handles unusual and malformed input. The wording of most errors is tested in
//! `transcripts`.

use std::io::Write as _;
use std::process::{Command, Stdio};

use super::{BAD, CORPUS, GOOD, assert_rejected, harness};

const FOREIGN: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../histories/corpus/foreign");

#[test]
fn format_and_model_are_inferred_and_printed() {
    for (file, format, model, code) in [
        (GOOD.to_owned(), "jsonl", "cas-register", 0),
        (format!("{FOREIGN}/cas-should-have-won.log"), "jepsen-log", "cas-register", 1),
        (format!("{FOREIGN}/lost-append.txt"), "porcupine-kv", "kv", 1),
    ] {
        let output = harness(&["check", &file]);
        assert_eq!(output.status.code(), Some(code), "{file}");
        let said = String::from_utf8_lossy(&output.stdout);
        let expected = format!("lines of {format}, checked as {model}\n");
        assert!(said.contains(&expected), "{said}");
        let json = harness(&["check", &file, "--json"]);
        let json: serde_json::Value = serde_json::from_slice(&json.stdout).unwrap();
        assert_eq!(
            (&json["files"][0]["format"], &json["files"][0]["model"]),
            (&format.into(), &model.into())
        );
    }
}

#[test]
fn empty_file_is_an_empty_history() {
    for format in ["auto", "jsonl", "edn", "jepsen-log", "porcupine-kv"] {
        let output = harness(&["check", "/dev/null", "--format", format]);
        assert_eq!(output.status.code(), Some(2), "{format}");
        let said = String::from_utf8_lossy(&output.stdout).into_owned();
        let expected = "Nothing to check: the history has no op of any client.";
        assert!(said.contains(expected), "{said}");
    }
}

#[test]
fn incomplete_last_line_leaves_its_op_open() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("history.jsonl");
    let good = r#"{"index":0,"time":1,"process":0,"type":"invoke","f":"write","key":"x","value":1}"#;
    std::fs::write(&path, format!("{good}\n{{\"index\":1,\"ti")).unwrap();
    let output = harness(&["check", path.to_str().unwrap()]);
    let said = String::from_utf8_lossy(&output.stdout).into_owned();
    assert_eq!(output.status.code(), Some(2), "{said}");
    assert!(said.contains("incomplete") && said.contains("no op was acknowledged"), "{said}");
}

#[test]
fn worst_of_several_histories_decides() {
    let good = format!("{CORPUS}/good/concurrent-reads.jsonl");
    assert_eq!(harness(&["check", &good]).status.code(), Some(0));
    assert_eq!(harness(&["check", &good, BAD]).status.code(), Some(1));
    assert_eq!(harness(&["check", BAD, "no-such-file", &good]).status.code(), Some(254));
}

#[test]
fn history_is_read_from_standard_input() {
    let bad = std::fs::read(BAD).unwrap();
    let mut child = Command::new(env!("CARGO_BIN_EXE_harness"))
        .args(["check", "-", "--json"])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    child.stdin.take().unwrap().write_all(&bad).unwrap();
    let output = child.wait_with_output().unwrap();
    assert_eq!(output.status.code(), Some(1));
    let text = String::from_utf8(output.stdout).unwrap();
    assert!(text.contains("\"verdict\": \"invalid\"") && text.contains("\"sentence\""), "{text}");
}

#[test]
fn invalid_replay_file_is_rejected_with_its_line() {
    let replay = include_str!("../../../../sim/tests/replay.json");
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("replay.json");
    for (was, is, words) in [
        ("\"seat\": 3", "\"seat\": 6", &["`asks`, op 1 of 1", "`seat` is 6", "the last is 5"][..]),
        ("\"time\": \"472.863251ms\"", "\"time\": \"2s\"", &["op 1 of 1", "`time` is 2s", "473.464256ms"]),
        ("\"f\": \"read\"", "\"f\": \"dance\"", &["op 1 of 1", "`dance`", "read, write"]),
        ("\"patience\": \"5s\"", "\"patience\": 5", &["line ", "a string"]),
        ("\"patience\": \"5s\"", "\"patience\": \"5\"", &["line ", "`5` is not a duration", "2.5s"]),
        ("at = \\\"0.0", "at = \\\"O.0", &["`schedule`, line 4", "`O.0"]),
    ] {
        assert!(replay.contains(was), "{was}");
        std::fs::write(&path, replay.replace(was, is)).unwrap();
        assert_rejected(&["sim", "--replay", path.to_str().unwrap()], words);
    }
    let (head, asks) = replay.split_once("\"asks\": [").unwrap();
    let tail = asks.rsplit_once(']').unwrap().1;
    std::fs::write(&path, format!("{head}\"asks\": []{tail}")).unwrap();
    let output = harness(&["sim", "--replay", path.to_str().unwrap()]);
    let said = String::from_utf8_lossy(&output.stdout);
    assert_eq!(output.status.code(), Some(2), "{said}");
    assert!(said.contains("the history has no op of any client"), "{said}");
}

#[test]
fn every_checked_workload_has_a_model() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("recorded.jsonl");
    let file = path.to_str().unwrap();
    let history = |ops: &[(&str, &str, &str)]| {
        let lines = ops.iter().enumerate().flat_map(|(place, (f, asked, answered))| {
            let line = |index: usize, kind: &str, value: &str| {
                format!(
                    r#"{{"index":{index},"time":{index},"process":0,"type":"{kind}","f":"{f}","key":"x","value":{value}}}"#
                )
            };
            [line(2 * place, "invoke", asked), line(2 * place + 1, "ok", answered)]
        });
        std::fs::write(&path, lines.map(|line| line + "\n").collect::<String>()).unwrap();
    };
    for (model, ops, code) in [
        ("set", [("add", "3", "3"), ("read", "null", "[3]")], 0),
        ("set", [("add", "3", "3"), ("read", "null", "[]")], 1),
        ("async-set", [("add", "3", "3"), ("read", "null", "[]")], 0),
        ("async-set", [("add", "3", "3"), ("read", "null", "[3,3]")], 1),
        ("counter", [("add", "3", "3"), ("read", "null", "3")], 0),
        ("counter", [("add", "3", "3"), ("read", "null", "4")], 1),
        ("unique-ids", [("generate", "null", "1"), ("generate", "null", "2")], 0),
        ("unique-ids", [("generate", "null", "1"), ("generate", "null", "1")], 1),
        ("bank", [("read", "null", "[10,10,10,10]"), ("read", "null", "[10,10,10,10]")], 0),
        ("bank", [("read", "null", "[10,10,10,10]"), ("read", "null", "[9,10,10,10]")], 1),
    ] {
        history(&ops);
        let output = harness(&["check", "--model", model, file]);
        let said = String::from_utf8_lossy(&output.stdout).into_owned();
        assert_eq!(output.status.code(), Some(code), "{model}: {said}");
        assert!(said.contains(&format!("checked as {model}\n")), "{said}");
    }
    // Only one model has `generate`, so it needs no `--model`. A lone `add` fits several models.
    history(&[("generate", "null", "1")]);
    assert_eq!(harness(&["check", file]).status.code(), Some(0));
    history(&[("add", "3", "3")]);
    assert_rejected(&["check", file], &["`add`", "--model set", "--model counter"]);
}

/// If the ops fit several data types, the run's metadata determines the model.
#[test]
fn model_of_an_interrupted_run_comes_from_its_run_json() {
    let dir = tempfile::tempdir().unwrap();
    let write = |name: &str, text: &str| std::fs::write(dir.path().join(name), text).unwrap();
    let read = |kind: &str, value: &str| {
        let index = u8::from(kind == "ok");
        format!(
            r#"{{"index":{index},"time":{index},"process":0,"type":"{kind}","f":"read","key":"x","value":{value}}}"#
        )
    };
    write("history.jsonl", &format!("{}\n{}\n", read("invoke", "null"), read("ok", "[10,10,10,10]")));
    let path = dir.path().to_str().unwrap();
    assert_rejected(&["check", path], &["history.jsonl"]);
    write("run.json", r#"{"workload":"bank"}"#);
    let output = harness(&["check", path]);
    let said = String::from_utf8_lossy(&output.stdout);
    assert_eq!(output.status.code(), Some(2), "{said}");
    assert!(said.contains("checked as bank") && said.contains("there is no results.json"), "{said}");
    write("run.json", "{");
    assert_rejected(&["check", path], &["run.json"]);
}
