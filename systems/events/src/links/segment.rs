//! An index segment, which lists the events of each selection (such as a category or event type) within one
//! event file or in-memory tail.
//!
//! It is stored as two files, so that counting the events of a selection reads only the small one. All
//! numbers are little-endian:
//!
//! ```text
//! both       magic "evt-idx1", SHA-256 of the event file (32), crc32c u32 of what follows
//! counts     per selection, sorted by key: key (16), cumulative number of offsets u32
//! offsets    per selection, in the same order: each event's offset u32 from the file's first position
//! ```

use std::ops::Range;

use bytes::{Buf as _, BufMut as _, Bytes};
use rustc_hash::FxHashMap;

use super::selection::{Key, key, selections_of};
use crate::event::Event;
use crate::file::Files;
use crate::view::View;

const MAGIC: &[u8] = b"evt-idx1";

/// Builds a [`Segment`] incrementally, by recording each event's offset under every selection that contains
/// it.
#[derive(Debug, Default)]
pub(super) struct Builder {
    /// The number of events added so far.
    length: u32,
    offsets: FxHashMap<Key, Vec<u32>>,
}

impl Builder {
    pub(super) fn length(&self) -> u64 {
        self.length.into()
    }

    /// Indexes `events`, which must directly follow those already added.
    pub(super) fn extend(&mut self, view: &View, events: &[Event]) {
        // Group by category or type name first, so that the costly SHA-256 key is computed once per name and
        // not per event.
        let mut by_name: FxHashMap<_, Vec<u32>> = FxHashMap::default();
        for event in events {
            for selection in selections_of(event, view.links_deletion(event)) {
                by_name.entry(selection).or_default().push(self.length);
            }
            self.length += 1;
        }
        for ((kind, name), offsets) in by_name {
            self.offsets.entry(key(kind, name)).or_default().extend(offsets);
        }
    }

    pub(super) fn offsets(&self, key: &Key) -> &[u32] {
        self.offsets.get(key).map_or(&[], Vec::as_slice)
    }

    pub(super) fn finish(self) -> Segment {
        let mut selections: Vec<_> = self.offsets.into_iter().collect();
        selections.sort_unstable_by_key(|(key, _)| *key);
        let mut rows = Vec::new();
        let mut offsets = Vec::new();
        for (key, own) in selections {
            offsets.extend(own);
            let end = u32::try_from(offsets.len()).expect("a file has few events");
            rows.push((key, end));
        }
        Segment { counts: Counts(rows), offsets }
    }
}

/// A segment's lookup table, sorted by key. Each row has a selection's key, and the end of its range in the
/// segment's list of offsets.
#[derive(Debug)]
pub(super) struct Counts(Vec<(Key, u32)>);

impl Counts {
    /// Loads the lookup table of event file `number`, whose SHA-256 is `hash`. Returns `None` if the table is
    /// missing or invalid.
    pub(super) fn load(files: &impl Files, number: u64, hash: &[u8; 32]) -> Option<Counts> {
        let content = load(files, &name(number, "counts"), hash)?;
        let (rows, _) = content.as_chunks::<20>();
        let row = |row: &[u8; 20]| (std::array::from_fn(|byte| row[byte]), (&row[16..]).get_u32_le());
        Some(Counts(rows.iter().map(row).collect()))
    }

    /// Returns the range that a selection occupies in the list of offsets.
    pub(super) fn range(&self, key: &Key) -> Range<usize> {
        let Counts(rows) = self;
        let Ok(row) = rows.binary_search_by_key(key, |(key, _)| *key) else { return 0..0 };
        let start = row.checked_sub(1).map_or(0, |before| rows[before].1);
        start as usize..rows[row].1 as usize
    }
}

/// The complete index of an event file.
#[derive(Debug)]
pub(super) struct Segment {
    counts: Counts,
    offsets: Vec<u32>,
}

impl Segment {
    /// Reads the stored index of an event file with this number and hash. None if it is missing or damaged,
    /// or belongs to another file.
    pub(super) fn load(files: &impl Files, number: u64, hash: &[u8; 32]) -> Option<Segment> {
        let counts = Counts::load(files, number, hash)?;
        let content = load(files, &name(number, "offsets"), hash)?;
        let (offsets, _) = content.as_chunks();
        let expected = counts.0.last().map_or(0, |(_, end)| *end as usize);
        let offsets: Vec<u32> = offsets.iter().copied().map(u32::from_le_bytes).collect();
        (offsets.len() == expected).then_some(Segment { counts, offsets })
    }

    pub(super) fn save(&self, files: &impl Files, number: u64, hash: &[u8; 32]) {
        let offsets: Vec<u8> = self.offsets.iter().flat_map(|offset| offset.to_le_bytes()).collect();
        save(files, &name(number, "offsets"), hash, &offsets);
        let mut counts = Vec::new();
        for (key, end) in &self.counts.0 {
            counts.put_slice(key);
            counts.put_u32_le(*end);
        }
        save(files, &name(number, "counts"), hash, &counts);
    }

    pub(super) fn offsets(&self, key: &Key) -> &[u32] {
        &self.offsets[self.counts.range(key)]
    }

    /// The size in memory, in bytes.
    pub(super) fn size(&self) -> usize {
        size_of_val(&self.counts.0[..]) + size_of_val(&self.offsets[..])
    }
}

fn name(number: u64, extension: &str) -> String {
    format!("{number:012}.{extension}")
}

fn header(hash: &[u8; 32], content: &[u8]) -> Vec<u8> {
    [MAGIC, hash, &crc32c::crc32c(content).to_le_bytes()].concat()
}

fn save(files: &impl Files, name: &str, hash: &[u8; 32], content: &[u8]) {
    files.save_index(name, &[&header(hash, content), content].concat());
}

fn load(files: &impl Files, name: &str, hash: &[u8; 32]) -> Option<Bytes> {
    let whole = files.load_index(name)?;
    let (found, content) = whole.split_at_checked(MAGIC.len() + hash.len() + 4)?;
    (found == header(hash, content)).then(|| whole.slice_ref(content))
}
