use history::{Operation, Txn};
use serde_json::{Value, json};

use super::*;
use crate::draw::testing::{SECOND, Script};
use crate::{bank, counter, events, log, register, set};

/// Returns the write counts `[acknowledged, kept, doubtful, lost]` of the script, treating the run as
/// invalid.
fn counts<O: Operation>(script: &Script) -> [usize; 4] {
    let loss = Loss::from_history(&script.history::<O>().untyped(), true);
    [loss.acknowledged, loss.kept, loss.doubtful, loss.lost]
}

#[test]
fn set_loses_only_acknowledged_adds() {
    let mut script = Script::default();
    script.op([0, 1], "ok", "add", &json!(1)).op([2, 3], "ok", "add", &json!(2));
    script.op([3, 4], "ok", "read", &json!([1, 2]));
    script.op([4, 5], "info", "add", &json!(3)).op([6, 7], "fail", "add", &json!(4));
    script.recover(7).op([8, 9], "ok", "read", &json!([1]));
    assert_eq!(counts::<set::Op>(&script), [2, 1, 0, 1]);
    let loss = Loss::from_history(&script.history::<set::Op>().untyped(), false);
    assert_eq!((loss.moments[0].time, loss.keys, loss.is_exact()), (3 * SECOND, 1, true));
}

#[test]
fn add_is_not_lost_if_a_concurrent_read_shows_it() {
    let mut script = Script::default();
    script.op([0, 1], "ok", "add", &json!(1));
    script.op([2, 6], "ok", "read", &json!([1])).op([3, 4], "ok", "read", &json!([]));
    assert_eq!(counts::<set::Op>(&script), [1, 1, 0, 0]);
}

#[test]
fn add_is_not_lost_without_a_final_read() {
    let mut script = Script::default();
    script.key("a").op([0, 1], "ok", "add", &json!(1)).op([2, 3], "ok", "read", &json!([]));
    script.key("b").op([4, 7], "ok", "add", &json!(2)).op([5, 6], "ok", "read", &json!([]));
    script.key("c").op([4, 5], "ok", "add", &json!(3));
    assert_eq!(counts::<set::Op>(&script), [3, 0, 1, 0]);
}

#[test]
fn keys_are_unsettled_until_the_final_reads_agree_and_show_their_writes() {
    let mut script = Script::default();
    for (key, time) in [("shown", 0), ("missed", 2), ("disputed", 4), ("unread", 6)] {
        script.key(key).op([time, time + 1], "ok", "add", &json!(1));
    }
    let unsettled = |script: &Script| {
        let keys = unsettled_keys(&script.history::<set::Op>().untyped());
        keys.into_iter().map(|(key, time)| format!("{key} {}", time / SECOND)).collect::<Vec<_>>()
    };
    assert_eq!(unsettled(&script), [""; 0], "the cluster has not recovered");

    script.recover(8).node("n1").key("shown").op([10, 11], "ok", "read", &json!([1]));
    script.key("missed").op([10, 11], "ok", "read", &json!([]));
    script.key("disputed").op([10, 11], "ok", "read", &json!([]));
    script.node("n2").op([12, 13], "ok", "read", &json!([1]));
    assert_eq!(unsettled(&script), ["disputed 5", "missed 3", "unread 7"]);

    script.node("n1").op([14, 15], "ok", "read", &json!([1]));
    assert_eq!(unsettled(&script), ["missed 3", "unread 7"]);
}

#[test]
fn transaction_is_lost_once_and_only_in_an_invalid_run() {
    let mut script = Script::default();
    script.op([0, 1], "ok", "txn", &json!([["append", "x", 1]]));
    script.op([2, 3], "ok", "txn", &json!([["append", "x", 2], ["append", 9, 3]]));
    script.recover(3).op([4, 5], "ok", "txn", &json!([["r", 9, null], ["r", "x", [1]]]));
    assert_eq!(counts::<Txn>(&script), [2, 1, 0, 1]);
    assert_eq!(Loss::from_history(&script.history::<Txn>().untyped(), true).keys, 2);
    let valid = Loss::from_history(&script.history::<Txn>().untyped(), false);
    assert_eq!((valid.doubtful, valid.lost), (1, 0), "most isolation levels allow a stale read");
}

#[test]
fn register_loses_writes_that_are_newer_than_its_value() {
    let after = |read: Value| {
        let mut script = Script::default();
        script.op([0, 3], "ok", "write", &json!(1)).op([1, 2], "ok", "write", &json!(2));
        script.op([4, 5], "ok", "cas", &json!([1, 3])).op([0, 1], "info", "write", &json!(4));
        counts::<register::Op>(script.recover(5).op([6, 7], "ok", "read", &read))
    };
    assert_eq!(after(json!(null)), [3, 0, 0, 3]);
    assert_eq!(after(json!(1)), [3, 0, 0, 1], "write 2 may have come before write 1");
    assert_eq!(after(json!(3)), [3, 0, 0, 0], "none is known to be kept");
    assert_eq!(after(json!(4)), [3, 0, 0, 0], "write 4 may have come last");
}

#[test]
fn counter_loses_the_fewest_adds_that_explain_its_sum() {
    let after = |last_add: &str, sum: i64| {
        let mut script = Script::default();
        script.op([0, 1], "ok", "add", &json!(5)).op([2, 3], "ok", "add", &json!(2));
        script.op([4, 5], "ok", "add", &json!(2)).op([6, 7], last_add, "add", &json!(2));
        counts::<counter::Op>(script.recover(7).op([8, 9], "ok", "read", &json!(sum)))
    };
    assert_eq!(after("fail", 9), [3, 3, 0, 0]);
    assert_eq!(after("fail", 2), [3, 0, 0, 2]);
    assert_eq!(after("info", 9), [3, 0, 0, 0], "the unanswered add may mask a lost add");
}

#[test]
fn events_are_found_in_all_streams_unless_hidden() {
    let mut script = Script::default();
    for (stream, event) in [("a", 1), ("b", 2), ("c", 3)] {
        let append = json!({ "expected": "any", "events": [event] });
        script.key(stream).op([event, event], "ok", "append", &append);
        script.result(json!({ "revision": 0, "position": event }));
    }
    script.op([4, 5], "info", "delete", &json!({ "event": 9, "expected": "any", "final": false }));
    script.recover(5).key("$all").op([6, 7], "ok", "read", &json!([[7, 0, 1, "a"]]));
    assert_eq!(counts::<events::Op>(&script), [3, 1, 0, 1]);
}

#[test]
fn log_is_compared_only_with_a_read_from_its_start() {
    let after = |offset: u64| {
        let text = format!(
            r#"{{"process":0,"type":"invoke","f":"append","value":7}}
            {{"process":0,"type":"ok","f":"append","value":7,"result":0}}
            {{"process":"nemesis","type":"info","f":"await-health","value":{{"healthy":true}}}}
            {{"process":0,"type":"invoke","f":"read","value":{offset}}}
            {{"process":0,"type":"ok","f":"read","value":{offset},"result":[]}}"#
        );
        Loss::from_history(
            &history::Reader::<_, log::Op>::new(text.as_bytes()).read_all().unwrap().untyped(),
            true,
        )
        .lost
    };
    assert_eq!([after(0), after(1)], [1, 0]);
}

#[test]
fn bank_transfers_are_neither_kept_nor_lost() {
    let mut script = Script::default();
    script.op([0, 1], "ok", "transfer", &json!({ "from": 0, "to": 1, "amount": 5 }));
    script.op([2, 3], "ok", "read", &json!([5, 15]));
    assert_eq!(counts::<bank::Op>(&script), [1, 0, 0, 0]);
}
