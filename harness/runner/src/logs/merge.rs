//! Merges the nodes' output into `nodes.log`, and searches it for lines to report, such as fatal errors.
//!
//! A *chunk* is the output that a node printed to one stream within a few milliseconds. If the chunks exceed
//! the size budget, all are truncated to the largest length that fits. A burst of output therefore loses most
//! of its lines, while quiet nodes and quiet periods keep all of theirs.

use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader, BufWriter, Write};
use std::time::{Duration, Instant};

use nemesis::NodeId;
use report::page::LogKind;
use system_file::OutputPatterns;

use super::format::{MAX_LINE, read_line, without_cut_word, without_escapes, written};
use super::growth::Growth;
use super::reported::LogReport;
use crate::capture::Reader;

/// The budget for the output that is copied to `nodes.log`, in bytes for all nodes together.
const COPIED: u64 = 32 << 20;
/// The minimum budget for the output that is searched, in bytes for all nodes together.
const SEARCHED: u64 = 256 << 20;
/// The number of output bytes to search per second of run time, if that exceeds `SEARCHED`. Unsearched output
/// can make the verdict *unknown*.
const SEARCHED_PER_SECOND: u64 = 1 << 20;
/// The factor by which `nodes.log` may exceed its budget, since timestamps and escapes make lines longer.
/// After that, ordinary output is omitted.
const MAX_EXPANSION: u64 = 2;
/// The number of occurrences of each reported message, such as a fatal error, that are copied to `nodes.log`
/// even if its size budget is used up.
const ALWAYS_COPIED: u64 = 10;

/// A line that the harness adds to `nodes.log`, such as a fault or a node's exit.
pub(crate) struct Mark {
    pub(crate) seconds: f64,
    /// The node that the event concerns, or `None` for the whole cluster.
    pub(crate) node: Option<NodeId>,
    pub(crate) text: String,
}

/// The inputs for writing `nodes.log`.
pub(crate) struct Merge<'a> {
    pub(crate) files: &'a [Growth],
    /// The start of the history, to which all timestamps are relative.
    pub(crate) zero: Instant,
    pub(crate) marks: Vec<Mark>,
    /// The time in seconds at which the harness began to stop the nodes. Later lines aren't reported for
    /// their log level, because some servers log a normal shutdown as fatal.
    pub(crate) stopped: f64,
    pub(crate) patterns: &'a BTreeMap<NodeId, OutputPatterns>,
    /// Redacts the secrets in a line before it is written to `nodes.log` or quoted in the results.
    pub(crate) conceal: &'a dyn Fn(&str) -> String,
}

/// The `length` bytes that arrived at about the same time, ending at the offset `end`.
struct Chunk {
    seconds: f64,
    file: usize,
    end: u64,
    length: u64,
}

/// The output of a node, positioned at the start of a line.
struct Source<'a> {
    growth: &'a Growth,
    reader: BufReader<Reader>,
    position: u64,
}

/// The writer for `nodes.log`, with its size limits and the lines reported so far.
struct Sink<W> {
    /// The file, or `None` after a write has failed. The search must continue without it.
    out: Option<W>,
    /// The number of bytes that can still be written before ordinary output is omitted.
    room: u64,
    copied_per_chunk: u64,
    searched_per_chunk: u64,
    report: LogReport,
}

