//! Decides which stack trace or error message in a process's output explains why it exited.
//!
//! A server may print a stack trace and keep running. A trace therefore counts only if it fits the exit
//! status and little output follows it.

use super::exit::{Exit, SIGABRT};
use super::lines::{Level, Line};
use super::trace::{self, Effect, Trace};
use super::{message, rust};

/// The number of lines that other threads and wrapper scripts may print while a process dies.
const MAX_LINES_AFTER_CRASH: usize = 10;
/// A non-fatal error is blamed for an exit only if at most this many lines follow it.
const MAX_LINES_AFTER_ERROR: usize = 3;

/// Parts of messages that only announce the exit, such as `worker died, shutting down`.
const EXIT_WORDS: [&str; 7] = ["exit", "abort", "shut", "terminat", "panic", "died", "stopp"];

/// Returns the trace that explains the exit, and the output that contains it.
pub(super) fn find_trace(outputs: &[Vec<Line>], exit: Exit) -> Option<(Trace, &[Line])> {
    let mut candidates = Vec::new();
    for lines in outputs {
        let mut traces = trace::parse_all(lines);
        while let Some(mut trace) = traces.pop() {
            if !explains_exit(&trace, lines, outputs, exit) {
                continue;
            }
            while trace.is_consequence {
                let is_recent =
                    |earlier: &mut Trace| earlier.end + MAX_LINES_AFTER_CRASH >= trace.evidence.start;
                let Some(earlier) = traces.pop_if(is_recent) else { break };
                trace = earlier;
            }
            candidates.push((trace, &lines[..]));
        }
    }
    // Prefer a trace with a cause or a location over a bare signal, such as a shell's `Segmentation fault`.
    // Then prefer fatal traces, and finally the last one printed.
    candidates.into_iter().min_by_key(|(trace, _)| {
        (trace.cause.is_none() && !trace.has_site(), trace.effect == Effect::MayContinue)
    })
}

fn explains_exit(trace: &Trace, lines: &[Line], outputs: &[Vec<Line>], exit: Exit) -> bool {
    let following = &lines[trace.end..];
    let is_survivable_error = trace.cause.is_some() && trace.effect != Effect::Exits;
    let is_expected_exit = match exit {
        Exit::Code(code) => trace.effect == Effect::Exits || trace.effect == Effect::ExitsWith(code),
        // Any panic or signal report can explain SIGABRT, because runtimes abort after printing such a
        // report.
        Exit::Signal(SIGABRT) => trace.is_signal_or_panic,
        Exit::Signal(signal) if trace.signal == Some(signal) => true,
        // A trace that names no signal can still explain a fatal signal: a handler may omit the name, and a
        // failed assertion may trap. The exception is a trace of an error that the process can survive.
        Exit::Signal(signal) if signal.is_fatal() && trace.signal.is_none() && !is_survivable_error => true,
        Exit::Signal(_) | Exit::OtherSignal(_) => return false,
    };
    if is_expected_exit {
        // Exit code 101 proves that a Rust panic ended the process, however many lines destructors log
        // afterwards.
        let is_proven = exit == Exit::Code(rust::PANIC_EXIT_CODE) && trace.effect != Effect::Exits;
        return is_proven || following.len() <= MAX_LINES_AFTER_CRASH;
    }
    if following.len() > MAX_LINES_AFTER_ERROR {
        return false;
    }

    // The process may have survived this trace, so prefer any other reason that it gave for its exit.
    let gives_reason = |line: &Line| message::level(line) != Some(Level::Routine) && !announces_exit(line);
    let is_fatal_reason = |line: &Line| message::level(line) == Some(Level::Fatal) && gives_reason(line);
    let other_outputs = outputs.iter().filter(|other| other.as_ptr() != lines.as_ptr());
    let mut other_last_lines = other_outputs.filter_map(|other| other.last());
    !following.last().is_some_and(gives_reason) && !other_last_lines.any(is_fatal_reason)
}

fn announces_exit(line: &Line) -> bool {
    let text = line.text().to_ascii_lowercase();
    EXIT_WORDS.iter().any(|word| text.contains(word))
}

/// Returns the error message that explains an exit without a trace, and the lines after the message.
pub(super) fn find_message(outputs: &[Vec<Line>], exit: Exit) -> Option<&[Line]> {
    // Don't blame a message for a segfault or a kill. Either can follow any line, so the crash would get a
    // different name in every run.
    let accepts_any_error = match exit {
        Exit::Signal(signal) if signal.is_deliberate() => false,
        Exit::Code(1..) => true,
        _ => return None,
    };
    let find_last = |matches: &dyn Fn(&Line) -> bool, limit: usize| {
        outputs.iter().find_map(|lines| {
            let distance = lines.iter().rev().take(limit).position(matches)?;
            Some(&lines[lines.len() - 1 - distance..])
        })
    };
    let fatal = find_last(&|line| message::level(line) == Some(Level::Fatal), MAX_LINES_AFTER_ERROR + 1);
    if !accepts_any_error {
        return fatal;
    }
    // Search further back for an `error: ...` label, because command-line parsers print their usage text
    // after it.
    let is_labeled_error = |line: &Line| line.level.is_none() && message::level(line) == Some(Level::Error);
    fatal
        .or_else(|| find_last(&is_labeled_error, MAX_LINES_AFTER_CRASH))
        .or_else(|| find_last(&|line| message::level(line) == Some(Level::Error), 1))
        .or_else(|| find_last(&|line| message::level(line).is_none(), 1))
        .or_else(|| find_last(&|line| message::level(line) == Some(Level::Error), MAX_LINES_AFTER_ERROR + 1))
}

/// Returns the lines to show if nothing explains the exit.
pub(super) fn last_lines(lines: &[Line]) -> &[Line] {
    &lines[lines.len().saturating_sub(MAX_LINES_AFTER_CRASH)..]
}
