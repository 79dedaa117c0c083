//! Ops in Jepsen's logs, and in the `history.txt` of a test.
//!
//! ```text
//! INFO  jepsen.util - 0 :invoke :cas [0 3]
//! 2024-02-26 23:39:01,300{GMT} INFO [jepsen worker 1] jepsen.print: 1 :invoke :write [0 2]
//! 1 :ok :write [0 2]
//! ```
//!
//! The first line is from 2014, the second from a current `jepsen.log`, and the third from a `history.txt`.
//! The columns are process, type, `f` and value, separated by tabs or spaces. Newer files add an error, which
//! may span several lines. There are no usable timestamps, so line order defines event order.
//!
//! **The 2014 logs** come from the first etcd test, which used a single unnamed register. Ambiguities are
//! resolved as follows:
//! - **A `:fail :cas` line that shows the op's arguments, not an error keyword, means that the comparison
//!   failed.** `:fail :cas [0 3]` means that the register did *not* hold 0 at some point during the op, so it
//!   is checked as an `ok` with the result false. Knossos ignores these lines and misses incorrect
//!   rejections. *This is only sound for these logs*, whose client is known to fail a compare-and-set for no
//!   other reason. All other logs default to [`Reading::Knossos`].
//! - A `:fail` with a keyword, such as `:timed-out`, means that the op definitely did not happen. In these
//!   logs only reads fail this way, and reads have no effect.
//! - `:info` means that the outcome is unknown, so the op stays open until the history ends.
//! - A read of `nil` means that the register was absent. [`Reading::Knossos`] ignores such reads.
//! - Lines from other loggers are an error, because these logs are already filtered.
//!
//! **A `jepsen.log`** contains the lines of all loggers, and stack traces. Everything but the ops is skipped.
//!
//! A last line without a newline may be incomplete: `:read 1` may be the start of `:read 12`. It is used, and
//! reported by [`Reader::unended`](crate::Reader::unended).

use serde_json::Value;

use crate::formats::edn::Edn;
use crate::formats::edn::fields::Fields;
use crate::formats::jepsen_edn::Decoder;
use crate::formats::line::{LineFields, NotALine, client};
use crate::formats::reading::{self, Reading};
use crate::json::{RawLine, Type};

/// The first three columns of every line in a 2014 log.
const LOGGER: [&str; 3] = ["INFO", "jepsen.util", "-"];

/// The names of the logger that prints ops, in current and in older versions of Jepsen.
const OP_LOGGERS: [&str; 2] = ["jepsen.print", "jepsen.util"];

/// A parser for Jepsen's logs. It detects the [`Kind`] of log from the first line.
#[derive(Debug, Default)]
pub(crate) struct Log {
    kind: Option<Kind>,
    decoder: Decoder,
    /// True if the previous op had an error message, which may continue on the following lines.
    is_in_error: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Kind {
    /// A log of Jepsen's 2014 etcd test.
    Log2014,
    /// A `jepsen.log`.
    JepsenLog,
    /// A `history.txt`.
    HistoryTxt,
}

impl Kind {
    fn from_line(line: &str) -> Option<Kind> {
        let mut rest = line;
        match next_word(&mut rest) {
            "INFO" | "WARN" | "ERROR" if rest.trim_start().starts_with('[') => Some(Kind::JepsenLog),
            "INFO" if rest.trim_start().starts_with(OP_LOGGERS[0]) => Some(Kind::JepsenLog),
            word if word == LOGGER[0] => Some(Kind::Log2014),
            word if is_date(word) => Some(Kind::JepsenLog),
            _ => columns(line).ok().flatten().map(|_| Kind::HistoryTxt),
        }
    }
}

/// True if `word` looks like `2024-02-26`.
fn is_date(word: &str) -> bool {
    word.len() == 10
        && word.bytes().enumerate().all(|(at, byte)| match at {
            4 | 7 => byte == b'-',
            _ => byte.is_ascii_digit(),
        })
}

/// True if `line` looks like the first line of a Jepsen log or a `history.txt`.
pub(crate) fn matches(line: &[u8]) -> bool {
    Kind::from_line(&String::from_utf8_lossy(line)).is_some()
}

impl Log {
    /// Returns this log's default interpretation of failed compare-and-sets and reads of `nil`.
    pub(crate) fn reading(&self) -> Reading {
        if matches!(self.kind, None | Some(Kind::Log2014)) { Reading::Literal } else { Reading::Knossos }
    }

