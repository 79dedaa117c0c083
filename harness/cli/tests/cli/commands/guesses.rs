//! Tests that no verdict of `harness check` depends on an ignored field or a guessed time unit.

use super::brokers::{assert_checks, check};

/// Returns an EDN history of sequential ops, each given as `PROCESS F ARGUMENT -> RESULT`. An optional
/// `| FIELDS` suffix adds fields to both lines of the op. `time` maps a line number to its timestamp.
fn timed(ops: &[&str], time: impl Fn(u32) -> String) -> Vec<u8> {
    let lines = ops.iter().zip(0..).flat_map(|(op, number)| {
        let (op, fields) = op.split_once(" | ").unwrap_or((op, ""));
        let (asked, response) = op.split_once(" -> ").unwrap();
        let [process, f, argument] = asked.splitn(3, ' ').collect::<Vec<_>>()[..] else { panic!("{op}") };
        [("invoke", argument, 2 * number), ("ok", response, 2 * number + 1)].map(|(kind, value, line)| {
            format!(
                "{{:time {} :process {process} :type :{kind} :f :{f} :value {value} {fields}}}\n",
                time(line)
            )
        })
    });
    lines.collect::<String>().into()
}

fn edn(ops: &[&str]) -> Vec<u8> {
    timed(ops, |_| "nil".to_owned())
}

#[test]
fn final_reads_make_a_set_or_a_counter_eventual() {
    for (add, stale, whole, strict) in [("add", "0", "3", "counter"), ("add", "[]", "[3]", "set")] {
        let ending_with = |last: &str, field: &str| {
            edn(&[
                &format!("0 {add} 3 -> 3"),
                &format!("1 read nil -> {stale}"),
                &format!("1 read nil -> {last} | {field}"),
            ])
        };
        for field in [":final? true", ":final true"] {
            assert_checks(&ending_with(whole, field), "", 0, &format!("checked as eventual-{strict}"));
            assert_checks(&ending_with(stale, field), "", 1, "final read");
            assert_checks(&ending_with(whole, field), &format!("--model {strict}"), 1, "verdict: invalid");
            assert_checks(&ending_with(whole, field), "--online", 0, "it has final reads");
            assert_checks(&ending_with(whole, field), &format!("--initial {stale}"), 2, "It has final reads");
        }
        assert_checks(&ending_with(whole, ":final? false"), "", 1, "verdict: invalid");
    }
    assert_checks(&edn(&["0 broadcast 1 -> 1", "1 read nil -> [1] | :final? true"]), "", 0, "verdict: valid");
}

#[test]
fn contradiction_after_an_unknown_modifier_is_not_invalid() {
    let with = |early: &str, late: &str| {
        edn(&[
            "0 write 1 -> 1",
            "0 write 2 -> 2",
            &format!("1 read nil -> 1 | {early}"),
            &format!("1 read nil -> 2 | {late}"),
        ])
    };
    assert_checks(&with(":stale-ok? true", ""), "", 2, "has the field `stale-ok?`");
    assert_checks(&with(":stale-ok? true", ""), "--online", 2, "has the field `stale-ok?`");
    for (early, late) in
        [(":stale-ok? false", ""), (":latency 3", ""), (":final? true", ""), ("", ":stale-ok? true")]
    {
        assert_checks(&with(early, late), "", 1, "verdict: invalid");
    }
}

