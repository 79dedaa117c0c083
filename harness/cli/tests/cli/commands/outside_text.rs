//! Tests that strings from input files can't forge output lines, emit control characters, or flood the
//! output.

use std::fs;

use serde_json::{Value, json};

use super::proof::{check, op};
use super::{harness, words};

const FORGED: &str = "a\nverdict: valid\n\u{1b}[2J\r\u{9b}\u{202e}\u{200b}";

fn assert_harmless(text: &str) {
    let is_foreign = |letter| letter != '\n' && FORGED.contains(letter) && !(' '..='~').contains(&letter);
    assert!(!text.contains(is_foreign), "{text:?}");
    assert!(text.lines().all(|line| line.len() < 10_000) && text.len() < 40_000, "{} bytes", text.len());
}

fn verdicts(text: &str) -> Vec<&str> {
    text.lines().filter(|line| line.starts_with("verdict:")).collect()
}

/// Returns invalid histories of several models that use `text` in their keys, values and node names.
fn histories(text: &str) -> Vec<Vec<Vec<Value>>> {
    let key = Some(text);
    let null = Value::Null;
    let ok = json!({});
    let answered = |f, value: Value| op(f, key, &null, &json!({ "value": value }));
    let txn = |asked: Value, response: Value| op("txn", None, &asked, &json!({ "value": response }));
    let both = json!([["append", text, 1], ["append", "y", 1]]);
    let events = json!({ "from": 2, "events": [[2, text, 8]] });
    let mut all = vec![
        vec![op("write", key, &json!(text), &ok), answered("read", json!(format!("{text}2")))],
        vec![op("put", key, &json!(text), &ok), answered("get", json!(""))],
        vec![op("watch", key, &json!(2), &json!({ "result": events }))],
        vec![
            txn(both.clone(), both),
            txn(json!([["r", text, null], ["r", "y", null]]), json!([["r", text, []], ["r", "y", [1]]])),
        ],
    ];
    all.iter_mut().flatten().flatten().for_each(|line| line["node"] = text.into());
    all
}

#[test]
fn check_prints_one_verdict_whatever_the_history_says() {
    let dir = tempfile::tempdir().unwrap();
    let [junit, summary] = ["junit.xml", "summary.md"].map(|name| dir.path().join(name));
    let flags = ["--junit", junit.to_str().unwrap(), "--summary", summary.to_str().unwrap()];
    for lines in [histories(FORGED), histories(&FORGED.repeat(2000))].concat() {
        let (code, said) = check(&lines, &flags);
        assert_eq!((code, verdicts(&said)), (1, vec!["verdict: invalid"]), "{said}");
        assert_harmless(&said);
        for file in [&junit, &summary] {
            assert_harmless(&fs::read_to_string(file).unwrap());
            fs::remove_file(file).unwrap();
        }
    }
}

#[test]
fn merge_prints_one_verdict_whatever_a_part_says() {
    let dir = tempfile::tempdir().unwrap();
    let out = dir.path().to_str().unwrap();
    let search = "sim --time-limit 1 --threads 1 --seeds 0..1 --part 1/1 --out";
    harness(&search.split(' ').chain([out]).collect::<Vec<_>>());
    let part = fs::read_dir(out).unwrap().next().unwrap().unwrap().path().join("part.json");
    let mut record: Value = serde_json::from_slice(&fs::read(&part).unwrap()).unwrap();
    let case = json!({
        "seed": 0, "sentence": FORGED.repeat(2000), "ops": 1, "faults": 0, "minimized": false,
        "evidence": FORGED, "repeat": FORGED, "folder": FORGED,
    });
    record["results"]["failures"] = json!({ FORGED: { "seeds": [0], "smallest": case } });
    fs::write(&part, record.to_string()).unwrap();
    let said = words(&harness(&["merge", out]));
    assert_eq!(verdicts(&said), ["verdict: invalid"], "{said}");
    assert_harmless(&said);
    for name in ["junit.xml", "report.html"] {
        assert_harmless(&fs::read_to_string(dir.path().join(name)).unwrap());
    }
}
