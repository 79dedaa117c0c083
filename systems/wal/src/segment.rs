//! Segments: the files that hold the log, and the hash chain that links them.
//!
//! A segment consists of a header of 128 bytes, one record per entry, and zeros. It has its full length from
//! the start, so that a sync need not write a new length. Where one segment ends and the next begins depends
//! only on the entries (their encoded size and the segment size), and the header contains nothing about the
//! node. So nodes with the same log have the same entries in segments with the same names, and a complete
//! segment could be sent to a peer.
//!
//! The **chain** is a running SHA-256 over the entries: `chain(i) = H(chain(i-1), entry i)`. The header has
//! the value before the segment's first entry. A segment that was exchanged or lost does not match the one
//! before it, and two nodes that agree on a chain value agree on all entries before it. A log that starts
//! over after a snapshot has a new chain, and numbers its segments from 1 again.
//!
//! ```text
//!  0  magic "raft-log"       16  cluster (16)          64  chain before the first entry (32)
//!  8  version u16            32  first entry: index,   96  zeros
//! 10  kind u16                   term (8 + 8)         124  crc32c of all before
//! 12  zeros                  48  zeros
//! ```

use std::fmt;

use bytes::{Buf, BufMut};
use raft::EntryId;

use crate::error::Reason;
use crate::sha256::Sha256;

/// The number of a segment, counted from 1 in log order. It is also the name of its file.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct SegmentNumber(pub u64);

impl SegmentNumber {
    /// The next segment.
    #[must_use]
    pub(crate) fn next(self) -> SegmentNumber {
        SegmentNumber(self.0 + 1)
    }

    /// Returns the segment's file name, such as `00000012.seg`.
    pub(crate) fn file_name(self) -> String {
        format!("{self}.seg")
    }

    /// Parses a segment's file name.
    pub fn from_file_name(name: &str) -> Option<SegmentNumber> {
        let number = SegmentNumber(name.strip_suffix(".seg")?.parse().ok()?);
        (number.0 > 0 && number.file_name() == name).then_some(number)
    }
}

impl fmt::Display for SegmentNumber {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:08}", self.0)
    }
}

/// The running hash of a log up to an entry. The default is the hash of the empty log.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Chain(pub [u8; 32]);

impl Chain {
    /// Returns the initial hash for a log that is reset to start after `id`.
    pub(crate) fn behind(id: EntryId) -> Chain {
        if id == EntryId::default() {
            return Chain::default();
        }
        Chain(Sha256::digest(&[&id.index.0.to_le_bytes(), &id.term.0.to_le_bytes()]))
    }

    /// Extends the chain with an encoded entry.
    #[must_use]
    pub(crate) fn with(self, entry: &[u8]) -> Chain {
        Chain(Sha256::digest(&[&self.0, entry]))
    }
}

impl fmt::Display for Chain {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0[..8].iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

impl fmt::Debug for Chain {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Chain({self})")
    }
}

/// The header of a segment.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Header {
    /// A hash of the cluster's name.
    pub(crate) cluster: [u8; 16],
    /// The first entry of the segment.
    pub(crate) first: EntryId,
    /// The running hash of all log entries before `first`.
    pub(crate) chain: Chain,
}

const MAGIC: [u8; 8] = *b"raft-log";
const VERSION: u16 = 1;
/// The header's `kind` value for a segment of log entries, which is the only kind so far.
const KIND_LOG: u16 = 1;

impl Header {
    /// The length of a header.
    pub(crate) const LENGTH: usize = 128;

    /// Encodes the header.
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(Header::LENGTH);
        out.put_slice(&MAGIC);
        out.put_u16_le(VERSION);
        out.put_u16_le(KIND_LOG);
        out.put_bytes(0, 4);
        out.put_slice(&self.cluster);
        out.put_u64_le(self.first.index.0);
        out.put_u64_le(self.first.term.0);
        out.put_bytes(0, 16);
        out.put_slice(&self.chain.0);
        out.put_bytes(0, Header::LENGTH - 4 - out.len());
        out.put_u32_le(crc32c::crc32c(&out));
        out
    }

    /// Decodes a header from the start of `bytes`.
    pub(crate) fn decode(bytes: &[u8]) -> Result<Header, Reason> {
        let bytes = bytes.get(..Header::LENGTH).ok_or(Reason::Header)?;
        let (body, mut checksum) = bytes.split_at(Header::LENGTH - 4);
        if body[..8] != MAGIC || checksum.get_u32_le() != crc32c::crc32c(body) {
            return Err(Reason::Header);
        }
        let mut rest = &body[8..];
        let version = rest.get_u16_le();
        if version != VERSION || rest.get_u16_le() != KIND_LOG {
            return Err(Reason::Version(version));
        }
        rest.advance(4);
        let mut cluster = [0; 16];
        rest.copy_to_slice(&mut cluster);
        let (index, term) = (rest.get_u64_le(), rest.get_u64_le());
        rest.advance(16);
        let mut chain = Chain::default();
        rest.copy_to_slice(&mut chain.0);
        Ok(Header { cluster, first: EntryId::new(index, term), chain })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn header_has_128_bytes_and_is_read_back() {
        let header =
            Header { cluster: [7; 16], first: EntryId::new(5, 2), chain: Chain::default().with(b"entry") };
        let bytes = header.encode();
        assert_eq!(bytes.len(), 128);
        assert_eq!(Header::decode(&bytes), Ok(header));
        for place in 0..128 {
            let mut changed = bytes.clone();
            changed[place] ^= 4;
            assert_eq!(Header::decode(&changed), Err(Reason::Header), "byte {place} changed");
        }
    }

    #[test]
    fn file_names_sort_in_log_order() {
        assert_eq!(SegmentNumber(12).file_name(), "00000012.seg");
        assert_eq!(SegmentNumber::from_file_name("00000012.seg"), Some(SegmentNumber(12)));
        assert_eq!(SegmentNumber::from_file_name("12.seg"), None);
        assert_eq!(SegmentNumber::from_file_name("00000000.seg"), None, "numbers begin at 1");
        assert_eq!(SegmentNumber::from_file_name("hard"), None);
    }
}
