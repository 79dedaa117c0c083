//! Tests small histories with known verdicts. See `brute_force` for random histories and `long` for large
//! ones.

mod brute_force;
mod long;
mod names;
mod packing;
mod random;

use checker_core::{Assessment, Budget, Checker as _, Verdict};
use history::{History, Reader, Seen, Txn, TxnRead};
use serde_json::{Value, json};

use crate::{Check, Findings, Isolation, Kind, Level};

/// Builds a sequential history with one process per transaction, from pairs of outcome and JSON micro-ops.
fn history(transactions: &[(&str, &str)]) -> History<Txn, TxnRead> {
    let mut text = String::new();
    for (process, (outcome, answer)) in transactions.iter().enumerate() {
        let answer: Vec<Vec<Value>> = serde_json::from_str(answer).unwrap();
        let mut asked = answer.clone();
        asked.iter_mut().filter(|step| step[0] == "r").for_each(|step| step[2] = Value::Null);
        for (kind, value) in [("invoke", &asked), (outcome, if *outcome == "ok" { &answer } else { &asked })]
        {
            let line = json!({ "process": process, "type": kind, "f": "txn", "value": value });
            text.extend([line.to_string(), "\n".to_owned()]);
        }
    }
    Reader::<_, Txn>::new(text.as_bytes()).read_all().unwrap()
}

fn checked(transactions: &[(&str, &str)]) -> Findings {
    Check::new(Isolation::Serializable).find(&history(transactions), &Budget::default())
}

/// Checks acknowledged transactions at `level`. Returns the explanation if they are *invalid*, and the
/// verdict otherwise.
fn sentence(level: &str, transactions: &[&str]) -> String {
    let transactions: Vec<(&str, &str)> = transactions.iter().map(|steps| ("ok", *steps)).collect();
    match Check::new(level.parse::<Level>().unwrap()).check(&history(&transactions), &Budget::default()) {
        Verdict::Invalid { witness } => witness.sentence,
        other => other.word().to_owned(),
    }
}

