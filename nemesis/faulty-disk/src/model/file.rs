//! The data of one file: what programs read, what is durable, and the changes in between.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use rangemap::RangeSet;

use super::content::{Content, PAGE, index, pages_of, pieces};

/// The data of a file.
#[derive(Clone, Debug, Default)]
pub(super) struct File {
    pub(super) current: Content,
    durable: Content,
    /// The changes since the last sync, each with the number of its op.
    edits: Vec<(u64, Edit)>,
    /// The time of the oldest unsynced edit, or `None` if there is no such edit.
    pub(super) dirty_since: Option<Duration>,
    /// The memory used by `edits`, in bytes.
    pub(super) unsynced: u64,
    /// The pages that a failed sync has marked as clean.
    dropped: BTreeSet<u64>,
    /// The dropped pages that still have no block, because the write that would have allocated it was lost.
    unallocated: BTreeSet<u64>,
    /// The pages that a write or a truncation has left with only zeros. Unlike other blank pages, they have a
    /// block on the disk.
    pub(super) zeroed: BTreeSet<u64>,
    /// The pages whose blocks `fallocate` has reserved. They can lie beyond the end of the file.
    pub(super) reserved: RangeSet<u64>,
    /// The end offsets of `fallocate` calls made inside the file while it had unsynced edits. On ext4, such
    /// an offset can become the file's length after a crash.
    allocated_ends: BTreeSet<u64>,
}

#[derive(Clone, Debug)]
enum Edit {
    Write(Write),
    Resize {
        len: u64,
        /// The rest of the last page, if the file is truncated mid-page. The kernel zeroes it, which acts
        /// like a write.
        cleared: Range<u64>,
    },
}

#[derive(Clone, Debug)]
struct Write {
    offset: u64,
    data: Arc<[u8]>,
    /// The pages that had no block before this write. Their data is unreachable until the journal records the
    /// block.
    new_pages: Vec<u64>,
    is_store: bool,
}

impl Write {
    fn bytes(&self) -> Range<u64> {
        self.offset..self.offset + self.data.len() as u64
    }

    fn data_of(&self, bytes: &Range<u64>) -> &[u8] {
        &self.data[index(bytes.start - self.offset)..index(bytes.end - self.offset)]
    }

    /// Returns the part of this write within `limits`, if any.
    fn within(&self, limits: Range<u64>) -> Option<Write> {
        let own = self.bytes();
        let part = own.start.max(limits.start)..own.end.min(limits.end);
        if part.is_empty() {
            return None;
        }
        let data = if part == own { Arc::clone(&self.data) } else { self.data_of(&part).into() };
        let pages = pages_of(part.clone());
        let new_pages = self.new_pages.iter().copied().filter(|page| pages.contains(page)).collect();
        Some(Write { offset: part.start, data, new_pages, is_store: self.is_store })
    }
}

/// The memory overhead of an edit, in bytes.
const EDIT_OVERHEAD: u64 = 64;

/// A state that a file's length or one of its sectors has had since the last sync. Versions sort
/// chronologically.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub(super) struct Version {
    /// The number of the op that produced this version.
    pub(super) op: u64,
    /// For a sector, the file offset at which the op's change to that sector ends. For a length, the new
    /// length.
    pub(super) end: u64,
}

impl File {
    /// A file whose content is durable.
    pub(super) fn from_content(content: Content) -> File {
        File { current: content.clone(), durable: content, ..File::default() }
    }

    pub(super) fn write(&mut self, op: u64, now: Duration, offset: u64, data: Arc<[u8]>, is_store: bool) {
        let pages = pages_of(offset..offset + data.len() as u64);
        let new_pages = pages.clone().filter(|page| !self.has_block(*page)).collect();
        self.unallocated.extract_if(pages.clone(), |_| true).for_each(drop);
        self.current.write(offset, &data);
        self.zeroed.extend(pages.clone().filter(|page| self.current.is_blank(*page)));

        // If a failed sync dropped one of these pages, widen the write to whole pages. The kernel writes back
        // whole pages, so the dropped data becomes dirty again.
        let revived = self.dropped.extract_if(pages.clone(), |_| true).count();
        let write = if revived == 0 {
            Write { offset, data, new_pages, is_store }
        } else {
            let offset = pages.start * PAGE;
            Write {
                offset,
                data: self.current.read(offset, pages.end * PAGE - offset).into(),
                new_pages,
                is_store,
            }
        };
        self.push(op, now, Edit::Write(write));
    }

