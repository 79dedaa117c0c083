//! Finds the line of a check's output that names its failure.
//!
//! That is the last line, unless the check has died of a panic or an exception. Runtimes follow its message with frames
//! and hints that are the same for every cause.

use crate::moments::without_digits;

/// The beginnings of lines that runtimes and shells print after the message.
const TRAILERS: [&str; 3] = ["note: ", "Node.js v", "[signal SIG"];
/// The same for whole lines, without their digits.
const WHOLE_TRAILERS: [&str; 12] = [
    "",
    "}",
    "Caused by:",
    "stack backtrace:",
    "Stack backtrace:",
    "stack traceback:",
    "Stack trace:",
    "runtime stack:",
    "exit status ",
    "Aborted",
    "Aborted (core dumped)",
    "# {main}",
];
/// What runtimes put before the message.
const PREFIXES: [&str; 5] = ["panic: ", "fatal error: ", "Caused by: ", "Unhandled exception. ", "what():  "];

/// The title for this output; empty if it has no text.
pub(crate) fn of(output: &str) -> &str {
    let lines: Vec<&str> = output.lines().collect();
    let is_text = |at: &usize| !is_trailer(lines[*at], lines.get(at + 1).copied());
    let Some(last) = (0..lines.len()).rfind(is_text) else {
        return output.lines().last().unwrap_or_default().trim();
    };

    // A message can have several lines, of which the first one says most.
    let mut paragraph = (0..=last).rev().take_while(is_text);
    let message = paragraph.find_map(|at| message_at(&lines, at));
    let line = message.unwrap_or(lines[last]).trim();
    PREFIXES.iter().find_map(|prefix| line.strip_prefix(prefix)).unwrap_or(line)
}

fn is_trailer(line: &str, next: Option<&str>) -> bool {
    let general = without_digits(line);
    let is_indented = line.starts_with([' ', '\t']) && !line.trim_start().starts_with("what():");
    let is_place_in_go =
        |next: &str| next.starts_with('\t') && (next.contains(".go:") || next.contains(" +0x"));
    let is_frame_of_go =
        next.is_some_and(is_place_in_go) || (line.starts_with("goroutine ") && line.ends_with("]:"));
    let is_frame_of_php = general.starts_with("# ") && general.contains("(): ");
    let is_hint =
        WHOLE_TRAILERS.contains(&general.as_str()) || TRAILERS.iter().any(|start| line.starts_with(start));
    is_indented || is_frame_of_go || is_frame_of_php || is_hint
}

/// The message of a panic or an exception, if it begins in this line.
fn message_at<'a>(lines: &[&'a str], at: usize) -> Option<&'a str> {
    let (line, before) = (lines[at], &lines[..at]);
    let follows_rust =
        before.last().is_some_and(|previous| previous.contains(" panicked at ") && previous.ends_with(':'));
    let above_frames = before.iter().rfind(|previous| !previous.starts_with(' '));
    let follows_python =
        above_frames.is_some_and(|previous| previous.starts_with("Traceback (most recent call last)"));
    let of_java = line.strip_prefix("Exception in thread \"").and_then(|rest| rest.split_once("\" "));
    let has_prefix = PREFIXES.iter().any(|prefix| line.trim_start().starts_with(prefix));
    match of_java {
        Some((_, message)) => Some(message),
        None => (follows_rust || follows_python || has_prefix).then_some(line),
    }
}
