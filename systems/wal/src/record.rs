//! The on-disk format of log records. A record holds one entry, and identifies the *group* (the batched
//! write) that it was part of.
//!
//! ```text
//!  0  crc32c of the record's offset and everything after this field
//!  4  magic, whose last byte is the type of the record
//!  8  length of the entry
//! 12  offset of the first record of the same group in this segment
//! 16  number of the group
//! 24  the entry, in the core's encoding: its id and stamp come first
//! ```
//!
//! The checksum covers the offset, so a record is invalid at any other position. For example, a copy of a log
//! inside a client's value isn't mistaken for records. The group's start offset tells recovery whether a
//! valid record after a damaged record belongs to the same write or to a later write.

use bytes::{Buf, BufMut, Bytes};
use raft::{Entry, codec};

use crate::error::Reason;
use crate::log::GroupNumber;

/// The size of a record's header in bytes.
pub(crate) const HEADER: usize = 24;
/// The magic number that `search` looks for. Its last byte is the record type.
const MAGIC: [u8; 4] = *b"rec\x01";

/// A record whose checksum is correct.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Record<'a> {
    /// The group (batched write) that the record was part of.
    pub(crate) group: GroupNumber,
    /// The offset of the group's first record in this segment.
    pub(crate) group_start: u64,
    /// The encoded entry.
    pub(crate) encoded: &'a [u8],
}

impl Record<'_> {
    /// The size of the record in bytes.
    pub(crate) fn size(&self) -> usize {
        HEADER + self.encoded.len()
    }

    /// Decodes the entry. The bytes are copied, so that the entry doesn't keep the whole segment in memory.
    pub(crate) fn entry(&self) -> Result<Entry, Reason> {
        let mut bytes = Bytes::copy_from_slice(self.encoded);
        let entry = codec::decode_entry(&mut bytes)?;
        if bytes.has_remaining() {
            return Err(codec::Malformed::Trailing(bytes.remaining()).into());
        }
        Ok(entry)
    }
}

/// Appends a record for the `encoded` entry to `out`. `offset` is the position that the record will have in
/// its segment, which the checksum covers.
pub(crate) fn put(encoded: &[u8], offset: u64, group: GroupNumber, group_start: u64, out: &mut Vec<u8>) {
    let begin = out.len();
    out.put_u32_le(0);
    out.put_slice(&MAGIC);
    out.put_u32_le(
        u32::try_from(encoded.len())
            .expect("an entry is far smaller than 4 GiB, because commands are limited"),
    );
    out.put_u32_le(u32::try_from(group_start).expect("a segment is smaller than 4 GiB, which is checked"));
    out.put_u64_le(group.0);
    out.put_slice(encoded);
    let checksum = checksum(offset, &out[begin + 4..]);
    out[begin..begin + 4].copy_from_slice(&checksum.to_le_bytes());
}

/// Decodes the record at the start of `bytes`, or returns `None` if it is invalid. `offset` is the position
/// of `bytes` in the segment, which the checksum covers.
pub(crate) fn read(bytes: &[u8], offset: u64) -> Option<Record<'_>> {
    let record = parse(bytes)?;
    let whole = &bytes[..record.size()];
    let expected = u32::from_le_bytes(*whole.first_chunk()?);
    (checksum(offset, &whole[4..]) == expected).then_some(record)
}

/// Like [`read`], without checking the checksum.
pub(crate) fn parse(bytes: &[u8]) -> Option<Record<'_>> {
    let mut header = bytes.get(..HEADER)?;
    header.advance(4);
    if header[..4] != MAGIC {
        return None;
    }
    header.advance(4);
    let length = usize::try_from(header.get_u32_le()).ok()?;
    let group_start = u64::from(header.get_u32_le());
    let group = GroupNumber(header.get_u64_le());
    let whole = bytes.get(..HEADER.checked_add(length)?)?;
    Some(Record { group, group_start, encoded: &whole[HEADER..] })
}

/// Returns all valid records in `bytes`, with their offsets. They need not be contiguous or aligned, so
/// recovery can find records after a damaged region.
pub(crate) fn search(bytes: &[u8], offset: u64) -> impl Iterator<Item = (u64, Record<'_>)> {
    let mut place = 0;
    std::iter::from_fn(move || {
        while let Some(distance) = next_magic(bytes.get(place..)?) {
            let found = place + distance;
            place = found + 1;
            let begin = offset + found as u64;
            if let Some(record) = read(&bytes[found..], begin) {
                return Some((begin, record));
            }
        }
        place = bytes.len() + 1;
        None
    })
}

/// Zeros for comparing with unwritten pages. The 7 extra bytes let `next_magic` cover a record header that
/// crosses a page boundary.
const BLANK: [u8; PAGE + 7] = [0; PAGE + 7];
const PAGE: usize = 4096;

/// Whether all bytes are zero. Compares whole pages, because most of a new segment is blank.
pub(crate) fn is_blank(bytes: &[u8]) -> bool {
    bytes.chunks(PAGE).all(|page| page == &BLANK[..page.len()])
}

/// Returns the offset of the next possible record, which has the magic number at byte 4.
fn next_magic(bytes: &[u8]) -> Option<usize> {
    let mut begin = 0;
    while begin < bytes.len() {
        let reach = &bytes[begin..bytes.len().min(begin + PAGE + 7)];
        if reach != &BLANK[..reach.len()]
            && let Some(place) = reach.windows(8).position(|window| window[4..] == MAGIC)
        {
            return Some(begin + place);
        }
        begin += PAGE;
    }
    None
}

fn checksum(offset: u64, rest: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c(&offset.to_le_bytes()), rest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn search_finds_records_at_any_offset() {
        for lead in [0_usize, 1, 4085, 4090, 4092, 4095, 4096, 9000] {
            let mut bytes = vec![0; lead];
            let offset = 1000 + lead as u64;
            put(b"an entry", offset, GroupNumber(3), 1000, &mut bytes);
            bytes.resize(lead + 6000, 0);
            let found: Vec<_> = search(&bytes, 1000).collect();
            assert_eq!(found.len(), 1, "after {lead} zeros");
            assert_eq!(found[0].0, offset);
            assert_eq!(found[0].1.encoded, b"an entry");
        }
    }

    #[test]
    fn changed_bit_or_offset_is_detected() {
        let mut bytes = Vec::new();
        put(b"an entry", 128, GroupNumber(3), 128, &mut bytes);
        assert!(read(&bytes, 128).is_some());
        assert!(read(&bytes, 129).is_none());
        for bit in 0..bytes.len() * 8 {
            let mut changed = bytes.clone();
            changed[bit / 8] ^= 1 << (bit % 8);
            assert!(read(&changed, 128).is_none(), "bit {bit} changed");
        }
    }
}
