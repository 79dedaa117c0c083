//! Rust panics. A panic is named after its source location, which is printed with and without
//! `RUST_BACKTRACE`.

use super::lines::{Line, is_number};
use super::native_frames::short_function;
use super::trace::{Effect, Frame, Trace, file_name, find_line, skip_lines};
use super::{rust_symbols, stored};

pub(super) const PANIC_EXIT_CODE: i32 = 101;

const MAX_MESSAGE_LINES: usize = 20;
const MARKER: &str = "panicked at ";

/// Message substrings that indicate a follow-up panic, caused by an earlier one.
const CONSEQUENCES: [&str; 9] = [
    "PoisonError",
    "poisoned",
    "JoinError::Panic",
    "Any { .. }",
    "RecvError",
    "SendError",
    "a scoped thread panicked",
    "cannot unwind",
    "panic in a destructor",
];

pub(super) fn parse(lines: &[Line], start: usize) -> Option<Trace> {
    let (thread, rest) = lines[start].full.split_once(MARKER)?;
    let location = parse_location(rest)?;

    // Since Rust 1.73, the message starts on the next line. It ends at the backtrace or the `RUST_BACKTRACE`
    // note.
    let message_end = if rest.ends_with(':') { lines.len().min(start + 2) } else { start + 1 };
    let is_boundary = |line: &Line| is_footer(line) || line.full.contains(MARKER);
    let footer =
        find_line(lines, start + 1, MAX_MESSAGE_LINES, is_boundary).filter(|index| is_footer(&lines[*index]));
    let end = match footer {
        Some(footer) => skip_lines(lines, footer, |line| is_footer(line) || is_backtrace_line(line)),
        None => skip_lines(lines, message_end, |line| {
            ["left:", "right:"].iter().any(|s| line.text().starts_with(s))
        }),
    };

    // A location in the standard library is shared by many callers, so use the stack frames to distinguish
    // them.
    let is_in_std = location.starts_with("/rustc/") || location.starts_with("library/");
    let stack = if is_in_std { &lines[start..end] } else { &[] };
    let symbols = stack.iter().filter_map(parse_symbol);
    let is_consequence = |line: &Line| CONSEQUENCES.iter().any(|part| line.full.contains(part));
    Some(Trace {
        cause: Some("panic".to_owned()),
        headline: Some(lines[message_end - 1].full.trim().to_owned()),
        frames: symbols.clone().map(to_frame).collect(),
        former_frames: Some(symbols.filter_map(stored::rust_frame).collect()),
        location: Some(short_location(location).to_owned()),
        // Assume the main thread if none is named, since a custom panic hook may omit the name.
        effect: if thread.contains("thread '") && !thread.contains("thread 'main'") {
            Effect::MayContinue
        } else {
            Effect::ExitsWith(PANIC_EXIT_CODE)
        },
        is_signal_or_panic: true,
        is_consequence: lines[start..message_end].iter().any(is_consequence),
        ..Trace::spanning(start..end)
    })
}

/// Finds `src/log.rs:12:5` in the text after `panicked at`. Before Rust 1.73, a quoted message came first.
fn parse_location(rest: &str) -> Option<&str> {
    let rest = if rest.starts_with('\'') { rest.rsplit_once("', ")?.1 } else { rest };
    let (path, position) = rest.split_once(".rs:")?;
    let after = position.trim_start_matches(|c: char| c.is_ascii_digit() || c == ':');
    let location = rest[..rest.len() - after.len()].trim_end_matches(':');
    (location.len() > path.len() + ".rs:".len()).then_some(location)
}

/// Removes the directories from a location. A `mod.rs` keeps the name of its module.
fn short_location(location: &str) -> &str {
    let file = file_name(location);
    match location.strip_suffix(file).and_then(|directory| directory.strip_suffix('/')) {
        Some(directory) if file.starts_with("mod.rs") => {
            &location[directory.len() - file_name(directory).len()..]
        }
        _ => file,
    }
}

fn is_footer(line: &Line) -> bool {
    let text = line.text();
    text == "stack backtrace:" || (text.starts_with("note: ") && text.contains("RUST_BACKTRACE"))
}

fn is_backtrace_line(line: &Line) -> bool {
    line.text().starts_with("at ") || parse_symbol(line).is_some()
}

/// Returns the symbol in `4: store::apply`, or in `4: 0x55d0 - store::apply` of a full backtrace.
fn parse_symbol(line: &Line) -> Option<&str> {
    let (number, symbol) = line.text().split_once(": ")?;
    is_number(number).then(|| symbol.split_once(" - ").map_or(symbol, |(_address, symbol)| symbol))
}

fn to_frame(symbol: &str) -> Frame {
    let symbol = rust_symbols::normalize(symbol);
    Frame { function: short_function(&symbol), location: None, is_runtime: rust_symbols::is_runtime(&symbol) }
}
