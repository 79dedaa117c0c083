//! Read-ahead: worker threads parse upcoming JSON lines while the caller processes earlier lines.
//!
//! The workers also build the micro-ops of transactions, so the caller only has to validate each line and add
//! it to the history.
//!
//! Short, flat lines take less time to parse than to hand over between cores. While a file has such lines,
//! the caller parses the chunks itself.

use std::collections::VecDeque;
use std::io::Read;
use std::sync::Mutex;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::{mem, thread};

use crate::flat_json::LineParser;
use crate::flat_steps::StepParser;
use crate::json::JsonLine;
use crate::reader::Flaw;
use crate::records::decode_json;

/// The chunk size in bytes. The lines of a larger chunk would not fit in the CPU cache.
const CHUNK_BYTES: usize = 64 << 10;

/// The mean line length in bytes below which a chunk of flat lines isn't worth a worker thread.
const SHORT_LINE_BYTES: usize = 256;

/// The result of parsing a line. `Ok(None)` means that the line is blank. An error includes its column, if
/// known.
pub(crate) type Parsed = Result<Option<JsonLine>, Box<(Option<u64>, Flaw)>>;

/// A buffer of lines that have been read but not yet consumed.
#[derive(Debug, Default)]
pub(crate) struct Ahead {
    /// The number of chunks to parse in parallel. Zero disables read-ahead.
    pub(crate) threads: usize,
    /// Workers that hold a chunk, in input order.
    busy: VecDeque<Worker>,
    idle: Vec<Worker>,
    /// The chunk that the caller is consuming.
    current: Chunk,
    /// Consumed chunks whose buffers can be reused. Allocating a large buffer for each chunk would slow down
    /// the parser's many small allocations.
    spare: Vec<Chunk>,
    /// The incomplete line that follows the last chunk.
    pub(crate) rest: Vec<u8>,
}

/// A chunk of complete lines, in raw and parsed form.
#[derive(Debug, Default)]
struct Chunk {
    text: Vec<u8>,
    lines: VecDeque<Parsed>,
    /// Each chunk has its own parser, so that threads don't contend for the reference count of a cached key.
    parser: LineParser,
    /// True if the lines were quick to parse, so the following lines probably are too.
    was_cheap: bool,
}

impl Ahead {
    /// Returns the next line, or `None` if the caller must read it directly, starting with `rest`. That
    /// happens for a very long line, and for a last line without a newline.
    pub(crate) fn next(&mut self, from: &mut impl Read, parser: Option<&StepParser>) -> Option<Parsed> {
        loop {
            if let Some(line) = self.current.lines.pop_front() {
                return Some(line);
            }
            if !self.current.was_cheap {
                self.feed_workers(from, parser);
            }
            let parsed = if let Some(worker) = self.busy.pop_front() {
                let parsed = worker.output.lock().ok().and_then(|output| output.recv().ok());
                self.idle.push(worker);
                parsed.expect("parsing a line does not panic")
            } else if self.current.was_cheap {
                let mut chunk = self.read(from)?;
                chunk.parse(None);
                chunk
            } else {
                return None;
            };
            self.spare.push(mem::replace(&mut self.current, parsed));
        }
    }

    /// Gives each idle worker a chunk, and starts workers as needed.
    fn feed_workers(&mut self, from: &mut impl Read, parser: Option<&StepParser>) {
        while self.busy.len() < self.threads
            && let Some(chunk) = self.read(from)
        {
            let worker = self.idle.pop().unwrap_or_else(|| Worker::start(parser.cloned()));
            worker.input.send(chunk).expect("an idle worker waits for a chunk");
            self.busy.push_back(worker);
        }
    }

    /// The parser of the current chunk. The caller also uses it for the lines that it reads directly.
    pub(crate) fn parser(&mut self) -> &mut LineParser {
        &mut self.current.parser
    }

    /// Reads the next chunk of complete lines.
    fn read(&mut self, from: &mut impl Read) -> Option<Chunk> {
        // Ignore read errors here. The caller resumes reading at the same position and hits the error again.
        self.rest.reserve(CHUNK_BYTES);
        let _ = Read::take(&mut *from, CHUNK_BYTES as u64).read_to_end(&mut self.rest);
        let end = self.rest.iter().rposition(|&byte| byte == b'\n')? + 1;

        let mut chunk = self.spare.pop().unwrap_or_default();
        mem::swap(&mut chunk.text, &mut self.rest);
        self.rest.clear();
        self.rest.extend(chunk.text.drain(end..));
        Some(chunk)
    }
}

/// A handle to a thread that parses chunks. The thread exits when the handle is dropped.
#[derive(Debug)]
struct Worker {
    input: Sender<Chunk>,
    /// Receives the parsed chunks. The mutex is only there to keep the public `Reader` type `Sync`.
    output: Mutex<Receiver<Chunk>>,
}

impl Worker {
    fn start(mut parser: Option<StepParser>) -> Worker {
        let (input, chunks) = channel::<Chunk>();
        let (parsed, output) = channel();
        thread::spawn(move || {
            for mut chunk in chunks {
                chunk.parse(parser.as_mut());
                if parsed.send(chunk).is_err() {
                    return;
                }
            }
        });
        Worker { input, output: Mutex::new(output) }
    }
}

impl Chunk {
    fn parse(&mut self, mut parser: Option<&mut StepParser>) {
        self.parser.hits = 0;
        let mut start = 0;
        for end in memchr::memchr_iter(b'\n', &self.text) {
            let line = &self.text[start..end];
            start = end + 1;
            let is_blank = line.trim_ascii().is_empty();
            self.lines.push_back(if is_blank {
                Ok(None)
            } else {
                decode_json(line, &mut self.parser, parser.as_deref_mut()).map(Some).map_err(Box::new)
            });
        }
        let is_short = self.text.len() < SHORT_LINE_BYTES * self.lines.len();
        let is_mostly_flat = self.parser.hits > self.lines.len() / 8 * 7;
        self.was_cheap = is_short && is_mostly_flat && parser.is_none();
    }
}

#[cfg(test)]
mod tests {
    use std::fmt::Write as _;

    use super::*;

    #[test]
    fn lines_stay_in_order_as_the_workers_stop_and_start() {
        const SECTION: u64 = 8000;
        let mut text = String::new();
        for index in 0..4 * SECTION {
            let value = if (index / SECTION).is_multiple_of(2) { "1" } else { "{}" };
            writeln!(text, r#"{{"index":{index},"process":0,"type":"ok","f":"read","value":{value}}}"#)
                .unwrap();
        }
        let mut input = text.as_bytes();
        let mut ahead = Ahead { threads: 2, ..Ahead::default() };
        let mut uses_workers = Vec::new();
        for index in 0..4 * SECTION {
            let line = ahead.next(&mut input, None).unwrap().unwrap().unwrap();
            assert_eq!(line.index, Some(index));
            ahead.parser().recycle(line.rest);
            if index % SECTION == SECTION / 2 {
                uses_workers.push(!ahead.busy.is_empty());
            }
        }
        assert!(ahead.next(&mut input, None).is_none());
        assert_eq!(uses_workers, [false, true, false, true]);
    }
}
