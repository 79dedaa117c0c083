use checker_core::{Budget, Checker};
use history::{NodeId, Operation};
use serde_json::{Value, json};

use super::*;
use crate::draw::testing::Script;
use crate::proof::INTERRUPTED;
use crate::{Names, Writes, counter, register, set};

fn diagnosis<O: Operation>(
    checker: &dyn Checker<O, O::Ret>,
    history: &History<O, O::Ret>,
    leadership: &Leadership,
) -> Diagnosis {
    let assessment = assess_fully(checker, history, &Budget::default());
    Diagnosis::from_assessment(&history.untyped(), &assessment, Some(leadership))
        .expect("the history is invalid")
}

/// Builds a history from sequential steps, such as `write 1, fail write 2, recover, at n2, read 1`.
///
/// `at NODE` and `on KEY` apply to the ops that follow. `pause`, `heal`, `recover`, `stuck` and `interrupt`
/// are nemesis ops.
fn script(steps: &'static str) -> Script {
    let mut script = Script::default();
    add_steps(&mut script, steps, 0);
    script
}

fn add_steps(script: &mut Script, steps: &'static str, start: u64) {
    let nodes = json!({ "nodes": ["n1"] });
    for (step, time) in steps.split(", ").zip((start..).step_by(10)) {
        let value = |text| serde_json::from_str::<Value>(text).unwrap();
        match step.split(' ').collect::<Vec<_>>()[..] {
            ["at", node] => script.node(node),
            ["on", key] => script.key(key),
            ["pause"] => script.nemesis(time, "pause", &nodes),
            ["heal"] => script.nemesis(time, "heal-pause", &nodes),
            ["nemesis", f] => script.nemesis(time, f, &Value::Null),
            ["recover"] => script.recover(time),
            ["stuck"] => script.nemesis(time, "await-health", &json!({ "healthy": false })),
            ["interrupt"] => script.nemesis(time, INTERRUPTED, &Value::Null),
            ["cas", pair] => script.op([time, time + 1], "ok", "cas", &value(pair)).result(json!(true)),
            [f, argument] => script.op([time, time + 1], "ok", f, &value(argument)),
            [outcome, f, argument] => script.op([time, time + 1], outcome, f, &value(argument)),
            _ => panic!("unknown step `{step}`"),
        };
    }
}

