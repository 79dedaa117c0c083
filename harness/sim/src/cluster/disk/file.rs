//! A simulated file, which tracks both its visible and its durable content.

use std::ops::Range;

use bytes::Bytes;
use wal::disk::Edit;

use super::addressable;
use super::content::Content;

/// The unit of atomic writes, in bytes.
pub(super) const SECTOR: usize = 512;

/// Whether an edit changes this byte.
pub(super) fn covers(edit: &Edit, offset_in_file: usize) -> bool {
    match edit {
        Edit::Write(offset, bytes) => range(*offset, bytes).contains(&offset_in_file),
        Edit::SetLen(length) => addressable(*length) <= offset_in_file,
    }
}

fn range(offset: u64, bytes: &Bytes) -> Range<usize> {
    addressable(offset)..addressable(offset) + bytes.len()
}

fn apply(edit: &Edit, content: &mut Content) {
    match edit {
        Edit::Write(offset, bytes) => content.write(addressable(*offset), bytes),
        Edit::SetLen(length) => content.set_len(addressable(*length)),
    }
}

#[derive(Clone, Debug, Default)]
pub(super) struct File {
    now: Content,
    durable: Content,
    /// The edits since the last sync. Applying them to `durable` gives `now`, unless a sync has failed.
    unsynced: Vec<Edit>,
    /// True after a failed sync, when `now` has data that later syncs won't write.
    lost_sync: bool,
    /// The ranges that the last sync made durable.
    synced_last: Vec<Range<usize>>,
}

impl File {
    pub(super) fn now(&self) -> &Content {
        &self.now
    }

    pub(super) fn durable(&self) -> &Content {
        &self.durable
    }

    pub(super) fn unsynced_bytes(&self) -> u64 {
        let bytes = self.unsynced.iter().map(|edit| match edit {
            Edit::Write(_, bytes) => bytes.len() as u64,
            Edit::SetLen(_) => 0,
        });
        bytes.sum()
    }

    /// True if a power cut could change the file's content.
    pub(super) fn has_unsynced_data(&self) -> bool {
        self.lost_sync || !self.unsynced.is_empty()
    }

    pub(super) fn edit(&mut self, edit: Edit) {
        apply(&edit, &mut self.now);
        self.unsynced.push(edit);
    }

    /// Makes the edits since the last sync durable. The edits of a failed sync aren't written again.
    pub(super) fn sync(&mut self) {
        if !self.unsynced.is_empty() {
            self.synced_last.clear();
        }
        for edit in self.unsynced.drain(..) {
            if let Edit::Write(offset, bytes) = &edit {
                self.synced_last.push(range(*offset, bytes));
            }
            apply(&edit, &mut self.durable);
        }
    }

    /// Whether the last sync made this byte durable.
    pub(super) fn is_synced_last(&self, offset_in_file: usize) -> bool {
        self.synced_last.iter().any(|range| range.contains(&offset_in_file))
    }

    /// Fails a sync the way a page cache does: the data is marked clean and stays visible, but later syncs
    /// don't write it.
    pub(super) fn fail_sync(&mut self) {
        self.unsynced.clear();
        self.lost_sync = true;
    }

    /// Evicts the data of failed syncs from the page cache. Called when the process exits.
    pub(super) fn evict(&mut self) {
        if std::mem::take(&mut self.lost_sync) {
            self.now.clone_from(&self.durable);
            for edit in &self.unsynced {
                apply(edit, &mut self.now);
            }
        }
    }

    /// Cuts the power. `keep` decides for each unsynced sector whether it survives. Returns how many bytes
    /// differ from what the process had seen.
    pub(super) fn cut(&mut self, mut keep: impl FnMut() -> bool) -> u64 {
        if !self.has_unsynced_data() {
            return 0;
        }
        for edit in self.unsynced.drain(..) {
            match &edit {
                Edit::Write(offset, bytes) => {
                    for (offset_in_file, sector) in sectors(addressable(*offset), bytes) {
                        if keep() {
                            self.durable.write(offset_in_file, sector);
                        }
                    }
                }
                Edit::SetLen(_) if keep() => apply(&edit, &mut self.durable),
                Edit::SetLen(_) => {}
            }
        }
        self.lost_sync = false;
        let seen = std::mem::replace(&mut self.now, self.durable.clone());
        seen.differing(&self.now)
    }

    /// Flips a durable bit. Returns false if newer data in the page cache hides the corruption.
    pub(super) fn flip(&mut self, bit: usize) -> bool {
        let offset_in_file = bit / 8;
        let visible = self.now.written().get(offset_in_file) == self.durable.written().get(offset_in_file);
        if visible {
            self.now.flip(bit);
        }
        self.durable.flip(bit);
        visible
    }
}

/// Splits a write at the sector boundaries of the file.
fn sectors(offset: usize, bytes: &[u8]) -> impl Iterator<Item = (usize, &[u8])> {
    let mut offset_in_file = offset;
    let mut rest = bytes;
    std::iter::from_fn(move || {
        let length = (SECTOR - offset_in_file % SECTOR).min(rest.len());
        let (sector, behind) = rest.split_at(length);
        let begin = offset_in_file;
        offset_in_file += length;
        rest = behind;
        (!sector.is_empty()).then_some((begin, sector))
    })
}
