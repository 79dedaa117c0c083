//! Wrong arguments and input: the message names them, the exit code is 254, and nothing changes.

use std::io::Write as _;
use std::process::{Command, Stdio};

use super::{BAD, CORPUS, GOOD, harness, refused};

#[test]
fn unknown_names_are_refused_with_the_known_ones() {
    refused(
        &["run", "--workload", "regster"],
        &["regster", "did you mean `register`?", "cas-register", "bank"],
    );
    refused(&["run", "--system", "mongo"], &["mongo", "raft"]);
    refused(&["run", "--system", "event-stor"], &["did you mean `event-store`?"]);
    refused(&["run", "--nemesis", "earthquake"], &["earthquake", "partition", "kill"]);
    refused(&["run", "--bug", "heisenbug"], &["heisenbug", "skip-read-quorum"]);
    refused(&["check", "--model", "stack", "x"], &["stack", "cas-register"]);
    refused(&["dance"], &["dance"]);
}

#[test]
fn invalid_numbers_are_refused() {
    refused(&["run", "--nodes", "0"], &["--nodes 0"]);
    refused(&["run", "--concurrency", "many"], &["--concurrency", "2n"]);
    refused(&["run", "--time-limit", "-1"], &["-1"]);
    refused(&["run", "--interval", "5,"], &["--interval"]);
    refused(&["run", "--rate=-3"], &["--rate"]);
}

#[test]
fn missing_file_is_named() {
    refused(&["check", "no/such/history.jsonl"], &["no/such/history.jsonl"]);
    refused(&["run", "--schedule", "no/such/schedule.toml"], &["no/such/schedule.toml"]);
    refused(&["run", "--out", "/dev/null/x"], &["/dev/null/x"]);
}

#[test]
fn malformed_history_line_is_named_by_number() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("history.jsonl");
    let good = r#"{"index":0,"time":1,"process":0,"type":"invoke","f":"write","key":"x","value":1}"#;
    let wrong = r#"{"index":1,"time":2,"process":0,"type":"okay","f":"write","key":"x","value":1}"#;
    std::fs::write(&path, format!("{good}\n{wrong}\n")).unwrap();
    refused(&["check", path.to_str().unwrap()], &["history.jsonl", "line 2"]);
    let before = std::fs::read(&path).unwrap();
    refused(&["check", path.to_str().unwrap()], &["line 2"]);
    assert_eq!(std::fs::read(&path).unwrap(), before);
}

const FOREIGN: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../histories/corpus/foreign");

#[test]
fn wrong_format_or_model_is_named() {
    let log = format!("{FOREIGN}/cas-should-have-won.log");
    let kv = format!("{FOREIGN}/lost-append.txt");
    refused(&["check", &log, "--model", "kv"], &["jepsen-log", "kv", "line 1", "`read`", "get, put, append"]);
    refused(&["check", &kv, "--model", "register"], &["porcupine-kv", "register", "line 1", "`append`"]);
    refused(&["check", &kv, "--format", "jepsen-log"], &["line 1", "is not a line of jepsen-log"]);
    refused(&["check", &log, "--format", "jsonl"], &["line 1", "is not a valid history line"]);
    refused(&["check", &log, "--format", "csv"], &["csv", "jepsen-log", "porcupine-kv"]);
}

#[test]
fn unknown_format_is_reported_with_the_first_line() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("history.csv");
    std::fs::write(&path, "process,type,f\n0,invoke,read\n").unwrap();
    refused(
        &["check", path.to_str().unwrap()],
        &["history.csv", "`process,type,f`", "jsonl, edn, jepsen-log, porcupine-kv"],
    );
}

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
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("history.jsonl");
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
fn model_refuses_ops_that_it_lacks() {
    let cas = format!("{CORPUS}/good/cas-found-another-value.jsonl");
    refused(&["check", "--model", "register", &cas], &["cas-found-another-value.jsonl", "no op `cas`"]);
    assert_eq!(harness(&["check", "--model", "cas-register", &cas]).status.code(), Some(0));
}

#[test]
fn schedule_for_more_nodes_is_refused_with_their_number() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("schedule.toml");
    let step = "[[step]]\nat = \"1s\"\nuntil = \"2s\"\nfault = \"kill\"\nnodes = [\"n4\"]\n";
    std::fs::write(&path, step).unwrap();
    refused(&["run", "--schedule", path.to_str().unwrap()], &["n4", "--nodes 3"]);
}

