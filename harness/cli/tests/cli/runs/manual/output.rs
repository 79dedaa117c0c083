//! Compares the output that a page shows with the output of a command.
//!
//! Pages show real values, so the comparison masks whatever differs from one run to the next.

use super::super::Run;
use super::super::outcome::BAD_LUCK;
use super::page::Example;

/// The line that stands for any number of omitted lines.
const OMITTED: &str = "…";

/// Checks the exit code, and that the lines of the example appear in the output in the same order.
pub(super) fn compare(example: &Example, run: &Run) -> Result<(), String> {
    let context = format!("{}\n$ {}\n{run}", example.page.display(), example.command);
    let code = example.exit_code();
    if code != 1 && run.code == Some(1) {
        return Err(format!("false alarm: {context}"));
    }
    if let Some(reason) = bad_luck(example, run) {
        return Err(format!("{BAD_LUCK}{reason}: {context}"));
    }
    // Put stderr first, because the manual shows progress lines before the result, as a terminal does.
    let output = format!("{}{}", run.stderr, run.stdout);
    if let Some(line) = first_missing_line(example, &output) {
        return Err(format!("`{line}` is missing from the output: {context}"));
    }
    if run.code != Some(code) {
        return Err(format!("expected exit code {code}: {context}"));
    }
    Ok(())
}

/// Returns the reason why a real run differs from its example, if timing alone explains the difference.
fn bad_luck(example: &Example, run: &Run) -> Option<&'static str> {
    // Only `run` and `search` may differ from the manual by chance. In particular, `recheck` must never
    // report an unfixed bug as fixed.
    if !["harness run ", "harness search "].iter().any(|command| example.command.starts_with(command)) {
        return None;
    }
    let shows_stale_read = example.expected.iter().any(|line| line.starts_with("INVALID  stale read"));
    match (example.exit_code(), run.code?) {
        (1, 0) => Some("the bug did not appear"),
        (0 | 1, 2) if run.is_inconclusive() => Some("the run tested too little"),
        (1, 1) if shows_stale_read && run.stdout.contains("INVALID  missed write") => {
            Some("the missed write was overwritten before a read could show that it had survived")
        }
        _ => None,
    }
}

fn first_missing_line<'a>(example: &'a Example, output: &str) -> Option<&'a String> {
    let mut lines = output.lines().map(|line| mask(example, line));
    let mut expected = example.expected.iter().filter(|line| is_compared(example, line));
    expected.find(|line| {
        let masked = mask(example, line);
        !lines.any(|found| found == masked)
    })
}

pub(super) fn is_compared(example: &Example, line: &str) -> bool {
    // Skip the indented lines of a real run. They describe faults and client results, which differ in every
    // run.
    let is_story = example.is_real_run() && line.starts_with(' ');
    line != OMITTED && !line.is_empty() && !is_story
}

/// Replaces each number or hash by 0, and each run of spaces by one space.
fn mask(example: &Example, line: &str) -> String {
    // Ignore the rest of a real run's `repeat:` line, because its flags depend on when the run failed.
    if example.is_real_run() && line.starts_with("repeat: ") {
        return "repeat:".to_owned();
    }
    let line = line.replace("cargo harness ", "harness ");
    // Don't mask numbers when checking a stored history, because they are deterministic. Only lines with a
    // duration in milliseconds vary.
    if example.command.starts_with("harness check histories/") && !line.contains(" ms") {
        return line.trim_end().to_owned();
    }
    let words: Vec<String> = line.split_whitespace().map(mask_word).collect();
    words.join(" ")
}

fn mask_word(word: &str) -> String {
    let is_hash = word.len() >= 16 && word.chars().all(|c| c.is_ascii_hexdigit());
    if is_hash {
        return "0".to_owned();
    }
    let mut masked = String::new();
    let mut chars = word.chars().peekable();
    while let Some(c) = chars.next() {
        if c.is_ascii_digit() {
            masked.push('0');
            while chars.next_if(|next| next.is_ascii_digit() || *next == '.').is_some() {}
        } else {
            masked.push(c);
        }
    }
    masked
}

#[test]
fn only_varying_parts_are_masked() {
    let is_found = |command: &str, shown: &str, output: &str| {
        let expected = shown.lines().map(str::to_owned).collect();
        let example = Example { page: "page".into(), command: command.to_owned(), expected };
        first_missing_line(&example, output).is_none()
    };
    let run = "harness run --nemesis kill";
    assert!(is_found(
        run,
        "INVALID  stale read of k1\n  n1 returned 5",
        "INVALID  stale read of k20\n  other"
    ));
    assert!(!is_found(run, "INVALID  stale read of k1", "INVALID  lost write to k1"));

    let check = "harness check history.jsonl";
    assert!(is_found(check, "a  0.25 s\n…\nc", "a 12 s\nb\nc"));
    assert!(!is_found(check, "c\na", "a\nc"));
    assert!(!is_found("harness check histories/corpus/a.jsonl", "n1 read 5", "n1 read 6"));
    assert!(!is_found(check, "a\n  n1 returned 5", "a\n  other"));
}

#[test]
fn false_fix_or_different_bug_is_not_bad_luck() {
    let is_bad_luck = |command: &str, shown: &str, code: i32, stdout: &str| {
        let example =
            Example { page: "page".into(), command: command.to_owned(), expected: vec![shown.to_owned()] };
        let report = serde_json::Value::Null;
        let run = Run { code: Some(code), report, stdout: stdout.to_owned(), stderr: String::new() };
        compare(&example, &run).unwrap_err().starts_with(BAD_LUCK)
    };
    let run = "harness run --nemesis partition";
    let stale_read = "INVALID  stale read of k1";
    assert!(is_bad_luck(run, stale_read, 0, "VALID  no violation"));
    assert!(is_bad_luck(run, stale_read, 1, "INVALID  missed write to k1"));
    assert!(!is_bad_luck(run, stale_read, 1, "INVALID  lost write to k1"));
    assert!(!is_bad_luck(run, stale_read, 2, "UNKNOWN  n1 crashed"));
    assert!(!is_bad_luck(run, "VALID  no violation", 1, stale_read));
    assert!(!is_bad_luck("harness recheck bug", "STILL FAILS  lost write", 0, "FIXED  lost write"));
}
