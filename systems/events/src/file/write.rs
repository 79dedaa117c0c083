//! Encodes an event file incrementally, in chunks.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::{BufMut as _, Bytes};

use super::filter::Filter;
use super::{BLOCK, END, HEADER, LEVEL, MAGIC};
use crate::codec::{put_numbers, put_short};
use crate::tail::Tail;

/// The approximate size of each chunk of output, in bytes.
const PIECE: usize = 64 << 10;

/// An iterator that encodes a sealed [`Tail`] of in-memory events as an event file, one chunk at a time.
pub(crate) struct Writing {
    tail: Arc<Tail>,
    /// The SHA-256 of the previous file.
    before: [u8; 32],
    /// The number of events encoded so far.
    done: usize,
    offset: u64,
    marks: Vec<Mark>,
    streams: BTreeMap<Bytes, Run>,
    stamp: u64,
    /// The sections after the records that are still to be returned. `None` until all records are encoded.
    index: Option<Bytes>,
}

struct Mark {
    offset: u64,
    position: u64,
    stamp: u64,
}

/// One stream's entry in the file's stream table: its first revision, and the delta-encoded positions of its
/// events.
struct Run {
    revision: u64,
    last: u64,
    count: u32,
    positions: Vec<u8>,
}

fn put_varint(mut number: u64, out: &mut Vec<u8>) {
    while number >= 0x80 {
        out.put_u8(u8::try_from(number & 0x7f).unwrap_or(0) | 0x80);
        number >>= 7;
    }
    out.put_u8(u8::try_from(number).unwrap_or(0));
}

impl Writing {
    pub(crate) fn new(tail: Arc<Tail>, before: [u8; 32]) -> Writing {
        let (marks, streams) = (Vec::new(), BTreeMap::new());
        Writing { tail, before, done: 0, offset: 0, marks, streams, stamp: 0, index: None }
    }

    fn header(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(HEADER);
        out.put_slice(&MAGIC);
        out.put_u16_le(LEVEL);
        out.put_u64_le(self.tail.number);
        out.put_u64_le(self.tail.first);
        out.put_slice(&self.before);
        out
    }

    /// Encodes the next events of one stream, until `out` is full. Returns false if no event is left.
    fn add_records(&mut self, out: &mut Vec<u8>) -> bool {
        let Some(next) = self.tail.events.get(self.done) else { return false };
        let stream = next.stream();
        // Copy the name, because comparing slices of records that are spread over the whole tail is slow.
        let run = self.streams.entry(Bytes::copy_from_slice(stream)).or_insert_with(|| Run {
            revision: next.revision(),
            last: self.tail.first,
            count: 0,
            positions: Vec::new(),
        });
        while out.len() < PIECE
            && let Some(kept) = self.tail.events.get(self.done)
            && kept.stream() == stream
        {
            let position = kept.position();
            let offset = self.offset + out.len() as u64;
            self.stamp = kept.stamp().0;
            if self.marks.last().is_none_or(|mark| offset - mark.offset >= BLOCK) {
                self.marks.push(Mark { offset, position, stamp: self.stamp });
            }
            put_varint(position - run.last, &mut run.positions);
            run.last = position;
            run.count += 1;
            out.put_slice(&kept.record);
            self.done += 1;
        }
        true
    }

    /// Encodes the sections after the records: the stream table, Bloom filter, sparse index and footer.
    fn index(&self) -> Bytes {
        let begin = self.offset;
        let (mut out, mut marks) = (Vec::new(), Vec::<(u64, &Bytes)>::new());
        let at = |out: &Vec<u8>| begin + out.len() as u64;
        for (name, run) in &self.streams {
            if marks.last().is_none_or(|(offset, _)| at(&out) - offset >= BLOCK) {
                marks.push((at(&out), name));
            }
            put_short(name, &mut out);
            out.put_u64_le(run.revision);
            out.put_u32_le(run.count);
            out.put_u32_le(u32::try_from(run.positions.len()).expect("a file has few events"));
            out.put_slice(&run.positions);
        }
        let filter_at = at(&out);
        Filter::new(self.streams.keys()).words().iter().for_each(|word| out.put_u64_le(*word));
        let marks_at = at(&out);
        let count = |number: usize| u32::try_from(number).expect("a file has few marks");
        out.put_u32_le(count(self.marks.len()));
        for Mark { offset, position, stamp } in &self.marks {
            put_numbers([*offset, *position, *stamp], &mut out);
        }
        out.put_u32_le(count(marks.len()));
        for (offset, name) in marks {
            out.put_u64_le(offset);
            put_short(name, &mut out);
        }
        let (events, last) = (self.done as u64, self.tail.last());
        let streams = self.streams.len() as u64;
        put_numbers([begin, filter_at, marks_at, events, last, self.stamp, streams], &mut out);
        out.put_slice(&END);
        out.into()
    }
}

impl Iterator for Writing {
    type Item = Bytes;

    fn next(&mut self) -> Option<Bytes> {
        if self.index.is_none() {
            let mut out = if self.offset == 0 { self.header() } else { Vec::new() };
            // Leave room for the last record, which usually crosses the limit.
            out.reserve(PIECE + PIECE / 8);
            while out.len() < PIECE && self.add_records(&mut out) {}
            if !out.is_empty() {
                self.offset += out.len() as u64;
                return Some(out.into());
            }
            self.index = Some(self.index());
        }
        let rest = self.index.as_mut()?;
        let piece = rest.split_to(rest.len().min(PIECE));
        (!piece.is_empty()).then_some(piece)
    }
}