    pub(super) fn was_written(&self, page: u64) -> bool {
        !self.current.is_blank(page) || self.zeroed.contains(&page)
    }

    fn has_block(&self, page: u64) -> bool {
        self.was_written(page) && !self.unallocated.contains(&page)
    }

    /// Returns the pages that got their block from an unsynced write.
    fn new_pages(&self) -> BTreeSet<u64> {
        self.writes().flat_map(|(_, write)| &write.new_pages).copied().collect()
    }

    /// Returns the `zeroed` pages below `len` whose blocks survive any power failure.
    pub(super) fn durably_zeroed(&self, len: u64) -> BTreeSet<u64> {
        let uncertain = &self.new_pages() | &self.unallocated;
        self.zeroed.difference(&uncertain).copied().take_while(|page| page * PAGE < len).collect()
    }

    pub(super) fn resize(&mut self, op: u64, now: Duration, len: u64) {
        let cleared = len..len.next_multiple_of(PAGE).min(self.current.len());
        // A page that is cut in the middle keeps its block, even if only zeros remain in it.
        let cut_page = Some(len / PAGE).filter(|page| !cleared.is_empty() && self.has_block(*page));
        if len < self.current.len() {
            self.reserved.remove(len.div_ceil(PAGE)..u64::MAX);
        }
        self.current.resize(len);
        self.dropped.split_off(&len.div_ceil(PAGE));
        self.unallocated.split_off(&len.div_ceil(PAGE));
        self.zeroed.split_off(&len.div_ceil(PAGE));
        self.zeroed.extend(cut_page.filter(|page| self.current.is_blank(*page)));
        self.push(op, now, Edit::Resize { len, cleared });
    }

    /// Records an `fallocate` call. All-zero pages in the range are treated as unwritten again, so the next
    /// write to them depends on a journal commit.
    pub(super) fn allocate(&mut self, bytes: Range<u64>) {
        if !self.edits.is_empty() && bytes.end < self.current.len() {
            self.allocated_ends.insert(bytes.end);
        }
        self.zeroed.extract_if(pages_of(bytes), |_| true).for_each(drop);
    }

    fn push(&mut self, op: u64, now: Duration, edit: Edit) {
        self.unsynced += EDIT_OVERHEAD;
        if let Edit::Write(write) = &edit {
            self.unsynced += write.data.len() as u64;
        }
        self.dirty_since.get_or_insert(now);
        self.edits.push((op, edit));
    }

    fn writes(&self) -> impl Iterator<Item = (u64, &Write)> {
        self.edits.iter().filter_map(|(op, edit)| match edit {
            Edit::Write(write) => Some((*op, write)),
            Edit::Resize { .. } => None,
        })
    }

    /// Makes the pages that overlap `bytes` durable, and extends the durable length to cover them (rule 2 in
    /// `docs/testing/disks.md`). Returns the number of the last op that the journal must commit as a result,
    /// or 0 if there is none.
    pub(super) fn sync(&mut self, bytes: Range<u64>) -> u64 {
        let mut last_journaled = self.resizes().last().map_or(0, |resize| resize.op);
        self.commit_resizes(last_journaled);

        let bytes = bytes.start / PAGE * PAGE..bytes.end.next_multiple_of(PAGE);
        let mut len = self.durable.len();
        let mut written = BTreeSet::new();
        let mut remaining = Vec::new();
        for (op, write) in self.writes() {
            let outside = [write.within(0..bytes.start), write.within(bytes.end..u64::MAX)];
            remaining.extend(outside.into_iter().flatten().map(|part| (op, Edit::Write(part))));
            let Some(inside) = write.within(bytes.clone()) else { continue };
            if inside.bytes().end > len || !inside.new_pages.is_empty() {
                last_journaled = last_journaled.max(op);
            }
            len = len.max(inside.bytes().end);
            written.extend(pages_of(inside.bytes()));
        }

        // Share the pages with the current contents to save memory.
        for page in written {
            self.durable.share_page(&self.current, page);
        }
        self.durable.resize(len);
        self.edits = remaining;
        self.unsynced = self.unsynced_bytes() + EDIT_OVERHEAD * self.edits.len() as u64;
        if self.edits.is_empty() {
            self.dirty_since = None;
            self.allocated_ends.clear();
        }
        last_journaled
    }