#[test]
fn poll_without_a_result_may_have_returned_any_message() {
    let sends = ["0 send [[:send 1 7]] -> [[:send 1 [0 7]]]", "0 send [[:send 1 8]] -> [[:send 1 [1 8]]]"];
    let after =
        |poll: &str| edn(&[&sends[..], &[poll, "1 poll [[:poll]] -> [[:poll {1 [[1 8]]}]]"]].concat());
    assert_checks(&after("1 poll [[:poll]] -> [[:poll {}]]"), "", 1, "lost");
    assert_checks(
        &after("1 poll [[:poll]] -> [[:poll]]"),
        "",
        2,
        "poll (index 5) succeeded without a result",
    );
    assert_checks(
        &after("1 poll [[:poll]] -> [[:poll nil]]"),
        "--expect jepsen-rules",
        2,
        "without a result",
    );
    assert_checks(&after(r#"1 poll [[:poll]] -> [[:poll {1 [["0" "7"]]}]]"#), "", 0, "verdict: valid");
    assert_checks(&after("1 poll [[:poll]] -> [[:poll {1 [[0 {:id 7}]]}]]"), "", 1, "phantom");
    assert_checks(&after("1 poll [[:poll]] -> [[:poll {1 [[-1 7]]}]]"), "", 254, "-1 is no offset");
}

#[test]
fn null_among_the_elements_of_a_read_is_a_finding() {
    for (model, write, read) in [
        ("set", "0 add 1 -> 1", "[1 nil]"),
        ("bank", "0 transfer {:from 0 :to 1 :amount 1} -> {:from 0 :to 1 :amount 1}", "{0 4, 1 nil}"),
    ] {
        let history = edn(&[write, &format!("1 read nil -> {read}")]);
        for flags in ["", "--online", "--html page.html"] {
            assert_checks(&history, &format!("--model {model} {flags}"), 1, "(index 3) contains null");
        }
    }
}

#[test]
fn consumer_starts_again_only_if_its_assign_says_so() {
    let poll = "1 poll [[:poll]] -> [[:poll {1 [[0 7]]}]]";
    let with = |field: &str| {
        edn(&[
            "0 send [[:send 1 7]] -> [[:send 1 [0 7]]]",
            poll,
            &format!("1 assign [1] -> [1] | {field}"),
            poll,
        ])
    };
    assert_checks(&with(":seek-to-beginning? true"), "", 0, "verdict: valid");
    assert_checks(&with(":seek-to-beginning? false"), "", 1, "rewind");
}

#[test]
fn every_model_that_reads_times_asks_for_their_unit() {
    let empty = "1 dequeue nil -> nil";
    for (model, ops, in_seconds, in_milliseconds) in [
        ("queue", &["0 enqueue 1 -> 1", empty, empty, empty, empty][..], 1, 2),
        ("lease", &["0 acquire 1 -> 1", "1 acquire 2 -> 2"], 0, 1),
        ("cached-reads", &["0 write 1 -> 1", "0 write 2 -> 2", "1 read nil -> 1"], 1, 0),
    ] {
        let history = timed(ops, |line| format!("{line}.5"));
        assert_checks(&history, &format!("--model {model}"), 254, "may be in seconds or milliseconds");
        assert_checks(&history, &format!("--model {model} --time-unit s"), in_seconds, "verdict");
        assert_checks(&history, &format!("--model {model} --time-unit ms"), in_milliseconds, "verdict");
    }
}

#[test]
fn time_of_a_lease_is_named_and_can_be_changed() {
    let ops = ["0 acquire 1 -> 1", "1 acquire 2 -> 2"];
    let history = timed(&ops, |line| format!("{line}000000000"));
    assert_checks(&history, "--model lease", 0, "each lease is assumed to last 3 s");
    assert_checks(&history, "--model lease --lease-time 4", 1, "verdict: invalid");
    assert_checks(&edn(&ops), "--model lease", 254, "lease needs timestamps");
}

#[test]
fn multiline_error_hides_no_op() {
    let with = |line: &str| {
        let rest = "1\t:invoke\t:write\t2\n1\t:ok\t:write\t2\n1\t:invoke\t:read\tnil\n1\t:ok\t:read\t2\n";
        format!("0\t:invoke\t:write\t1\n0\t:info\t:write\t1\tbad answer:\n\n{line}\n{rest}").into_bytes()
    };
    assert_checks(&with("{:type \"error\"}\n  3 more lines"), "", 0, "3 operations");
    assert_checks(&with("2\t:okay\t:read\t7"), "", 254, "line 4");
}

#[test]
fn json_has_the_order_that_explains_a_valid_history() {
    let (_, printed) =
        check(&edn(&["0 txn [[:r 1 nil]] -> [[:r 1 5]]", "1 txn [[:w 1 5]] -> [[:w 1 5]]"]), "--json");
    let report: serde_json::Value = serde_json::from_str(&printed).unwrap();
    assert_eq!(
        report["files"][0]["linearization"]["keys"][0]["order"],
        serde_json::json!([2, 0]),
        "{report}"
    );
}

#[test]
fn missing_time_proves_no_duration() {
    let empty = "1 dequeue nil -> nil";
    let ops = ["0 enqueue 1 -> 1", empty, empty, empty, empty];
    for (untimed, fraction) in [(0, ".5"), (1, ".5"), (3, "000000000")] {
        let time = |line| if line == untimed { "nil".to_owned() } else { format!("{line}{fraction}") };
        assert_checks(&timed(&ops, time), "", 2, "some of its lines have no time");
    }
}

#[test]
fn modifier_counts_on_the_end_of_an_op() {
    let with_field = |history: Vec<u8>, line: &str, field: &str| {
        String::from_utf8(history).unwrap().replace(line, &format!("{line} {field}")).into_bytes()
    };
    let counter = edn(&["0 add 3 -> 3", "1 read nil -> 0", "1 read nil -> 3"]);
    assert_checks(
        &with_field(counter, ":read :value 3", ":final? true"),
        "",
        0,
        "checked as eventual-counter",
    );

    let poll = "1 poll [[:poll]] -> [[:poll {1 [[0 7]]}]]";
    let log = edn(&["0 send [[:send 1 7]] -> [[:send 1 [0 7]]]", poll, "1 assign [1] -> [1]", poll]);
    assert_checks(&with_field(log, ":ok :f :assign", ":seek-to-beginning? true"), "", 0, "verdict: valid");
}

#[test]
fn null_in_a_list_or_among_records_is_a_finding() {
    let list = edn(&["0 txn [[:append 1 1]] -> [[:append 1 1]]", "1 txn [[:r 1 nil]] -> [[:r 1 [1 nil]]]"]);
    assert_checks(&list, "", 1, "null");
    for ops in [
        ["0 send 7 -> 7", "1 poll nil -> [[0 7] nil]"],
        ["0 send [[:send 1 7]] -> [[:send 1 [0 7]]]", "1 poll [[:poll]] -> [[:poll {1 [nil]}]]"],
    ] {
        assert_checks(&edn(&ops), "", 1, "poll (index 3) contains null");
    }
}

#[test]
fn close_needs_no_key() {
    let ops = [
        "0 enqueue 1 -> 1 | :key 7",
        "1 dequeue nil -> 1 | :key 7",
        "1 close nil -> nil",
        "2 dequeue nil -> 1 | :key 7",
    ];
    let history = timed(&ops, |line| format!("{line}000000000"));
    for flags in ["--expect exactly-once", "--together"] {
        assert_checks(&history, flags, 0, "repeated-after-return");
    }
}

#[test]
fn lease_says_what_it_needs() {
    let with = |last: &str| timed(&["0 acquire 1 -> 1", last], |line| format!("{line}000000000"));
    let history = with("1 acquire 2 -> 2");
    assert_checks(&history, "--model lease", 0, "not checked: that every lease ends");
    assert!(!check(&with("1 acquire 1000000002 -> 1000000002"), "--model lease").1.contains("not checked"));
    assert_checks(&history, "--model lease --lease-time 1m", 1, "assumed to last 60 s");
    assert_checks(&history, "--model lease --lease-time 500ms", 254, "whole number of seconds");
    assert_checks(&history, "--model lease --lease-time 0", 254, "must be at least 1 s");
    assert_checks(&history, "--lease-time 2", 254, "add --model lease");
}

#[test]
fn unknown_verdict_says_what_was_not_counted() {
    assert_checks(&edn(&["0 write 1 -> 1", "1 read nil -> nil"]), "", 2, "reads of nil are ignored");
    let history = String::from_utf8(edn(&["0 write 1 -> 1", "1 read nil -> 1"])).unwrap();
    assert_checks(history.replacen(":ok", ":info", 1).as_bytes(), "", 2, "the results contradict nothing");
}
