//! Tracks which pages of a file have a block, and can therefore be written on a full disk (rule 8 in
//! `docs/testing/disks.md`).
//!
//! This is independent of the file's length. A hole inside the file has no block, and `fallocate` can reserve
//! blocks beyond its end. Reservations don't affect what survives a power failure, so they aren't ops.

use std::ops::Range;

use super::content::{PAGE, pages_of};
use super::file::File;
use super::{FileSystem, Inode};

impl File {
    fn is_allocated(&self, page: u64) -> bool {
        self.was_written(page) || self.reserved.contains(&page)
    }
}

impl FileSystem {
    /// True if a write to these bytes needs no new block.
    pub(crate) fn is_allocated(&self, inode: Inode, bytes: Range<u64>) -> bool {
        let file = &self.node(inode).file;
        let pages = pages_of(bytes);
        file.reserved.gaps(&pages).flatten().all(|page| file.was_written(page))
    }

    /// Returns the size of a file's blocks in bytes. It can be too high for a file that has both holes and
    /// reservations, because an exact count would make each `stat` visit all pages.
    pub(crate) fn allocated_bytes(&self, inode: Inode) -> u64 {
        let file = &self.node(inode).file;
        let reserved: u64 = file.reserved.iter().map(|pages| pages.end - pages.start).sum();
        let written = file.current.stored() / PAGE + file.zeroed.len() as u64;
        let end_of_reserved = file.reserved.last().map_or(0, |pages| pages.end);
        let end = end_of_reserved.max(file.current.len().div_ceil(PAGE));
        (reserved + written).min(end) * PAGE
    }

    /// Gives a block to each page that overlaps these bytes.
    pub(crate) fn reserve(&mut self, inode: Inode, bytes: Range<u64>) {
        if !bytes.is_empty() {
            self.node_mut(inode).file.reserved.insert(pages_of(bytes));
        }
    }

    /// Frees the reserved blocks within a hole that is about to be punched. A page that the hole covers only
    /// in part keeps its block, even if only zeros remain in it.
    pub(crate) fn release(&mut self, inode: Inode, hole: Range<u64>) {
        let file = &mut self.node_mut(inode).file;
        for edge in [hole.start, hole.end] {
            let page = edge / PAGE;
            if !edge.is_multiple_of(PAGE) && file.is_allocated(page) {
                file.reserved.insert(page..page + 1);
            }
        }
        let whole_pages = hole.start.div_ceil(PAGE)..hole.end / PAGE;
        if !whole_pages.is_empty() {
            file.reserved.remove(whole_pages);
        }
    }
}
