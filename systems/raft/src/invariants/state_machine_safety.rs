//! State Machine Safety: no two nodes apply different entries at the same index (§5.4.3).
//!
//! It is checked when entries are committed: no two nodes commit different entries at one index, and no node
//! deletes an entry that it has committed itself, until it restarts. What a node applies must be the
//! committed entry, by ID and by content.
//!
//! A node may delete a committed entry if it does not *know* that it is committed. For example, an old leader
//! that was partitioned has an entry which a later leader commits without it. If a delayed append of a leader
//! between the two arrives first, the node accepts it and overwrites the entry. That is safe as long as a
//! quorum has the entry, which is checked at that point. See the script
//! `commit_survives_overwrite_on_one_node.txt`.

use std::sync::Arc;

use super::Violation;
use super::log_matching::KnownEntries;
use crate::entry::Entry;
use crate::ids::{EntryId, Index, NodeId, Term};
use crate::membership::Membership;

/// The committed entries, up to the highest commit index of any node.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct CommittedLog(Vec<Committed>);

/// A committed entry.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct Committed {
    pub(super) id: EntryId,
    /// The lowest term in which a node knew that it is committed: it was committed in that term or before.
    /// Never decreases from one index to the next, since a node that knows one entry to be committed knows
    /// the same of those before it.
    pub(super) term: Term,
    by: NodeId,
    /// The membership that node `by` used when it committed the entry.
    pub(super) members: Arc<Membership>,
}

impl CommittedLog {
    /// The last committed index.
    pub(super) fn upto(&self) -> Index {
        Index(self.0.len() as u64)
    }

    pub(super) fn last(&self) -> Option<&Committed> {
        self.0.last()
    }

    /// The committed entry at position `at`, counted from 0.
    pub(super) fn at(&self, at: usize) -> Option<&Committed> {
        self.0.get(at)
    }

    /// The IDs of the committed entries from position `from`, counted from 0, up to index `upto`.
    pub(super) fn names(&self, from: usize, upto: Index) -> impl Iterator<Item = EntryId> {
        let known = self.0.iter().skip(from).map(|committed| committed.id);
        known.take_while(move |id| id.index <= upto)
    }

    /// The last entry that was certainly committed before `term`.
    pub(super) fn before(&self, term: Term) -> Option<&Committed> {
        let count = self.0.partition_point(|committed| committed.term < term);
        self.at(count.checked_sub(1)?)
    }

    /// Records that `node` committed entry `id` at position `at`, in `term`. Fails if a different entry is
    /// committed there.
    pub(super) fn commit(
        &mut self,
        node: NodeId,
        term: Term,
        at: usize,
        id: EntryId,
        members: &Arc<Membership>,
    ) -> Result<(), Violation> {
        let Some(known) = self.0.get_mut(at) else {
            self.0.push(Committed { id, term, by: node, members: members.clone() });
            return Ok(());
        };
        if known.id != id {
            return Err(Violation::TwoCommitted { node, entry: id, first: known.by, other: known.id });
        }
        known.term = known.term.min(term);
        Ok(())
    }

    /// Checks that the deleted entry `lost` is beyond `commit`, the commit index of `node`.
    pub(super) fn dropped(node: NodeId, commit: Index, lost: EntryId) -> Result<(), Violation> {
        if lost.index <= commit { Err(Violation::CommittedDropped { node, entry: lost }) } else { Ok(()) }
    }

    /// The last committed entry among `lost`, which begins at position `at`.
    pub(super) fn among(&self, at: usize, lost: &[EntryId]) -> Option<&Committed> {
        let known = self.0.get(at..).unwrap_or_default().iter();
        known.zip(lost).take_while(|(known, lost)| known.id == **lost).map(|(known, _)| known).last()
    }

    /// Checks that the entry that `node` applies has the committed entry's ID and content.
    pub(super) fn execute(
        &self,
        node: NodeId,
        entry: &Entry,
        known_entries: &KnownEntries,
    ) -> Result<(), Violation> {
        let at = entry.id.index.0.checked_sub(1).and_then(|at| usize::try_from(at).ok());
        let committed = at.and_then(|at| self.at(at)).map(|committed| committed.id);
        let right = committed == Some(entry.id) && known_entries.entry(entry.id) == Some(entry);
        if right { Ok(()) } else { Err(Violation::ExecutedOther { node, entry: entry.id, committed }) }
    }
}
