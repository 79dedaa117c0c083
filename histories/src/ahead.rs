//! Parses the next lines of JSON on other threads, while the caller works on those before them.
//!
//! The threads also build the steps of transactions. The caller only checks the rules, and moves them into the history.

use std::collections::VecDeque;
use std::io::{BufRead as _, Read};
use std::sync::Mutex;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::{mem, thread};

use crate::flat_steps::StepParser;
use crate::json::JsonLine;
use crate::reader::Flaw;
use crate::records::decode_json;

/// How many bytes one thread parses at a time. With more, the lines no longer fit into the cache.
const PIECE: usize = 64 << 10;

/// The fields of a line; none if it is blank.
pub(crate) type Parsed = Result<Option<JsonLine>, (Option<u64>, Flaw)>;

/// The lines that were read, but not yet asked for.
#[derive(Debug, Default)]
pub(crate) struct Ahead {
    /// How many pieces are parsed at the same time. With none, nothing is read ahead.
    pub(crate) threads: usize,
    /// The threads that have a piece, in the order of their pieces.
    busy: VecDeque<Worker>,
    idle: Vec<Worker>,
    /// The piece whose lines the caller is taking.
    current: Piece,
    /// Pieces whose memory can be used again. Large allocations slow down the many small ones between them.
    spare: Vec<Piece>,
    /// The bytes behind the pieces: the start of a line, whose end was not read yet.
    pub(crate) rest: Vec<u8>,
}

/// Complete lines, before and after they are parsed.
#[derive(Debug, Default)]
struct Piece {
    text: Vec<u8>,
    lines: VecDeque<Parsed>,
}

impl Ahead {
    /// The next line. None if the caller has to read it, beginning with `rest`: it is long, or it is the last one and has
    /// no line end.
    pub(crate) fn next(&mut self, from: &mut impl Read, parser: Option<&StepParser>) -> Option<Parsed> {
        loop {
            if let Some(line) = self.current.lines.pop_front() {
                return Some(line);
            }
            while self.busy.len() < self.threads
                && let Some(piece) = self.read(from)
            {
                let worker = self.idle.pop().unwrap_or_else(|| Worker::start(parser.cloned()));
                worker.input.send(piece).expect("an idle worker waits for a piece");
                self.busy.push_back(worker);
            }
            let worker = self.busy.pop_front()?;
            let parsed = worker.output.lock().ok().and_then(|output| output.recv().ok());
            let parsed = parsed.expect("parsing a line does not panic");
            self.spare.push(mem::replace(&mut self.current, parsed));
            self.idle.push(worker);
        }
    }

    /// The next complete lines.
    fn read(&mut self, from: &mut impl Read) -> Option<Piece> {
        // After an error, the caller reads on behind the bytes that came before it, and meets it again.
        self.rest.reserve(PIECE);
        let _ = Read::take(&mut *from, PIECE as u64).read_to_end(&mut self.rest);
        let end = self.rest.iter().rposition(|&byte| byte == b'\n')? + 1;

        let mut piece = self.spare.pop().unwrap_or_default();
        mem::swap(&mut piece.text, &mut self.rest);
        self.rest.clear();
        self.rest.extend(piece.text.drain(end..));
        Some(piece)
    }
}

/// A thread that parses one piece after the other. It ends when this is dropped.
#[derive(Debug)]
struct Worker {
    input: Sender<Piece>,
    /// Behind a lock only because readers have always been `Sync`.
    output: Mutex<Receiver<Piece>>,
}

impl Worker {
    fn start(mut parser: Option<StepParser>) -> Worker {
        let (input, pieces) = channel::<Piece>();
        let (parsed, output) = channel();
        thread::spawn(move || {
            for mut piece in pieces {
                piece.parse(parser.as_mut());
                if parsed.send(piece).is_err() {
                    return;
                }
            }
        });
        Worker { input, output: Mutex::new(output) }
    }
}

impl Piece {
    fn parse(&mut self, mut parser: Option<&mut StepParser>) {
        let mut text = self.text.as_slice();
        while !text.is_empty() {
            // `skip_until` looks at many bytes at a time.
            let start = text;
            let line = &start[..text.skip_until(b'\n').expect("bytes in memory can be read")];
            let is_blank = line.trim_ascii().is_empty();
            self.lines.push_back(if is_blank {
                Ok(None)
            } else {
                decode_json(line, parser.as_deref_mut()).map(Some)
            });
        }
    }
}
