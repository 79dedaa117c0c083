//! The supported history formats, and format detection.
//!
//! Test tools use different syntax, but their lines have the same fields: process, type, op and value. A
//! [`Format`] therefore only extracts these fields. [`Reader`] handles pairing, validation, truncated files
//! and error positions for all formats.
//!
//! [`Opening`] reads the start of a file to detect its format and its ops.

use std::fmt;
use std::io::{self, BufRead, Chain, Cursor, Read};

use serde_json::Value;

use crate::attempt::History;
use crate::formats::edn::Edn;
use crate::formats::reading::Reading;
use crate::formats::{jepsen_log, porcupine_kv, step_lines};
use crate::input;
use crate::json::{Actor, Type};
use crate::lines::read_line;
use crate::modifiers;
use crate::ops::Operation;
use crate::ops::txn::{self, Txn, TxnRead};
use crate::reader::{ReadError, Reader};
use crate::records::Records;
use crate::untimed::Untimed;

/// The format of a history.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Format {
    /// One JSON object per line: our own format.
    JsonLines,
    /// The maps of Jepsen, Knossos and Elle: `{:process 0, :type :invoke, :f :read, :value nil}`.
    JepsenEdn,
    /// Ops in Jepsen's logs: `INFO  jepsen.util - 0 :invoke :read nil` in 2014, `jepsen.log` and
    /// `history.txt` today.
    JepsenLog,
    /// The key-value histories of Porcupine: `{:process 0, :type :invoke, :f :get, :key "0", :value nil}`.
    PorcupineKv,
}

impl Format {
    /// Detects the format from the first non-blank line. Returns `None` if no format matches.
    ///
    /// JSON and EDN both start with a brace, followed by a string and a colon in JSON, and usually by a
    /// keyword in EDN. Porcupine's maps are also EDN, but have string values and no timestamps.
    pub(crate) fn of_line(line: &[u8]) -> Option<Format> {
        let line = line.trim_ascii_start();
        match line.first()? {
            b'{' if begins_as_json(line) => Some(Format::JsonLines),
            b'{' => {
                let data = Edn::read_all(&String::from_utf8_lossy(line)).ok();
                let first = data.as_ref().and_then(|data| data.first());
                let porcupine = first.is_some_and(porcupine_kv::matches);
                Some(if porcupine { Format::PorcupineKv } else { Format::JepsenEdn })
            }
            b'[' if is_array_of_json(line) => Some(Format::JsonLines),
            b'[' | b'(' => {
                let inside = line[1..].trim_ascii_start().first();
                inside.is_none_or(|byte| b"{#;])".contains(byte)).then_some(Format::JepsenEdn)
            }
            b';' | b'#' => Some(Format::JepsenEdn),
            _ => jepsen_log::matches(line).then_some(Format::JepsenLog),
        }
    }

    /// Returns this format's default interpretation of failed compare-and-sets and reads of `nil`.
    pub fn reading(self) -> Reading {
        match self {
            Format::JsonLines | Format::JepsenLog | Format::PorcupineKv => Reading::Literal,
            Format::JepsenEdn => Reading::Knossos,
        }
    }
}

fn is_array_of_json(line: &[u8]) -> bool {
    let inside = line[1..].trim_ascii_start();
    inside.len() > 1 && inside.starts_with(b"{") && begins_as_json(inside)
}

/// True if the opening brace is followed by a string and a colon, or by a truncated prefix of them. A lone
/// brace counts only if no newline follows it.
fn begins_as_json(line: &[u8]) -> bool {
    let Some(name) = line[1..].trim_ascii_start().strip_prefix(b"\"") else {
        return line[1..].trim_ascii().is_empty() && !line.ends_with(b"\n");
    };
    let mut escaped = false;
    let end = name.iter().position(|&byte| {
        let ends = byte == b'"' && !escaped;
        escaped = byte == b'\\' && !escaped;
        ends
    });
    end.is_none_or(|end| {
        let rest = name[end + 1..].trim_ascii_start();
        rest.is_empty() || rest.starts_with(b":")
    })
}

/// The name used on command lines.
impl fmt::Display for Format {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Format::JsonLines => "jsonl",
            Format::JepsenEdn => "edn",
            Format::JepsenLog => "jepsen-log",
            Format::PorcupineKv => "porcupine-kv",
        })
    }
}

/// The buffered start of a history file. Callers inspect it to choose the format and the op type before they
/// create a reader.
#[derive(Debug)]
pub struct Opening<R> {
    /// All bytes that were taken from the source, unchanged.
    bytes: Vec<u8>,
    rest: R,
    format: Option<Format>,
    reading: Option<Reading>,
    first_f: Option<String>,
    begins: Option<String>,
    untimed: Option<Untimed>,
}

/// The fields of a client's line that help to recognize the workload.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct WorkloadHints<'a> {
    /// The name of the op.
    pub f: &'a str,
    /// The line's `value`: the op's argument, or the value that it read.
    pub value: &'a Value,
    /// True for an `ok` line.
    pub answered: bool,
    /// The result, for ops that have both an argument and a result.
    pub result: Option<&'a Value>,
}

impl<R: BufRead> Opening<R> {
    /// Reads up to the first client line. Also stops at an invalid line, which the reader reports later. If
    /// `format` is `None`, it is detected from the first non-blank line.
    pub fn read(from: R, format: Option<Format>) -> io::Result<Opening<R>> {
        Opening::read_until(from, format, |_| true)
    }