#[test]
fn impossible_simulation_is_refused_with_a_suggestion() {
    refused(&["sim", "--system", "etcd"], &["etcd", "only raft, event-store, cache"]);
    refused(&["sim", "--seeds", "9..3"], &["9..3", "did you mean 3..9?"]);
    refused(&["sim", "--seeds", "4..4"], &["4..4", "--seeds 4"]);
    refused(&["sim", "--seeds", "all"], &["all", "0..100"]);
    refused(&["sim", "--nemesis", "earthquake"], &["earthquake", "power", "bit-flip"]);
    refused(&["sim", "--workload", "regster"], &["regster", "register", "bank"]);
    refused(&["sim", "--bug", "heisenbug"], &["heisenbug", "skip-read-quorum"]);
    refused(&["sim", "--nodes", "0"], &["--nodes 0", "between 1 and 9"]);
    refused(&["sim", "--concurrency", "0n"], &["--concurrency 0n", "between 1 and 1000"]);
    refused(&["sim", "--concurrency", "999999999999999999999n"], &["too many", "1000"]);
    refused(&["sim", "--seeds", "-1"], &["--seeds", "`-1` is not a seed", "from 0"]);
    refused(&["sim", "--seeds", "99999999999999999999"], &["is not a seed", "18446744073709551614"]);
    refused(&["run", "--seed", "-1"], &["--seed", "from 0 to 18446744073709551615"]);
    refused(&["sim", "--rate", "NaN"], &["--rate NaN"]);
    refused(&["sim", "--rate", "1000", "--time-limit", "86400"], &["--rate 1000", "86400 s", "1000000 ops"]);
    refused(
        &["sim", "--nemesis", "partition", "--nodes", "1"],
        &["--nemesis", "partition", "at least 2 nodes"],
    );
    refused(&["sim", "--bug", "R37"], &["R37", "known: vote-twice", "execute-twice"]);
    refused(&["sim", "--rate=-3"], &["--rate"]);
    refused(&["sim", "--time-limit", "1e9"], &["--time-limit", "86400"]);
    refused(&["sim", "--threads", "0"], &["--threads 0", "between 1 and"]);
    refused(&["sim", "--trace"], &["--trace", "100 were given", "--seeds 0"]);
    refused(&["sim", "--out", "/dev/null/x"], &["/dev/null is not a folder"]);
    refused(&["sim", "--out", "/proc/x"], &["--out /proc/x", "cannot write to /proc"]);
    refused(&["suite", "bugs-raft", "--out", "/proc/x"], &["--out /proc/x"]);
    refused(
        &["suite", "bugs-raft", "--junit", "/no/such/junit.xml"],
        &["--junit", "/no/such does not exist"],
    );
    refused(&["suite", "bugs-raft", "--budget", "1e99"], &["--budget 1e99", "at most"]);
    refused(&["sim", "--schedule", "no/such/schedule.toml"], &["no/such/schedule.toml"]);
    refused(&["suite", "bugs-rafft"], &["bugs-rafft", "bugs-raft"]);
    refused(&["suite", "bugs-raft", "--only", "heisenbug"], &["--only", "heisenbug", "skip-read-quorum"]);
    refused(&["suite", "bugs-raft", "--budget", "0"], &["--budget"]);
    refused(&["suite", "bugs-raft", "--world", "moon"], &["moon", "simulator", "processes"]);
    refused(&["suite", "bugs-raft", "--world", "outside", "--shrink"], &["--shrink", "--method simulator"]);
    let events = |rest: &[&str], words| refused(&[&["suite", "bugs-event-store"][..], rest].concat(), words);
    events(&["--world", "real"], &["--method", "bugs-event-store", "simulator"]);
    events(&["--table", "x.md"], &["--table", "only supported for bugs-raft"]);
    events(&["--only", "vote-twice"], &["--only", "vote-twice", "seal-drops-last"]);
}

#[test]
fn replay_of_another_file_is_refused_with_a_hint() {
    refused(&["sim", "--life", "no/such/life.json"], &["no/such/life.json"]);
    refused(&["sim", "--life", "/dev/null"], &["/dev/null", "replay.json in the folder of a failed run"]);
    refused(&["sim", "--life", "/dev/null", "--seeds", "0..5"], &["--replay", "--seeds"]);
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("life.json");
    std::fs::write(&path, "{\"system\": \"raft\", \"nodes\": 3}").unwrap();
    refused(
        &["sim", "--life", path.to_str().unwrap()],
        &["missing field `workload`", "replay.json in the folder"],
    );
}

