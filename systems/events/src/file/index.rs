//! Looks up events in an event file.

use std::ops::Range;

use bytes::{Buf as _, Bytes};

use super::filter::Filter;
use super::{Damaged, END, FOOTER, Files};
use crate::codec::{Malformed, get_short, take};
use crate::event::Event;

/// The in-memory sparse index of an event file. It has one entry per block.
#[derive(Debug)]
pub(super) struct Index {
    number: u64,
    /// The offset and first event position of each block of event records. The last block ends at
    /// `streams_at`, where the stream table starts.
    records: Vec<(u64, u64)>,
    streams_at: u64,
    /// The offset and first stream name of each block of the stream table. The last block ends at
    /// `filter_at`, where the Bloom filter starts.
    streams: Vec<(u64, Bytes)>,
    filter_at: u64,
}

/// The offsets of the sections that follow the records in an event file.
struct Parts {
    streams: u64,
    filter: u64,
    marks: u64,
    footer: u64,
}

impl Parts {
    fn read(files: &impl Files, number: u64, length: u64) -> Result<Parts, Damaged> {
        let damaged = |why: &str| Damaged::new(number, why);
        let footer_at = length.checked_sub(FOOTER as u64).ok_or_else(|| damaged("it is too short"))?;
        let mut bytes = files.read(number, footer_at, FOOTER)?;
        if !bytes.ends_with(&END) {
            return Err(damaged("its end is not that of an event file"));
        }
        let (streams, filter, marks) = (bytes.get_u64_le(), bytes.get_u64_le(), bytes.get_u64_le());
        if !(streams <= filter && filter <= marks && marks <= footer_at) {
            return Err(damaged("its parts overlap"));
        }
        Ok(Parts { streams, filter, marks, footer: footer_at })
    }
}

/// Reads the Bloom filter of event file `number`, which is `length` bytes long.
pub(super) fn filter(files: &impl Files, number: u64, length: u64) -> Result<Filter, Damaged> {
    let Parts { filter, marks, .. } = Parts::read(files, number, length)?;
    Ok(Filter::read(files.read(number, filter, size(filter, marks))?))
}

fn size(from: u64, to: u64) -> usize {
    usize::try_from(to.saturating_sub(from)).unwrap_or(usize::MAX)
}

impl Index {
    pub(super) fn read(files: &impl Files, number: u64, length: u64) -> Result<Index, Damaged> {
        let parts = Parts::read(files, number, length)?;
        let mut rest = files.read(number, parts.marks, size(parts.marks, parts.footer))?;
        let marks = |rest: &mut Bytes| -> Result<_, Malformed> {
            let mut records = Vec::new();
            for _ in 0..rest.try_get_u32_le()? {
                let (offset, position, _stamp) =
                    (rest.try_get_u64_le()?, rest.try_get_u64_le()?, rest.try_get_u64_le()?);
                records.push((offset, position));
            }
            let mut streams = Vec::new();
            for _ in 0..rest.try_get_u32_le()? {
                let (offset, name) = (rest.try_get_u64_le()?, get_short(rest)?);
                // Copy the name, because a slice would keep the whole read buffer alive.
                streams.push((offset, Bytes::copy_from_slice(&name)));
            }
            Ok((records, streams))
        };
        let (records, streams) =
            marks(&mut rest).map_err(|why| Damaged::new(number, format!("a mark {why}")))?;
        Ok(Index { number, records, streams_at: parts.streams, streams, filter_at: parts.filter })
    }

    fn damaged(&self, why: impl Into<String>) -> Damaged {
        Damaged::new(self.number, why)
    }

    /// The approximate size in memory, in bytes.
    pub(super) fn size(&self) -> usize {
        16 * self.records.len() + self.streams.iter().map(|(_, name)| 64 + name.len()).sum::<usize>()
    }

    /// Reads the events for a prefix of the positions in `at`, which must be ascending or descending. Reads
    /// at least one event. If `at` is ascending, continues through consecutive blocks up to about `enough`
    /// bytes.
    pub(super) fn events(
        &self,
        files: &impl Files,
        at: &[u64],
        enough: usize,
    ) -> Result<Vec<Event>, Damaged> {
        let next = at.first().copied().unwrap_or_default();
        let behind = self.records.partition_point(|(_, position)| *position <= next);
        let Some(first) = behind.checked_sub(1) else {
            return Err(self.damaged(format!("position {next} is missing")));
        };
        let behind = self.together(first, at, enough);
        match self.read_events(files, first..behind, at) {
            // Retry with only the first block, so that its events stay readable if a later block is damaged.
            Err(_) if behind > first + 1 => self.read_events(files, first..first + 1, at),
            found => found,
        }
    }

