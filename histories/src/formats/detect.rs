//! The known formats, and how to detect the one of a file.
//!
//! Test tools differ in notation, but their lines have the same content: the process, whether an op began or
//! how it ended, the op, and a value. So a [`Format`] only extracts these fields. [`Reader`] does the rest
//! for all formats: pairing, rules, incomplete ends, errors with a line number.
//!
//! [`Opening`] reads the start of a file to detect its format and its ops.

use std::fmt;
use std::io::{self, BufRead, Chain, Cursor, Read};

use serde_json::Value;

use crate::attempt::History;
use crate::formats::edn::Edn;
use crate::formats::reading::Reading;
use crate::formats::{jepsen_log, porcupine_kv, step_lines};
use crate::input::Input;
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
    /// Detects the format by the first line that is not blank; none if no format matches.
    ///
    /// JSON and EDN both begin with a brace. In JSON a string and a colon follow, in EDN usually a keyword.
    /// Porcupine's maps are EDN, too, but have string values and no time.
    pub fn of_line(line: &[u8]) -> Option<Format> {
        let line = line.trim_ascii_start();
        match line.first()? {
            b'{' if begins_as_json(line) => Some(Format::JsonLines),
            b'{' => {
                let data = str::from_utf8(line).ok().and_then(|line| Edn::read_all(line).ok());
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

    /// How ambiguous lines of this format are interpreted by default.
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

/// Whether a string and a colon follow the brace, as far as the line goes. A brace alone, without a line end,
/// also counts: the start of an incomplete line.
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

/// The start of a history, read ahead to detect its format and its ops. Both must be known before it can be
/// read: the ops determine the workload.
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
pub struct Glimpse<'a> {
    /// The name of the op.
    pub f: &'a str,
    /// The argument; if the op was answered, the answer.
    pub value: &'a Value,
    /// Whether the op happened.
    pub answered: bool,
    /// The answer, for ops that have both an argument and an answer.
    pub result: Option<&'a Value>,
}

impl<R: BufRead> Opening<R> {
    /// Reads up to the first line of a client, or the first invalid line; the reader will report that one.
    /// Without a format, the first line that is not blank decides.
    pub fn read(from: R, format: Option<Format>) -> io::Result<Opening<R>> {
        Opening::read_until(from, format, |_| true)
    }

    /// Reads until `enough` returns true for a client's line, or to the end.
    pub fn read_until(
        from: R,
        format: Option<Format>,
        mut enough: impl FnMut(Glimpse<'_>) -> bool,
    ) -> io::Result<Opening<R>> {
        let mut rest = Tee { from, seen: Vec::new() };
        let start = first_lines(&mut Input::new(&mut rest))?;
        let format = format.or_else(|| Format::of_line(&start));
        let (mut first_f, mut reading) = (None, None);
        let mut untimed = (format.is_none() && step_lines::matches(&start)).then_some(Untimed::Steps);
        if let Some(format) = format {
            let seen = std::mem::take(&mut rest.seen);
            let mut records = Records::of(format, Cursor::new(seen.as_slice()).chain(&mut rest));
            // An invalid line ends the search. The reader will report it.
            while let Ok(Some(raw)) = records.next(0) {
                if raw.process == Actor::Nemesis {
                    continue;
                }
                if first_f.is_none() && raw.kind != Type::Invoke && txn::is_txn(&raw.f, &raw.value) {
                    untimed = Some(Untimed::Completions);
                }
                first_f.get_or_insert_with(|| raw.f.to_string());
                let (answered, result) = (raw.kind == Type::Ok, raw.result.as_ref());
                if enough(Glimpse { f: &raw.f, value: &raw.value, answered, result }) {
                    break;
                }
            }
            reading = Some(records.reading());
            drop(records);
            rest.seen.splice(..0, seen);
        }
        let line = start.trim_ascii_start().split(|&byte| byte == b'\n').next();
        let begins = line.filter(|line| !line.is_empty());
        let begins = begins.map(|line| String::from_utf8_lossy(line).chars().take(SHOWN).collect());
        Ok(Opening { bytes: rest.seen, rest: rest.from, format, reading, first_f, begins, untimed })
    }

    /// The format. None if no format matches, or if the file is blank.
    pub fn format(&self) -> Option<Format> {
        self.format
    }

    /// How ambiguous lines are interpreted by default.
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

    /// The kind of file, if it has transactions without their order in real time. Such a file cannot be read line by line.
    pub fn untimed(&self) -> Option<Untimed> {
        self.untimed
    }

    /// Whether any read of the history is marked as final. Those come last, so this takes the whole file into memory.
    pub fn has_final_reads(&mut self) -> io::Result<bool> {
        self.rest.read_to_end(&mut self.bytes)?;
        // Most files need no parsing. Zero bytes are a sign of UTF-16.
        let has_word = self.bytes.utf8_chunks().any(|chunk| chunk.valid().contains("final"));
        let Some(format) = self.format.filter(|_| has_word || self.bytes.contains(&0)) else {
            return Ok(false);
        };
        let mut records = Records::of(format, self.bytes.as_slice());
        while let Ok(Some(raw)) = records.next(0) {
            let is_final =
                raw.value == "final" || raw.extras.modifiers.iter().any(|name| name == modifiers::FINAL_READ);
            if is_final && raw.f == "read" && raw.process != Actor::Nemesis {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Reads the whole history from lines like `w(key,value,session,txn)`. All its transactions overlap, and each
    /// begins at the index that is the number of its first line.
    pub fn read_steps(self) -> Result<History<Txn, TxnRead>, ReadError> {
        step_lines::read(Cursor::new(self.bytes).chain(self.rest))
    }

    /// Reads the whole history, from its start, in this format.
    pub fn into_reader<O: Operation>(self, format: Format) -> Reader<Chain<Cursor<Vec<u8>>, R>, O> {
        Reader::of(format, Cursor::new(self.bytes).chain(self.rest))
    }
}

/// The lines needed to detect the format: up to the first that has more than brackets.
fn first_lines(from: &mut impl BufRead) -> io::Result<Vec<u8>> {
    let mut lines = Vec::new();
    while read_line(from, &mut lines, MOST_EXAMINED)? > 0 {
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

/// The most bytes of a line that are examined.
const MOST_EXAMINED: usize = 1 << 16;

/// How many characters of a line are shown in messages.
const SHOWN: usize = 24;
