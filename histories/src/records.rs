//! Extracts the fields of each line from a file in any format.
//!
//! Some formats have one record per line. Others are a sequence of maps, optionally wrapped in an array, in
//! which a map may span several lines or share a line with other maps.

use std::io::BufRead;

use serde::de::IgnoredAny;

use crate::ahead::Ahead;
use crate::attempt::Torn;
use crate::flat_edn;
use crate::flat_json::LineParser;
use crate::flat_steps::StepParser;
use crate::formats::detect::Format;
use crate::formats::edn::Edn;
use crate::formats::edn::stream::{DatumStream, Place, StreamError, edn_text, parse_edn};
use crate::formats::jepsen_edn::Decoder;
use crate::formats::jepsen_log::Log;
use crate::formats::line::NotALine;
use crate::formats::porcupine_kv;
use crate::formats::reading::Reading;
use crate::input::{self, Input};
use crate::json::{self, Actor, JsonLine, RawLine};
use crate::lines::{MAX_LINE_BYTES, read_line};
use crate::reader::Flaw;

/// Yields the fields of each line of a history.
#[derive(Debug)]
pub(crate) struct Records<R> {
    from: Source<R>,
    format: Format,
    /// The interpretation of ambiguous lines, if it overrides the format's default.
    pub(crate) reading: Option<Reading>,
    /// The fast-path step parser, if the ops are transactions.
    pub(crate) parser: Option<StepParser>,
    /// The number of the last line read, from 1.
    pub(crate) line: u64,
    /// The column to report if an error applies to part of the line.
    pub(crate) column: Option<u64>,
    pub(crate) torn: Option<Torn>,
    /// True if the last line has no newline, in a format where that could hide truncation.
    pub(crate) unended: bool,
}

#[derive(Debug)]
enum Source<R> {
    Lines {
        from: Input<R>,
        bytes: Vec<u8>,
        ahead: Ahead,
        log: Log,
    },
    Edn {
        from: DatumStream<Input<R>>,
        decoder: Decoder,
    },
    /// An array of objects, or objects that span several lines.
    Json(DatumStream<Input<R>>),
    Ended,
}

impl<R: BufRead> Records<R> {
    pub(crate) fn with_format(format: Format, from: R) -> Records<R> {
        let from = input::normalized(from);
        let from = match format {
            Format::JepsenEdn => Source::Edn { from: DatumStream::new(from), decoder: Decoder::default() },
            _ => Source::Lines { from, bytes: Vec::new(), ahead: Ahead::default(), log: Log::default() },
        };
        Records {
            from,
            format,
            reading: None,
            parser: None,
            line: 0,
            column: None,
            torn: None,
            unended: false,
        }
    }

    /// Overrides the interpretation of failed compare-and-sets and reads of `nil`.
    pub(crate) fn by(self, reading: Reading) -> Records<R> {
        Records { reading: Some(reading), ..self }
    }

    /// Enables read-ahead on `threads` worker threads. Only JSON lines support it.
    pub(crate) fn read_ahead(&mut self, threads: usize) {
        if let Source::Lines { ahead, .. } = &mut self.from
            && self.format == Format::JsonLines
        {
            ahead.threads = threads;
        }
    }

    /// Returns the interpretation of failed compare-and-sets and reads of `nil`: the override, or else the
    /// format's default.
    pub(crate) fn reading(&self) -> Reading {
        let usual = match &self.from {
            Source::Lines { log, .. } if self.format == Format::JepsenLog => log.reading(),
            _ => self.format.reading(),
        };
        self.reading.unwrap_or(usual)
    }

    /// True if integer timestamps must never decrease. Jepsen's can, because its threads write concurrently.
    pub(crate) fn has_exact_times(&self) -> bool {
        self.format == Format::JsonLines
    }

    /// True if a failed compare-and-set may be interpreted as a value mismatch.
    pub(crate) fn infers_cas_mismatches(&self) -> bool {
        matches!(self.format, Format::JepsenEdn | Format::JepsenLog) && self.reading() == Reading::Literal
    }

    /// True if the line just read is an EDN map without a `:process`.
    pub(crate) fn lacks_process(&self) -> bool {
        matches!(&self.from, Source::Edn { decoder, .. } if decoder.lacks_process)
    }

    /// Whether indexes may have gaps, because lines were filtered out.
    pub(crate) fn may_skip_indexes(&self) -> bool {
        self.format == Format::JepsenEdn
    }

