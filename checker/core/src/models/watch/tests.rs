use history::{Key, Kind, Line, Observation, Pairing, Process};

use super::*;

/// Checks a history of three changes followed by `watches`. The first change succeeds, the second deletes a
/// key and is indeterminate, and the third fails.
fn verdict(watches: &[(u64, Value)]) -> String {
    verdict_with(watches, None)
}

/// Like `verdict`, with an optional final change at revision `last_change`.
fn verdict_with(watches: &[(u64, Value)], last_change: Option<u64>) -> String {
    match Watch.check(&history(watches, last_change), &Budget::default()) {
        Verdict::Invalid { witness } => witness.sentence,
        other => other.word().to_owned(),
    }
}

fn history(watches: &[(u64, Value)], last_change: Option<u64>) -> History<Op, Ret> {
    let change = |value, delete: Option<&str>| {
        Op::Change(Change { put: "a".to_owned(), value, delete: delete.map(str::to_owned) })
    };
    let changes = [
        (change(10, None), Kind::Ok(Ret::Changed { revision: 2, deleted: false })),
        (change(20, Some("b")), Kind::Info(String::new())),
        (change(30, None), Kind::Fail(String::new())),
    ];
    let watches = watches.iter().map(|(from, result)| {
        let op = Op::Watch(Some(*from));
        let ret =
            op.read_completion(&Completion { value: Value::Null, result: Some(result.clone()) }).unwrap();
        assert_eq!(
            (Op::read_invocation(&op.invocation()), op.read_completion(&op.completion(&ret))),
            (Ok(op.clone()), Ok(ret.clone()))
        );
        (op, Kind::Ok(ret))
    });
    let last =
        last_change.map(|revision| (change(40, None), Kind::Ok(Ret::Changed { revision, deleted: false })));
    let mut pairing = Pairing::default();
    for (number, (op, end)) in (0..).zip(changes.into_iter().chain(watches).chain(last)) {
        for (index, kind) in [(2 * number, Kind::Invoke(op)), (2 * number + 1, end)] {
            let (process, key) = (Process(number), Some(Key::new("w")));
            pairing.push(Line::Client(Observation { index, time: index, process, node: None, key, kind }));
        }
    }
    pairing.finish()
}

fn got(from: u64, events: &Value) -> (u64, Value) {
    (from, json!({"from": from, "events": events}))
}

#[test]
fn indeterminate_change_may_be_seen_or_not() {
    assert_eq!(
        verdict(&[got(1, &json!([[2, "a", 10], [5, "a", 20], [5, "b", null]])), got(3, &json!([]))]),
        "valid"
    );
    assert_eq!(verdict(&[(3, json!({"from": 3, "events": [], "progress": 9}))]), "valid");
}

#[test]
fn progress_note_must_not_go_back() {
    let after = |from: u64, events: Value, note: u64| {
        verdict(&[(from, json!({"from": from, "events": events, "progress": note}))])
    };
    assert_eq!(after(9, json!([]), 8), "valid");
    assert_eq!(after(2, json!([[2, "a", 10]]), 2), "valid");
    assert!(
        after(9, json!([]), 7).ends_with("began at revision 9, and then got a progress note for revision 7")
    );
    assert!(
        after(2, json!([[2, "a", 10]]), 1)
            .ends_with("got revision 2, and then got a progress note for revision 1")
    );
}

#[test]
fn wrong_events_are_found() {
    for (events, expected) in [
        (
            json!([[5, "a", 20]]),
            "began at revision 1 and got revision 5, but not revision 2, which the change of process 0",
        ),
        (json!([[5, "a", 20], [2, "a", 10]]), "revision 2 although it was at 6"),
        (json!([[2, "a", 10], [2, "a", 10]]), "more events at revision 2"),
        (json!([[2, "a", 10], [3, "a", 30]]), "at revision 3 that no change has caused"),
        (json!([[2, "b", 10]]), "at revision 2 that no change has caused"),
        (
            json!([[2, "a", 20]]),
            "has value 20 at revision 2, without a deletion, but the change of process 0",
        ),
        (json!([[3, "a", 10]]), "has value 10 at revision 3"),
    ] {
        let said = verdict(&[got(1, &events)]);
        assert!(said.contains(expected), "{events}: {said}");
    }
}

#[test]
fn event_before_the_start_is_a_repetition() {
    assert!(verdict(&[got(3, &json!([[2, "a", 10]]))]).contains("revision 2 although it was at 3"));
}

