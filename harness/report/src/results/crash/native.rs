//! Crash reports of C and C++ programs: failed assertions, uncaught exceptions, signal handlers and
//! sanitizers.
//!
//! These have no common format. A report consists of an error message, a stack trace, or a message followed
//! by a stack trace.

use super::exit::Signal;
use super::lines::{Line, is_number};
use super::native_frames::{is_frame, parse_stack};
use super::trace::{Effect, Trace, file_name, find_line};

/// The maximum number of lines between an error and its stack. MariaDB prints bug reporting instructions
/// there.
const MAX_PREAMBLE_LINES: usize = 40;
/// The number of lines that MySQL, MariaDB and the sanitizers may print after the stack.
const MAX_TRAILER_LINES: usize = 300;

const REDIS_START: &str = " BUG REPORT START";
const REDIS_END: &str = " BUG REPORT END";
const ASSERTION: &str = "assertion failure";

/// Parts of the messages of failed assertions in glibc, musl, MySQL, PostgreSQL, Redis and glog.
const ASSERTION_MARKERS: [&str; 7] = [
    ": Assertion `",
    "Assertion failed: ",
    "Assertion failure",
    "TRAP: ",
    "' is not true",
    "Guru Meditation: ",
    "Check failed: ",
];
/// Words that show that a signal has arrived. A line such as `installed a handler for SIGSEGV` has none of
/// them.
const SIGNAL_VERBS: [&str; 7] = ["caught", "got", "received", "crashed", "terminated", "killed", "fatal"];

pub(super) fn parse(lines: &[Line], start: usize) -> Option<Trace> {
    if lines[start].full.contains(REDIS_START) {
        return Some(parse_redis_report(lines, start));
    }
    if is_frame(&lines[start]) {
        let mut trace = Trace::default();
        let end = parse_stack(lines, start, true, &mut trace);
        return Some(Trace { evidence: start..end, end, ..trace });
    }
    let mut trace = parse_error(lines, start)?;

    // Look for the error's stack. Skip a signal line on the way, since a failed assertion raises a signal
    // whose handler prints the stack. Stop at any other error.
    let mut from = trace.end;
    let is_boundary = |line: &Line| is_frame(line) || parse_error(std::slice::from_ref(line), 0).is_some();
    while let Some(index) =
        find_line(lines, from, (start + MAX_PREAMBLE_LINES).saturating_sub(from), is_boundary)
    {
        if is_frame(&lines[index]) {
            // Sanitizers print the stack of the error itself, without the frames of a signal handler.
            let may_have_handler = !lines[start].full.contains("Sanitizer");
            trace.end = parse_stack(lines, index, may_have_handler, &mut trace);
            break;
        }
        if trace.cause.is_none() || parse_error(lines, index).is_some_and(|next| next.cause.is_some()) {
            break;
        }
        from = index + 1;
    }
    trace.evidence.end = trace.end;

    // Treat a signal as fatal only if a stack follows. Without one, the line may be about a child process.
    if trace.cause.is_none() && !trace.frames.is_empty() {
        trace.effect = Effect::Exits;
    }
    trace.end = skip_trailer(lines, &trace);
    Some(trace)
}

/// Returns the index of the first line after the details that follow the stack in some reports.
fn skip_trailer(lines: &[Line], trace: &Trace) -> usize {
    let report = &lines[trace.evidence.clone()];
    let find = |from: usize, marker: &str| {
        let is_boundary = |line: &Line| line.full.contains(marker) || parse_sanitizer(&line.full).is_some();
        let index = find_line(lines, from, MAX_TRAILER_LINES, is_boundary)?;
        lines[index].full.contains(marker).then_some(index + 1)
    };
    if report[0].full.contains("Sanitizer") {
        let summary_end = find(trace.end, "SUMMARY: ").unwrap_or(trace.end);
        return find(summary_end, "==ABORTING").unwrap_or(summary_end);
    }
    // The trailer of MySQL and MariaDB has no fixed last line. It ends when the server logs again after a
    // restart.
    if report
        .iter()
        .any(|line| line.full.contains("my_print_stacktrace") || line.full.contains("stack_bottom = "))
    {
        let limit = lines.len().min(trace.end + MAX_TRAILER_LINES);
        return find_line(lines, trace.end, MAX_TRAILER_LINES, |line| line.level.is_some()).unwrap_or(limit);
    }
    trace.end
}

/// Parses the report of Redis or Valkey, which continues for hundreds of lines after the stack.
fn parse_redis_report(lines: &[Line], start: usize) -> Trace {
    let is_boundary = |line: &Line| line.full.contains(REDIS_END) || line.full.contains(REDIS_START);
    let end = find_line(lines, start + 1, lines.len(), is_boundary).unwrap_or(lines.len());
    let report = &lines[..end];
    let find = |from: usize, matches: fn(&Line) -> bool| find_line(report, from, end, matches);

    let first_frame = find(start, is_frame).unwrap_or(end);
    let error = (start..first_frame).find_map(|index| parse_error(report, index));
    let mut trace = error.unwrap_or_default();

    // Newer versions print all threads, and mark the one that crashed with a star. The `EIP` section before
    // the backtrace repeats one frame.
    let marked_thread = find(first_frame.saturating_sub(1), |line| line.full.ends_with(" *"));
    let marked_thread = marked_thread.filter(|index| report.get(index + 1).is_some_and(is_frame));
    let heading = marked_thread.or_else(|| find(start, |line| line.text() == "Backtrace:"));
    let stack = heading.and_then(|heading| find(heading, is_frame)).unwrap_or(first_frame);
    let stack_end = parse_stack(report, stack, true, &mut trace);

    trace.effect = Effect::Exits;
    trace.is_signal_or_panic = true;
    trace.evidence = start..stack_end;
    // Extend the report over Redis's footer, which mentions `--test-memory`.
    let is_advice = |line: &Line| line.full.contains("--test-memory");
    trace.end = find_line(lines, end, 8, is_advice).map_or(end, |advice| advice + 1);
    trace
}

