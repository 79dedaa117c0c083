//! Quotes a program's output in error messages. Reads only the start and the end of a file, however large it
//! is.

use std::fmt;

use itertools::Itertools as _;

use super::format::{shortened, without_escapes};
use super::levels::{is_fatal, is_rust_panic};
use crate::capture::Transcript;

/// The number of bytes to read from the end of a file. It is large because a Go program may dump all
/// goroutine stacks after its error message.
const END: u64 = 4 << 20;
/// The number of bytes to read from the start of a file.
const START: u64 = 64 << 10;
/// How many bytes of a line are quoted.
const MAX_QUOTE: usize = 1000;
/// How many bytes of a line are quoted if the message is recorded for each op.
const MAX_SHORT_QUOTE: usize = 200;
/// The number of lines that an excerpt takes from the start of a file.
const FIRST_LINES: usize = 4;
const LAST_LINES: usize = 12;

/// The line of output that best explains why a program exited.
#[derive(Clone, Debug, Default)]
pub(crate) struct LastWords {
    pub(crate) line: String,
    is_fatal: bool,
    /// The last line of output, if the program kept logging after the fatal message in `line`.
    afterwards: Option<String>,
}

impl LastWords {
    /// Returns the last fatal line or panic of the first file that has one. If no file has one, returns the
    /// last line of the first file with any output.
    ///
    /// The output passes through `redact` before any line is shortened.
    pub(crate) fn read(files: &[&Transcript], redact: impl Fn(&str) -> String) -> Option<LastWords> {
        let ends: Vec<String> = files.iter().map(|output| redact(&end_of(output).0)).collect();
        let last_line = |end: &str| {
            end.lines()
                .map(str::trim_end)
                .rfind(|line| !line.is_empty())
                .map(|line| shortened(line, MAX_QUOTE))
        };
        for end in &ends {
            let Some((_, line)) = last_fatal(&end.lines().collect::<Vec<&str>>()) else { continue };
            // Quote the last line too, because some servers keep running after a "fatal" message. Skip it if
            // it is just part of a stack trace.
            let is_trace =
                |last: &String| last.starts_with(char::is_whitespace) || last.starts_with("note: ");
            let afterwards = last_line(end).filter(|last| !is_trace(last) && !line.ends_with(last));
            return Some(LastWords { line, is_fatal: true, afterwards });
        }
        let line = ends.iter().find_map(|end| last_line(end))?;
        Some(LastWords { line, is_fatal: false, afterwards: None })
    }
}

impl fmt::Display for LastWords {
    /// Formats the quote like `last line of its output: no such file`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} line of its output: {}", if self.is_fatal { "fatal" } else { "last" }, self.line)?;
        match &self.afterwards {
            Some(last) => write!(f, "; last line: {last}"),
            None => Ok(()),
        }
    }
}

/// Returns the first and last lines of a file, plus the last fatal line if it lies between them. A program's
/// error is usually at the end, or else precedes a long stack trace or usage message.
///
/// The output passes through `redact` before any line is shortened, so that it sees whole secrets.
pub(crate) fn excerpt(output: &Transcript, redact: impl Fn(&str) -> String) -> String {
    let (end, is_whole) = end_of(output);
    let end = redact(&end);
    let lines: Vec<&str> = end.lines().collect();
    let quote = |line: &str| shortened(line, MAX_QUOTE);
    let (mut quoted, rest): (Vec<String>, _) = if is_whole {
        let (first, rest) = lines.split_at(lines.len().min(FIRST_LINES));
        (first.iter().copied().map(quote).collect(), rest)
    } else {
        (redact(&read(output, 0, START)).lines().take(FIRST_LINES).map(quote).collect(), &lines[..])
    };
    let (middle, last) = rest.split_at(rest.len().saturating_sub(LAST_LINES));
    if !middle.is_empty() || !is_whole {
        let count = if is_whole { middle.len().to_string() } else { "many".to_owned() };
        let fatal = last_fatal(rest).filter(|(place, _)| *place < middle.len());
        let among = fatal.map_or_else(String::new, |(_, line)| format!(", among them: {line}"));
        quoted.push(format!("[{count} lines left out{among}]"));
    }
    quoted.extend(last.iter().copied().map(quote));
    quoted.join("\n")
}

/// The last fatal line, and its position.
fn last_fatal(lines: &[&str]) -> Option<(usize, String)> {
    let place = lines.iter().rposition(|line| is_fatal(line))?;
    let line = lines[place].trim_end();
    let whole = match lines.get(place + 1) {
        Some(message) if is_rust_panic(line) && line.ends_with(':') => format!("{line} {message}"),
        _ => line.to_owned(),
    };
    Some((place, shortened(&whole, MAX_QUOTE)))
}

