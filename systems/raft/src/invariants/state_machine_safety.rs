//! State Machine Safety: no two nodes apply different entries at the same index (§5.4.3).
//!
//! This module checks three rules:
//! - No two nodes commit different entries at the same index.
//! - A node never deletes an entry at or below its own commit index.
//! - An applied entry has the ID and content of the committed entry.
//!
//! A node may delete a committed entry if it does not *know* that the entry is committed. For example, a
//! partitioned node has an entry from term 1, which the leader of term 3 commits. A delayed append from term
//! 2 can still overwrite that node's copy. This is safe as long as a quorum has the entry, which is checked
//! at that point. See the script `commit_survives_overwrite_on_one_node.txt`.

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
    /// The lowest term in which any node considered the entry committed. This value never decreases along the
    /// log, because committing an entry also commits all earlier entries.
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

    /// Returns the last committed entry among the deleted entries `lost`. `at` is the zero-based log position
    /// of `lost[0]`.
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