    /// Reads the fields of the next line, using `next` as the index if the line has none.
    pub(crate) fn next(&mut self, next: u64) -> Result<Option<Box<RawLine>>, Flaw> {
        self.column = None;
        let mut found = match &self.from {
            Source::Lines { .. } => self.next_line(next),
            Source::Edn { .. } => self.next_map(next),
            Source::Json(_) => self.next_object(next),
            Source::Ended => Ok(None),
        };
        if let Ok(Some(raw)) = &mut found {
            for value in std::iter::once(&mut raw.value).chain(&mut raw.result) {
                if value.is_null() || value.is_u64() {
                    continue;
                }
                if let Some(number) = json::inexact_number(value).filter(|_| raw.process != Actor::Nemesis) {
                    let why = format!("the number {number} does not fit in 64 bits: put it in quotes");
                    return Err(Flaw::Malformed(why));
                }
                json::make_numbers_whole(value);
            }
        }
        found
    }

    /// Takes back a line from [`Records::next`], so that a later line can reuse its allocation.
    pub(crate) fn recycle(&mut self, line: Box<RawLine>) {
        if let Source::Lines { ahead, .. } = &mut self.from
            && self.format == Format::JsonLines
        {
            ahead.parser().recycle(line);
        }
    }

    /// Reads the next record, skipping blank and unrelated lines.
    fn next_line(&mut self, next: u64) -> Result<Option<Box<RawLine>>, Flaw> {
        let first = self.line == 0;
        loop {
            let Source::Lines { from, bytes, ahead, .. } = &mut self.from else { return Ok(None) };
            self.line += 1;
            // Don't read ahead until the first line has shown that there is one object per line.
            if !first && let Some(line) = ahead.next(from, self.parser.as_ref()) {
                match line {
                    Ok(None) => continue,
                    Ok(Some(line)) => return Ok(Some(line.with_index(next))),
                    Err(error) => {
                        let (column, flaw) = *error;
                        self.column = column;
                        return Err(flaw);
                    }
                }
            }
            bytes.clear();
            bytes.append(&mut ahead.rest);
            if read_line(from, bytes, MAX_LINE_BYTES).map_err(Flaw::Io)? == 0 && bytes.is_empty() {
                return Ok(None);
            }
            if bytes.trim_ascii().is_empty() {
                continue;
            }
            if first && self.format == Format::JsonLines && spans_lines(bytes) {
                self.continue_as_objects();
                return self.next_object(next);
            }
            match self.decode_line(next) {
                Ok(None) => {}
                raw => return raw,
            }
        }
    }

    /// Decodes the line that was just read. Returns `None` for a log line without an op, or for a truncated
    /// last line.
    fn decode_line(&mut self, next: u64) -> Result<Option<Box<RawLine>>, Flaw> {
        let (format, reading) = (self.format, self.reading);
        let Source::Lines { bytes, log, ahead, .. } = &mut self.from else { return Ok(None) };
        let ended = bytes.last() == Some(&b'\n');
        let foreign = |why| (None, Flaw::Foreign { format, why });
        let decoded = match format {
            _ if bytes.len() > MAX_LINE_BYTES => return Err(foreign(NotALine::TooLong).1),
            Format::JsonLines => decode_json(bytes, ahead.parser(), self.parser.as_mut())
                .map(|line| Some(line.with_index(next))),
            Format::PorcupineKv => edn_text(bytes)
                .map_err(|_| NotALine::NotText)
                .and_then(|line| porcupine_kv::read(&line))
                .map(|found| Some(Box::new(found.at(next))))
                .map_err(foreign),
            // `JepsenEdn` never gets here, because `next_map` reads it as a stream of maps.
            Format::JepsenLog | Format::JepsenEdn => {
                log.read(bytes, next, reading).map(|raw| raw.map(Box::new)).map_err(foreign)
            }
        };
        match decoded {
            Ok(raw) => {
                self.unended = !ended && raw.is_some() && format == Format::JepsenLog;
                Ok(raw)
            }
            Err(_) if !ended && !is_complete(format, bytes) => {
                self.torn = Some(Torn { line: self.line, bytes: bytes.len() });
                Ok(None)
            }
            Err((column, flaw)) => {
                self.column = column;
                Err(flaw)
            }
        }
    }

    /// Switches from line-based parsing to streaming JSON objects, starting with the current line.
    fn continue_as_objects(&mut self) {
        if let Source::Lines { from, bytes, .. } = std::mem::replace(&mut self.from, Source::Ended) {
            self.from = Source::Json(DatumStream::after(bytes, self.line, from));
        }
    }

