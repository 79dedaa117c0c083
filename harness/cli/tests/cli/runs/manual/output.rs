//! Compares the output that a page shows with the output of a command.
//!
//! Pages show real values, so the comparison masks whatever differs from one run to the next.

use super::super::Run;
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
    // A terminal shows the progress before the result.
    let output = format!("{}{}", run.stderr, run.stdout);
    if let Some(line) = first_missing_line(example, &output) {
        return Err(format!("`{line}` is missing from the output: {context}"));
    }
    if run.code != Some(code) {
        return Err(format!("expected exit code {code}: {context}"));
    }
    Ok(())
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
    // Indented lines tell the story of one particular run: which faults hit which nodes, and what the clients saw.
    let is_story = example.is_real_run() && line.starts_with(' ');
    line != OMITTED && !line.is_empty() && !is_story
}

/// Replaces each number or hash by 0, and each run of spaces by one space.
fn mask(example: &Example, line: &str) -> String {
    // The flags that repeat a real run depend on when it failed.
    if example.is_real_run() && line.starts_with("repeat: ") {
        return "repeat:".to_owned();
    }
    let line = line.replace("cargo harness ", "harness ");
    // Checking a stored history always gives the same numbers, apart from the time that it takes.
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
