//! Parses the next lines of JSON on other threads, while the caller works on those before them.
//!
//! The threads also build the steps of transactions. The caller only checks the rules, and moves them into the history.

use std::collections::VecDeque;
use std::io::{BufRead as _, Read};
use std::thread::{self, JoinHandle};
use std::{panic, vec};

use crate::flat_steps::StepParser;
use crate::json::JsonLine;
use crate::reader::Flaw;
use crate::records::decode_json;

/// How many bytes one thread parses at a time. With more, memory for the lines costs more time.
const PIECE: usize = 128 << 10;

/// Few lines are shorter than this, in bytes.
const SHORT_LINE: usize = 80;

/// The fields of a line; none if it is blank.
pub(crate) type Parsed = Result<Option<JsonLine>, (Option<u64>, Flaw)>;

/// The lines that were read, but not yet asked for.
#[derive(Debug, Default)]
pub(crate) struct Ahead {
    /// How many pieces are parsed at the same time. With none, nothing is read ahead.
    pub(crate) threads: usize,
    pieces: VecDeque<JoinHandle<Vec<Parsed>>>,
    parsed: vec::IntoIter<Parsed>,
    /// The bytes behind the pieces: the start of a line, whose end was not read yet.
    pub(crate) rest: Vec<u8>,
}

impl Ahead {
    /// The next line. None if the caller has to read it, beginning with `rest`: it is long, or it is the last one and has
    /// no line end.
    pub(crate) fn next(&mut self, from: &mut impl Read, parser: Option<&StepParser>) -> Option<Parsed> {
        loop {
            if let Some(line) = self.parsed.next() {
                return Some(line);
            }
            while self.pieces.len() < self.threads
                && let Some(piece) = self.read(from)
            {
                let parser = parser.cloned();
                self.pieces.push_back(thread::spawn(move || parse(&piece, parser)));
            }
            let first = self.pieces.pop_front()?;
            self.parsed = first.join().unwrap_or_else(|panic| panic::resume_unwind(panic)).into_iter();
        }
    }

    /// The next complete lines.
    fn read(&mut self, from: &mut impl Read) -> Option<Vec<u8>> {
        // After an error, the caller reads on behind the bytes that came before it, and meets it again.
        self.rest.reserve(PIECE);
        let _ = Read::take(&mut *from, PIECE as u64).read_to_end(&mut self.rest);
        let end = self.rest.iter().rposition(|&byte| byte == b'\n')? + 1;
        let rest = self.rest.split_off(end);
        Some(std::mem::replace(&mut self.rest, rest))
    }
}

fn parse(mut lines: &[u8], mut parser: Option<StepParser>) -> Vec<Parsed> {
    let mut parsed = Vec::with_capacity(PIECE / SHORT_LINE);
    while !lines.is_empty() {
        // `skip_until` looks at many bytes at a time.
        let start = lines;
        let line = &start[..lines.skip_until(b'\n').expect("bytes in memory can be read")];
        let is_blank = line.trim_ascii().is_empty();
        parsed.push(if is_blank { Ok(None) } else { decode_json(line, parser.as_mut()).map(Some) });
    }
    parsed
}