    fn next_object(&mut self, next: u64) -> Result<Option<Box<RawLine>>, Flaw> {
        let Source::Json(from) = &mut self.from else { return Ok(None) };
        let found = from.next_with(parse_json);
        let torn = from.torn();
        let line = self.locate(found, torn)?;
        Ok(line.map(|line| line.with_index(next)))
    }

    fn next_map(&mut self, next: u64) -> Result<Option<Box<RawLine>>, Flaw> {
        let reading = self.reading();
        let Source::Edn { from, decoder } = &mut self.from else { return Ok(None) };
        let found = from.next_with(|text| {
            let quick = self.parser.as_mut().and_then(|parser| flat_edn::read(text, parser));
            match quick.and_then(|map| decoder.read_txn(map, next)) {
                Some(raw) => Ok(Some(Ok(Box::new(raw)))),
                None => Ok(parse_edn(text)?.map(|datum| decoder.read(datum, next, reading).map(Box::new))),
            }
        });
        let torn = from.torn();
        self.locate(found, torn)?.transpose().map_err(|why| Flaw::Foreign { format: self.format, why })
    }

    /// Records the line and column of a stream result for error messages, then returns the datum or converts
    /// the error.
    fn locate<T>(
        &mut self,
        found: Result<Option<(Place, T)>, (Place, StreamError)>,
        torn: Option<Torn>,
    ) -> Result<Option<T>, Flaw> {
        match found {
            Ok(None) => {
                self.torn = torn;
                Ok(None)
            }
            Ok(Some((place, datum))) => {
                self.line = place.line;
                // Omit the column if the datum is at the start of its line. Column 2 still counts as the
                // start, as in `[{…}`.
                self.column = Some(place.column).filter(|&column| column > 2);
                Ok(Some(datum))
            }
            Err((place, stopped)) => {
                self.line = place.line;
                self.column = Some(place.column);
                Err(match stopped {
                    StreamError::Io(error) => Flaw::Io(error),
                    StreamError::NotJson(why) => Flaw::Malformed(why),
                    StreamError::Invalid(why @ NotALine::NotText) if self.format == Format::JsonLines => {
                        Flaw::Malformed(why.to_string())
                    }
                    StreamError::Invalid(why) => Flaw::Foreign { format: self.format, why },
                })
            }
        }
    }
}

/// True if this first line opens an array or a multi-line object.
fn spans_lines(line: &[u8]) -> bool {
    let line = line.trim_ascii();
    line.starts_with(b"[") || line == b"{"
}

/// True if an unterminated last line is syntactically complete, so truncation cannot explain its error.
fn is_complete(format: Format, line: &[u8]) -> bool {
    let text = String::from_utf8_lossy(line);
    let is_closed = text.trim_end().ends_with('}');
    match format {
        Format::JsonLines => is_closed && serde_json::from_str::<IgnoredAny>(&text).is_ok(),
        Format::PorcupineKv => is_closed && Edn::read_all(&text).is_ok(),
        Format::JepsenLog | Format::JepsenEdn => false,
    }
}

/// Parses a JSON line. An error includes the column.
pub(crate) fn decode_json(
    line: &[u8],
    parser: &mut LineParser,
    steps: Option<&mut StepParser>,
) -> Result<JsonLine, (Option<u64>, Flaw)> {
    // Strip the newline so that serde reports a column on this line. Also strip a trailing comma, which is
    // left when lines are copied out of an array.
    let line = line.trim_ascii_end();
    let line = line.strip_suffix(b",").unwrap_or(line);
    if let Some(line) = parser.read(line, steps) {
        return Ok(line);
    }
    serde_json::from_slice(line).map_err(|error| {
        let (column, why) = match str::from_utf8(line) {
            Ok(_) => (error.column().max(1), without_position(&error)),
            Err(error) => (error.valid_up_to() + 1, NotALine::NotText.to_string()),
        };
        (Some(column as u64), Flaw::Malformed(why))
    })
}

fn parse_json(text: &str) -> Result<Option<JsonLine>, (usize, StreamError)> {
    serde_json::from_str(text).map(Some).map_err(|error| {
        let before: usize = text.split_inclusive('\n').take(error.line() - 1).map(str::len).sum();
        let at = (before + error.column().saturating_sub(1)).min(text.len());
        (at, StreamError::NotJson(without_position(&error)))
    })
}

fn without_position(error: &serde_json::Error) -> String {
    let place = format!(" at line {} column {}", error.line(), error.column());
    let why = error.to_string();
    why.strip_suffix(&place).unwrap_or(&why).to_owned()
}
