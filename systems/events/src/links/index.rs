//! An index that finds the events of a [`Selection`], such as a category or an event type, without a full
//! scan.
//!
//! The index has a [segment](super::segment) for each event file, and one for each in-memory tail. A segment
//! depends only on its events, so it is not replicated. Each node builds it on first use, caches it on disk
//! if possible, and rebuilds it if that copy is missing or corrupt. Appends therefore do no indexing work,
//! and data from older releases needs no migration. Enabling [links to deletions](super::deletions) affects
//! only later events, so it doesn't invalidate any segment.
//!
//! The events of a selection are numbered from 0. To find the segment with event number N, a reader searches
//! the cumulative event counts of the files.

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

/// The memory limits of the segment cache and of the cache of cumulative counts, in bytes.
const SEGMENT_CACHE_BYTES: usize = 32 << 20;
const TOTALS_CACHE_BYTES: usize = 8 << 20;
/// The maximum number of partly built segments to keep. Each tail (a run of in-memory events) needs one, and
/// several tails exist while full ones wait to be written to disk.
const MAX_BUILDERS: usize = 4;

/// The in-memory part of a node's index.
#[derive(Debug)]
pub(crate) struct Index {
    segments: Cache<Segment>,
    /// The partly built segments for in-memory events, keyed by the number of their future event file.
    builders: Mutex<BTreeMap<u64, Builder>>,
    totals: Mutex<Totals>,
    /// The number of event files that [`Archive::extend_index`] has processed.
    extended: AtomicU64,
}

/// A cache of cumulative event counts. For each recently used selection, element N is the number of matching
/// events in the first N event files.
#[derive(Debug, Default)]
struct Totals {
    known: FxHashMap<Key, Arc<[u64]>>,
    /// The approximate memory use of this cache, in bytes.
    size: usize,
}

/// The range of events that one index segment covers: an event file, or an in-memory tail.
struct Part {
    number: u64,
    positions: RangeInclusive<u64>,
    /// The hash of the event file, or `None` if the events are still in memory.
    hash: Option<[u8; 32]>,
}

impl Default for Index {
    fn default() -> Index {
        let (builders, totals, extended) = Default::default();
        Index { segments: Cache::new(SEGMENT_CACHE_BYTES), builders, totals, extended }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Iterates over the view's event files, omitting the first `skipped`, and then over its in-memory tails.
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
    /// Builds the index ahead of time, so that readers don't have to. Each call indexes one event file and
    /// returns true. Once no file is left, it indexes the in-memory events and returns false.
    ///
    /// # Errors
    /// The file cannot be read. The next call continues with the following file.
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

    /// Counts the events of a selection up to and including `position`.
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

    /// Returns the positions of a selection's events, from event number `from` towards `to`, in either
    /// direction. All numbers in that range must exist. The result may stop short of `to`: it has between 1
    /// and `max` positions.
    pub(crate) fn selected(
        &self,
        view: &View,
        selection: &Selection,
        (from, to): (u64, u64),
        max: u64,
    ) -> Result<Vec<u64>, Damaged> {
        let key = selection.key();
        let totals = self.totals(view, &key)?;
        let files_before = totals[1..=view.files.len()].partition_point(|total| *total <= from);
        let mut index = usize::try_from(from - totals[files_before]).unwrap_or(usize::MAX);
        let wanted = usize::try_from(max.min(from.abs_diff(to) + 1)).unwrap_or(usize::MAX);

        // The cumulative counts only cover files, so the loop may have to skip in-memory tails to reach event
        // `from`.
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

    /// Returns a selection's cumulative counts: element N is the number of its events in the first N event
    /// files. A cached list may cover more files than this view has.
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
        if cache.size > TOTALS_CACHE_BYTES {
            *cache = Totals::default();
        }
        cache.size += 64 + size_of_val(&totals[known.len()..]);
        cache.known.insert(*key, Arc::clone(&totals));
        Ok(totals)
    }

    /// Counts the events of the selection `key` in one event file or tail.
    fn count_in(&self, view: &View, part: &Part, key: &Key) -> Result<u64, Damaged> {
        let count = match part.hash.and_then(|hash| Counts::load(self.files(), part.number, &hash)) {
            Some(counts) => counts.range(key).len(),
            None => self.with_offsets(view, part, key, <[u32]>::len)?,
        };
        Ok(count as u64)
    }

    /// Calls `inspect` with the offsets of the events in `part` that belong to the selection `key`. An offset
    /// is relative to the part's first position.
    fn with_offsets<T>(
        &self,
        view: &View,
        part: &Part,
        key: &Key,
        inspect: impl FnOnce(&[u32]) -> T,
    ) -> Result<T, Damaged> {
        if let Some(hash) = &part.hash {
            let segment = self.links.segments.get(part.number, || {
                let segment = self.segment(view, part, hash)?;
                let size = segment.size();
                Ok((segment, size))
            })?;
            return Ok(inspect(segment.offsets(key)));
        }
        let mut builders = lock(&self.links.builders);
        if builders.len() >= MAX_BUILDERS && !builders.contains_key(&part.number) {
            builders.pop_first();
        }
        let builder = builders.entry(part.number).or_default();
        self.complete(builder, view, part)?;

        // The builder is shared with readers that have newer views, so cut off the events beyond this view.
        let length = part.positions.end() + 1 - part.positions.start();
        let offsets = builder.offsets(key);
        let visible = offsets.partition_point(|offset| u64::from(*offset) < length);
        Ok(inspect(&offsets[..visible]))
    }

    /// Loads the index segment of an event file from disk. If it is missing or corrupt, rebuilds and saves
    /// it.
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

    /// Feeds `builder` the events of `part` that it hasn't indexed yet.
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
