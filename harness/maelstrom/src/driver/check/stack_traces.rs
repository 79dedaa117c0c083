//! Finds stack traces in the logs of the nodes. An exception often ends only one thread, so the node keeps
//! running and the run may be valid.

use std::collections::BTreeMap;

use history::NodeId;
use report::Crash;

use crate::driver::journal::{Entry, LogLine};
use crate::driver::json::quoted;
use crate::driver::record::{Ending, Finding, Record};

/// Parts of the lines that common runtimes log when an error ends a thread or a task.
const MARKERS: [&str; 7] = [
    "Traceback (most recent call last)",
    "Exception in thread",
    "panicked at",
    "panic: ",
    "terminated with exception",
    "Unhandled exception",
    "UnhandledPromiseRejection",
];

/// The lines that runtimes log for an uncaught error, as `(prefix, substring)` pairs. The patterns are
/// strict, because a program may also log the trace of an error that it handled.
const UNCAUGHT_ERRORS: [(&str, &str); 7] = [
    // Python and Java
    ("Exception in thread ", ""),
    ("Exception ignored in thread started by", ""),
    ("Task exception was never retrieved", ""),
    ("ERROR:asyncio:Task exception was never retrieved", ""),
    // Rust
    ("thread '", "panicked at"),
    // Ruby
    ("#<Thread:", "terminated with exception"),
    // Node.js
    ("(node:", "UnhandledPromiseRejectionWarning"),
];
/// The trace of an uncaught error starts within this many lines of the runtime's heading.
const MAX_HEADING_LINES: usize = 3;
/// The number of log lines that a finding keeps of a trace.
const MAX_TRACE_LINES: usize = 20;

impl Finding {
    /// True if the output shows a stack trace, or the indented frames at the end of one.
    pub(crate) fn has_stack_trace(&self) -> bool {
        self.output.iter().any(|line| has_marker(line) || line.starts_with(' '))
    }
}

/// Returns a note for each distinct stack trace in the nodes' logs, keyed by the trace's signature.
pub(super) fn remarks(record: &Record) -> BTreeMap<String, String> {
    let mut logs: BTreeMap<NodeId, Vec<&str>> = BTreeMap::new();
    for line in log_lines(&record.journal.entries) {
        logs.entry(line.node).or_default().push(&line.text);
    }
    let finding = if let Ending::Broken(finding) = &record.ending { Some(finding) } else { None };

    let mut remarks = BTreeMap::new();
    for (node, lines) in logs {
        // Most logs have no trace, and searching for a marker is much faster than parsing them.
        let Some(first) = lines.iter().position(|line| has_marker(line)) else { continue };
        let start = format!("the log of {node} has a stack trace, so one of its threads may have died");
        let crashes = Crash::find_all(&lines[first..].join("\n"));
        for crash in &crashes {
            let signature = crash.signature();
            let remark = || format!("{start} of {signature}: {}", error_line(crash.trace().lines()));
            remarks.entry(signature.clone()).or_insert_with(remark);
        }

        // If the trace couldn't be parsed, still add a remark, unless the run's finding already shows a stack
        // trace.
        if crashes.is_empty() && !finding.is_some_and(Finding::has_stack_trace) {
            let remark = format!("{start}: {}", error_line(lines[first..].iter().copied()));
            remarks.entry("unknown format".to_owned()).or_insert(remark);
        }
    }

    // Drop the remark for the crash that ended the run, because its finding already shows that trace.
    if let Some(crash) = finding.and_then(|finding| finding.crash.as_ref()) {
        remarks.remove(&crash.signature());
    }
    remarks
}

/// Returns a finding about the first thread or task that died of an uncaught error.
pub(super) fn dead_thread(record: &Record) -> Option<Finding> {
    let is_uncaught = |line: &LogLine| {
        UNCAUGHT_ERRORS.iter().any(|(start, part)| line.text.starts_with(start) && line.text.contains(part))
    };
    let mut lines = log_lines(&record.journal.entries).skip_while(|line| !is_uncaught(line)).peekable();
    let LogLine { node, time, .. } = **lines.peek()?;
    let log: Vec<&str> = lines.filter(|line| line.node == node).map(|line| line.text.as_str()).collect();

    // Accept only a trace that starts at the uncaught error's heading. A later trace belongs to a different
    // error.
    let is_at_start = |crash: &Crash| {
        let mut heading = log.iter().take(MAX_HEADING_LINES).map(|line| line.trim());
        heading.any(|line| crash.trace().lines().next().is_some_and(|first| first.trim() == line))
    };
    let crash = Crash::find_all(&log.join("\n")).into_iter().next().filter(is_at_start);
    let trace: Vec<&str> =
        crash.as_ref().map_or_else(|| log[..1].to_vec(), |crash| crash.trace().lines().collect());

    let error = error_line(trace.iter().copied());
    let mut finding =
        Finding::new("dead-thread", format!("a thread of {node} had an uncaught error: {error}"));
    finding.output =
        trace[trace.len().saturating_sub(MAX_TRACE_LINES)..].iter().map(ToString::to_string).collect();
    finding.node = Some(node);
    finding.time = Some(time);
    finding.crash = crash.map(Box::new);
    Some(finding)
}

pub(crate) fn log_lines(entries: &[Entry]) -> impl Iterator<Item = &LogLine> {
    entries.iter().filter_map(|entry| match entry {
        Entry::Log(line) => Some(line),
        Entry::Message(_) => None,
    })
}

fn has_marker(line: &str) -> bool {
    MARKERS.iter().any(|marker| line.contains(marker))
}

/// Quotes the line of a trace that has the error message. Headings end with a colon, and frames are indented.
fn error_line<'a>(mut lines: impl Iterator<Item = &'a str> + Clone) -> String {
    let is_message = |line: &&str| !line.starts_with([' ', '\t']) && !line.ends_with(':');
    let message = lines.clone().find(is_message);
    quoted(message.or_else(|| lines.next()).unwrap_or_default())
}