    /// Returns the number of bytes in unsynced writes.
    pub(super) fn unsynced_bytes(&self) -> u64 {
        self.writes().map(|(_, write)| write.data.len() as u64).sum()
    }

    /// Records a failed sync, which marks the dirty pages as clean without writing them (rule 7 in
    /// `docs/testing/disks.md`).
    pub(super) fn fail_sync(&mut self, op: u64, now: Duration) {
        let pages: BTreeSet<u64> = self.writes().flat_map(|(_, write)| pages_of(write.bytes())).collect();
        let existing = ..self.current.len().div_ceil(PAGE);
        self.dropped.extend(pages.range(existing));
        self.unallocated.extend(self.new_pages().range(existing));
        self.edits.retain(|(_, edit)| matches!(edit, Edit::Resize { .. }));

        // Keep the new length as a pending change. It is metadata, so it can reach the disk even though the
        // data was dropped.
        if !pages.is_empty() {
            self.push(op, now, Edit::Resize { len: self.current.len(), cleared: 0..0 });
        }
    }

    /// Makes the truncations up to this op durable, as a commit of the journal does. Data stays unsynced.
    pub(super) fn commit_resizes(&mut self, last_op: u64) {
        let committed: Vec<Version> = self.resizes().take_while(|resize| resize.op <= last_op).collect();
        let Some(last) = committed.last() else { return };
        for resize in &committed {
            self.durable.resize(resize.end);
        }

        // Clip each earlier write to the shortest truncation that followed it.
        let later = self.edits.split_off(self.edits.partition_point(|(op, _)| *op <= last.op));
        let mut limit = u64::MAX;
        let mut kept = Vec::new();
        for (op, edit) in self.edits.drain(..).rev() {
            match edit {
                Edit::Resize { len, .. } => limit = limit.min(len),
                Edit::Write(write) => kept.extend(write.within(0..limit).map(|part| (op, Edit::Write(part)))),
            }
        }
        self.edits = kept.into_iter().rev().chain(later).collect();
    }

    /// Flips a bit, to simulate media corruption.
    pub(super) fn flip(&mut self, offset: u64, bit: u8) {
        for content in [&mut self.current, &mut self.durable] {
            if let [byte] = content.read(offset, 1)[..] {
                content.write(offset, &[byte ^ (1 << bit)]);
            }
        }
    }

    /// Whether a power failure would change nothing.
    pub(super) fn is_clean(&self) -> bool {
        self.edits.is_empty() && self.dropped.is_empty()
    }

    /// Returns the unsynced lengths that a crash can leave, oldest first (rule 4 in `docs/testing/disks.md`).
    pub(super) fn lengths(&self) -> Vec<Version> {
        let mut lengths = Vec::new();
        let mut len = self.durable.len();
        let written: BTreeSet<u64> = self.writes().flat_map(|(_, write)| pages_of(write.bytes())).collect();
        for (op, edit) in &self.edits {
            match edit {
                Edit::Resize { len: to, .. } => {
                    len = *to;
                    lengths.push(Version { op: *op, end: len });
                }
                Edit::Write(write) if write.bytes().end > len => {
                    let ends = self.ends_within(len, write, &written);
                    lengths.extend(ends.into_iter().map(|end| Version { op: *op, end }));
                    len = write.bytes().end;
                }
                Edit::Write(_) => {}
            }
        }
        lengths
    }

