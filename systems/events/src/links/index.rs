//! Finds the events of a category or a type without reading the others.
//!
//! The index has a [segment](super::segment) for each event file, and one for the events in memory. A segment
//! is a function of the events alone, so it is not replicated: each node computes it when it is first needed,
//! and stores it if it can. A stored segment that is missing or damaged is computed again. So the index costs
//! an append nothing, and data of earlier versions has it, too. Enabling [links to
//! deletions](super::deletions) affects only later events, so it doesn't invalidate any segment.
//!
//! The events of a selection are numbered from 0. The running totals of the files tell which segment has a
//! number.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use rustc_hash::FxHashMap;

use super::segment::{Builder, Counts, Segment};
use super::selection::{Key, Selection};
use crate::file::cache::Cache;
use crate::file::{Archive, Damaged, Files};
use crate::view::View;

/// How much memory the cached segments and the running totals may use, in bytes.
const SEGMENTS: usize = 32 << 20;
const TOTALS: usize = 8 << 20;
/// How many segments can be under construction. There is more than one while full tails wait for their files.
const MAX_BUILDERS: usize = 4;

/// What a node has in memory of the index.
#[derive(Debug)]
pub(crate) struct Index {
    segments: Cache<Segment>,
    /// By the number of the file that the events will be in.
    builders: Mutex<BTreeMap<u64, Builder>>,
    totals: Mutex<Totals>,
    /// How many files [`Archive::extend_index`] has done.
    extended: AtomicU64,
}

/// For recently used selections: how many of their events are in the first file, in the first two, and so on.
#[derive(Debug, Default)]
struct Totals {
    known: FxHashMap<Key, Arc<[u64]>>,
    /// The approximate size of all that was added, in bytes.
    size: usize,
}

/// An event file, or a tail.
struct Part {
    number: u64,
    positions: RangeInclusive<u64>,
    /// The hash of the file, once there is one.
    hash: Option<[u8; 32]>,
}

