//! Finds the line of a check's output that names its failure.
//!
//! This is the message of the panic or exception that ended the check, or else the check's last message.

use report::Crash;

use crate::crash_points::without_digits;

/// The prefixes of lines that runtimes and shells print after an error.
const TRAILER_PREFIXES: [&str; 4] = [" ", "\t", "note: ", "Node.js v"];
/// Boilerplate lines that runtimes print after an error. Digits are removed before comparing.
const TRAILERS: [&str; 11] = [
    "",
    "goroutine  [running]:",
    "}",
    "Caused by:",
    "Stack backtrace:",
    "stack traceback:",
    "Stack trace:",
    "exit status ",
    "Aborted",
    "Aborted (core dumped)",
    "# {main}",
];

/// Returns the line of a check's output that best describes its failure, or an empty string if there is no
/// output.
pub(crate) fn from_output(output: &str) -> String {
    let mut lines: Vec<&str> = output.lines().collect();
    // Blank out the function lines of Go stack frames. They aren't indented, so they are recognized by the
    // `.go:` location on the next line.
    for at in 1..lines.len() {
        if lines[at].starts_with('\t') && lines[at].contains(".go:") {
            lines[at - 1] = "";
        }
    }
    let Some(last) = lines.iter().rposition(|line| !is_trailer(line)) else {
        return output.lines().last().unwrap_or_default().trim().to_owned();
    };
    // Use a panic's or exception's message only if its trace reaches the last paragraph. If another paragraph
    // follows, the check survived that error, so use the last line.
    let last_paragraph = lines[..last].iter().rposition(|line| is_trailer(line)).map_or(0, |gap| gap + 1);
    match Crash::last_message(output) {
        Some((message, trace_end)) if trace_end >= last_paragraph => message,
        _ => lines[last].trim().to_owned(),
    }
}

fn is_trailer(line: &str) -> bool {
    let general = without_digits(line);
    let is_php_frame = general.starts_with("# ") && general.contains("(): ");
    let has_prefix = TRAILER_PREFIXES.iter().any(|prefix| line.starts_with(prefix));
    is_php_frame || has_prefix || TRAILERS.contains(&general.as_str())
}
