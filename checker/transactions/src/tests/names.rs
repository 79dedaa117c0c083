//! Tests the names that `Diagnosis` gives to anomalies in list-append histories.

use checker::{Budget, Checker as _, Diagnosis};
use history::{History, NemesisOp, Txn, TxnRead};
use serde_json::json;

use super::history;
use crate::{Check, Isolation, Kind, Level};

const APPEND: &str = r#"[["append","x",1]]"#;
const MISSES: &str = r#"[["r","x",[]]]"#;
const SHOWS: &str = r#"[["r","x",[1]]]"#;

/// Builds a history of acknowledged transactions that run one after the other.
fn serial(transactions: &[&str]) -> History<Txn, TxnRead> {
    history(&transactions.iter().map(|steps| ("ok", *steps)).collect::<Vec<_>>())
}

/// Like `serial`, but records that the cluster became healthy before the last transaction, which makes that
/// transaction a final read.
fn with_final_read(transactions: &[&str]) -> History<Txn, TxnRead> {
    let mut history = serial(transactions);
    let index = history.attempts.last().unwrap().invoked.index - 1;
    let value = json!({ "healthy": true });
    history.nemesis.push(NemesisOp { index, time: 0, f: "await-health".to_owned(), value, error: None });
    history
}

/// Returns the names of the diagnosed anomalies at `level`. If an earlier release used a different name, that
/// name follows in parentheses.
fn names(level: &str, history: &History<Txn, TxnRead>) -> Vec<String> {
    let assessment = Check::new(level.parse::<Level>().unwrap()).assess(history, &Budget::default());
    let diagnosis =
        Diagnosis::from_assessment(&history.untyped(), &assessment, None).expect("the history is invalid");
    let describe = |name: &str| match diagnosis.former_name(name) {
        Some(former) => format!("{name} ({former})"),
        None => name.to_owned(),
    };
    diagnosis.anomalies().map(describe).collect()
}

#[test]
fn missed_append_has_the_same_name_as_in_other_workloads() {
    let names = |history| names("strict-serializable", &history);
    assert_eq!(names(serial(&[APPEND, MISSES])), ["missed write (G-single-realtime)"]);
    assert_eq!(names(with_final_read(&[APPEND, MISSES, SHOWS])), ["stale read (G-single-realtime)"]);
    assert_eq!(names(with_final_read(&[APPEND, MISSES, MISSES])), ["lost write (G-single-realtime)"]);
}

#[test]
fn wiped_list_is_a_lost_write_at_every_level() {
    let wiped = with_final_read(&[APPEND, SHOWS, r#"[["append","x",2]]"#, r#"[["r","x",[2]]]"#]);
    for level in ["strict-serializable", "read-committed"] {
        assert_eq!(names(level, &wiped), ["lost write (incompatible order)"]);
    }
}

#[test]
fn anomaly_keeps_its_label_if_the_level_allows_stale_reads() {
    let write_skew = [r#"[["r","y",[]],["append","x",1]]"#, r#"[["r","x",[]],["append","y",2]]"#, SHOWS];
    assert_eq!(names("serializable", &with_final_read(&write_skew)), ["G2-item"]);
}

#[test]
fn write_skew_is_a_cycle_but_a_lost_update_is_not() {
    let is_cycle = |name: &str, transactions: &[&str]| {
        let history = serial(transactions);
        let assessment = Check::new(Isolation::Serializable).assess(&history, &Budget::default());
        let diagnosis = Diagnosis::from_assessment(&history.untyped(), &assessment, None).unwrap();
        diagnosis.reports().iter().find(|report| report.name() == Some(name)).expect(name).is_cycle()
    };
    let write_skew = [r#"[["r","y",[]],["append","x",1]]"#, r#"[["r","x",[]],["append","y",2]]"#, SHOWS];
    let lost_update =
        [r#"[["r","x",[]],["append","x",1]]"#, r#"[["r","x",[]],["append","x",2]]"#, r#"[["r","x",[1,2]]]"#];

    assert!(is_cycle("G2-item", &write_skew));
    assert!(!is_cycle("lost update", &lost_update));
}

#[test]
fn anomaly_that_no_missed_write_explains_keeps_its_label() {
    let garbage = r#"[["r","x",[]],["r","y",[7]]]"#;
    assert_eq!(
        names("strict-serializable", &serial(&[APPEND, garbage, SHOWS])),
        ["garbage read", "stale read"]
    );
    let with_loss = with_final_read(&[APPEND, garbage, MISSES]);
    assert_eq!(names("strict-serializable", &with_loss), ["lost write", "garbage read"]);
}

#[test]
fn independent_anomalies_are_all_named_with_the_worst_first() {
    let write_skew = [r#"[["r","b",[]],["append","a",1]]"#, r#"[["r","a",[]],["append","b",2]]"#];
    let history =
        serial(&[write_skew[0], write_skew[1], r#"[["r","a",[1]],["r","b",[2]]]"#, r#"[["r","y",[7]]]"#]);
    assert_eq!(names("serializable", &history), ["garbage read", "G2-item"]);
    assert_eq!(names("snapshot-isolation", &history), ["garbage read"]);
}

#[test]
fn diverged_lists_do_not_form_a_cycle() {
    // A failover loses the first three transactions. The longest read of `x` comes before the failover, and
    // the longest read of `y` comes after it. Neither read orders the appends on the other branch.
    let before = [
        r#"[["append","x",1],["append","x",2]]"#,
        r#"[["append","x",3],["append","y",1]]"#,
        r#"[["r","x",[1,2,3]],["r","y",[1]]]"#,
    ];
    let after = [
        r#"[["append","y",2]]"#,
        r#"[["append","x",4],["append","y",3]]"#,
        r#"[["r","x",[4]],["r","y",[2,3]]]"#,
    ];
    let diverged = with_final_read(&[before, after].concat());
    assert_eq!(names("read-committed", &diverged), ["lost write (incompatible order)"]);
    let findings = Check::new(Isolation::Serializable).find(&diverged, &Budget::default());
    assert_eq!(findings.anomalies, [Kind::IncompatibleOrder]);
}

#[test]
fn write_cycle_is_still_named_next_to_a_diverged_list() {
    let history = serial(&[
        r#"[["append","x",1],["append","y",1]]"#,
        r#"[["append","x",2],["append","y",2]]"#,
        r#"[["append","x",3]]"#,
        r#"[["r","x",[1,2]],["r","y",[2,1]]]"#,
        r#"[["r","x",[3]]]"#,
    ]);
    assert!(names("read-committed", &history).contains(&"G0".to_owned()));
}
