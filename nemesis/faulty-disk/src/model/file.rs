//! The data of one file: what programs read, what is durable, and the changes in between.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use super::content::{Content, PAGE, index, pages_of, pieces};

/// The data of a file.
#[derive(Clone, Debug, Default)]
pub(super) struct File {
    pub(super) current: Content,
    durable: Content,
    /// The changes since the last sync, each with the number of its op.
    edits: Vec<(u64, Edit)>,
    /// The time of the first of them.
    pub(super) dirty_since: Option<Duration>,
    /// The memory that they take, in bytes.
    pub(super) unsynced: u64,
    /// The pages that a failed sync has marked as clean.
    dropped: BTreeSet<u64>,
}

#[derive(Clone, Debug)]
enum Edit {
    Write { offset: u64, data: Arc<[u8]> },
    Resize(u64),
}

/// The memory that an edit takes beside its data, in bytes.
const EDIT_OVERHEAD: u64 = 64;

/// One of the states that a length or a sector had since the last sync. Later ones are greater.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub(super) struct Version {
    /// The number of the op that caused it.
    pub(super) op: u64,
    /// The offset that the op had reached; for a length, the length.
    pub(super) end: u64,
}

impl File {
    /// A file whose content is durable.
    pub(super) fn of(content: Content) -> File {
        File { current: content.clone(), durable: content, ..File::default() }
    }

    pub(super) fn write(&mut self, op: u64, now: Duration, offset: u64, data: Arc<[u8]>) {
        self.current.write(offset, &data);

        // The kernel writes whole pages, so a dropped page returns as a whole.
        let pages = pages_of(offset..offset + data.len() as u64);
        let revived = self.dropped.extract_if(pages.clone(), |_| true).count();
        let edit = if revived == 0 {
            Edit::Write { offset, data }
        } else {
            let offset = pages.start * PAGE;
            Edit::Write { offset, data: self.current.read(offset, pages.end * PAGE - offset).into() }
        };
        self.push(op, now, edit);
    }

    pub(super) fn resize(&mut self, op: u64, now: Duration, len: u64) {
        self.current.resize(len);
        self.dropped.split_off(&len.div_ceil(PAGE));
        self.push(op, now, Edit::Resize(len));
    }

    fn push(&mut self, op: u64, now: Duration, edit: Edit) {
        self.unsynced += EDIT_OVERHEAD;
        if let Edit::Write { data, .. } = &edit {
            self.unsynced += data.len() as u64;
        }
        self.dirty_since.get_or_insert(now);
        self.edits.push((op, edit));
    }

    /// Rule 2. Afterwards, the durable pages take no memory of their own.
    pub(super) fn sync(&mut self) {
        let mut touched = BTreeSet::new();
        for (_, edit) in std::mem::take(&mut self.edits) {
            match edit {
                Edit::Write { offset, data } => touched.extend(pages_of(offset..offset + data.len() as u64)),
                Edit::Resize(len) => self.durable.resize(len),
            }
        }
        for page in touched {
            self.durable.share_page(&self.current, page);
        }
        self.durable.resize(self.current.len());
        (self.dirty_since, self.unsynced) = (None, 0);
    }

    /// The bytes that were written since the last sync.
    pub(super) fn unsynced_bytes(&self) -> u64 {
        let size = |(_, edit): &(u64, Edit)| match edit {
            Edit::Write { data, .. } => data.len() as u64,
            Edit::Resize(_) => 0,
        };
        self.edits.iter().map(size).sum()
    }

    /// Rule 7.
    pub(super) fn fail_sync(&mut self, op: u64, now: Duration) {
        let mut pages = BTreeSet::new();
        self.edits.retain(|(_, edit)| {
            let Edit::Write { offset, data } = edit else { return true };
            pages.extend(pages_of(*offset..offset + data.len() as u64));
            false
        });
        self.dropped.extend(pages.range(..self.current.len().div_ceil(PAGE)));

        // The length is metadata, and reaches the disk nevertheless.
        if !pages.is_empty() {
            self.push(op, now, Edit::Resize(self.current.len()));
        }
    }