impl Merge<'_> {
    /// Searches the output and writes `nodes.log`, which gets at most half of the `free` bytes on its disk.
    pub(crate) fn write_to(self, out: impl Write, free: u64) -> LogReport {
        let seconds = Duration::try_from_secs_f64(self.stopped).unwrap_or_default().as_secs();
        let copied = COPIED.min(free / 2 / MAX_EXPANSION);
        self.write_within(out, copied, SEARCHED.max(seconds * SEARCHED_PER_SECOND))
    }

    pub(super) fn write_within(mut self, out: impl Write, copied: u64, searched: u64) -> LogReport {
        let chunks = self.chunks();
        let mut lengths: Vec<u64> = chunks.iter().map(|chunk| chunk.length).collect();
        lengths.sort_unstable();
        let mut sink = Sink {
            out: Some(BufWriter::new(out)),
            room: MAX_EXPANSION * copied,
            copied_per_chunk: fair_share(&lengths, copied),
            searched_per_chunk: fair_share(&lengths, searched),
            report: LogReport::default(),
        };

        let mut sources: Vec<Source<'_>> = self
            .files
            .iter()
            .map(|growth| Source { growth, reader: growth.reader(0), position: 0 })
            .collect();
        let mut marks = self.take_marks().into_iter().peekable();
        for chunk in &chunks {
            while let Some(Mark { seconds, node, text }) = marks.next_if(|mark| mark.seconds <= chunk.seconds)
            {
                sink.write(seconds, node, LogKind::Mark, &text);
            }
            self.copy(chunk, &mut sources[chunk.file], &mut sink);
        }
        for Mark { seconds, node, text } in marks {
            sink.write(seconds, node, LogKind::Mark, &text);
        }
        if let Some(out) = &mut sink.out {
            drop(out.flush());
        }
        sink.report
    }

    /// The chunks of all files, in the order of time.
    fn chunks(&self) -> Vec<Chunk> {
        let mut chunks = Vec::new();
        for (file, growth) in self.files.iter().enumerate() {
            let mut start = 0;
            for &(seen, end) in &growth.samples {
                chunks.push(Chunk { seconds: self.seconds(seen), file, end, length: end - start });
                start = end;
            }
        }
        chunks.sort_by(|one, other| one.seconds.total_cmp(&other.seconds));
        chunks
    }

    /// Takes the marks, adds a "started" mark for each node, and sorts them by time.
    fn take_marks(&mut self) -> Vec<Mark> {
        let mut starts = BTreeMap::new();
        for (node, created) in self.files.iter().filter_map(|file| Some((file.node, file.created?))) {
            let seconds = self.seconds(created);
            starts.entry(node).and_modify(|first: &mut f64| *first = first.min(seconds)).or_insert(seconds);
        }
        let start = |(node, seconds)| Mark { seconds, node: Some(node), text: "started".to_owned() };
        let mut marks: Vec<Mark> = starts.into_iter().map(start).chain(self.marks.drain(..)).collect();
        marks.sort_by(|one, other| one.seconds.total_cmp(&other.seconds));
        marks
    }

    fn seconds(&self, instant: Instant) -> f64 {
        instant.saturating_duration_since(self.zero).as_secs_f64()
            - self.zero.saturating_duration_since(instant).as_secs_f64()
    }

    /// Searches the lines that begin in this chunk for fatal errors or the system file's patterns, and copies
    /// them to `nodes.log` as far as the size budget allows.
    fn copy(&self, chunk: &Chunk, source: &mut Source<'_>, sink: &mut Sink<impl Write>) {
        let node = source.growth.node;
        let start = source.position;
        let patterns = self.patterns.get(&node);
        let is_searched = patterns.is_some() || chunk.seconds < self.stopped;
        let has_room = sink.room > 0;
        let (mut copied, mut left_out) = (0, 0);

        let mut bytes = Vec::new();
        while source.position < chunk.end && source.position - start < sink.searched_per_chunk {
            let Ok(length @ 1..) = read_line(&mut source.reader, &mut bytes) else { break };
            source.position += length;
            let line = String::from_utf8_lossy(&bytes);
            let line = without_escapes(&line);
            let line = line.trim_end();
            let conceal = |text: &str| {
                let text = (self.conceal)(text);
                if bytes.len() > MAX_LINE { without_cut_word(text) } else { text }
            };
            let reported = if is_searched {
                sink.report.search(node, chunk.seconds, line, patterns, &conceal)
            } else {
                0
            };
            let fits = copied < sink.copied_per_chunk && sink.room > 0;
            if !fits && !(1..=ALWAYS_COPIED).contains(&reported) {
                left_out += length;
            } else if !line.is_empty() {
                let kind = if reported > 0 { LogKind::Reported } else { LogKind::Output };
                copied += sink.write(chunk.seconds, Some(node), kind, &conceal(line));
            }
        }

        // If the search budget ended within this chunk or its output is lost, skip ahead to the first line
        // that begins after the chunk.
        if source.position < chunk.end {
            let next = source.skip_to_line(chunk.end);
            let skipped = next.saturating_sub(source.position);
            sink.report.add_unsearched(node, skipped);
            left_out += skipped;
            source.position = next;
        }
        if has_room && sink.room == 0 {
            sink.write(chunk.seconds, None, LogKind::Gap, "the file is full: further output is omitted");
        } else if has_room && left_out > 0 {
            sink.write(chunk.seconds, Some(node), LogKind::Gap, &format!("{left_out} bytes omitted"));
        }
    }
}

impl Source<'_> {
    /// Moves the reader to the first line that begins at `offset` or later, and returns that line's offset.
    fn skip_to_line(&mut self, offset: u64) -> u64 {
        self.reader = self.growth.reader(offset - 1);
        if let Ok(length @ 1..) = self.reader.skip_until(b'\n') {
            return offset - 1 + length as u64;
        }
        self.reader = self.growth.reader(offset);
        offset
    }
}

impl<W: Write> Sink<W> {
    /// Writes a line to `nodes.log`, and returns the number of bytes written.
    fn write(&mut self, seconds: f64, node: Option<NodeId>, kind: LogKind, text: &str) -> u64 {
        let line = written(seconds, node, kind, text);
        self.out.take_if(|out| out.write_all(line.as_bytes()).is_err());
        if kind != LogKind::Mark {
            self.room = self.room.saturating_sub(line.len() as u64);
        }
        line.len() as u64
    }
}

/// Returns the largest cap at which the sorted `lengths` add up to at most `budget`. For example,
/// `[1, 10, 10]` with a budget of 9 gives 4.
fn fair_share(lengths: &[u64], mut budget: u64) -> u64 {
    for (place, length) in lengths.iter().enumerate() {
        let share = budget / (lengths.len() - place) as u64;
        if *length > share {
            return share.max(1);
        }
        budget -= length;
    }
    u64::MAX
}
