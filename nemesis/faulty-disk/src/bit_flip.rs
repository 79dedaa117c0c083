//! Chooses bits to flip, and detects reads and writes that touch a flipped bit.

use std::ops::Range;
use std::time::Duration;

use rand::seq::IteratorRandom as _;
use rand::{Rng, RngExt as _};

use crate::model::{FileSystem, Inode, Op};

/// A flipped bit.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Flip {
    /// The path of the corrupted file, relative to the root of the disk.
    pub path: String,
    /// The offset of the corrupted byte in the file.
    pub offset: u64,
    /// The index of the bit within the byte, where 0 is the least significant bit.
    pub bit: u8,
    pub(crate) inode: Inode,
}

impl Flip {
    /// Chooses a bit that a program is likely to read. The bit is in a nonzero byte, preferably in a file
    /// that was modified at or after `since`.
    pub(crate) fn choose(files: &FileSystem, since: Duration, rng: &mut impl Rng) -> Option<Flip> {
        let with_data = || files.files().filter(|(_, node)| node.content().stored() > 0);
        let changed = with_data().filter(|(_, node)| node.modified >= since).choose(rng);
        let (inode, node) = changed.or_else(|| with_data().choose(rng))?;
        let (start, page) = node.content().pages(0..node.content().len()).choose(rng)?;
        let (offset, _) = (start..).zip(page).filter(|(_, byte)| **byte != 0).choose(rng)?;
        Some(Flip { path: files.path(inode), offset, bit: rng.random_range(0..8), inode })
    }

    pub(crate) fn is_within(&self, inode: Inode, bytes: &Range<u64>) -> bool {
        self.inode == inode && bytes.contains(&self.offset)
    }

    pub(crate) fn is_overwritten_by(&self, op: &Op) -> bool {
        match op {
            Op::Write(inode, offset, data) | Op::Store(inode, offset, data) => {
                self.is_within(*inode, &(*offset..offset + data.len() as u64))
            }
            Op::Resize(inode, len) => self.is_within(*inode, &(*len..u64::MAX)),
            _ => false,
        }
    }
}