#[test]
fn invalid_replay_file_is_refused_with_its_line() {
    let life = include_str!("../../../../sim/tests/replay.json");
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("life.json");
    for (was, is, words) in [
        ("\"seat\": 3", "\"seat\": 6", &["`asks`, op 1 of 1", "`seat` is 6", "the last is 5"][..]),
        ("\"time\": \"472.863251ms\"", "\"time\": \"2s\"", &["op 1 of 1", "`time` is 2s", "473.464256ms"]),
        ("\"f\": \"read\"", "\"f\": \"dance\"", &["op 1 of 1", "`dance`", "read, write"]),
        ("\"patience\": \"5s\"", "\"patience\": 5", &["line ", "a string"]),
        ("\"patience\": \"5s\"", "\"patience\": \"5\"", &["line ", "`5` is not a duration", "2.5s"]),
        ("at = \\\"0.0", "at = \\\"O.0", &["`schedule`, line 4", "`O.0"]),
    ] {
        assert!(life.contains(was), "{was}");
        std::fs::write(&path, life.replace(was, is)).unwrap();
        refused(&["sim", "--life", path.to_str().unwrap()], words);
    }
    let (head, asks) = life.split_once("\"asks\": [").unwrap();
    let tail = asks.rsplit_once(']').unwrap().1;
    std::fs::write(&path, format!("{head}\"asks\": []{tail}")).unwrap();
    let output = harness(&["sim", "--life", path.to_str().unwrap()]);
    let said = String::from_utf8_lossy(&output.stdout);
    assert_eq!(output.status.code(), Some(2), "{said}");
    assert!(
        said.ends_with("nothing to check: the history has no op of any client\nverdict: unknown\n"),
        "{said}"
    );
}

#[test]
fn every_checked_workload_has_a_model() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("recorded.jsonl");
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
    // Specific ops need no flag.
    history(&[("generate", "null", "1")]);
    assert_eq!(harness(&["check", file]).status.code(), Some(0));
    history(&[("add", "3", "3")]);
    refused(&["check", file], &["`add`", "--model set", "--model counter"]);
}

/// Ops that several data types have do not determine the model; the record of the run does.
#[test]
fn model_of_an_interrupted_run_comes_from_its_run_json() {
    let folder = tempfile::tempdir().unwrap();
    let write = |name: &str, text: &str| std::fs::write(folder.path().join(name), text).unwrap();
    let read = |kind: &str, value: &str| {
        let index = u8::from(kind == "ok");
        format!(
            r#"{{"index":{index},"time":{index},"process":0,"type":"{kind}","f":"read","key":"x","value":{value}}}"#
        )
    };
    write("history.jsonl", &format!("{}\n{}\n", read("invoke", "null"), read("ok", "[10,10,10,10]")));
    let path = folder.path().to_str().unwrap();
    refused(&["check", path], &["history.jsonl"]);
    write("run.json", r#"{"workload":"bank"}"#);
    let output = harness(&["check", path]);
    let said = String::from_utf8_lossy(&output.stdout);
    assert_eq!(output.status.code(), Some(2), "{said}");
    assert!(said.contains("checked as bank") && said.contains("there is no results.json"), "{said}");
    write("run.json", "{");
    refused(&["check", path], &["run.json"]);
}

#[test]
fn help_exits_with_success() {
    for arguments in [
        &["--help"][..],
        &["run", "--help"],
        &["check", "--help"],
        &["sim", "--help"],
        &["suite", "--help"],
        &["--version"],
    ] {
        assert_eq!(harness(arguments).status.code(), Some(0), "{arguments:?}");
    }
}

#[test]
fn invalid_flags_of_bench_are_refused() {
    refused(&["bench", "raft", "--nodes", "0"], &["0 nodes"]);
    refused(&["bench", "raft", "--failover", "0"], &["--failover"]);
    refused(&["bench", "raft", "--failover", "3", "--nodes", "2"], &["--failover", "--nodes 3"]);
    refused(&["bench", "raft", "--failover", "3", "--rounds", "2"], &["--failover", "--rounds"]);
    refused(&["bench", "raft", "--against", "nothing"], &["unknown system `nothing`"]);
    refused(&["bench", "raft", "--clients", "1,0"], &["--clients"]);
    refused(&["bench", "raft", "--clients", "1,1000000"], &["1000000 clients"]);
    refused(&["bench", "cache", "--nodes", "0"], &["0 nodes"]);
    refused(&["bench", "cache", "--pipeline", "1,0"], &["--pipeline"]);
    refused(&["bench", "cache", "--memory", "--failover", "1"], &["--memory", "--failover"]);
    refused(&["bench", "cache", "--failover", "1", "--against", "redis"], &["--failover", "--against"]);
}
