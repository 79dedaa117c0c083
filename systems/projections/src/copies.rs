//! Finds the emitted events that may keep a copy of data that a [scavenge](events::Scavenge) erases.
//!
//! An emitted event names its cause in its metadata, and an erased event keeps its ID. Matching the two needs
//! no definition and no replay. It therefore also covers projections that were replaced or deleted, and
//! causes that an earlier scavenge erased.
//!
//! Event IDs are only unique within a stream, so a match can be a false alarm. A match is never missed.

use std::collections::{BTreeMap, HashSet};
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};

use events::{Event, View};

use crate::fold::output_metadata;
use crate::scavenge::ScavengeImpact;
use crate::version::OUTPUT;

/// The search for emitted copies of erased data. Pass it every event of the old store, in order.
#[derive(Debug, Default)]
pub struct EmittedCopies {
    /// The hashes of the metadata that marks an emitted event as a copy. `None` if the store has no output
    /// stream, so that such a store needs no memory for each erased event.
    marks: Option<HashSet<u64>>,
    streams: BTreeMap<Vec<u8>, Output>,
}

/// The state of the search in one output stream.
#[derive(Clone, Copy, Debug, Default)]
struct Output {
    /// The revision after the last copy.
    copies_end: u64,
    /// The revision after the last erased event.
    erased_end: u64,
}

fn hash(metadata: &[u8]) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(metadata)
}

impl EmittedCopies {
    /// Starts the search in a store that is about to be scavenged.
    pub fn new(old_view: &View) -> EmittedCopies {
        let marks = old_view.has_stream_with_prefix(OUTPUT.as_bytes()).then(HashSet::new);
        EmittedCopies { marks, streams: BTreeMap::new() }
    }

    /// Processes the next event. `copy` is the event after the scavenge, or `None` if it is erased.
    pub fn add(&mut self, event: &Event, copy: Option<&Event>) {
        let Some(marks) = &mut self.marks else { return };
        let mut has_erased_data = copy != Some(event);
        if event.stream.starts_with(OUTPUT.as_bytes()) {
            let output = self.streams.entry(event.stream.to_vec()).or_default();
            if copy.is_none() {
                output.erased_end = event.revision + 1;
            } else if marks.contains(&hash(&event.sent.metadata)) {
                output.copies_end = event.revision + 1;
                // Another projection may copy the data again from this event.
                has_erased_data = true;
            }
        }
        if has_erased_data {
            marks.insert(hash(output_metadata(event).as_bytes()));
        }
    }

    /// Returns each output stream that keeps copies, with the revision after its last copy. `impacts` add the
    /// output that Rust code derived from erased data in its records.
    pub fn surviving(&self, impacts: &[ScavengeImpact]) -> Vec<(String, u64)> {
        let mut streams = self.streams.clone();
        for (stream, end) in impacts.iter().map(ScavengeImpact::derived_output) {
            if let Some(output) = streams.get_mut(stream.as_bytes()) {
                output.copies_end = output.copies_end.max(end);
            }
        }
        streams.retain(|_, output| output.copies_end > output.erased_end);
        let describe = |(name, output): (&Vec<u8>, &Output)| {
            (String::from_utf8_lossy(name).into_owned(), output.copies_end)
        };
        streams.iter().map(describe).collect()
    }
}