    /// Returns the lengths that a crash can leave when `write` extends the file beyond `len`. `written`
    /// contains all unsynced pages.
    fn ends_within(&self, len: u64, write: &Write, written: &BTreeSet<u64>) -> BTreeSet<u64> {
        let Range { start, end } = write.bytes();
        let mut ends: BTreeSet<u64> = pieces(len.max(start)..end, PAGE).map(|piece| piece.end).collect();
        ends.extend(self.allocated_ends.range(len + 1..=end));

        // If the write leaves a gap, the file can also end after any dirty page in the gap.
        let gap = len / PAGE..start.max(len) / PAGE;
        ends.extend(written.range(gap.clone()).map(|page| (page + 1) * PAGE));
        if !gap.is_empty() && !len.is_multiple_of(PAGE) {
            ends.insert(len.next_multiple_of(PAGE));
        }
        ends
    }

    /// Returns the unsynced resizes, each as its op number and the new length.
    pub(super) fn resizes(&self) -> impl Iterator<Item = Version> {
        self.edits.iter().filter_map(|(op, edit)| match edit {
            Edit::Resize { len, .. } => Some(Version { op: *op, end: *len }),
            Edit::Write(_) => None,
        })
    }

    /// Returns the unsynced versions of each sector, by sector number (rule 3 in `docs/testing/disks.md`).
    /// `sector` is the sector size in bytes.
    pub(super) fn sectors(&self, sector: u64) -> BTreeMap<u64, Vec<Version>> {
        let mut sectors: BTreeMap<u64, Vec<Version>> = BTreeMap::new();
        let mut stores = BTreeSet::new();
        for (op, edit) in &self.edits {
            let (changed, is_store) = match edit {
                Edit::Write(write) => (write.bytes(), write.is_store),
                Edit::Resize { cleared, .. } => (cleared.clone(), false),
            };
            stores.extend(is_store.then_some(*op));
            for piece in pieces(changed, sector) {
                let versions = sectors.entry(piece.start / sector).or_default();
                // A write through a memory mapping is noticed late, so it may predate the ordinary writes
                // recorded just before it. Drop the versions of those writes, because they may never have
                // existed.
                while is_store && versions.last().is_some_and(|version| !stores.contains(&version.op)) {
                    versions.pop();
                }
                versions.push(Version { op: *op, end: piece.end });
            }
        }
        sectors
    }

    /// Returns the contents after a power failure. `length` is the surviving length, the journal ends before
    /// the op `first_lost`, and `last_op` returns the last surviving op of each sector.
    ///
    /// Adds ops that are at least partly lost to `lost`, and writes that at least partly survive to
    /// `arrived`.
    pub(super) fn after_crash(
        &self,
        length: Option<Version>,
        mut first_lost: u64,
        sector: u64,
        last_op: impl Fn(u64) -> u64,
        lost: &mut BTreeSet<u64>,
        arrived: &mut BTreeSet<u64>,
    ) -> Content {
        let Version { op: last_resize, end: len } =
            length.unwrap_or(Version { op: 0, end: self.durable.len() });
        let mut content = self.durable.clone();
        // The pages whose block allocation was lost with the journal. Their data is unreachable even if it
        // reached the disk.
        let mut misplaced = BTreeSet::new();
        for (op, edit) in &self.edits {
            let has_arrived = |piece: &Range<u64>, misplaced: &BTreeSet<u64>| {
                *op <= last_op(piece.start / sector) && !misplaced.contains(&(piece.start / PAGE))
            };
            match edit {
                Edit::Resize { len, .. } if *op <= last_resize => content.resize(*len),
                Edit::Resize { cleared, .. } => {
                    lost.insert(*op);
                    first_lost = first_lost.min(*op);
                    for piece in
                        pieces(cleared.clone(), sector).filter(|piece| has_arrived(piece, &misplaced))
                    {
                        content.write(piece.start, &vec![0; index(piece.end - piece.start)]);
                    }
                }
                Edit::Write(write) => {
                    if *op > first_lost {
                        misplaced.extend(&write.new_pages);
                    }
                    if write.bytes().end > len && *op >= last_resize {
                        lost.insert(*op);
                    }
                    for piece in pieces(write.bytes(), sector) {
                        if has_arrived(&piece, &misplaced) {
                            content.write(piece.start, write.data_of(&piece));
                            arrived.extend((piece.start < len).then_some(*op));
                        } else {
                            lost.insert(*op);
                        }
                    }
                }
            }
        }
        content.resize(len);
        content
    }
}
