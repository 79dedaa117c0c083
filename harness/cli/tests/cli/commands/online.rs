//! Tests that `harness check --online` gives the usual verdict, and reports a violation without waiting for
//! the end of the input.

use std::fs;
use std::io::Write as _;
use std::process::{Command, Stdio};

use super::{BAD, GOOD, harness};

#[test]
fn online_check_gives_the_same_verdict() {
    for (history, exit) in [(BAD, 1), (GOOD, 0)] {
        let output = harness(&["check", "--online", "--verbose", history]);
        let text = String::from_utf8(output.stdout).unwrap();
        assert_eq!(output.status.code(), Some(exit), "{text}");
        assert!(text.contains("checked line by line; a line waited"), "{text}");
    }
}

#[test]
fn violation_is_reported_before_the_input_ends() {
    let mut child = Command::new(env!("CARGO_BIN_EXE_harness"))
        .args(["check", "--online", "--json", "-"])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut lines = child.stdin.take().unwrap();
    lines.write_all(&fs::read(BAD).unwrap()).unwrap();
    lines.flush().unwrap();
    // The pipe stays open, so waiting for the end of the input would never return.
    let output = child.wait_with_output().unwrap();
    drop(lines);
    assert_eq!(output.status.code(), Some(1));
    let said: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(said["files"][0]["verdict"], "invalid");
    assert!(said["files"][0]["lag_p99_ms"].is_number(), "{said}");
}

#[test]
fn invalid_line_ends_the_check_with_its_number() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("torn.jsonl");
    let good = fs::read_to_string(GOOD).unwrap();
    let first = good.lines().next().unwrap();
    fs::write(&path, format!("{first}\nnothing\n{first}\n")).unwrap();
    let output = harness(&["check", "--online", path.to_str().unwrap()]);
    assert_eq!(output.status.code(), Some(254));
    assert!(String::from_utf8_lossy(&output.stderr).contains("line 2"));
}
