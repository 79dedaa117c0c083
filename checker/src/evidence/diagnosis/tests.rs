use serde_json::{Value, json};

use super::*;
use crate::evidence::draw::testing::Script;
use crate::interface::{Budget, Checker};
use crate::verdict::Verdict;
use crate::{register, set};

fn diagnosis<O: Operation>(
    checker: &dyn Checker<O, O::Ret>,
    history: &History<O, O::Ret>,
    leadership: &Leadership,
) -> Diagnosis {
    let Verdict::Invalid { witness } = checker.check(history, &Budget::default()) else {
        panic!("it is valid")
    };
    Diagnosis::of(history, &witness, None, Some(leadership))
}

/// One op after the other, such as `write 1, fail write 2, read 1`.
fn script(ops: &str) -> Script {
    let mut script = Script::default();
    for (op, time) in ops.split(", ").zip((0..).step_by(10)) {
        let words: Vec<&str> = op.split(' ').collect();
        let (outcome, [f, value]) =
            (if words.len() == 3 { words[0] } else { "ok" }, *words.last_chunk().unwrap());
        script.op([time, time + 1], outcome, f, &serde_json::from_str::<Value>(value).unwrap());
        if f == "cas" {
            script.result(json!(true));
        }
    }
    script
}

#[test]
fn anomaly_is_named_only_if_the_history_shows_it() {
    for (ops, name, is_kept) in [
        ("write 1, write 2, read 1, read 2", Some("stale read"), true),
        ("write 1, write 2, read 1, write 3, read 3", Some("stale read"), false),
        ("write 1, write 2, read 1, write 2, read 2", Some("stale read"), false),
        ("write 1, write 2, read 1", Some("stale read"), false),
        ("write 1, info write 2, read 2, read 1, read 2", Some("stale read"), true),
        ("write 1, read null, read null", Some("lost write"), false),
        ("write 1, write 2, read 1, read 1, write 3", Some("stale read"), false),
        ("write 1, fail write 2, read 2", Some("aborted read"), false),
        ("write 1, cas [1,2], cas [1,3]", Some("lost update"), false),
        ("write 1, write 2, cas [1,3]", None, false),
        ("write 1, read 7", None, false),
        ("write 1, read 2, write 2", None, false),
        ("add 1, add 2, read [2], read [1,2]", Some("stale read"), true),
        ("add 1, add 2, read [2]", Some("lost write"), false),
        ("add 1, add 2, read [2], read [1,2], read [2]", Some("lost write"), false),
        ("write 1, write 2, read 1, read 2, read 1", Some("lost write"), false),
        ("add 1, read [], add 2", Some("stale read"), false),
        ("add 1, read [1,7]", None, false),
    ] {
        let (script, none) = (script(ops), Leadership::default());
        let found = if ops.starts_with("add") {
            diagnosis(&set::set(), &script.history(), &none)
        } else {
            diagnosis(&register::cas_register(), &script.history(), &none)
        };
        assert_eq!((found.anomaly(), found.is_write_kept), (name, is_kept), "{ops}");
    }
}

#[test]
fn write_is_not_lost_if_a_fault_lasts_beyond_the_last_read() {
    let mut script = script("add 1, read []");
    script.fault([5, 30], "partition");
    assert_eq!(
        diagnosis(&set::set(), &script.history(), &Leadership::default()).anomaly(),
        Some("stale read")
    );
}

#[test]
fn one_stale_replica_of_a_set_has_lost_nothing() {
    let anomaly = |last_node| {
        let mut history = script("add 1, read [], read []").history::<set::Op>();
        history.attempts[1].node = Some(NodeId(2));
        history.attempts[2].node = Some(NodeId(last_node));
        diagnosis(&set::set(), &history, &Leadership::default()).anomaly.unwrap()
    };
    assert_eq!([anomaly(2), anomaly(3)], ["stale read", "lost write"]);
}

#[test]
fn every_fault_after_the_missed_write_is_named() {
    let mut script = script("write 1, write 2, read 1");
    script.fault([2, 4], "clock").fault([12, 14], "kill").fault([18, 25], "pause").fault([30, 31], "wipe");
    let found = diagnosis(&register::register(), &script.history(), &Leadership::default());
    let faults = "faults: between 10.000 s and 21.000 s: kill n1 (12.000 s to 14.000 s); pause n1 (18.000 s to 25.000 s)";
    assert_eq!(found.lines()[1..], [faults]);
    assert_eq!(json!(found)["faults"][0], json!({ "fault": "kill n1", "from_s": 12.0, "to_s": 14.0 }));
}

#[test]
fn leader_is_described_as_it_was_observed() {
    let mut history = script("write 1, write 2, read 1").history::<register::Op>();
    history.attempts[2].node = Some(NodeId(1));
    for (seen, sentence) in [
        (&[(0, 1)][..], "n1 answered as the leader, which it had been since 0.000 s"),
        (&[(0, 2)], "n2 had been the leader since 0.000 s, and n1 answered"),
        (&[(0, 1), (5, 0), (7, 2)], "n1 had been deposed: it led until 5.000 s, and n2 since 7.000 s"),
        (
            &[(0, 2), (5, 0), (22, 1)],
            "none was known at 21.000 s; n2 had been known as the leader until 5.000 s; n1 was seen to lead at 22.000 s",
        ),
    ] {
        let seen =
            seen.iter().map(|&(time, node)| (Duration::from_secs(time), (node > 0).then_some(NodeId(node))));
        let found = diagnosis(&register::register(), &history, &seen.collect());
        assert_eq!(found.lines()[1], format!("leader: {sentence}"));
        assert_eq!(found.deposed, sentence.contains("deposed"));
    }
}
