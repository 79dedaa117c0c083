//! Tests the title and the suggested fix that `harness crash` reports for a failure.

use std::fs;

use serde_json::json;

use super::{FILE_SURVIVES, IS_EMPTY, WRITE, Workspace, assert_contains, has_fuse, of_failures, report};

#[test]
fn title_is_the_message_of_a_panic_or_exception() {
    if !has_fuse() {
        return;
    }
    let goroutines = "\ngoroutine 7 [select]:\nmain.wait(0x1)\n\t/db/wait.go:9 +0x1d\n".repeat(100);
    let of_go = format!("panic: torn\n{goroutines}exit status 2");
    for (output, title) in [
        (
            "thread 'main' (7) panicked at db.rs:1:2:\ntorn\nat page 3\nstack backtrace:\n   0: main\nnote: more",
            "torn",
        ),
        ("Error: cannot open\n\nCaused by:\n    torn\n\nStack backtrace:\n   0: main", "Error: cannot open"),
        (&of_go, "torn"),
        ("db.OpenError: x\n\tat Db.open(Db.java:1)\nCaused by: db.Torn: y\n\t... 1 more", "db.Torn: y"),
        ("db.OpenError: x\n\tat Db.open(Db.java:1)\nkey is lost", "key is lost"),
        ("opening\nAborted transaction is visible", "Aborted transaction is visible"),
        (
            "Traceback (most recent call last):\n  File \"db.py\", line 1\nOSError: torn\nLINE 1",
            "OSError: torn",
        ),
        (
            "Exception in thread \"main\" java.io.IOException: torn\n\tat Db.open(Db.java:1)",
            "java.io.IOException: torn",
        ),
        ("Error: torn\n    at open (db.js:1:2) {\n  code: 'X'\n}\n\nNode.js v22.1.0", "Error: torn"),
        (
            "terminate called after throwing an instance of 'Bad'\n  what():  torn\nAborted (core dumped)",
            "torn",
        ),
        (
            "Traceback (most recent call last):\n  File \"db.py\", line 1\nOSError: x\n\nkey is lost",
            "key is lost",
        ),
    ] {
        let workspace = Workspace::new();
        fs::write(workspace.path("said"), output).unwrap();
        let check = format!("if {IS_EMPTY}; then cat said; exit 1; fi");
        let report = workspace.report("invalid", &["--no-shrink"], &check, WRITE);
        assert_eq!(of_failures(&report, "message"), json!([title]), "{output}");
    }
}

#[test]
fn panics_with_the_same_message_are_grouped_by_location() {
    if !has_fuse() {
        return;
    }
    let check = format!(
        "if {IS_EMPTY}; then line=10; elif test -s {{output}} && ! test -e {{data}}/file; then line=20; else exit 0; fi; \
         echo \"thread 'main' panicked at db.rs:$line:5:\"; echo torn; exit 101"
    );

    let report = Workspace::new().report("invalid", &["--no-shrink"], &check, WRITE);

    assert_eq!(of_failures(&report, "message"), json!(["torn", "torn"]));
}

#[test]
fn one_fix_covers_files_with_different_names() {
    if !has_fuse() {
        return;
    }
    let script =
        "cd {data}; for name in ant bee cat dog eel fox gnu; do echo new > .next; mv .next $name; done";
    let check = "for file in {data}/*; do ! test -e $file || grep -q new $file || exit 1; done";
    let report = report("invalid", &["--max-states", "40"], check, script);
    assert_eq!(report["failures"][0]["missing_syncs"].as_array().unwrap().len(), 1);
    assert_contains(&report["failures"][0]["remedy"], "and 6 similar ops");
}

#[test]
fn fix_omits_irrelevant_files() {
    if !has_fuse() {
        return;
    }
    let report = report("invalid", &[], FILE_SURVIVES, &format!("echo x > {{data}}/trace; {WRITE}"));
    assert_contains(&report["failures"][0]["remedy"], "sync file after op 4 (prevents");
}

#[test]
fn failures_with_one_cause_share_a_trace_and_an_fsync() {
    if !has_fuse() {
        return;
    }
    // Losing the write leaves either an empty file or zeros.
    let check = "! test -e {data}/file || grep -q new {data}/file || \
                 { test -s {data}/file && echo zeros || echo empty; exit 1; }";
    let workspace = Workspace::new();

    let report =
        workspace.report("invalid", &[], check, "echo new > {data}/next; mv {data}/next {data}/file");

    assert_eq!(of_failures(&report, "same_as"), json!([null, 1]));
    assert_eq!(report["missing_syncs"], json!([{ "sync": "sync next", "after_op": 2 }]));
    let page = fs::read_to_string(workspace.path("runs/latest/report.html")).unwrap();
    assert_eq!(page.matches("<table").count(), 1, "{page}");
    assert!(page.contains("<pre>zeros</pre>") && page.contains("<pre>empty</pre>"), "{page}");
}

#[test]
fn report_starts_with_the_lost_op_of_a_long_trace() {
    if !has_fuse() {
        return;
    }
    let others = "for i in $(seq 40); do : > $i; rm $i; done";
    let script = format!("cd {{data}}; {others}; echo new > next; {others}; mv next file; {others}; sync .");
    let check = "! test -e {data}/file || grep -q new {data}/file";
    let workspace = Workspace::new();

    workspace.report("invalid", &["--max-states", "20", "--seed", "1"], check, &script);

    let page = fs::read_to_string(workspace.path("runs/latest/report.html")).unwrap();
    let first_trace = page.split("</table>").next().unwrap();
    assert!(first_trace.matches("<tr").count() <= 15, "{first_trace}");
    for row in ["<tr class=\"lost\"><td>op 82<", "rename next to file", "fsync next"] {
        assert!(first_trace.contains(row), "{row}: {first_trace}");
    }
}

#[test]
fn syncing_everything_is_tried_last() {
    if !has_fuse() {
        return;
    }
    // Each of these six changes needs its own fsync. That is more than the search for a fix adds one by one,
    // so it falls back to syncing after every op.
    let setup = "cd {data}; mkdir a b c d; touch a/x b/x; echo old | tee cut grown > file";
    let script = "cd {data}; rm a/x; mv b/x b/y; touch c/x; truncate -s 0 cut; truncate -s 9 grown; echo new >> file; echo saved";
    let check = "cd {data}; ! test -s {output} || test $(echo */* $(cat cut grown file | wc -c) | tr -d ' ') = b/yc/x17";
    let flags = ["--setup", setup, "--crash-model", "posix", "--max-states", "60"];
    assert_contains(
        &report("invalid", &flags, check, script)["failures"][0]["remedy"],
        "an fsync after every op prevents it",
    );
}

#[test]
fn failure_is_printed_first_and_explained_within_a_budget() {
    if !has_fuse() {
        return;
    }
    let output = Workspace::new().output(&["--no-shrink"], FILE_SURVIVES, WRITE);
    assert!(String::from_utf8_lossy(&output.stderr).contains("found a failure after op 2: "), "{output:?}");
    assert!(!String::from_utf8_lossy(&output.stdout).contains("fix:"), "{output:?}");

    let report = report("invalid", &["--reduce-for", "0.001"], FILE_SURVIVES, WRITE);
    assert_contains(&report["failures"][0]["remedy"], "raise --reduce-for");
}