    /// Makes truncations durable, as a commit of the journal does. Data stays unsynced.
    pub(super) fn commit_resizes(&mut self) {
        for (op, edit) in std::mem::take(&mut self.edits) {
            let Edit::Resize(len) = edit else {
                self.edits.push((op, edit));
                continue;
            };
            self.durable.resize(len);
            self.edits.retain_mut(|(_, earlier)| {
                let Edit::Write { offset, data } = earlier else { return true };
                let kept = len.saturating_sub(*offset);
                if kept < data.len() as u64 {
                    *data = data[..index(kept)].into();
                }
                !data.is_empty()
            });
        }
    }

    /// Inverts a bit, as a defect of the medium does.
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

    /// Rule 4: the lengths since the last sync.
    pub(super) fn lengths(&self) -> Vec<Version> {
        let mut lengths = Vec::new();
        let mut len = self.durable.len();
        for (op, edit) in &self.edits {
            match edit {
                Edit::Resize(to) => {
                    len = *to;
                    lengths.push(Version { op: *op, end: len });
                }
                Edit::Write { offset, data } => {
                    let appended = len.max(*offset)..offset + data.len() as u64;
                    for piece in pieces(appended, PAGE) {
                        len = piece.end;
                        lengths.push(Version { op: *op, end: len });
                    }
                }
            }
        }
        lengths
    }

    /// The ops that have set the length since the last sync.
    pub(super) fn resizes(&self) -> impl Iterator<Item = Version> {
        self.edits.iter().filter_map(|(op, edit)| match edit {
            Edit::Resize(len) => Some(Version { op: *op, end: *len }),
            Edit::Write { .. } => None,
        })
    }

    /// Rule 3: the versions of each sector since the last sync, by the number of the sector.
    pub(super) fn sectors(&self, sector: u64) -> BTreeMap<u64, Vec<Version>> {
        let mut sectors: BTreeMap<u64, Vec<Version>> = BTreeMap::new();
        for (op, edit) in &self.edits {
            let Edit::Write { offset, data } = edit else { continue };
            for piece in pieces(*offset..offset + data.len() as u64, sector) {
                sectors.entry(piece.start / sector).or_default().push(Version { op: *op, end: piece.end });
            }
        }
        sectors
    }

    /// The content after a power failure that leaves this version of the length, and of each sector the version of the
    /// op that `last_op` returns. Adds the ops that are missing, wholly or in part, to `lost`.
    pub(super) fn after_crash(
        &self,
        length: Option<Version>,
        sector: u64,
        last_op: impl Fn(u64) -> u64,
        lost: &mut BTreeSet<u64>,
    ) -> Content {
        let Version { op: last_resize, end: len } =
            length.unwrap_or(Version { op: 0, end: self.durable.len() });
        let mut content = self.durable.clone();
        let mut written = self.durable.len();
        let mut edits = self.edits.iter();
        for (op, edit) in &mut edits {
            match edit {
                Edit::Resize(to) if *op <= last_resize => {
                    content.resize(*to);
                    written = *to;
                }
                Edit::Resize(to) => {
                    lost.insert(*op);
                    // Writes after a lost truncation went to other blocks.
                    if *to < written {
                        break;
                    }
                    written = *to;
                }
                Edit::Write { offset, data } => {
                    let bytes: Range<u64> = *offset..offset + data.len() as u64;
                    written = written.max(bytes.end);
                    if bytes.end > len && *op >= last_resize {
                        lost.insert(*op);
                    }
                    for piece in pieces(bytes, sector) {
                        if *op <= last_op(piece.start / sector) {
                            content.write(
                                piece.start,
                                &data[index(piece.start - offset)..index(piece.end - offset)],
                            );
                        } else {
                            lost.insert(*op);
                        }
                    }
                }
            }
        }
        lost.extend(edits.map(|(op, _)| *op));
        content.resize(len);
        content
    }
}
