//! Tests that converting a history to EDN and back to JSON Lines preserves its verdict, for every model.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use serde_json::{Value, json};

use super::{assert_rejected, harness, words};

/// A valid history for each model. Each op is `[process, function, key, argument, response fields]`.
const SAMPLES: [(&str, &str); 23] = [
    (
        "register",
        r#"[[0,"write","k",1,{}],[1,"read","k",null,{"value":1}],[0,"write","k",2,{}],[1,"read","k",null,{"value":2}],[1,"read","j",null,{}]]"#,
    ),
    (
        "cas-register",
        r#"[[0,"write",null,1,{}],[1,"cas",null,[1,2],{"result":true}],[0,"cas",null,[1,3],{"result":false}],[1,"read",null,null,{"value":2}]]"#,
    ),
    (
        "cached-reads",
        r#"[[0,"write","k",1,{}],[0,"write","k",2,{}],[1,"read","k",null,{"value":2}],[1,"read","k",null,{"value":2}]]"#,
    ),
    ("kv", r#"[[0,"put","k","1",{}],[0,"append","k","2",{}],[1,"get","k",null,{"value":"12"}]]"#),
    (
        "lock",
        r#"[[0,"acquire","k",1,{}],[1,"acquire","k",2,{"result":false}],[0,"release","k",1,{}],[1,"acquire","k",2,{}]]"#,
    ),
    (
        "mutex",
        r#"[[0,"acquire",null,null,{}],[1,"release",null,null,{}],[1,"acquire",null,null,{}],[0,"release",null,null,{}]]"#,
    ),
    (
        "lease",
        r#"[[0,"acquire","k",1,{}],[1,"acquire","k",2,{"result":false}],[0,"release","k",1,{}],[1,"acquire","k",2,{}]]"#,
    ),
    (
        "log",
        r#"[[0,"append",null,1,{"result":0}],[0,"append",null,2,{"result":1}],[1,"read",null,1,{"result":[2]}]]"#,
    ),
    ("set", r#"[[0,"add",null,1,{}],[0,"add",null,2,{}],[1,"read",null,null,{"value":[1,2]}]]"#),
    (
        "async-set",
        r#"[[0,"add","k",1,{}],[0,"add","k",2,{}],[1,"read","k",null,{"value":[1]}],[1,"losses","l",null,{"value":{"writes":1,"unknown":0,"window":3}}]]"#,
    ),
    (
        "eventual-set",
        r#"[[0,"add",null,1,{}],[1,"read",null,null,{"value":[]}],[1,"read",null,"final",{"value":[1]}]]"#,
    ),
    ("counter", r#"[[0,"add",null,1,{}],[0,"add",null,2,{}],[1,"read",null,null,{"value":3}]]"#),
    (
        "eventual-counter",
        r#"[[0,"add",null,2,{}],[1,"read",null,null,{"value":0}],[1,"read",null,null,{"value":2,"final?":true}]]"#,
    ),
    (
        "unique-ids",
        r#"[[0,"generate",null,null,{"value":1}],[1,"generate",null,null,{"value":2}],[1,"generate",null,null,{"value":3}]]"#,
    ),
    (
        "bank",
        r#"[[1,"read",null,null,{"value":[3,0]}],[0,"transfer",null,{"from":0,"to":1,"amount":2},{}],[1,"read",null,null,{"value":[1,2]}]]"#,
    ),
    (
        "events",
        r#"[[0,"append","s",{"expected":"any","events":[1]},{"result":{"revision":0,"position":1}}],[1,"read","s",null,{"value":[[1,0,1]]}]]"#,
    ),
    (
        "projection",
        r#"[[0,"transfer","s",{"event":1,"from":"a","to":"b","amount":2},{"result":{"position":1}}],[1,"query","b",null,{"value":2,"result":{"position":1}}],[1,"query","$all",null,{"value":[[1,1,"a","b",2]]}]]"#,
    ),
    (
        "transactions",
        r#"[[0,"txn",null,[["w","x",1],["w","y",2]],{}],[0,"txn",null,[["w","y",null]],{}],[1,"txn",null,[["r","x",null]],{"value":[["r","x",1]]}]]"#,
    ),
    (
        "watch",
        r#"[[0,"change","g",{"put":"a","value":1},{"result":{"revision":2}}],[1,"watch","g",2,{"result":{"from":2,"events":[[2,"a",1]],"progress":3}}]]"#,
    ),
    (
        "queue",
        r#"[[0,"enqueue",null,1,{"offset":1}],[0,"enqueue",null,2,{"offset":2}],[1,"dequeue",null,null,{"value":1,"offset":1,"redelivered":false}],[1,"ack",null,1,{"confirmed":true}],[1,"dequeue",null,null,{"value":2}],[1,"close",null,null,{}],[0,"dequeue",null,null,{"value":2,"redelivered":true}],[0,"ack",null,2,{}],[0,"dequeue",null,null,{}],[0,"dequeue",null,null,{}]]"#,
    ),
    (
        "topic",
        r#"[[0,"send",null,[["send",1,1]],{"value":[["send",1,[0,1]]]}],[1,"poll",null,[["poll"]],{"value":[["poll",{"1":[[0,1]]}]]}],[1,"assign",null,[1],{"seek-to-beginning?":true}],[1,"poll",null,[["poll"]],{"value":[["poll",{"1":[[0,1]]}]]}]]"#,
    ),
    ("list-queue", POPS),
    ("set-queue", POPS),
];

const POPS: &str = r#"[[0,"enqueue",null,1,{}],[0,"enqueue",null,2,{}],[1,"dequeue",null,null,{"value":1}],[1,"dequeue",null,null,{"value":2}],[0,"dequeue",null,null,{}]]"#;

/// Returns the `invoke` and `ok` lines of each op in a sample. Fields that end in `?`, such as `final?`, go
/// on both lines.
fn ops_of(sample: &str) -> Vec<[Value; 2]> {
    let ops: Vec<(u64, String, Value, Value, Value)> = serde_json::from_str(sample).unwrap();
    let lines = |(process, f, key, value, response): (u64, String, Value, Value, Value)| {
        let mut invoke = json!({ "process": process, "type": "invoke", "f": f, "key": key, "value": value });
        let mut ok = invoke.clone();
        ok["type"] = "ok".into();
        ok["node"] = format!("n{}", process + 1).into();
        for (name, field) in response.as_object().unwrap() {
            ok[name] = field.clone();
            if name.ends_with('?') {
                invoke[name] = field.clone();
            }
        }
        [invoke, ok]
    };
    ops.into_iter().map(lines).collect()
}

/// Descends to a random leaf of `value`. A number there is randomized, and a boolean is flipped.
fn mutate(value: &mut Value, rng: &mut StdRng) {
    match value {
        Value::Number(_) => *value = rng.random_range(0..4).into(),
        Value::Bool(flag) => *flag = !*flag,
        Value::Array(all) if !all.is_empty() => {
            let place = rng.random_range(0..all.len());
            mutate(&mut all[place], rng);
        }
        Value::Object(all) => {
            let place = rng.random_range(0..all.len());
            mutate(all.values_mut().nth(place).unwrap(), rng);
        }
        _ => {}
    }
}

/// Returns the sample as JSON lines, with one random mutation and a random timestamp format.
fn variant(sample: &str, rng: &mut StdRng) -> String {
    let mut ops = ops_of(sample);
    let [one, other] = [(); 2].map(|()| rng.random_range(0..ops.len()));
    match rng.random_range(0..6) {
        0 => ops.swap(one, other),
        1 => drop(ops.remove(one)),
        2 => {
            let mut end = ops[one][0].clone();
            end["type"] = if rng.random() { "fail" } else { "info" }.into();
            end["process"] = 9.into();
            ops[one][0]["process"] = 9.into();
            ops[one][1] = end;
        }
        _ => {
            let fields = ["value", "result", "offset", "confirmed", "redelivered"];
            let response = ops[one][1].as_object_mut().unwrap();
            response
                .iter_mut()
                .filter(|(name, _)| fields.contains(&name.as_str()))
                .for_each(|(_, field)| mutate(field, rng));
        }
    }
    let form = rng.random_range(0..5);
    let lines = ops.into_iter().flatten().zip(1_u32..).map(|(mut line, number)| {
        line["time"] = match form {
            0 => Value::Null,
            // Fractional times have an ambiguous unit: they could be seconds or milliseconds.
            1 => json!(f64::from(number) * 2.0 + 0.5),
            2 if number % 5 == 0 => Value::Null,
            _ => json!(u64::from(number) * 400_000_000),
        };
        format!("{line}\n")
    });
    lines.collect()
}

/// Returns the verdict of each file, or `refused` if `harness check` rejects the file.
fn verdicts(model: &str, files: &[String]) -> Vec<String> {
    let flags = ["check", "--json", "--model", model].into_iter();
    let output = harness(&flags.chain(files.iter().map(String::as_str)).collect::<Vec<_>>());
    let report: Value =
        serde_json::from_str(&words(&output)).unwrap_or_else(|_| panic!("{model}: {output:?}"));
    let files = report["files"].as_array().unwrap().iter();
    files.map(|file| file["verdict"].as_str().unwrap_or("refused").to_owned()).collect()
}

fn converted(files: &[String], format: &str) -> Vec<String> {
    let convert = |file: &String| {
        let output = harness(&["convert", file, "--to", format]);
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        let copy = format!("{file}.{format}");
        fs::write(&copy, output.stdout).unwrap();
        copy
    };
    files.iter().map(convert).collect()
}

fn write(dir: &Path, name: String, text: &str) -> String {
    let path = dir.join(name);
    fs::write(&path, text).unwrap();
    path.to_str().unwrap().to_owned()
}

#[test]
fn every_model_has_a_sample() {
    let listed: Value = serde_json::from_str(&words(&harness(&["list", "models", "--json"]))).unwrap();
    let models = listed["models"].as_array().unwrap().iter();
    let all: BTreeSet<&str> = models.map(|model| model["name"].as_str().unwrap()).collect();
    // `application` needs no sample, because its invariant results are recorded as nemesis lines rather than
    // ops.
    let sampled = SAMPLES.iter().map(|(model, _)| *model).chain(["application"]);
    assert_eq!(all, sampled.collect());
}

#[test]
fn conversion_keeps_the_verdict() {
    let variants = if std::env::var_os("HARNESS_NIGHT").is_some() { 200 } else { 5 };
    let dir = tempfile::tempdir().unwrap();
    let mut rng = StdRng::seed_from_u64(1);
    let mut seen = BTreeSet::new();
    for (model, sample) in SAMPLES {
        let files: Vec<String> = (0..variants)
            .map(|number| write(dir.path(), format!("{model}-{number}"), &variant(sample, &mut rng)))
            .collect();
        let expected = verdicts(model, &files);
        let as_edn = converted(&files, "edn");
        for copies in [converted(&as_edn, "jsonl"), as_edn] {
            for ((found, expected), file) in verdicts(model, &copies).iter().zip(&expected).zip(&files) {
                assert_eq!(found, expected, "{model}:\n{}", fs::read_to_string(file).unwrap());
            }
        }
        let has = |verdict: &str| expected.iter().any(|found| found == verdict);
        assert!(variants < 100 || has("valid") && has("invalid"), "{model}: {expected:?}");
        seen.extend(expected);
    }
    assert_eq!(seen.len(), 4, "{seen:?}");
}

/// Writes a sample to a history file, and returns the path. `time` maps a line number to its timestamp.
fn file_with_times(dir: &Path, sample: &str, time: impl Fn(usize) -> Value) -> String {
    let lines = ops_of(sample).into_iter().flatten().enumerate().map(|(number, mut line)| {
        line["time"] = time(number);
        format!("{line}\n")
    });
    write(dir, "history".to_owned(), &lines.collect::<String>())
}

/// Returns four verdicts: for the file, for its conversion to EDN, and for both of those converted to JSON
/// lines.
fn verdicts_of_copies(model: &str, file: String) -> Vec<String> {
    let mut files = vec![file];
    files.extend(converted(&files, "edn"));
    files.extend(converted(&files, "jsonl"));
    verdicts(model, &files)
}

#[test]
fn conversion_preserves_decreasing_timestamps() {
    let dir = tempfile::tempdir().unwrap();
    let time = |line: usize| json!([10, 20, 30, 40, 35, 45][line] * 1_000_000);
    let register = r#"[[0,"write",null,1,{}],[0,"write",null,2,{}],[1,"read",null,null,{"value":1}]]"#;
    let file = file_with_times(dir.path(), register, time);
    assert_rejected(&["convert", &file, "--to", "porcupine-json"], &["the time at index 4"]);
    assert_eq!(verdicts_of_copies("register", file), ["refused"; 4]);

    let queue =
        r#"[[0,"enqueue",null,1,{}],[0,"enqueue",null,2,{}],[1,"dequeue",null,null,{"value":[1,2]}]]"#;
    assert_eq!(verdicts_of_copies("queue", file_with_times(dir.path(), queue, time)), ["valid"; 4]);
}

#[test]
fn conversion_preserves_missing_timestamps() {
    let dir = tempfile::tempdir().unwrap();
    let queue = r#"[[0,"enqueue",null,1,{}],[1,"dequeue",null,null,{}],[1,"dequeue",null,null,{}]]"#;
    let time = |line: usize| if line < 4 { Value::Null } else { json!(line as u64 * 10_000_000_000) };
    assert_eq!(verdicts_of_copies("queue", file_with_times(dir.path(), queue, time)), ["unknown"; 4]);
}

#[test]
fn export_to_porcupine_drops_no_modifier_and_is_not_read_back() {
    let dir = tempfile::tempdir().unwrap();
    let with = |fields: &str| {
        file_with_times(dir.path(), &format!(r#"[[1,"read",null,null,{fields}]]"#), |_| Value::Null)
    };
    assert_rejected(
        &["convert", &with(r#"{"final?":true}"#), "--to", "porcupine-json"],
        &["`final?` at index 0"],
    );
    assert_rejected(
        &["check", &converted(&[with("{}")], "porcupine-json")[0]],
        &["JSON for Porcupine, which is not supported"],
    );
}

#[test]
fn edn_has_jepsens_keywords_and_keys() {
    let dir = tempfile::tempdir().unwrap();
    let sample = r#"[[0,"send",null,[["send","2",7]],{}],[1,"poll",null,[["poll"]],{"value":[["poll",{"1":[],"2":[]}]]}],[1,"read",null,null,{"value":{"0":5}}]]"#;
    let file = file_with_times(dir.path(), sample, |_| Value::Null);
    let edn = words(&harness(&["convert", &file, "--to", "edn"]));
    for value in [r#"[[:send "2" 7]]"#, "[[:poll]]", r#"[[:poll {1 [], "2" []}]]"#, "{0 5}"] {
        assert!(edn.contains(value), "{value}: {edn}");
    }
}