    /// Reads until `enough` returns true for a client's line, or to the end.
    pub fn read_until(
        from: R,
        format: Option<Format>,
        mut enough: impl FnMut(WorkloadHints<'_>) -> bool,
    ) -> io::Result<Opening<R>> {
        let mut rest = Tee { from, seen: Vec::new() };
        let start = first_lines(&mut input::normalized(&mut rest))?;
        let format = format.or_else(|| Format::of_line(&start));
        let (mut first_f, mut reading) = (None, None);
        let mut untimed = (format.is_none() && step_lines::matches(&start)).then_some(Untimed::Steps);
        if let Some(format) = format {
            let seen = std::mem::take(&mut rest.seen);
            let mut records = Records::with_format(format, Cursor::new(seen.as_slice()).chain(&mut rest));
            // An invalid line ends the search. The reader will report it.
            while let Ok(Some(raw)) = records.next(0) {
                if raw.process == Actor::Nemesis {
                    continue;
                }
                if first_f.is_none() && raw.kind != Type::Invoke && txn::is_txn(&raw.f, &raw.value) {
                    untimed = Some(Untimed::Completions);
                }
                first_f.get_or_insert_with(|| raw.f.to_string());
                let answered = raw.kind == Type::Ok;
                let result = raw.result.as_ref();
                if enough(WorkloadHints { f: &raw.f, value: &raw.value, answered, result }) {
                    break;
                }
            }
            reading = Some(records.reading());
            drop(records);
            rest.seen.splice(..0, seen);
        }
        let line = start.trim_ascii_start().split(|&byte| byte == b'\n').next();
        let begins = line.filter(|line| !line.is_empty());
        let begins = begins.map(|line| String::from_utf8_lossy(line).chars().take(MAX_SHOWN_CHARS).collect());
        Ok(Opening { bytes: rest.seen, rest: rest.from, format, reading, first_f, begins, untimed })
    }

    /// The format. None if no format matches, or if the file is blank.
    pub fn format(&self) -> Option<Format> {
        self.format
    }

    /// Returns the file's default interpretation of failed compare-and-sets and reads of `nil`, or `None` if
    /// the format is unknown.
    pub fn reading(&self) -> Option<Reading> {
        self.reading
    }

    /// The name of the first op, if there is a readable one.
    pub fn first_f(&self) -> Option<&str> {
        self.first_f.as_deref()
    }

    /// The start of the first line that is not blank, for messages.
    pub fn begins(&self) -> Option<String> {
        self.begins.clone()
    }

    /// The file's layout, if its transactions have no real-time order. Such a file cannot be streamed.
    pub fn untimed(&self) -> Option<Untimed> {
        self.untimed
    }

    /// True if the history has a final read, which runs after the system has had time to converge. Final
    /// reads come last, so this buffers the whole file.
    pub fn has_final_reads(&mut self) -> io::Result<bool> {
        self.rest.read_to_end(&mut self.bytes)?;
        // Skip parsing if the word "final" is absent. The search can't see the word in UTF-16, so always
        // parse a file that contains zero bytes.
        let has_word = self.bytes.utf8_chunks().any(|chunk| chunk.valid().contains("final"));
        let Some(format) = self.format.filter(|_| has_word || self.bytes.contains(&0)) else {
            return Ok(false);
        };
        let mut records = Records::with_format(format, self.bytes.as_slice());
        while let Ok(Some(raw)) = records.next(0) {
            let is_final =
                raw.value == "final" || raw.extras.modifiers.iter().any(|name| name == modifiers::FINAL_READ);
            if is_final && raw.f == "read" && raw.process != Actor::Nemesis {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Reads a whole history of lines like `w(key,value,session,txn)`. All transactions are treated as
    /// concurrent. Each transaction's invocation index is the number of its first line.
    pub fn read_steps(self) -> Result<History<Txn, TxnRead>, ReadError> {
        step_lines::read(Cursor::new(self.bytes).chain(self.rest))
    }

    /// Creates a reader that parses the whole history in `format`, including the buffered start.
    pub fn into_reader<O: Operation>(self, format: Format) -> Reader<Chain<Cursor<Vec<u8>>, R>, O> {
        Reader::with_format(format, Cursor::new(self.bytes).chain(self.rest))
    }
}

/// Reads enough to detect the format: up to the first line with more than whitespace and opening brackets.
fn first_lines(from: &mut impl BufRead) -> io::Result<Vec<u8>> {
    let mut lines = Vec::new();
    while read_line(from, &mut lines, MAX_DETECTION_BYTES)? > 0 {
        if lines.iter().any(|byte| !byte.is_ascii_whitespace() && !b"[{".contains(byte)) {
            break;
        }
    }
    Ok(lines)
}

/// Keeps a copy of everything that is read.
struct Tee<R> {
    from: R,
    seen: Vec<u8>,
}

impl<R: BufRead> Read for Tee<R> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let read = self.from.read(into)?;
        self.seen.extend_from_slice(&into[..read]);
        Ok(read)
    }
}

impl<R: BufRead> BufRead for Tee<R> {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        self.from.fill_buf()
    }

    fn consume(&mut self, amount: usize) {
        // The buffer is already filled, so this reads nothing and cannot fail.
        if let Ok(filled) = self.from.fill_buf() {
            self.seen.extend_from_slice(&filled[..amount]);
        }
        self.from.consume(amount);
    }
}

/// The limit in bytes on each line read during detection.
const MAX_DETECTION_BYTES: usize = 1 << 16;

/// How many characters of a line are shown in messages.
const MAX_SHOWN_CHARS: usize = 24;
