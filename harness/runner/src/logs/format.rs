//! Formats and parses the lines of `nodes.log`. Each has a time in seconds, a node, a symbol for its kind,
//! and the text.

use std::borrow::Cow;
use std::io::{self, BufRead, Read as _};

use history::printable;
use itertools::Itertools as _;
use nemesis::NodeId;
use report::page::{LogKind, LogLine};

/// How many bytes of a node's line are read. The rest is skipped.
pub(super) const MAX_LINE: usize = 4096;

const KINDS: [(LogKind, char); 4] =
    [(LogKind::Output, '|'), (LogKind::Reported, '!'), (LogKind::Mark, '*'), (LogKind::Gap, '~')];

/// The placeholder in the node column for a line about the whole cluster.
const CLUSTER: &str = "-";

/// Formats a line of `nodes.log`, including the newline. Escapes control characters, so that a node's output
/// can't forge other lines.
pub(super) fn written(seconds: f64, node: Option<NodeId>, kind: LogKind, text: &str) -> String {
    let node = node.map_or_else(|| CLUSTER.to_owned(), |node| node.to_string());
    let (_, symbol) = KINDS.iter().find(|(known, _)| *known == kind).expect("each kind has a symbol");
    format!("{seconds:9.3} {node:<3} {symbol} {}\n", printable(&text.replace('\t', "    ")))
}

/// Removes ANSI escape sequences, such as the colors of a server's log.
pub(super) fn without_escapes(text: &str) -> Cow<'_, str> {
    if !text.contains('\x1b') {
        return Cow::Borrowed(text);
    }
    // Strip each line separately, so that an unterminated escape sequence can't swallow the following lines.
    text.split('\n').map(anstream::adapter::strip_str).join("\n").into()
}

/// Parses a line of `nodes.log` into its time, node, kind and text.
pub(super) fn parse(line: &str) -> Option<(f64, Option<&str>, LogKind, &str)> {
    let (seconds, rest) = line.trim_start().split_once(' ')?;
    let (node, rest) = rest.split_once(' ')?;
    let (symbol, text) = rest.trim_start().split_once(' ')?;
    let (kind, _) = KINDS.iter().find(|(_, known)| symbol.starts_with(*known))?;
    let seconds = seconds.parse().ok().filter(|seconds: &f64| seconds.is_finite())?;
    Some((seconds, (node != CLUSTER).then_some(node), *kind, text))
}

/// Builds a log line for the HTML report, with `text` truncated to `max` bytes.
pub(super) fn shown(seconds: f64, node: Option<&str>, kind: LogKind, text: &str, max: usize) -> LogLine {
    LogLine { seconds, node: node.map(str::to_owned), kind, text: shortened(text, max) }
}

/// Truncates a string to at most `max` bytes, and appends `…` if it was longer.
pub(super) fn shortened(text: &str, max: usize) -> String {
    if text.len() <= max { text.to_owned() } else { format!("{}…", &text[..text.floor_char_boundary(max)]) }
}

/// Removes the last word of a line that [`read_line`] truncated. That word may be the start of a secret, too
/// short for redaction to recognize.
pub(super) fn without_cut_word(mut line: String) -> String {
    if line.ends_with('…') {
        let start = line.rfind([' ', '"']).map_or(line.floor_char_boundary(line.len() / 2), |end| end + 1);
        line.replace_range(start.., "…");
    }
    line
}

/// Reads up to [`MAX_LINE`] bytes of the next line into `line`. Returns the length of the whole line, or 0 at
/// the end.
pub(super) fn read_line(from: &mut impl BufRead, line: &mut Vec<u8>) -> io::Result<u64> {
    line.clear();
    let mut length = from.by_ref().take(MAX_LINE as u64).read_until(b'\n', line)?;
    if length == MAX_LINE && !line.ends_with(b"\n") {
        let rest = from.skip_until(b'\n')?;
        length += rest;
        if rest > 1 {
            line.extend("…".as_bytes());
        }
    }
    Ok(length as u64)
}