/// Returns the last non-empty line of a program's output, without redacting it.
pub(crate) fn last_line(output: &Transcript) -> Option<String> {
    let end = output.catch_up();
    let from = end.saturating_sub(END);
    let text = bytes_at(output, from, end - from);
    let text = String::from_utf8_lossy(&text);
    text.lines().map(str::trim_end).rfind(|line| !line.is_empty()).map(str::to_owned)
}

/// Returns the last `count` non-empty lines of a redacted text, shortened and without colors.
pub(crate) fn last_lines(text: &str, count: usize) -> Vec<String> {
    let text = without_escapes(text);
    let lines = text.lines().map(str::trim).filter(|line| !line.is_empty());
    lines.tail(count).map(|line| shortened(line, MAX_SHORT_QUOTE)).collect()
}

/// Returns the unredacted output from byte `offset` onward, limited to the last `END` bytes.
pub(crate) fn output_since(output: &Transcript, offset: u64) -> String {
    read(output, offset.max(output.catch_up().saturating_sub(END)), END)
}

/// Returns the last `END` bytes of the output, and true if that is all of it.
fn end_of(output: &Transcript) -> (String, bool) {
    let from = output.catch_up().saturating_sub(END);
    (read(output, from, END), from == 0)
}

fn read(output: &Transcript, from: u64, length: u64) -> String {
    without_escapes(&String::from_utf8_lossy(&bytes_at(output, from, length))).into_owned()
}

/// Returns up to `length` bytes of the output. Output that is lost is skipped, or ends the result.
fn bytes_at(output: &Transcript, from: u64, length: u64) -> Vec<u8> {
    let end = output.end().min(from + length);
    let from = from.max(output.start());
    let mut bytes = vec![0; usize::try_from(end.saturating_sub(from)).expect("the length is at most `END`")];
    let mut filled = 0;
    while let Ok(length @ 1..) = output.read_at(from + filled as u64, &mut bytes[filled..]) {
        filled += length;
    }
    bytes.truncate(filled);
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    fn printed(text: &str) -> Transcript {
        let output = Transcript::new("stderr".as_ref());
        output.append(std::time::Instant::now(), text.as_bytes());
        output
    }

    fn quoted(output: &str) -> (String, String) {
        let file = printed(output);
        (
            LastWords::read(&[&file], str::to_owned).unwrap_or_default().to_string(),
            excerpt(&file, str::to_owned),
        )
    }

    #[test]
    fn secret_is_redacted_before_its_line_is_shortened() {
        let secret = "s".repeat(2 * MAX_QUOTE);
        let file = printed(&format!("wrong password {secret}\n"));
        let redact = |text: &str| text.replace(&secret, "SECRET");
        assert_eq!(LastWords::read(&[&file], redact).unwrap().line, "wrong password SECRET");
        assert_eq!(excerpt(&file, redact), "wrong password SECRET");
    }

    #[test]
    fn fatal_line_is_quoted_in_place_of_the_last() {
        assert_eq!(quoted("starting\nno such file\n\n").0, "last line of its output: no such file");
        let panic = "thread 'main' panicked at a.rs:2:5:\nno room\nnote: run with a backtrace\n";
        assert_eq!(quoted(panic).0, "fatal line of its output: thread 'main' panicked at a.rs:2:5: no room");

        assert_eq!(quoted("\x1b[1;31mno such file\x1b[0m\n").0, "last line of its output: no such file");

        let survived = quoted("FATAL: no such role\nready\nout of memory\n").0;
        assert_eq!(survived, "fatal line of its output: FATAL: no such role; last line: out of memory");

        let fatal = "F0102 15:04:05 volume.go:7] bad volume 9";
        let (words, excerpt) =
            quoted(&format!("{}{fatal}\n{}", "starting\n".repeat(9), "\tframe\n".repeat(50)));
        assert_eq!(words, format!("fatal line of its output: {fatal}"));
        assert!(
            excerpt.contains(&format!("starting\n[44 lines left out, among them: {fatal}]\n\tframe")),
            "{excerpt}"
        );
    }

    #[test]
    fn excerpt_has_the_first_and_the_last_lines() {
        let of_lines =
            |count| quoted(&itertools::join((1..=count).map(|line| format!("line {line}")), "\n")).1;
        assert_eq!((of_lines(0).len(), of_lines(16).lines().count()), (0, 16));
        let long = of_lines(100);
        assert!(long.starts_with("line 1\nline 2\nline 3\nline 4\n[84 lines left out]\nline 89\n"), "{long}");
        assert!(long.ends_with("\nline 100"), "{long}");
        let (words, huge) = quoted(&format!("first\n{}", "x".repeat(5 << 20)));
        assert!(huge.starts_with("first\n") && huge.len() + words.len() < 4000, "{}", huge.len());
    }
}
