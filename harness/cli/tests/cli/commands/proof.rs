//! Tests that `harness check` reports *valid* only with enough evidence, and gives the same result with
//! `--online`.

use std::fs;

use serde_json::{Value, json};

use super::{harness, words};

/// Returns an op's invocation and completion lines. The completion is an `ok` with the same value, overridden
/// by the fields of `end`.
pub(super) fn op(f: &str, key: Option<&str>, value: &Value, end: &Value) -> Vec<Value> {
    let invocation = json!({ "process": 0, "type": "invoke", "f": f, "key": key, "value": value });
    let mut last = invocation.clone();
    last["type"] = "ok".into();
    for (name, field) in end.as_object().unwrap() {
        last[name] = field.clone();
    }
    vec![invocation, last]
}

/// Runs `harness check` on a file with these lines, and returns the exit code and all output.
pub(super) fn check(lines: &[Vec<Value>], flags: &[&str]) -> (i32, String) {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("ops.jsonl");
    fs::write(&path, lines.concat().iter().map(|line| line.to_string() + "\n").collect::<String>()).unwrap();
    let output = harness(&[&["check", path.to_str().unwrap()], flags].concat());
    (output.status.code().unwrap(), words(&output) + &String::from_utf8_lossy(&output.stderr))
}

#[test]
fn verdict_and_reason_are_the_same_line_by_line() {
    let ok = json!({});
    let fail = json!({ "type": "fail" });
    let null = Value::Null;
    let txn = |steps: Value, end: &Value| op("txn", None, &steps, end);
    let appended = json!({ "result": { "revision": 0, "position": 1 } });
    let append = |key| op("append", key, &json!({ "expected": "any", "events": [7] }), &appended);
    let deletion = json!({ "event": 9, "expected": "any", "final": false });
    let delete = op("delete", Some("s"), &deletion, &json!({ "result": { "position": 2 } }));
    let fault =
        |f| vec![json!({ "process": "nemesis", "type": "info", "f": f, "value": { "nodes": ["n1"] } })];
    let write = |end| op("write", None, &json!(1), end);
    let read = |value| op("read", None, &null, &json!({ "value": value }));
    let transfer = json!({ "event": 7, "from": "a", "to": "b", "amount": 5 });
    let balance = json!({ "value": 9, "result": { "position": 1 } });
    let reads_both =
        |seen: Value| txn(json!([["r", "x", null], ["r", "y", null]]), &json!({ "value": seen }));
    for (lines, exit, reason) in [
        (vec![txn(json!([["append", "x", 1]]), &fail), txn(json!([["r", "x", null]]), &ok)], 2, "no write"),
        (vec![op("acquire", None, &null, &json!({ "result": false }))], 2, "was rejected"),
        (vec![append(Some("s")), delete], 2, "no read of `$all`"),
        (
            vec![write(&ok), fault("kill"), write(&fail), fault("heal-kill"), read(json!(1))],
            2,
            "no write after",
        ),
        (
            vec![op("transfer", Some("s"), &transfer, &appended), op("query", Some("b"), &null, &balance)],
            2,
            "not checked",
        ),
        (vec![append(None)], 254, "needs its stream as its key"),
        (vec![write(&json!({ "result": false }))], 254, "the result of `write`"),
        (vec![op("add", None, &json!(1), &ok), read(json!([1, 1]))], 1, "verdict: invalid"),
        (
            vec![
                txn(json!([["append", "x", 1], ["append", "y", 1]]), &ok),
                reads_both(json!([["r", "x", [1]], ["r", "y", []]])),
            ],
            1,
            "note: anomalies: ",
        ),
    ] {
        for flags in [&[][..], &["--online"]] {
            let (code, said) = check(&lines, flags);
            assert!(
                code == exit && said.contains(reason),
                "{flags:?}: expected {exit} and `{reason}` in\n{said}"
            );
        }
    }
}