impl Default for Index {
    fn default() -> Index {
        let (builders, totals, extended) = Default::default();
        Index { segments: Cache::new(SEGMENTS), builders, totals, extended }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The files and tails of a view, after so many files.
fn parts(view: &View, skipped: usize) -> impl Iterator<Item = Part> {
    let files = (skipped..view.files.len()).filter_map(|place| {
        let file = view.files.get(place)?;
        let before = place.checked_sub(1).and_then(|before| view.files.get(before));
        let first = view.position_at_or_after(before.map_or(1, |before| before.last + 1));
        Some(Part {
            number: place as u64 + 1,
            positions: first..=file.last,
            hash: Some(file.attachment.hash),
        })
    });
    let tails = view.sealed.iter().map(|tail| &**tail).chain([&view.tail]);
    files.chain(tails.map(|tail| Part {
        number: tail.number,
        positions: tail.first..=tail.last(),
        hash: None,
    }))
}

impl<F: Files> Archive<F> {
    /// Indexes one more event file, or else the events in memory, so that the next reader need not. Returns
    /// whether there is more to do.
    ///
    /// # Errors
    /// The file cannot be read. The next call goes on with the file after it.
    pub fn extend_index(&self, view: &View) -> Result<bool, Damaged> {
        let done = usize::try_from(self.links.extended.load(Ordering::Relaxed)).unwrap_or(usize::MAX);
        for part in parts(view, done) {
            if part.hash.is_some() {
                self.links.extended.store(part.number, Ordering::Relaxed);
                return self.count_in(view, &part, &Key::default()).map(|_| true);
            }
            self.with_offsets(view, &part, &Key::default(), |_| ())?;
        }
        Ok(false)
    }

    /// How many events of a selection there are up to a position.
    pub(crate) fn count(&self, view: &View, selection: &Selection, position: u64) -> Result<u64, Damaged> {
        let key = selection.key();
        let whole_files = view.files.partition_point(|file| file.last <= position);
        let mut count = self.totals(view, &key)?[whole_files];
        for part in parts(view, whole_files) {
            let Some(last) = position.checked_sub(*part.positions.start()) else { break };
            let up_to_last = |offsets: &[u32]| offsets.partition_point(|offset| u64::from(*offset) <= last);
            count += self.with_offsets(view, &part, &key, up_to_last)? as u64;
        }
        Ok(count)
    }

    /// The positions of events of a selection, from number `from` towards number `to`, which may be lower.
    /// There is at least one, and at most `most`. The selection must have all of these numbers.
    pub(crate) fn selected(
        &self,
        view: &View,
        selection: &Selection,
        (from, to): (u64, u64),
        most: u64,
    ) -> Result<Vec<u64>, Damaged> {
        let key = selection.key();
        let totals = self.totals(view, &key)?;
        let files_before = totals[1..=view.files.len()].partition_point(|total| *total <= from);
        let mut index = usize::try_from(from - totals[files_before]).unwrap_or(usize::MAX);
        let wanted = usize::try_from(most.min(from.abs_diff(to) + 1)).unwrap_or(usize::MAX);

        // The event is in the first part, unless there are several tails.
        for part in parts(view, files_before) {
            let position = |offset: &u32| part.positions.start() + u64::from(*offset);
            let found =
                self.with_offsets(view, &part, &key, |offsets| match index.checked_sub(offsets.len()) {
                    Some(rest) => Err(rest),
                    None if from > to => {
                        Ok(offsets[..=index].iter().rev().take(wanted).map(position).collect())
                    }
                    None => Ok(offsets[index..].iter().take(wanted).map(position).collect()),
                })?;
            match found {
                Ok(positions) => return Ok(positions),
                Err(rest) => index = rest,
            }
        }
        Ok(Vec::new())
    }

    /// How many events of a selection are in no file at all, in the first file, in the first two, and so on.
    /// The list may go beyond the files of this view.
    fn totals(&self, view: &View, key: &Key) -> Result<Arc<[u64]>, Damaged> {
        let known = lock(&self.links.totals).known.get(key).cloned().unwrap_or_else(|| Arc::new([0]));
        if known.len() > view.files.len() {
            return Ok(known);
        }
        let mut totals = known.to_vec();
        for part in parts(view, known.len() - 1).filter(|part| part.hash.is_some()) {
            let before = totals[totals.len() - 1];
            totals.push(before + self.count_in(view, &part, key)?);
        }
        let totals: Arc<[u64]> = totals.into();

        let mut cache = lock(&self.links.totals);
        if cache.size > TOTALS {
            *cache = Totals::default();
        }
        cache.size += 64 + size_of_val(&totals[known.len()..]);
        cache.known.insert(*key, Arc::clone(&totals));
        Ok(totals)
    }

    /// How many events of a selection a part has.
    fn count_in(&self, view: &View, part: &Part, key: &Key) -> Result<u64, Damaged> {
        let count = match part.hash.and_then(|hash| Counts::load(self.files(), part.number, &hash)) {
            Some(counts) => counts.range(key).len(),
            None => self.with_offsets(view, part, key, <[u32]>::len)?,
        };
        Ok(count as u64)
    }

    /// Shows a function the events of a selection in a part, as distances from the part's first position.
    fn with_offsets<T>(
        &self,
        view: &View,
        part: &Part,
        key: &Key,
        look: impl FnOnce(&[u32]) -> T,
    ) -> Result<T, Damaged> {
        if let Some(hash) = &part.hash {
            let segment = self.links.segments.get(part.number, || {
                let segment = self.segment(view, part, hash)?;
                let size = segment.size();
                Ok((segment, size))
            })?;
            return Ok(look(segment.offsets(key)));
        }
        let mut builders = lock(&self.links.builders);
        if builders.len() >= MAX_BUILDERS && !builders.contains_key(&part.number) {
            builders.pop_first();
        }
        let builder = builders.entry(part.number).or_default();
        self.complete(builder, view, part)?;

        // A reader with a later view may have added events that this view lacks.
        let length = part.positions.end() + 1 - part.positions.start();
        let offsets = builder.offsets(key);
        let visible = offsets.partition_point(|offset| u64::from(*offset) < length);
        Ok(look(&offsets[..visible]))
    }

    /// Loads the segment of a file, or computes and stores it.
    fn segment(&self, view: &View, part: &Part, hash: &[u8; 32]) -> Result<Segment, Damaged> {
        let begun = lock(&self.links.builders).remove(&part.number);
        if let Some(segment) = Segment::load(self.files(), part.number, hash) {
            return Ok(segment);
        }
        let mut builder = begun.unwrap_or_default();
        self.complete(&mut builder, view, part)?;
        let segment = builder.finish();
        segment.save(self.files(), part.number, hash);
        Ok(segment)
    }

    /// Adds the events of a part that a builder does not have yet.
    fn complete(&self, builder: &mut Builder, view: &View, part: &Part) -> Result<(), Damaged> {
        loop {
            let next = part.positions.start() + builder.length();
            if next > *part.positions.end() {
                return Ok(());
            }
            builder.extend(view, &view.events_within(self, next..=*part.positions.end())?);
        }
    }
}
