//! The `hard` file, which stores Raft's hard state (term and vote) and a *mark* that records how far the log
//! has been synced.
//!
//! The file is rewritten in place, so a crash can tear it. It has two slots, each with a sequence number and
//! a checksum, which are written alternately. While one is being written, the other holds the previous state.
//! That is the right state after a crash, because the new one was not acknowledged yet. The slots are a page
//! apart, so that a torn page does not affect both.
//!
//! A slot that is corrupted later looks like a torn write, and falling back to the older slot could forget a
//! vote that was already sent. A new term or vote is therefore written and synced to *both* slots in turn
//! before it is sent. Either slot is then enough to recover. If the slots disagree or one is damaged on
//! startup, the newest valid slot is copied over the other before the node relies on it. This costs an extra
//! sync in elections, which are rare.
//!
//! The [`Mark`] records two facts about the log:
//!
//! - Everything before its position was synced. Unreadable data there is corrupt, even if nothing follows it.
//! - After its position, a record is valid only if it was written after the mark, as shown by a greater
//!   [`GroupNumber`]. Older records are left over from a truncation.
//!
//! Truncation moves the mark back before it overwrites any data. A crash therefore leaves either the old log
//! or the truncated log, and never brings back truncated entries.
//!
//! A mark that moves forward is written to only one slot. If that slot is damaged, the previous mark is still
//! correct, though less precise.
//!
//! There is no third copy. If both slots are damaged, opening the log fails.

use bytes::{Buf, BufMut};
use raft::{HardState, NodeId, Term};

use crate::log::GroupNumber;
use crate::segment::SegmentNumber;

/// A byte position in the log's segment files. Positions compare in log order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct Position {
    /// The number of the segment file.
    pub segment: SegmentNumber,
    /// The offset in the segment.
    pub offset: u64,
}

/// The position up to which the log is known to be synced. The default is the mark of an empty log.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub struct Mark {
    /// Everything before this position was synced.
    pub synced: Position,
    /// The last group of writes that had completed when the mark was set. Records after `synced` are stale
    /// unless they belong to a later group.
    pub(crate) group: GroupNumber,
}

/// The state that is stored in each of the `hard` file's two slots.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Hard {
    /// The sequence number, which increases with each write.
    pub(crate) sequence: u64,
    /// The term and the vote.
    pub(crate) state: HardState,
    /// The position up to which the log was synced.
    pub mark: Mark,
}

/// The name of the file that stores [`Hard`].
pub const FILE: &str = "hard";
/// The distance between the file's two slots, in bytes. They are a page apart so that a torn page can't
/// damage both.
const SLOT_DISTANCE: u64 = 4096;
/// The fixed size of the `hard` file in bytes: one page for each of its two slots.
pub(crate) const LENGTH: usize = 2 * 4096;
const SLOT_LENGTH: usize = 64;
const MAGIC: [u8; 4] = *b"hard";
const VERSION: u8 = 1;

impl Hard {
    /// Returns the file offset of this state's slot. Consecutive states use different slots.
    pub(crate) fn offset(&self) -> u64 {
        (self.sequence % 2) * SLOT_DISTANCE
    }

    /// Encodes this state, with a checksum, for one of the `hard` file's two slots.
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut slot = Vec::with_capacity(SLOT_LENGTH);
        slot.put_slice(&MAGIC);
        slot.put_u8(VERSION);
        slot.put_u8(u8::from(self.state.vote.is_some()));
        slot.put_u16_le(self.state.vote.map_or(0, |node| node.0));
        slot.put_u64_le(self.sequence);
        slot.put_u64_le(self.state.term.0);
        slot.put_u64_le(self.mark.synced.segment.0);
        slot.put_u64_le(self.mark.synced.offset);
        slot.put_u64_le(self.mark.group.0);
        slot.resize(SLOT_LENGTH - 4, 0);
        slot.put_u32_le(crc32c::crc32c(&slot));
        slot
    }

    fn decode(slot: &[u8]) -> Option<Hard> {
        let (body, mut checksum) = slot.split_at_checked(SLOT_LENGTH - 4)?;
        if checksum.try_get_u32_le().ok()? != crc32c::crc32c(body) || body[..4] != MAGIC || body[4] != VERSION
        {
            return None;
        }
        let voted = body[5] == 1;
        let mut rest = &body[6..];
        let node = NodeId(rest.get_u16_le());
        Some(Hard {
            sequence: rest.get_u64_le(),
            state: HardState { term: Term(rest.get_u64_le()), vote: voted.then_some(node) },
            mark: Mark {
                synced: Position { segment: SegmentNumber(rest.get_u64_le()), offset: rest.get_u64_le() },
                group: GroupNumber(rest.get_u64_le()),
            },
        })
    }

    /// True if both slots of `file` are valid, and either could be lost without losing acknowledged state.
    pub(crate) fn is_held_twice(file: &[u8]) -> bool {
        match Hard::slots(file) {
            [Some(one), Some(other)] if one.sequence > other.sequence => !one.invalidates(&other),
            [Some(one), Some(other)] => !other.invalidates(&one),
            _ => false,
        }
    }

    /// True if falling back from this state to `before` would be unsafe, because the term or vote changed or
    /// the log was truncated.
    pub(crate) fn invalidates(&self, before: &Hard) -> bool {
        self.state != before.state || self.mark.synced < before.mark.synced
    }

    fn slots(file: &[u8]) -> [Option<Hard>; 2] {
        let second = file.get(4096..).unwrap_or_default();
        [file, second].map(|slot| slot.get(..SLOT_LENGTH).and_then(Hard::decode))
    }

    /// Returns the newest valid slot, or `None` if the file is blank because it was never synced. Fails if
    /// the file has data but no valid slot.
    pub fn newest(file: &[u8]) -> Result<Option<Hard>, NoSoundSlot> {
        match Hard::slots(file).into_iter().flatten().max_by_key(|hard| hard.sequence) {
            Some(hard) => Ok(Some(hard)),
            None if file.iter().all(|&byte| byte == 0) => Ok(None),
            None => Err(NoSoundSlot),
        }
    }
}