#[test]
fn edge_cases_get_expected_verdicts() {
    let (append, twice) = (r#"[["append","x",1]]"#, r#"[["r","x",[1,1]]]"#);
    for (transactions, expected) in [
        // Lists and registers in one history.
        (
            &[("ok", r#"[["w","y",1]]"#), ("ok", r#"[["r","x",[]],["append","x",1],["r","x",[1]]]"#)][..],
            "valid",
        ),
        (
            &[
                ("ok", r#"[["w","z",1]]"#),
                ("ok", r#"[["r","x",[]],["append","x",1]]"#),
                ("ok", r#"[["r","x",[]],["append","x",2]]"#),
                ("ok", r#"[["r","x",[1,2]]]"#),
            ],
            "lost update: T1 (index 3) and T2 (index 5) read the same version of x, and both wrote the next one",
        ),
        // An element may be appended twice.
        (&[("ok", r#"[["append","x",1],["r","x",[1]]]"#), ("info", append)], "valid"),
        (&[("ok", append), ("ok", append), ("ok", twice)], "valid"),
        (
            &[("ok", append), ("ok", twice)],
            "duplicate element: T1 (index 3) read 1 in x more often than it was appended",
        ),
        (&[("ok", r#"[["r","x",5]]"#)], "garbage read: T1 (index 1) read 5 in x, which no transaction wrote"),
        (
            &[("ok", r#"[["append","x",1],["append","x",2]]"#), ("ok", r#"[["r","x",[2,1]]]"#)],
            "incompatible order: T2 (index 3) read 2 in x, but not before it what T1 (index 1) had appended there earlier",
        ),
        (
            &[("ok", r#"[["r","x",[1]],["append","x",1]]"#)],
            "future read: T1 (index 1) read 1 in x before it wrote that itself",
        ),
        (&[("ok", "[]")], "valid"),
        // A proof in two steps. The first two transactions both write y, so they can't overlap, and the empty
        // read of c rules out one of their orders. The last two both write x, which rules out the other
        // order.
        (
            &[
                ("ok", r#"[["append","b",1],["append","y",1],["r","c",[]]]"#),
                ("ok", r#"[["append","c",1],["append","y",2],["r","a",[]],["append","x",1]]"#),
                ("ok", r#"[["append","a",1],["append","x",2],["r","b",[]]]"#),
            ],
            "G-SI: T2 (index 3) and T1 (index 1) both wrote y, so one committed before the other began: \
             if T2 wrote y before T1 did, there is a cycle, since T1 read c before T2 wrote it; \
             and if T1 wrote y before T2 did, there is a cycle, since T2 wrote x before T3 (index 5) did, and T3 read b before T1 wrote it; \
             (1) T2 wrote x before T3 did, because T2 and T3 both wrote x, so one committed before the other began: \
             if T3 wrote x before T2 did, there is a cycle, since T2 read a before T3 wrote it",
        ),
    ] {
        match checked(transactions).verdict {
            Verdict::Invalid { witness } => assert_eq!(witness.sentence, expected),
            other => assert_eq!(other.word(), expected),
        }
    }
}

#[test]
fn blind_writes_are_refuted_by_cases() {
    let stale = [r#"[["w","x",7]]"#, r#"[["w","x",8]]"#, r#"[["r","x",7]]"#];
    assert_eq!(sentence("serializable", &stale), "valid");
    assert_eq!(
        sentence("strong-serializable", &stale),
        "G-single-realtime: T3 (index 5) read the version of x that T1 (index 1) wrote, and T2 (index 3) also wrote x: \
         if T2 wrote x before T1 did, there is a cycle, since T1 ended before T2 began; \
         and if T3 read x before T2 wrote it, there is a cycle, since T2 ended before T3 began"
    );

    let half_of_each =
        [r#"[["w","x",1],["w","y",1]]"#, r#"[["w","x",2],["w","y",2]]"#, r#"[["r","x",2],["r","y",1]]"#];
    assert_eq!(sentence("read-committed", &half_of_each), "valid");
    assert!(sentence("snapshot-isolation", &half_of_each).starts_with("G-single: "));
}

#[test]
fn write_of_null_deletes_a_register() {
    let write = r#"[["w","x",1]]"#;
    let delete = r#"[["r","x",1],["w","x",null]]"#;
    let absent = r#"[["r","x",null]]"#;
    let present = r#"[["r","x",1]]"#;
    assert_eq!(sentence("strict-serializable", &[absent, write, delete, absent]), "valid");
    assert_eq!(sentence("read-committed", &[r#"[["w","x",1],["w","x",null],["r","x",null]]"#]), "valid");
    assert!(sentence("strict-serializable", &[write, delete, present]).starts_with("G-single-realtime"));
    assert!(sentence("strict-serializable", &[write, absent, delete]).contains("realtime"));
    assert_eq!(sentence("serializable", &[delete, r#"[["append","y",1]]"#]), "unknown");
}

#[test]
fn incompatible_order_is_found_despite_repeated_element() {
    let appends = [1, 1, 2, 3].map(|element| format!(r#"[["append","x",{element}]]"#));
    let mut transactions: Vec<&str> = appends.iter().map(String::as_str).collect();
    transactions.extend([r#"[["r","x",[1,2,3]]]"#, r#"[["r","x",[1,3,2]]]"#]);
    assert!(sentence("read-committed", &transactions).starts_with("incompatible order: "));
}

#[test]
fn partially_visible_appends_violate_read_committed() {
    let appends = r#"[["append","x",1],["append","x",2],["append","x",3]]"#;
    for read in ["[2]", "[1,3]", "[2,3]", "[1,2]"] {
        let transactions = [appends, &format!(r#"[["r","x",{read}]]"#)];
        assert_ne!(sentence("read-committed", &transactions), "valid", "{read}");
        assert_eq!(sentence("read-uncommitted", &transactions), "valid", "{read}");
    }
}

#[test]
fn long_cycle_has_a_short_sentence() {
    // Builds a cycle through 1,000 transactions generated by `step`, and returns its explanation. The first
    // case below appends to one list, and the second uses a new key at each step.
    let chain = |step: &dyn Fn(usize) -> String, reads: &str| {
        let mut all: Vec<String> = (1..=1_000).map(step).collect();
        all.push(r#"[["append","x",1001],["r","k1000",1],["append","y",1]]"#.to_owned());
        all.extend([r#"[["r","x",[]],["r","y",[1]]]"#.to_owned(), reads.to_owned()]);
        sentence("serializable", &all.iter().map(String::as_str).collect::<Vec<_>>())
    };
    let append = |number| format!(r#"[["append","x",{number}],["w","k{number}",1]]"#);
    let elements: Vec<usize> = (1..=1_001).collect();
    assert_eq!(
        chain(&append, &format!(r#"[["r","x",{elements:?}]]"#)),
        "G-single: T1 (index 1) wrote x before T2 (index 2001) did, T2 wrote to y what T3 (index 2003) read, \
         and T3 read x before T1 wrote it"
    );

    let copy = |number| match number {
        1 => r#"[["append","x",1],["w","k1",1]]"#.to_owned(),
        _ => format!(r#"[["r","k{}",1],["w","k{number}",1]]"#, number - 1),
    };
    let sentence = chain(&copy, r#"[["r","x",[1]]]"#);
    assert!(sentence.len() < 1_000, "{sentence}");
}

#[test]
fn initial_value_is_guessed_and_checked() {
    let history = history(&[("ok", r#"[["r","x",0],["w","x",1]]"#), ("ok", r#"[["r","x",1],["r","y",0]]"#)]);
    let check = Check::new(Isolation::StrictSerializable);
    assert_eq!(check.find(&history, &Budget::default()).anomalies, [Kind::Unwritten]);
    assert_eq!(Check::likely_initial(&history), Some(0));
    assert_eq!(check.starting_from(Seen::Value(0)).check(&history, &Budget::default()).word(), "valid");
}

#[test]
fn key_that_is_a_list_and_a_register_is_not_checked() {
    let history = history(&[("ok", r#"[["w","x",1]]"#), ("ok", r#"[["append","x",2]]"#)]);
    let Assessment { verdict, remarks, .. } =
        Check::new(Isolation::Serializable).assess(&history, &Budget::default());
    assert_eq!(verdict.word(), "unknown");
    assert_eq!(remarks, ["x is used both as a list and as a register (index 2)"]);
}

#[test]
fn realtime_anomaly_is_reported_only_if_more_severe() {
    let skew = [("ok", r#"[["r","x",[]],["append","y",1]]"#), ("ok", r#"[["r","y",[]],["append","x",1]]"#)];
    let half_read =
        [("ok", r#"[["append","x",1],["append","y",1]]"#), ("ok", r#"[["r","x",[1]],["r","y",[]]]"#)];
    for (transactions, expected) in
        [(skew, &["G2-item", "G-single-realtime"][..]), (half_read, &["G-single"])]
    {
        let names: Vec<&str> = checked(&transactions).anomalies.into_iter().map(Kind::name).collect();
        assert_eq!(names, expected);
    }
}