/// Parses a line that names an error.
fn parse_error(lines: &[Line], index: usize) -> Option<Trace> {
    let line = &lines[index];
    let mut trace =
        Trace { effect: Effect::Exits, is_signal_or_panic: true, ..Trace::spanning(index..index + 1) };
    if let Some(kind) = parse_sanitizer(&line.full) {
        trace.signal = Signal::from_name(&format!("SIG{kind}"));
        trace.cause = Some(trace.signal.map_or(kind, |signal| signal.name).to_owned());
    } else if let Some((source, _)) = line.full.split_once(": runtime error: ") {
        trace.location = Some(find_source_line(source)?);
        trace.cause = Some("undefined behavior".to_owned());
        trace.effect = Effect::MayContinue;
    } else if ASSERTION_MARKERS.iter().any(|marker| line.full.contains(marker)) {
        trace.location = Some(find_source_line(line.text()).or_else(|| find_source_line(&line.full))?);
        trace.cause = Some(ASSERTION.to_owned());
    } else if let Some((_, class)) = line.full.split_once("terminate called after throwing an instance of ") {
        trace.cause = Some(class.trim_matches('\'').to_owned());
        if let Some(message) = lines.get(index + 1).and_then(|next| next.text().strip_prefix("what():")) {
            message.clone_into(&mut trace.message);
            trace.headline = Some(message.trim().to_owned());
            trace.end += 1;
        }
    } else {
        trace.signal = Some(parse_signal(line.text()).filter(|signal| signal.is_fatal())?);
        trace.effect = Effect::MayContinue;
    }
    Some(trace)
}

/// Returns the kind of error in `==7==ERROR: AddressSanitizer: heap-use-after-free on address 0x60`.
fn parse_sanitizer(line: &str) -> Option<&str> {
    let (before, rest) = line.split_once("Sanitizer: ")?;
    if !before.contains("ERROR: ") && !before.contains("WARNING: ") {
        return None;
    }
    let ends = [" on ", " (", ":", " 0x", " at ", " in "].iter().filter_map(|end| rest.find(end));
    Some(&rest[..ends.min().unwrap_or(rest.len())])
}

/// Finds the signal in lines such as `mysqld got signal 11 ;`, `Caught SIGSEGV` and
/// `Bus error (core dumped)`.
fn parse_signal(text: &str) -> Option<Signal> {
    // Skip a shell's prefix and the PID, as in `start.sh: line 3: 81 Segmentation fault`.
    let after_shell = text.rsplit_once(": ").map_or(text, |(_, rest)| rest);
    let after_shell = after_shell.trim_start_matches(|c: char| c.is_ascii_digit() || c == ' ');
    if let Some(signal) = Signal::from_description(text).or_else(|| Signal::from_description(after_shell)) {
        return Some(signal);
    }
    if !text.contains("ignal") && !text.contains("SIG") {
        return None;
    }
    let words: Vec<&str> =
        text.split(|c: char| !c.is_ascii_alphanumeric()).filter(|word| !word.is_empty()).collect();
    if !words.iter().any(|word| SIGNAL_VERBS.iter().any(|verb| verb.eq_ignore_ascii_case(word))) {
        return None;
    }
    let by_number = || {
        let pair =
            words.windows(2).find(|pair| pair[0].eq_ignore_ascii_case("signal") && is_number(pair[1]))?;
        Signal::from_number(pair[1].parse().ok()?)
    };
    words.iter().find_map(|word| Signal::from_name(word)).or_else(by_number)
}

/// Finds the first C or C++ file name and the number after it, as in `log.c:12` or `File: "log.c", Line: 12`.
fn find_source_line(text: &str) -> Option<String> {
    const EXTENSIONS: [&str; 9] = ["c", "cc", "cpp", "cxx", "h", "hh", "hpp", "ic", "inl"];
    let words: Vec<&str> =
        text.split([' ', ':', '"', ',', '(', ')', '#', ']']).filter(|w| !w.is_empty()).collect();
    words.iter().enumerate().find_map(|(index, path)| {
        let (_, extension) = path.rsplit_once('.')?;
        if !EXTENSIONS.contains(&extension) {
            return None;
        }
        // Check the next two words, because `line` or a function name may precede the number.
        let number = words[index + 1..]
            .iter()
            .take(2)
            .map(|word| word.trim_end_matches('.'))
            .find(|w| is_number(w))?;
        Some(format!("{}:{number}", file_name(path)))
    })
}