    /// Parses a line. Returns `None` if it contains no op, in which case it needn't be valid UTF-8.
    pub(crate) fn read(
        &mut self,
        line: &[u8],
        index: u64,
        reading: Option<Reading>,
    ) -> Result<Option<RawLine>, NotALine> {
        if let Ok(text) = str::from_utf8(line) {
            return self.read_text(text, index, reading);
        }
        // An invalid byte must not disguise an op as another kind of line. It may be inside a word, or
        // separate two columns, as the no-break space of Latin-1 does.
        let valid_parts: Vec<&str> = line.utf8_chunks().map(|chunk| chunk.valid()).collect();
        for separator in ["", " "] {
            if !matches!(self.read_text(&valid_parts.join(separator), index, reading), Ok(None)) {
                return Err(NotALine::NotText);
            }
        }
        Ok(None)
    }

    fn read_text(
        &mut self,
        line: &str,
        index: u64,
        reading: Option<Reading>,
    ) -> Result<Option<RawLine>, NotALine> {
        let kind = *self.kind.get_or_insert_with(|| Kind::from_line(line).unwrap_or(Kind::Log2014));
        let reading = reading.unwrap_or(self.reading());
        let columns = match kind {
            Kind::Log2014 => return read_log_2014(line, reading).map(|found| Some(found.at(index))),
            Kind::HistoryTxt => match columns(line)? {
                Some(columns) => {
                    self.is_in_error = columns.iter().any(|(name, _)| name.name() == Some("error"));
                    columns
                }
                None if self.is_in_error && !begins_with_process(line) => return Ok(None),
                None => return Err(NotALine::Columns { found: line.split_whitespace().count() }),
            },
            Kind::JepsenLog => {
                // The op follows the logger's name. Split at the earliest name, because the op's error
                // message may also mention a logger.
                let splits = OP_LOGGERS.iter().filter_map(|logger| line.split_once(logger));
                let Some((_, op)) = splits.min_by_key(|(before, _)| before.len()) else { return Ok(None) };
                let op = op.trim_start_matches([' ', '-', ':']);
                // Trimming the logger's colon also removed the colon of `:nemesis`.
                let op = if op.starts_with("nemesis") { format!(":{op}") } else { op.to_owned() };
                match columns(&op)? {
                    Some(columns) => columns,
                    None => return misspelt_type(&op).map_or(Ok(None), Err),
                }
            }
        };
        self.decoder.read_op(&mut Fields(columns), reading).map(|found| Some(found.at(index)))
    }
}

/// True if the line starts with a process number, like an op. Such a line must not be skipped as part of a
/// multi-line error message, because it may be a malformed completion.
fn begins_with_process(line: &str) -> bool {
    let first_column = line.split_once('\t').map(|(first, _)| first.trim());
    first_column.is_some_and(|first| first.parse::<u64>().is_ok()) || misspelt_type(line).is_some()
}

/// Returns an error if the line starts with a process and an unknown type keyword. Skipping such a line could
/// lose a completion.
fn misspelt_type(mut line: &str) -> Option<NotALine> {
    next_word(&mut line).parse::<u64>().ok()?;
    let kind = next_word(&mut line).strip_prefix(':')?;
    Type::from_edn(&Edn::Keyword(kind.to_owned())).err()
}

/// Converts a line's columns to map entries. Returns `None` if the line does not start like an op.
fn columns(line: &str) -> Result<Option<Vec<(Edn, Edn)>>, NotALine> {
    let mut rest = line;
    let (process, kind) = (next_word(&mut rest), next_word(&mut rest));
    let known = process.parse::<u64>().is_ok() || process == ":nemesis";
    if !known || kind.strip_prefix(':').and_then(Type::named).is_none() {
        return Ok(None);
    }
    let rest = rest.trim();
    let mut data = Vec::new();
    let mut error = None;
    // Split the rest of the line into `f`, value and error. Use only the first two tabs, because the error is
    // free text and may contain more.
    let mut parts = rest.splitn(3, '\t');
    if let (Some(f), Some(value)) = (parts.next(), parts.next()) {
        data.extend(Edn::read_all(f).map_err(|error| error.why)?);
        match Edn::read_all(value) {
            Ok(value) => data.extend(value),
            // Keep an unparsable nemesis value as a string. It may be any Clojure object, and no checker
            // reads it.
            Err(_) if process == ":nemesis" => data.push(Edn::Text(value.to_owned())),
            Err(error) => return Err(error.why.into()),
        }
        error = parts.next().map(|why| Edn::Text(why.trim().to_owned()));
    } else {
        data.extend(Edn::read_all(rest).map_err(|error| error.why)?);
    }
    if !(1..=3).contains(&data.len()) {
        return Err(NotALine::Columns { found: 2 + data.len() });
    }
    let mut data = data.into_iter();
    let start = Edn::read_all(&format!("{process} {kind}")).map_err(|error| error.why)?;
    let all = ["process", "type"].into_iter().zip(start).chain(["f", "value"].into_iter().zip(data.by_ref()));
    let mut fields: Vec<(&str, Edn)> = all.collect();
    fields.extend(data.next().or(error).map(|error| ("error", error)));
    Ok(Some(fields.into_iter().map(|(name, datum)| (Edn::Keyword(name.to_owned()), datum)).collect()))
}

fn read_log_2014(line: &str, reading: Reading) -> Result<LineFields, NotALine> {
    let mut rest = line;
    for expected in LOGGER {
        if next_word(&mut rest) != expected {
            return Err(NotALine::Logger { expected: LOGGER.join(" ") });
        }
    }
    let process = client(&column(&mut rest, "process")?)?;
    let kind = Type::from_edn(&column(&mut rest, "type")?)?;
    let f = column(&mut rest, "f")?;
    let f = f.keyword().ok_or_else(|| NotALine::wrong("f", "a keyword", &f))?.to_owned();
    let Some(process) = process else {
        return Ok(LineFields::of_nemesis(kind, f, Value::from(rest.trim())));
    };
    let value = match Edn::read_all(rest).map_err(|error| error.why)?.as_slice() {
        [value] => value.clone(),
        values => return Err(NotALine::Columns { found: 3 + values.len() }),
    };
    let found = LineFields::of_client(process, kind, f);
    Ok(match (kind, value) {
        (Type::Fail | Type::Info, Edn::Keyword(why)) => LineFields { error: Some(why), ..found },
        (Type::Fail, value @ Edn::Vector(_)) if found.f == "cas" => {
            reading::mismatched_cas(LineFields { value: value.into_json(), ..found }, reading)
        }
        (Type::Ok, Edn::Nil) if found.f == "read" => reading::read_nil(found, reading),
        (Type::Fail, value) if found.f == "cas" => {
            return Err(NotALine::wrong("value", "the arguments of the cas, or a keyword", &value));
        }
        (Type::Ok, value) if found.f == "cas" => {
            LineFields { value: value.into_json(), result: Some(Value::Bool(true)), ..found }
        }
        (_, value) => LineFields { value: value.into_json(), ..found },
    })
}

fn next_word<'a>(rest: &mut &'a str) -> &'a str {
    let trimmed = rest.trim_start();
    let end = trimmed.find(char::is_whitespace).unwrap_or(trimmed.len());
    let (word, after) = trimmed.split_at(end);
    *rest = after;
    word
}

fn column(rest: &mut &str, field: &'static str) -> Result<Edn, NotALine> {
    let word = next_word(rest);
    match <[Edn; 1]>::try_from(Edn::read_all(word).map_err(|error| error.why)?) {
        Ok([datum]) => Ok(datum),
        Err(_) => Err(NotALine::Missing { field }),
    }
}
