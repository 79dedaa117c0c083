//! Log Matching: if two logs have the same entry, they have the same entries before it (§5.3).
//!
//! Comparing whole logs after every step would be too slow. Instead, the check records each entry's content
//! and predecessor when the entry first appears, and compares later copies with that record. By induction,
//! two logs that share an entry then share all earlier entries.

use super::Violation;
use crate::entry::Entry;
use crate::ids::{EntryId, Index, NodeId};

/// Every entry that any log ever had.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct KnownEntries {
    /// The entries seen at each index. Most indexes only ever have one entry.
    places: Vec<Vec<KnownEntry>>,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct KnownEntry {
    entry: Entry,
    before: EntryId,
    by: NodeId,
}

impl KnownEntries {
    /// Records that `node` has `entry` at index `place`, after `before`. Fails if that contradicts the
    /// entry's ID or an earlier record.
    pub(super) fn record(
        &mut self,
        node: NodeId,
        place: Index,
        before: EntryId,
        entry: &Entry,
    ) -> Result<(), Violation> {
        if entry.id.index != place {
            return Err(Violation::OutOfPlace { node, entry: entry.id, place });
        }
        let at = usize::try_from(place.0).expect("the length of a log in memory fits usize");
        if self.places.len() <= at {
            self.places.resize(at + 1, Vec::new());
        }
        let here = &mut self.places[at];
        let Some(known) = here.iter().find(|known| known.entry.id == entry.id) else {
            here.push(KnownEntry { entry: entry.clone(), before, by: node });
            return Ok(());
        };
        let first = known.by;
        let other = known.before;
        if known.entry != *entry {
            Err(Violation::OneNameTwoEntries { entry: entry.id, first, node })
        } else if other != before {
            Err(Violation::TwoPasts { entry: entry.id, first, other, node, before })
        } else {
            Ok(())
        }
    }

    /// The entry with this ID, as first seen.
    pub(super) fn entry(&self, id: EntryId) -> Option<&Entry> {
        let here = self.places.get(usize::try_from(id.index.0).ok()?)?;
        here.iter().map(|written| &written.entry).find(|entry| entry.id == id)
    }
}