#[test]
fn watches_must_agree_on_an_indeterminate_change() {
    let whole = got(3, &json!([[5, "a", 20], [5, "b", null]]));
    assert!(verdict(&[whole.clone(), got(3, &json!([[5, "a", 20]]))]).contains("without a deletion"));
    let ahead = (3, json!({"from": 3, "events": [], "progress": 5}));
    assert!(
        verdict(&[ahead, whole])
            .contains("a progress note for revision 5, but not revision 5, which the watch")
    );
}

#[test]
fn automatic_compaction_is_valid() {
    assert_eq!(verdict_with(&[(1, json!({"compacted": 3}))], Some(3)), "valid");
}

#[test]
fn irrelevant_or_future_compaction_is_invalid() {
    assert!(verdict(&[(2, json!({"compacted": 2}))]).contains("but it began at revision 2"));
    assert!(verdict_with(&[(1, json!({"compacted": 4}))], Some(3)).contains("came later and got revision 3"));
}

#[test]
fn each_violated_rule_is_reported_with_its_own_watch() {
    let correct = got(3, &json!([[5, "a", 20], [5, "b", null]]));
    let wrong = [
        ("revision conflict", got(6, &json!([[6, "a", 20], [6, "b", null]]))),
        ("missed event", got(1, &json!([[5, "a", 20], [5, "b", null]]))),
        ("missed deletion", got(3, &json!([[5, "a", 20]]))),
        ("early progress notification", (1, json!({"from": 1, "events": [], "progress": 2}))),
        ("phantom event", got(6, &json!([[7, "a", 30]]))),
        ("repeated event", got(1, &json!([[2, "a", 10], [2, "a", 10]]))),
        ("reordered event", got(1, &json!([[5, "a", 20], [5, "b", null], [2, "a", 10]]))),
        ("stale progress notification", (9, json!({"from": 9, "events": [], "progress": 7}))),
        ("false compaction", (2, json!({"compacted": 2}))),
    ];
    // Returns the name of each violated rule, and the process of the last op in its witness.
    let violations = |watches: &[(u64, Value)]| -> Vec<(String, u64)> {
        let violations = Watch.assess(&history(watches, None), &Budget::default()).violations.into_iter();
        violations.map(|(rule, witness)| (rule, witness.ops.last().unwrap().process.0)).collect()
    };
    for (position, (worse, later)) in wrong.iter().enumerate() {
        assert_eq!(violations(&[correct.clone(), later.clone()]), [((*worse).to_owned(), 4)]);
        for (milder, earlier) in &wrong[position + 1..] {
            assert_eq!(
                violations(&[correct.clone(), earlier.clone(), later.clone()]),
                [((*worse).to_owned(), 5), ((*milder).to_owned(), 4)]
            );
        }
    }
}

#[test]
fn early_progress_note_explains_what_its_stream_sends_next() {
    let early = (1, json!({"from": 1, "events": [], "progress": 4}));
    for next in [got(5, &json!([[2, "a", 10]])), (5, json!({"compacted": 3}))] {
        let mut history = history(&[early.clone(), next], None);
        assert_eq!(Watch.assess(&history, &Budget::default()).violations.len(), 2);
        history.attempts[4].process = history.attempts[3].process;
        assert_eq!(Watch.assess(&history, &Budget::default()).violations.len(), 1);
    }
}

fn violated_rules(history: &History<Op, Ret>) -> Vec<String> {
    Watch.assess(history, &Budget::default()).violations.into_iter().map(|(rule, _)| rule).collect()
}

#[test]
fn no_watch_is_blamed_for_missing_a_disputed_revision() {
    let watches = [
        got(3, &json!([[4, "a", 20]])),
        got(5, &json!([[5, "a", 20]])),
        (3, json!({"from": 3, "events": [], "progress": 4})),
    ];
    assert_eq!(violated_rules(&history(&watches, None)), ["revision conflict"]);
}

#[test]
fn deletion_without_its_put_is_a_missed_event() {
    for (key, expected) in [("b", "missed event"), ("c", "phantom event")] {
        assert_eq!(violated_rules(&history(&[got(3, &json!([[5, key, null]]))], None)), [expected]);
    }
}

#[test]
fn events_can_be_reordered_across_responses() {
    let mut history = history(&[got(1, &json!([[5, "a", 20]])), got(6, &json!([[2, "a", 10]]))], None);
    assert_eq!(violated_rules(&history), ["missed event", "repeated event"]);
    history.attempts[4].process = history.attempts[3].process;
    assert_eq!(violated_rules(&history), ["reordered event"]);
}
