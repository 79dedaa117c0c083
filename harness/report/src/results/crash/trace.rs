//! A language-independent representation of a stack trace, and the rules for naming a crash after it.

use std::collections::BTreeSet;
use std::ops::Range;

use super::exit::Signal;
use super::lines::Line;
use super::{go, jvm, message, native, python, ruby, rust};

/// The number of frames in a crash's name. With more, one bug would get a different name for each caller.
const NAMED_FRAMES: usize = 2;
/// The number of frames that are searched for the cycle of a stack overflow.
const OVERFLOW_FRAMES: usize = 40;
/// The number of lines from other threads that may interrupt a stack.
pub(super) const MAX_GAP: usize = 2;

/// Generic abort and assertion functions, which are skipped when naming a crash. Listed in lowercase and
/// without underscores.
const HELPERS: &str = "abort assert assertf assertfail assertionfailed die fatal fatalf fatalln must panic panicf \
    panicln raise exceptionalcondition serverassert serverassertwithinfo serverpanic utdbgassertionfailed";

/// A parser gets the index of a line, and returns the trace that starts there.
type Parser = fn(&[Line], usize) -> Option<Trace>;

const PARSERS: [Parser; 8] = [
    rust::parse,
    go::parse,
    python::parse_traceback,
    python::parse_fatal_error,
    jvm::parse_fatal_error,
    jvm::parse_exception,
    ruby::parse,
    native::parse,
];

#[derive(Clone, Debug, Default)]
pub(super) struct Frame {
    pub(super) function: String,
    /// A source line such as `log.c:12`, or else an offset in the function.
    pub(super) location: Option<String>,
    /// True if the frame belongs to the runtime or the standard library.
    pub(super) is_runtime: bool,
}

/// The fate of a process after it prints a trace.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Effect {
    /// The process always exits.
    Exits,
    /// The process exits with this code, unless the program caught the error and printed the trace itself.
    ExitsWith(i32),
    /// The process may continue, for example because only one of its threads died.
    #[default]
    MayContinue,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Trace {
    /// The exception type or another name for the error. If this is `None`, the crash is named after its
    /// signal.
    pub(super) cause: Option<String>,
    pub(super) signal: Option<Signal>,
    /// The error message. It is used in the crash's name only if there are no frames and no location.
    pub(super) message: String,
    /// The error's first line, for display, such as `OSError: torn page`. It doesn't affect the crash's
    /// signature.
    pub(super) headline: Option<String>,
    /// The stack, innermost frame first.
    pub(super) frames: Vec<Frame>,
    /// The stack as release 0.1.5 parsed it, for matching old signatures. Set for native and Rust stacks.
    pub(super) former_frames: Option<Vec<Frame>>,
    /// The source line that the error itself names. It takes precedence over the location of the top frame.
    pub(super) location: Option<String>,
    pub(super) effect: Effect,
    pub(super) is_signal_or_panic: bool,
    /// True if an earlier crash probably caused this one, as with a poisoned lock.
    pub(super) is_consequence: bool,
    /// The indexes of the output lines that show the error and its stack.
    pub(super) evidence: Range<usize>,
    /// The index of the first line after the whole crash report, including any register dump and other
    /// threads' stacks.
    pub(super) end: usize,
}

impl Trace {
    /// Creates an empty trace that covers these lines.
    pub(super) fn spanning(lines: Range<usize>) -> Trace {
        Trace { end: lines.end, evidence: lines, ..Trace::default() }
    }

    /// True if the trace says where the crash happened.
    pub(super) fn has_site(&self) -> bool {
        self.location.is_some() || !self.frames.is_empty()
    }

    /// Returns a name such as `KeyError in handle, main (node.py:12)`.
    pub(super) fn name(&self, default_cause: &str) -> String {
        let cause = self.cause.as_deref().or(self.signal.map(|signal| signal.name)).unwrap_or(default_cause);
        let mut frames = self.application_frames();

        // A stack overflows at an arbitrary point of the recursion, so only the functions in the cycle are
        // stable.
        if ["RecursionError", "StackOverflowError", "stack overflow", "stack-overflow"].contains(&cause) {
            let cycle = recursive_functions(&frames);
            if !cycle.is_empty() {
                return format!("{cause} in {}", cycle.join(", "));
            }
        }

        frames.dedup_by_key(|frame| &frame.function);
        let functions: Vec<&str> = frames.iter().take(NAMED_FRAMES).map(|frame| &*frame.function).collect();
        let functions = functions.join(", ");
        let words = message::stable_words(&self.message);
        match self.location.as_ref().or_else(|| frames.first()?.location.as_ref()) {
            Some(location) if functions.is_empty() => format!("{cause} at {location}"),
            Some(location) => format!("{cause} in {functions} ({location})"),
            None if !functions.is_empty() => format!("{cause} in {functions}"),
            None if !words.is_empty() => format!("{cause}: {words}"),
            None => cause.to_owned(),
        }
    }

    /// Returns the frames of the application, or all frames if the crash is entirely inside a library.
    pub(super) fn application_frames(&self) -> Vec<&Frame> {
        let frames = self.frames.iter().filter(|frame| !frame.is_runtime);
        let frames: Vec<&Frame> = frames.skip_while(|frame| is_helper(&frame.function)).collect();
        if frames.is_empty() { self.frames.iter().collect() } else { frames }
    }
}

fn is_helper(function: &str) -> bool {
    let name = function.rsplit(['.', ':']).next().unwrap_or(function).replace('_', "");
    HELPERS.split(' ').any(|helper| helper.eq_ignore_ascii_case(&name))
}

/// Returns the first few functions, in alphabetical order, that appear more than once near the top of a
/// stack.
fn recursive_functions<'a>(frames: &[&'a Frame]) -> Vec<&'a str> {
    let mut seen = BTreeSet::new();
    let functions = frames.iter().take(OVERFLOW_FRAMES).map(|frame| &*frame.function);
    let repeated: BTreeSet<&str> = functions.filter(|function| !seen.insert(*function)).collect();
    repeated.into_iter().take(NAMED_FRAMES).collect()
}

/// Finds all traces, in the order in which they were printed.
pub(super) fn parse_all(lines: &[Line]) -> Vec<Trace> {
    let mut traces = Vec::new();
    let mut index = 0;
    while index < lines.len() {
        let trace = PARSERS.iter().find_map(|parse| parse(lines, index));
        index += 1;
        if let Some(trace) = trace {
            index = index.max(trace.end);
            traces.push(trace);
        }
    }
    traces
}

/// Returns the index of the first line that matches, among the `limit` lines that start at `from`.
pub(super) fn find_line(
    lines: &[Line],
    from: usize,
    limit: usize,
    matches: impl Fn(&Line) -> bool,
) -> Option<usize> {
    let offset = lines.iter().skip(from).take(limit).position(matches)?;
    Some(from + offset)
}

/// Returns the index of the first line at or after `from` that doesn't match.
pub(super) fn skip_lines(lines: &[Line], from: usize, matches: impl Fn(&Line) -> bool) -> usize {
    from + lines.iter().skip(from).take_while(|line| matches(line)).count()
}

/// Removes the directories from a path, because they differ between machines.
pub(super) fn file_name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}
