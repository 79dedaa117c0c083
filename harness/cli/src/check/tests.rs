//! Tests of `harness check` on histories from other tools.

use std::fmt::Write as _;
use std::fs;
use std::process::Command;

use super::testing::{check, check_paths};

/// Returns the lines of a `history.txt`. Each op is `PROCESS F ARGUMENT -> TYPE VALUE`.
fn columns(ops: &[&str]) -> String {
    let mut text = String::new();
    for op in ops {
        let (invocation, completion) = op.split_once(" -> ").unwrap();
        let [process, f, argument] = invocation.splitn(3, ' ').collect::<Vec<_>>()[..] else {
            panic!("{op}")
        };
        let (kind, value) = completion.split_once(' ').unwrap();
        writeln!(text, "{process}\t:invoke\t:{f}\t{argument}\n{process}\t:{kind}\t:{f}\t{value}").unwrap();
    }
    text
}

const STALE_READ: [&str; 3] = ["0 write 4 -> ok 4", "0 write 5 -> ok 5", "1 read nil -> ok 4"];

#[track_caller]
fn assert_contains(output: &str, expected: &str) {
    assert!(output.contains(expected), "expected `{expected}` in\n{output}");
}

#[test]
fn jepsen_log_is_read_with_either_logger() {
    for logger in ["jepsen.util", "jepsen.print"] {
        for prefix in [
            format!("2026-03-01 08:00:00,000{{GMT}}\tINFO\t[jepsen worker 0] {logger}: "),
            format!("INFO [2026-03-01 08:00:00,000] jepsen worker 0 - {logger} "),
        ] {
            let mut log = prefix.replace(logger, "jepsen.core") + "Running test\n";
            writeln!(
                log,
                "{prefix}:nemesis\t:info\t:kill\t{{\"n1\" #object[Process 0x1f \"up\"], :a/b #'c/d}}"
            )
            .unwrap();
            for line in columns(&STALE_READ).lines() {
                writeln!(log, "{prefix}{line}\n\tat jepsen.util$real_pmap.invoke(util.clj:70)").unwrap();
            }
            let output = check(&[log], "");
            assert_contains(&output, "checked 3 operations");
            assert_contains(&output, "history, 7 lines");
            assert_contains(&output, "verdict: invalid");
        }
    }
}

#[test]
fn fault_before_the_first_op_is_shown_with_its_own_times() {
    let mut history = String::new();
    for (second, process, kind, f, value) in [
        (0, ":nemesis", "info", "pause", "nil"),
        (4, ":nemesis", "info", "resume", "nil"),
        (30, "0", "invoke", "read", "nil"),
        (31, "0", "ok", "read", "8"),
    ] {
        let time = (100 + second) * 1_000_000_000_u64;
        writeln!(history, "{{:time {time} :process {process} :type :{kind} :f :{f} :value {value}}}")
            .unwrap();
    }
    assert_contains(&check(&[history], ""), "the fault `pause` was active from 100.00 s to 104.00 s");
}

#[test]
fn initial_value_is_suggested_if_no_earlier_write_explains_it() {
    for (ops, is_suggested) in [
        (&["0 read nil -> ok 0", "1 write 0 -> ok 0"][..], true),
        (&["1 write 0 -> fail 0", "0 read nil -> ok 0", "1 write 2 -> ok 2"], true),
        (&["0 cas [0 0] -> ok [0 0]", "1 write 0 -> ok 0"], true),
        (&["1 cas [3 0] -> fail [3 0]", "0 cas [0 1] -> ok [0 1]"], true),
        (&["1 write 2 -> ok 2", "0 read nil -> ok 0"], false),
        (&STALE_READ, false),
    ] {
        for flags in ["", "--semantics literal"] {
            let output = check(&[columns(ops)], flags);
            assert_contains(&output, "verdict: invalid");
            assert_eq!(output.contains("add --initial"), is_suggested, "{ops:?}\n{output}");
        }
    }
}

#[test]
fn strings_in_lock_ops_are_ignored_unless_they_may_name_locks() {
    let first = r#"0 acquire "id-1" -> ok {:fence 1}"#;
    let released = [first, r#"0 release "id-2" -> ok "id-2""#, r#"1 acquire "id-3" -> ok "id-3""#];
    let held_twice = [first, r#"1 acquire "id-2" -> ok "id-2""#];
    let named = [r#"0 acquire "a" -> ok "a""#, r#"1 acquire "b" -> ok "b""#, r#"2 acquire "a" -> fail "a""#];
    for flags in ["", "--model mutex", "--model lock"] {
        assert_contains(&check(&[columns(&released)], flags), "verdict: valid");
        assert_contains(&check(&[columns(&held_twice)], flags), "verdict: invalid");
        let output = check(&[columns(&named)], flags);
        assert_contains(&output, "`a` may name one of several locks");
        assert_contains(&output, "verdict: unknown");
    }
}

#[test]
fn compressed_history_is_read_unless_it_is_truncated() {
    let directory = tempfile::tempdir().unwrap();
    let store = [directory.path().to_owned()];
    fs::write(store[0].join("history.txt"), columns(&STALE_READ)).unwrap();
    assert!(Command::new("gzip").arg(store[0].join("history.txt")).status().unwrap().success());
    assert_contains(&check_paths(&store, ""), "verdict: invalid");

    let archive = fs::read(store[0].join("history.txt.gz")).unwrap();
    assert_contains(&check(&[&archive], ""), "verdict: invalid");
    assert_contains(&check(&[&archive[..archive.len() - 12]], ""), "`gzip` could not decompress the file");
}