/// The error for a `hard` file that contains data, but has no valid slot.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct NoSoundSlot;

#[cfg(test)]
mod tests {
    use super::*;

    fn hard(sequence: u64) -> Hard {
        Hard {
            sequence,
            state: HardState { term: Term(sequence + 3), vote: Some(NodeId(2)) },
            mark: Mark {
                synced: Position { segment: SegmentNumber(4), offset: 500 },
                group: GroupNumber(sequence),
            },
        }
    }

    fn write(file: &mut [u8], hard: &Hard, bytes: usize) {
        let start = usize::try_from(hard.offset()).unwrap();
        file[start..start + bytes].copy_from_slice(&hard.encode()[..bytes]);
    }

    #[test]
    fn newest_valid_slot_is_used() {
        let mut file = vec![0; LENGTH];
        assert_eq!(Hard::newest(&file), Ok(None));
        for sequence in 1..5 {
            write(&mut file, &hard(sequence), SLOT_LENGTH);
            assert_eq!(Hard::newest(&file), Ok(Some(hard(sequence))));
            for torn in 12..SLOT_LENGTH {
                let mut file = file.clone();
                write(&mut file, &hard(sequence + 1), torn);
                let found = Hard::newest(&file).unwrap().unwrap();
                assert_eq!(found, hard(sequence), "torn after {torn} bytes");
            }
        }
    }

    #[test]
    fn file_is_held_twice_if_each_slot_is_sufficient() {
        let marked = |sequence: u64, term: u64, offset: u64| Hard {
            sequence,
            state: HardState { term: Term(term), vote: None },
            mark: Mark { synced: Position { segment: SegmentNumber(1), offset }, group: GroupNumber(1) },
        };
        let file = |one: &Hard, two: &Hard| {
            let mut file = vec![0; LENGTH];
            write(&mut file, one, SLOT_LENGTH);
            write(&mut file, two, SLOT_LENGTH);
            file
        };
        let twice = |one: Hard, two: Hard| {
            let (there, back) = (file(&one, &two), file(&two, &one));
            assert_eq!(
                Hard::is_held_twice(&there),
                Hard::is_held_twice(&back),
                "it does not matter which slot is newer"
            );
            Hard::is_held_twice(&there)
        };
        assert!(twice(marked(4, 2, 500), marked(5, 2, 500)), "two copies");
        assert!(twice(marked(4, 2, 500), marked(5, 2, 600)), "the older mark is less precise, but true");
        assert!(!twice(marked(4, 2, 500), marked(5, 3, 500)), "the older term must not be used again");
        assert!(!twice(marked(4, 2, 500), marked(5, 2, 400)), "the older mark is wrong");
        let mut corrupted = file(&marked(4, 2, 500), &marked(5, 2, 500));
        corrupted[20] ^= 1;
        assert!(!Hard::is_held_twice(&corrupted));
    }

    #[test]
    fn two_damaged_slots_are_an_error() {
        let mut file = vec![0; LENGTH];
        write(&mut file, &hard(1), SLOT_LENGTH);
        let slot = usize::try_from(hard(1).offset()).unwrap();
        file[slot + 20] ^= 1;
        assert_eq!(Hard::newest(&file), Err(NoSoundSlot));
    }
}
