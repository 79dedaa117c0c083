//! Python tracebacks, and the stacks that `faulthandler` prints for a fatal signal.

use super::exit::Signal;
use super::lines::Line;
use super::trace::{Effect, Frame, Trace, file_name, find_line, skip_lines};

const HEADER: &str = "Traceback (most recent call last):";
/// The maximum number of lines between two frames: source code, markers, and output from other threads.
const MAX_SOURCE_LINES: usize = 12;
const MAX_MESSAGE_LINES: usize = 5;

pub(super) fn parse_traceback(lines: &[Line], start: usize) -> Option<Trace> {
    let mut trace = parse_exception(lines, start)?;

    // Chained exceptions are printed oldest first.
    let is_link = |line: &Line| {
        line.full.contains(" the above exception, ") || line.full.contains("The above exception")
    };
    while let Some(link) =
        find_line(lines, trace.end, MAX_MESSAGE_LINES, |line| is_link(line) || is_header(line))
    {
        if !is_link(&lines[link]) {
            break;
        }
        let Some(next) = parse_exception(lines, link + 1) else { break };
        let is_wrapper = lines[link].full.contains("direct cause");
        trace = chain(trace, next, is_wrapper);
    }

    // Drop an exception group's own frames. Its members are printed next, and identify the bug better.
    if trace.cause.as_ref().is_some_and(|cause| cause.ends_with("ExceptionGroup")) {
        trace.frames.clear();
    }
    Some(trace)
}

/// Combines the exception `first` with `next`, which was raised while handling it. `is_wrapper` is true for
/// `raise next from first`.
fn chain(first: Trace, mut next: Trace, is_wrapper: bool) -> Trace {
    next.evidence.start = first.evidence.start;
    if is_wrapper && first.frames.iter().any(|frame| !frame.is_runtime) {
        let Trace { headline, effect, evidence, end, .. } = next;
        return Trace { headline, effect, evidence, end, ..first };
    }
    // Put both locations in the crash's name, because either exception could be the bug.
    let site = |trace: &Trace| trace.application_frames().first().and_then(|frame| frame.location.clone());
    if let (Some(first_site), Some(next_site)) = (site(&first), site(&next)) {
        next.location = Some(format!("{next_site}, after {first_site}"));
    }
    next
}

fn is_header(line: &Line) -> bool {
    line.full.ends_with(HEADER)
}

/// Parses one traceback, from its header to the line that names the exception.
fn parse_exception(lines: &[Line], start: usize) -> Option<Trace> {
    if !is_header(lines.get(start)?) {
        return None;
    }
    let mut frames = Vec::new();
    let mut index = start;
    let mut frame_indent = 0;
    let (cause, message) = loop {
        // Use indentation to tell the exception from quoted source code: source code is indented more than
        // its `File` line, and the exception less.
        let is_relevant = |line: &Line| {
            let is_exception = line.indent() < frame_indent && parse_error(line).is_some();
            is_exception || is_header(line) || parse_frame(line).is_some()
        };
        index = find_line(lines, index + 1, MAX_SOURCE_LINES, is_relevant)?;
        let Some(frame) = parse_frame(&lines[index]) else { break parse_error(&lines[index])? };
        frames.push(frame);
        frame_indent = lines[index].indent();
    };

    let is_main_thread = frames.iter().any(|frame| frame.function == "<module>");
    frames.reverse();
    // A line of dashes closes an exception group, or an error report of `socketserver`.
    let end = skip_lines(lines, index + 1, |line| line.text().chars().all(|c| c == '-' || c == '+'));
    Some(Trace {
        cause: Some(cause.to_owned()),
        message: message.to_owned(),
        headline: Some(lines[index].text().to_owned()),
        frames,
        effect: if is_main_thread { Effect::ExitsWith(1) } else { Effect::MayContinue },
        ..Trace::spanning(start..end)
    })
}

/// Splits `json.decoder.JSONDecodeError: no value` into the class name and the message.
fn parse_error(line: &Line) -> Option<(&str, &str)> {
    let (path, message) = line.text().split_once(':').unwrap_or((line.text(), ""));
    let is_path = path.chars().all(|c| c.is_alphanumeric() || "_.<>".contains(c));
    let class = path.rsplit('.').next()?;
    // Some classes have lowercase names, such as `socket.timeout`.
    let is_class = class.starts_with(char::is_uppercase) || (class != path && !class.is_empty());
    (is_path && is_class).then_some((class, message))
}

/// Parses `File "/srv/node.py", line 12, in handle`. The second comma is missing in the output of
/// `faulthandler`.
fn parse_frame(line: &Line) -> Option<Frame> {
    let (path, rest) = line.text().strip_prefix("File \"")?.split_once("\", line ")?;
    let (number, function) = rest.split_once(" in ").unwrap_or((rest, "<module>"));
    let is_standard =
        path.contains("/lib/python") || path.contains("/lib64/python") || path.starts_with("<frozen ");
    Some(Frame {
        function: function.to_owned(),
        location: Some(format!("{}:{}", file_name(path), number.trim_end_matches(','))),
        is_runtime: is_standard && !path.contains("-packages/"),
    })
}

pub(super) fn parse_fatal_error(lines: &[Line], start: usize) -> Option<Trace> {
    let message = lines[start].text().strip_prefix("Fatal Python error: ")?;
    let is_dump = |line: &Line| {
        let starts = [
            "File \"",
            "Python runtime state",
            "Extension modules",
            "<no Python frame>",
            "Garbage-coll",
            "...",
        ];
        line.text().ends_with("(most recent call first):")
            || starts.iter().any(|s| line.text().starts_with(s))
    };
    let end = skip_lines(lines, start + 1, is_dump);

    let is_crashed_thread =
        |line: &Line| line.text().starts_with("Current thread") || line.text().starts_with("Stack (");
    let stack = lines[start..end].iter().skip_while(|line| !is_crashed_thread(line)).skip(1);
    let stack = stack.take_while(|line| !line.text().starts_with("Thread "));
    let signal = Signal::from_description(message);
    Some(Trace {
        cause: signal.is_none().then(|| "fatal Python error".to_owned()),
        signal,
        message: if signal.is_none() { message.to_owned() } else { String::new() },
        frames: stack.filter_map(parse_frame).collect(),
        effect: Effect::Exits,
        // An `init_` error, such as a wrong `PYTHONHOME`, is a configuration error rather than a crash.
        is_signal_or_panic: signal.is_some() || !message.starts_with("init_"),
        ..Trace::spanning(start..end)
    })
}
