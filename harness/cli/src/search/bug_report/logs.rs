//! Selects the lines of `nodes.log` that a bug report quotes.

use std::collections::VecDeque;
use std::io::BufRead;

use report::page::LogLine;

const MAX_LINES: usize = 40;
/// The number of final log lines to search for the cause of a crash. It is large because Redis prints
/// hundreds of lines after the cause.
const MAX_CRASH_LINES: usize = 2000;
const LINES_BEFORE_CAUSE: usize = 5;
/// Lowercase keywords that mark a log line as the likely cause of a crash.
const CAUSES: [&str; 8] =
    ["signal", "sigsegv", "sigabrt", "panic", "fatal", "assert", "traceback", "exception in thread"];

/// Returns the last log lines before the time `end`, in seconds. If `crashed` names a node, returns only that
/// node's lines, starting shortly before the likely cause of the crash.
pub(super) fn excerpt(log: impl BufRead, end: f64, crashed: Option<&str>) -> Vec<String> {
    let limit = if crashed.is_some() { MAX_CRASH_LINES } else { MAX_LINES };
    let mut lines = VecDeque::new();
    for line in log.lines().map_while(Result::ok) {
        let mut columns = line.split_whitespace();
        if columns.next().and_then(|time| time.parse::<f64>().ok()).is_some_and(|time| time > end) {
            break;
        }
        if crashed.is_none() && line.ends_with(LogLine::SHUTDOWN) {
            break;
        }
        if crashed.is_some() && columns.next() != crashed {
            continue;
        }
        if lines.len() == limit {
            lines.pop_front();
        }
        lines.push_back(line);
    }

    let mut lines = Vec::from(lines);
    let is_output = |line: &String| line.split_whitespace().nth(2) != Some("*");
    let last_output = lines.iter().rposition(is_output).unwrap_or_default();
    // Search only the output of the node's last process. It begins at the preceding harness marker (`*`),
    // such as a restart.
    let process = lines[..last_output].iter().rposition(|line| !is_output(line)).unwrap_or_default();
    let names_cause =
        |line: &String| is_output(line) && CAUSES.iter().any(|cause| line.to_lowercase().contains(cause));
    let cause = crashed.and_then(|_| lines[process..].iter().position(names_cause));
    let tail = lines.len().saturating_sub(MAX_LINES);
    let start = cause.map_or(tail, |cause| (process + cause).saturating_sub(LINES_BEFORE_CAUSE).min(tail));
    lines.drain(..start);
    lines.truncate(MAX_LINES);
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shutdown_is_not_quoted() {
        let log = format!("1.0 n1 | stored\n2.0 - * {}\n2.0 n1 | stopping\n", LogLine::SHUTDOWN);
        assert_eq!(excerpt(log.as_bytes(), 2.1, None), ["1.0 n1 | stored"]);
    }

    #[test]
    fn crash_is_quoted_from_the_line_that_names_the_signal() {
        let mut log = "0.1 n2 | handles signal 15\n1.0 n2 * restarted\n".to_owned();
        log += &"1.1 n2 | loading\n".repeat(50);
        log += "2.0 n2 | crashed by signal: 11\n2.0 n1 | lost n2\n";
        log += &"2.1 n2 | frame\n".repeat(300);
        log += "9.0 n2 | later\n";

        let crash = excerpt(log.as_bytes(), 3.0, Some("n2"));
        assert_eq!(
            (crash.len(), crash[LINES_BEFORE_CAUSE].as_str()),
            (MAX_LINES, "2.0 n2 | crashed by signal: 11")
        );
        assert!(crash.iter().all(|line| line.contains(" n2 ")));
        assert_eq!(excerpt(log.as_bytes(), 2.0, None).last().unwrap(), "2.0 n1 | lost n2");
    }
}