    /// Returns the exclusive end of the run of blocks, starting at `first`, that each contain a position in
    /// `at`. The run is limited to about `enough` bytes.
    fn together(&self, first: usize, at: &[u64], enough: usize) -> usize {
        let begin = self.records[first].0;
        let mut behind = first + 1;
        while let Some((offset, from)) = self.records.get(behind)
            && size(begin, *offset) < enough
            && let upto = self.records.get(behind + 1).map_or(u64::MAX, |(_, position)| *position)
            && at.get(at.partition_point(|at| at < from)).is_some_and(|at| *at < upto)
        {
            behind += 1;
        }
        behind
    }

    /// Reads the events for the longest prefix of `at` that lies within `blocks`.
    fn read_events(
        &self,
        files: &impl Files,
        blocks: Range<usize>,
        at: &[u64],
    ) -> Result<Vec<Event>, Damaged> {
        let (begin, mut position) = self.records[blocks.start];
        let (end, upto) = self.records.get(blocks.end).copied().unwrap_or((self.streams_at, u64::MAX));
        let mut rest = files.read(self.number, begin, size(begin, end))?;
        let mut here: Vec<u64> = at.iter().copied().take_while(|at| (position..upto).contains(at)).collect();
        if here.is_empty() {
            return Err(self.damaged("its marks do not match its events"));
        }
        let is_back = here.first() > here.last();
        if is_back {
            here.reverse();
        }
        let malformed = |why| self.damaged(format!("an event {why}"));
        let mut events = Vec::with_capacity(here.len());
        for wanted in here {
            // Positions within a file have no gaps, so the number of records to skip follows from the
            // positions.
            for _ in position..wanted {
                Event::skip(&mut rest).map_err(malformed)?;
            }
            let event = Event::decode(&mut rest).map_err(malformed)?;
            if event.position != wanted {
                return Err(self.damaged(format!("found position {} instead of {wanted}", event.position)));
            }
            position = wanted + 1;
            events.push(event);
        }
        if is_back {
            events.reverse();
        }
        Ok(events)
    }

    /// The first revision and the positions of a stream's events in this file. None if the file has no events
    /// of the stream.
    pub(super) fn stream(&self, files: &impl Files, name: &[u8]) -> Result<Option<(u64, Vec<u64>)>, Damaged> {
        let behind = self.streams.partition_point(|(_, first)| &first[..] <= name);
        let Some(first) = behind.checked_sub(1) else { return Ok(None) };
        let end = self.streams.get(behind).map_or(self.filter_at, |(offset, _)| *offset);
        let begin = self.streams[first].0;
        let mut block = files.read(self.number, begin, size(begin, end))?;
        let found = self.find(&mut block, name).map_err(|why| self.damaged(format!("a stream {why}")))?;
        Ok(found)
    }

    fn find(&self, block: &mut Bytes, name: &[u8]) -> Result<Option<(u64, Vec<u64>)>, Malformed> {
        while !block.is_empty() {
            let found = get_short(block)?;
            let (revision, count, length) =
                (block.try_get_u64_le()?, block.try_get_u32_le()?, block.try_get_u32_le()?);
            let mut distances = take(block, usize::try_from(length).map_err(|_| Malformed::Short)?)?;
            if found == name {
                let mut position = self.records.first().map_or(0, |(_, position)| *position);
                let mut next = || {
                    position += get_varint(&mut distances)?;
                    Ok::<u64, Malformed>(position)
                };
                let positions = (0..count).map(|_| next()).collect::<Result<_, _>>()?;
                return Ok(Some((revision, positions)));
            }
            if &found[..] > name {
                break;
            }
        }
        Ok(None)
    }
}

fn get_varint(from: &mut Bytes) -> Result<u64, Malformed> {
    let (mut number, mut shift) = (0, 0);
    loop {
        let byte = from.try_get_u8()?;
        number |= u64::from(byte & 0x7f).checked_shl(shift).ok_or(Malformed::Unknown("number"))?;
        if byte < 0x80 {
            return Ok(number);
        }
        shift += 7;
    }
}