/// Asserts that each `(steps, expected)` history is diagnosed with the expected anomaly names. If `Writes`
/// counts a lost write, the main anomaly must be `lost write`.
#[track_caller]
fn assert_names<O: Operation>(checker: &dyn Checker<O, O::Ret>, cases: &[(&'static str, &str)]) {
    for (steps, expected) in cases {
        let history = script(steps).history();
        let found = diagnosis(checker, &history, &Leadership::default());
        assert_eq!(found.anomalies().collect::<Vec<_>>().join(", "), *expected, "{steps}");
        assert_eq!(found.anomaly(), found.anomalies().next(), "{steps}");
        let counts_loss = Writes::with_fates(&history.untyped(), true, None).lost() > Some(0);
        assert!(!counts_loss || found.anomaly() == Some(LOST_WRITE), "{steps}");
    }
}

#[test]
fn register_anomaly_is_named_only_if_the_history_proves_it() {
    let cases = [
        ("write 1, write 2, read 1, read 2", "stale read"),
        ("write 1, write 2, read 1, recover, read 2", "stale read"),
        ("write 1, write 2, read 1, recover, read 1", "lost write"),
        ("write 1, write 2, read 1", "missed write"),
        ("write 1, read null, read null", "missed write"),
        // A later write makes it impossible to tell whether the missed write was lost, even if both write the
        // same value.
        ("write 1, write 2, read 1, write 3, recover, read 3", "missed write"),
        ("write 1, write 2, read 1, write 2, recover, read 2", "missed write"),
        // An `info` write has definitely taken effect once a read returns its value. Until then, it may take
        // effect at any time.
        ("write 1, info write 2, read 2, read 1, read 2", "stale read"),
        ("write 1, info write 2, read 2, recover, read 1", "lost write"),
        ("write 1, info write 3, write 2, read 1, recover, read 3", "missed write"),
        // The last read doesn't prove that the third write survived, because the first write also wrote 2.
        ("write 2, write 1, write 2, read 1, read 2", "missed write"),
        ("write 1, write 2, read 1, cas [2,3]", "stale read"),
        ("write 1, fail write 2, read 2", "aborted read"),
        ("write 1, cas [1,2], cas [1,3]", "lost update"),
        ("write 1, write 2, cas [1,3]", ""),
        ("write 1, read 7", ""),
        ("write 1, read 2, write 2", ""),
    ];
    assert_names(&register::cas_register(), &cases);
}

#[test]
fn loss_is_found_on_any_key_and_comes_first() {
    let cases = [
        // Both keys lose their data. Key `b` shows it first but is then overwritten, so only key `a` proves
        // the loss.
        ("on a, write 1, on b, write 2, read null, write 3, recover, read 3, on a, read null", "lost write"),
        ("on a, write 1, read null, read 1, on b, write 2, recover, read null", "lost write, stale read"),
        ("on a, fail write 1, read 1, on b, write 2, recover, read null", "lost write, aborted read"),
        // The second `read null` may mean that the fault erased the data. That can't be proven, so it is
        // reported as a missed write and not as another stale read.
        (
            "write 1, read null, read 1, pause, heal, read null, write 2, recover, read 2",
            "stale read, missed write",
        ),
        ("write 1, read null, read 1, write 2, read 1, write 3, recover, read 3", "stale read"),
    ];
    assert_names(&register::register(), &cases);
}

#[test]
fn one_anomaly_does_not_hide_another() {
    let cases = [
        ("write 1, write 2, read 1, read 2, cas [2,3], cas [2,4]", "lost update, stale read"),
        ("write 1, cas [1,2], cas [1,3], write 4, read 3, read 4", "lost update, stale read"),
        ("write 1, write 2, read 1, read 2, fail write 3, read 3", "aborted read, stale read"),
        ("write 1, write 2, read 1, read 2, read 7", "impossible result, stale read"),
        ("write 1, write 2, read 1, read 2, write 3, cas [2,4]", "stale read, impossible result"),
        ("write 1, write 2, cas [1,3], write 4, read 3, read 4", "stale read, impossible result"),
        (
            "on a, write 1, on b, write 2, cas [3,4], recover, read 4, on a, read null",
            "lost write, impossible result",
        ),
    ];
    assert_names(&register::cas_register(), &cases);
}

#[test]
fn limit_that_ends_the_search_for_other_anomalies_is_reported() {
    // The second key has repeated values and overlapping writes, so it needs a search.
    let mut script = script("on a, write 1, read null, on b");
    for time in 100..400 {
        script.op([time, time + 6], "ok", "write", &json!(time % 3));
    }
    add_steps(&mut script, "read 1", 500);
    let remarks = |time| {
        assess_fully(&register::register(), &script.history(), &Budget { time, ..Budget::default() }).remarks
    };
    assert!(
        remarks(Duration::ZERO)[0].starts_with("the checker ran out of time before it had checked every key")
    );
    assert!(remarks(Duration::MAX).is_empty());
}

#[test]
fn stale_read_does_not_explain_a_wrong_cas_on_another_key() {
    let history = after_concurrent_writes("read 1, cas [2,3], on b, write 1, read null, read 1").history();
    let found = diagnosis(&register::cas_register(), &history, &Leadership::default());
    assert_eq!(found.anomalies, ["stale read", "impossible result"]);
}

#[test]
fn initial_value_does_not_affect_names() {
    let cases = [
        ("write 1, read 0, read 1", "stale read"),
        ("write 1, recover, read 0", "lost write"),
        ("cas [0,1], cas [0,2]", "lost update"),
    ];
    assert_names(&register::cas_register().starting_from(Some(0)), &cases);
    let cases = [("add 1, read 10, read 11", "stale read"), ("add 1, recover, read 10", "lost write")];
    assert_names(&counter::counter().starting_from(10), &cases);
}

#[test]
fn each_anomaly_has_its_own_operations_and_faults() {
    // On key `b`, the newest lost write (6) has an unknown outcome. The figure must show the acknowledged
    // write (5).
    let steps = "on a, write 1, read null, read 1, on b, write 5, info write 6, read 6, pause, heal, recover, read null";
    let found = diagnosis(&register::register(), &script(steps).history(), &Leadership::default());
    let [loss, stale] = found.synopses().collect::<Vec<_>>()[..] else { panic!("{found:?}") };
    assert_eq!([&loss.headline, &stale.headline], ["lost write to b", "stale read of a"]);
    assert!(loss.figure.contains("write 5") && loss.sentences.concat().contains("n1 was paused"), "{loss:?}");
    assert_eq!(stale.sentences.last().unwrap(), "No fault had been injected yet.");
}

#[test]
fn figure_of_a_counter_counts_the_adds_that_it_omits() {
    let steps = script("add 1, add 1, add 1, add 1, add 1, add 3, read 7");
    let text = synopsis_of(&counter::counter(), &steps, Names::default());
    assert!(text.contains("the sum was at least 8") && text.contains("… and 2 more"), "{text}");
}

#[test]
fn set_loses_an_add_only_if_the_final_reads_miss_it_at_every_node() {
    let cases = [
        ("add 1, add 2, read [2], recover, read [1,2]", "stale read"),
        ("add 1, add 2, recover, read [2]", "lost write"),
        ("add 1, add 2, read [1], read [1,2], recover, read [2]", "lost write, stale read"),
        ("info add 1, read [1], recover, read []", "lost write"),
        ("at n1, add 1, recover, read [1], at n2, read []", "missed write"),
        ("at n1, add 1, recover, at n2, read [], read [1]", "stale read"),
        ("at n1, add 1, recover, read [], at n2, read []", "lost write"),
        ("add 1, read [], stuck, read []", "missed write"),
        ("add 1, read [], recover, read [], interrupt", "missed write"),
        ("add 1, recover, read [], add 2", "missed write"),
        ("add 1, read [1,7]", ""),
        ("fail add 1, read [1]", "aborted read"),
    ];
    assert_names(&set::set(), &cases);
}

#[test]
fn imported_history_proves_a_loss_only_if_it_ends_with_final_reads() {
    let cases = [
        ("add 1, read []", "missed write"),
        ("add 1, pause, read [], heal", "missed write"),
        ("add 1, pause, heal, read []", "lost write"),
        ("add 1, nemesis start-partition, pause, heal, read []", "missed write"),
        ("add 1, nemesis start-partition, pause, heal, nemesis stop-partition, read []", "lost write"),
        ("add 1, nemesis kill, nemesis start, nemesis start, read []", "lost write"),
        ("add 1, nemesis start, nemesis stop, nemesis start, read []", "missed write"),
        ("add 1, nemesis bump-clock, nemesis reset-clock, read []", "lost write"),
        ("add 1, nemesis bump-clock, read []", "missed write"),
        ("add 1, nemesis stop-node, nemesis start-node, read []", "lost write"),
        ("add 1, nemesis stop-node, read []", "missed write"),
        ("add 1, nemesis restart, read []", "lost write"),
        // The ops don't name their nodes, so the last read may just have gone to a lagging node.
        ("add 1, pause, heal, read [], read [1], read []", "stale read"),
        ("on a, add 1, on b, add 2, pause, heal, read []", "missed write"),
        ("at n1, add 1, pause, heal, at n2, read [], read []", "missed write"),
        ("at n1, add 1, at n2, read [], at n3, read []", "missed write"),
        ("at n1, add 1, at n2, read [], at n1, read []", "lost write"),
    ];
    assert_names(&set::set(), &cases);
}

#[test]
fn losing_side_of_a_split_brain_does_not_prove_that_a_write_survived() {
    let cases = [
        ("pause, at n1, on a, write 1, at n2, read null, at n1, read 1, interrupt", "stale read"),
        (
            "pause, at n2, on b, write 2, at n1, on a, write 1, at n2, read null, at n1, read 1, interrupt",
            "missed write",
        ),
    ];
    assert_names(&register::register(), &cases);
}

/// Two concurrent writes of 1 and 2, followed by these steps.
fn after_concurrent_writes(steps: &'static str) -> Script {
    let mut script = Script::default();
    script.key("a").op([0, 2], "ok", "write", &json!(1)).op([1, 3], "ok", "write", &json!(2));
    add_steps(&mut script, steps, 10);
    script
}

#[test]
fn read_of_a_concurrent_write_is_stale_only_if_other_reads_have_ordered_the_writes() {
    for (steps, expected) in [
        ("read 1, read 2, recover, read 1", "stale read"),
        ("read 2, read 1, recover, read 2", "stale read"),
        ("read 2, pause, heal, recover, read 1", "missed write"),
        ("read 1, read 2, recover, read 2", "missed write"),
        // A proven stale read on key `b` also explains the same node's conflicting reads of key `a`, unless a
        // fault between those reads may have erased a write.
        ("read 2, read 1, on b, write 3, read null, recover, read 3, on a, read 1", "stale read"),
        (
            "read 2, on b, write 3, read null, pause, heal, recover, read 3, on a, read 1",
            "missed write, stale read",
        ),
    ] {
        let history = after_concurrent_writes(steps).history();
        let found = diagnosis(&register::register(), &history, &Leadership::default());
        let mut names = found.anomalies;
        names.sort();
        assert_eq!(names.join(", "), expected, "{steps}");
    }
}

#[test]
fn slow_read_does_not_hide_the_read_that_orders_two_writes() {
    let mut script = after_concurrent_writes("read 1, read 2");
    script.op([4, 25], "ok", "read", &json!(1));
    add_steps(&mut script, "recover, read 1", 30);
    let found = diagnosis(&register::register(), &script.history(), &Leadership::default());
    assert_eq!(found.anomalies, ["stale read"]);
}

#[test]
fn sentence_about_concurrent_writes_contrasts_two_reads() {
    let sentences = |steps| {
        let text = synopsis_of(&register::register(), &after_concurrent_writes(steps), Names::default());
        text.lines().take(3).map(str::to_owned).collect::<Vec<_>>()
    };
    assert_eq!(
        sentences("at n3, read 2, recover, at n1, read 1"),
        [
            "missed write to a",
            "n1 returned 1 at 51.00 s (index 8), but n3 had already returned 2 at 21.00 s (index 5).",
            "The two writes overlapped, so the history can't tell whether the write of 2 was lost or the read that \
             returned it was stale."
        ]
    );
    assert_eq!(
        sentences("at n3, read 1, at n2, read 2, recover, read 1")[..2],
        [
            "stale read of a",
            "n2 returned 2 at 41.00 s (index 7), but n3 had already returned 1 at 21.00 s (index 5)."
        ]
    );
}

#[test]
fn counter_is_judged_by_its_sums() {
    let cases = [
        ("add 1, add 2, read 1, recover, read 3", "stale read"),
        ("add 1, add 2, read 1, recover, read 1", "lost write"),
        ("add 1, add 2, read 1, info add 2, recover, read 3", "missed write"),
        ("add 1, add 2, read 1, read 3, add 5, recover, read 3", "lost write, stale read"),
        ("add 1, read 5", ""),
    ];
    assert_names(&counter::counter(), &cases);
}

#[test]
fn neutral_name_and_its_sentence_match_neither_definite_name() {
    let history = script("on x, at n2, write 1, read null").history();
    let found = diagnosis(&register::register(), &history, &Leadership::default());
    assert_eq!(
        found.lines(),
        [
            "anomaly: missed write: a read of x from n2 at 31.000 s misses a write that was acknowledged at 21.000 s; \
          the history can't tell whether the write was lost or the read was stale"
        ]
    );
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
        (&[(0, 1)][..], "n1 responded as the leader, which it had been since 0.000 s"),
        (&[(0, 2)], "n2 had been the leader since 0.000 s, and n1 responded"),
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
        assert_eq!(found.context.deposed, sentence.contains("deposed"));
    }
}

fn synopsis_of<O: Operation>(checker: &dyn Checker<O, O::Ret>, script: &Script, names: Names) -> String {
    let history = script.history();
    let mut assessment = checker.assess(&history, &Budget::default());
    assessment.names = names;
    let synopsis = Diagnosis::from_assessment(&history.untyped(), &assessment, None).unwrap().synopsis();
    format!("{}\n{}\n{}", synopsis.headline, synopsis.sentences.join("\n"), synopsis.figure)
}

#[test]
fn sentence_and_timeline_describe_the_same_write() {
    // The first contradiction is the stale read of `a`, but the loss on `b` matters more.
    let steps =
        script("on a, at n1, write 1, read null, read 1, on b, write 2, at n2, write 3, recover, read 2");
    let text =
        synopsis_of(&register::register(), &steps, Names::new(6, [("n2".to_owned(), "db".to_owned())]));
    let lines: Vec<&str> = text.lines().collect();
    assert_eq!(lines[0], "lost write to b");
    assert_eq!(
        lines[1],
        "db (n2) returned 2 at 101.00 s (index 12), but db (n2) had acknowledged a write of 3 at 81.00 s (index 9)."
    );
    assert!(
        lines.iter().any(|line| line.contains("write 3") && line.ends_with("done at 81.00 s (index 9)")),
        "{text}"
    );
    assert!(!text.contains("write 1") && !text.contains("process"), "{text}");
}

#[test]
fn missing_element_is_named() {
    let text = synopsis_of(&set::set(), &script("at n1, add 12, read [], read [12]"), Names::default());
    let sentence = "n1 returned an empty set at 21.00 s (index 3); the element 12 is missing, but n1 had acknowledged adding it at 11.00 s (index 1).";
    assert_eq!(text.lines().take(2).collect::<Vec<_>>(), ["stale read", sentence]);
}

#[test]
fn circumstances_name_only_the_faults_and_leaders_of_the_period() {
    let mut steps = script("write 1");
    steps.fault([2, 4], "clock").fault([12, 14], "kill").fault([18, 25], "pause").fault([30, 31], "power");
    let leaders =
        [(0, 1), (13, 2), (40, 3)].map(|(time, node)| (Duration::from_secs(time), Some(NodeId(node))));
    let all = Circumstances::new(
        &steps.history::<register::Op>(),
        Some(&leaders.into_iter().collect()),
        &Names::default(),
    );
    let describe = |from, to| all.describe(Duration::from_secs(from), Duration::from_secs(to)).join(" ");

    assert_eq!(describe(0, 1), "No fault had been injected yet.");
    assert_eq!(describe(5, 6), "No fault was active. Earlier, n1 had a wrong clock from 2.00 s to 4.00 s.");
    assert_eq!(
        describe(13, 20),
        "n1 was killed at 12.00 s and restarted at 14.00 s. n1 was paused from 18.00 s to 25.00 s. \
         n2 had replaced n1 as leader by 13.00 s."
    );
    assert_eq!(
        describe(0, 50),
        "The first of 4 faults in that time: n1 had a wrong clock from 2.00 s to 4.00 s. \
         The last one: n1 lost power at 30.00 s and restarted at 31.00 s. \
         The leader changed 2 times; n3 had replaced n2 as leader by 40.00 s."
    );
}

#[test]
fn fault_is_described_with_its_roles_and_its_real_times() {
    let mut steps = script("write 1");
    let node = serde_json::json!({ "nodes": ["n1"], "evidence": {} });
    for (time, f) in [(2, "kill"), (3, "kill"), (5, "heal-kill"), (7, "heal-kill")] {
        steps.nemesis(time, f, &node);
    }
    steps.nemesis(8, "partition", &serde_json::json!({ "links": ["n1→n2"] }));
    let names =
        Names::new(1, [("n1", "api"), ("n2", "db")].map(|(id, role)| (id.to_owned(), role.to_owned())));
    let all = Circumstances::new(&steps.history::<register::Op>(), Some(&Leadership::default()), &names);
    assert_eq!(
        all.describe(Duration::ZERO, Duration::from_secs(9)),
        [
            "api (n1) was killed between 2.00 s and 3.00 s and restarted between 5.00 s and 7.00 s.",
            "From 8.00 s on, a partition cut the link api (n1)→db (n2)."
        ]
    );
}
