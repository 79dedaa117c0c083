//! A node's in-memory log.
//!
//! If two logs have an entry with the same ID, they are equal up to that entry (§5.3, Log Matching). A leader
//! therefore only has to find the last entry that it shares with a follower. [`Log::agree`] speeds up that
//! search by skipping whole terms.
//!
//! A log starts at a checkpoint, its *base*, which summarizes the compacted entries. [`Log::compact`]
//! advances the base after a snapshot. [`Log::reset`] discards all entries and starts at a new base.
//!
//! The current membership comes from the latest membership entry, even if it is uncommitted (§6). If that
//! entry is deleted, the previous membership applies again.

use std::sync::Arc;

use crate::checkpoint::Checkpoint;
use crate::entry::{Entry, Suffix};
use crate::ids::{EntryId, Index, RequestId, Term, Wall};
use crate::membership::Membership;
use crate::uncompared::Uncompared;

/// The consecutive entries that follow the checkpoint `base`. Terms and timestamps never decrease along the
/// log.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Log {
    base: Checkpoint,
    entries: Vec<Entry>,
    /// The membership entries after the base, in order.
    memberships: Vec<(Index, Arc<Membership>)>,
    writes: Uncompared<Writes>,
    discarded: Uncompared<Discarded>,
}

/// Compacted entries whose memory hasn't been freed yet. Freeing them all together would stall the node, so
/// each append and each input frees a few.
#[derive(Debug, Default)]
struct Discarded(Vec<Vec<Entry>>);

/// A clone starts empty, because discarded entries are never read.
impl Clone for Discarded {
    fn clone(&self) -> Discarded {
        Discarded::default()
    }
}

impl Discarded {
    fn free(&mut self, count: usize) {
        let Discarded(parts) = self;
        if let Some(entries) = parts.last_mut() {
            entries.truncate(entries.len().saturating_sub(count));
            if entries.is_empty() {
                parts.pop();
            }
        }
    }
}

/// The number of writes to the log, and where the most recent writes started. Observers use this to avoid
/// comparing the whole log after every step.
#[derive(Clone, Copy, Debug, Default)]
struct Writes {
    count: u64,
    /// A ring buffer of the first index that each recent write changed.
    from: [Index; 4],
}

impl Writes {
    fn offset(&self, number: u64) -> usize {
        usize::try_from(number % self.from.len() as u64).expect("a remainder is below the length")
    }

    fn touched(&mut self, from: Index) {
        self.from[self.offset(self.count)] = from;
        self.count += 1;
    }
}

impl Log {
    /// A log that starts at `base` and has the entries of `suffix`. `None` if `suffix` does not continue
    /// `base`.
    pub fn new(base: Checkpoint, suffix: Suffix) -> Option<Log> {
        let stamps = suffix.entries().first().is_none_or(|first| first.stamp >= base.stamp);
        if suffix.after() != base.id || !stamps {
            return None;
        }
        let mut log = Log { base, ..Log::default() };
        log.extend(suffix);
        Some(log)
    }

    /// Returns the checkpoint at which the log starts. Earlier entries have been compacted.
    pub fn base(&self) -> &Checkpoint {
        &self.base
    }

    /// The ID of the last entry.
    pub fn last(&self) -> EntryId {
        self.entries.last().map_or(self.base.id, |entry| entry.id)
    }

    /// The timestamp of the last entry.
    pub fn last_stamp(&self) -> Wall {
        self.entries.last().map_or(self.base.stamp, |entry| entry.stamp)
    }

    /// Returns the ID at `index`, or `None` if the index is before the base or past the end.
    pub(crate) fn id_at(&self, index: Index) -> Option<EntryId> {
        if index == self.base.id.index { Some(self.base.id) } else { self.get(index).map(|entry| entry.id) }
    }

    /// Returns the term at `index`, or `None` if the index is before the base or past the end.
    pub(crate) fn term_at(&self, index: Index) -> Option<Term> {
        self.id_at(index).map(|id| id.term)
    }

    /// True if `id` identifies an entry in the log, or the log's base.
    pub fn has(&self, id: EntryId) -> bool {
        self.id_at(id.index) == Some(id)
    }

    /// Returns the timestamp at `index`, or `None` if the index is before the base or past the end.
    pub(crate) fn stamp_at(&self, index: Index) -> Option<Wall> {
        if index == self.base.id.index { Some(self.base.stamp) } else { Some(self.get(index)?.stamp) }
    }

    /// The entry at `index`.
    pub fn get(&self, index: Index) -> Option<&Entry> {
        self.entries.get(self.offset(index)?)
    }

    /// Returns the current membership, which comes from the latest membership entry even if that entry is
    /// uncommitted.
    pub fn membership(&self) -> &Arc<Membership> {
        self.memberships.last().map_or(&self.base.membership, |(_, membership)| membership)
    }

    /// Returns the index of the latest membership entry, or 0 for the initial membership.
    pub fn membership_since(&self) -> Index {
        self.memberships.last().map_or(self.base.since, |(since, _)| *since)
    }

    /// The number of membership entries after `index`.
    pub(crate) fn memberships_behind(&self, index: Index) -> usize {
        self.memberships.iter().rev().take_while(|(since, _)| *since > index).count()
    }

    /// True if the log has a membership entry that `request` created.
    pub(crate) fn changes_members_for(&self, request: RequestId) -> bool {
        let mut asked = self.memberships.iter().filter_map(|(index, _)| self.get(*index)?.request);
        asked.any(|asked| asked.id == request)
    }

    /// Returns the checkpoint at `index`, or `None` if the index is before the base or past the end.
    pub fn checkpoint(&self, index: Index) -> Option<Checkpoint> {
        let id = self.id_at(index)?;
        let stamp = self.stamp_at(index)?;
        let (since, membership) = self
            .memberships
            .iter()
            .rev()
            .find(|(since, _)| *since <= index)
            .map_or((self.base.since, &self.base.membership), |(since, membership)| (*since, membership));
        Some(Checkpoint { id, stamp, membership: membership.clone(), since })
    }

    /// The entries after `after`, up to and including `upto`.
    pub fn between(&self, after: Index, upto: Index) -> &[Entry] {
        let from = self.offset(after.next()).unwrap_or(0).min(self.entries.len());
        let to = self.offset(upto.next()).unwrap_or(0).min(self.entries.len());
        &self.entries[from..to.max(from)]
    }

    /// Returns up to `bytes` bytes of entries following `after`. The first entry is included even if it
    /// exceeds the limit. Returns `None` if `after` is before the base or past the end.
    pub(crate) fn suffix(&self, after: Index, bytes: usize) -> Option<Suffix> {
        let id = self.id_at(after)?;
        let mut room = bytes;
        let mut taken = Vec::new();
        for entry in self.between(after, self.last().index) {
            let weight = entry.weight();
            if !taken.is_empty() && weight > room {
                break;
            }
            room = room.saturating_sub(weight);
            taken.push(entry.clone());
        }
        Some(Suffix::new(id, taken).expect("entries of a log are consecutive"))
    }

    /// Returns the index of the first entry in `suffix` that the log lacks, which is where a write must
    /// begin. Returns `None` if the log has all the entries.
    pub(crate) fn first_new(&self, suffix: &Suffix) -> Option<Index> {
        suffix.entries().iter().find(|entry| !self.has(entry.id)).map(|entry| entry.id.index)
    }

    /// Truncates the log after `suffix.after()`, which must be in the log, and appends `suffix`.
    pub(crate) fn replace(&mut self, suffix: Suffix) {
        assert!(self.has(suffix.after()), "a log has the entry before a new suffix");
        let first = suffix.first_index();
        let keep = self.offset(first).expect("the base is never replaced");
        self.writes.0.touched(first);
        self.entries.truncate(keep);
        while self.memberships.last().is_some_and(|(since, _)| *since >= first) {
            self.memberships.pop();
        }
        self.extend(suffix);
    }

    fn extend(&mut self, suffix: Suffix) {
        let entries = suffix.into_entries();
        let named = entries.iter().filter_map(|entry| Some((entry.id.index, entry.membership()?.clone())));
        self.memberships.extend(named);
        self.discarded.0.free(2 * entries.len());
        self.entries.extend(entries);
    }

    /// Discards the entries up to `index`, which a snapshot covers. No effect if that was done before.
    pub fn compact(&mut self, index: Index) {
        let Some(base) = self.checkpoint(index) else { return };
        let count = usize::try_from(index.0 - self.base.id.index.0)
            .expect("the length of a log in memory fits usize");
        let rest = self.entries.split_off(count);
        self.discarded.0.0.push(std::mem::replace(&mut self.entries, rest));
        self.memberships.retain(|(since, _)| *since > index);
        self.base = base;
    }

    /// Discards all entries and starts at `base`.
    pub fn reset(&mut self, base: Checkpoint) {
        self.writes.0.touched(base.id.index.next());
        self.entries.clear();
        self.memberships.clear();
        self.base = base;
    }

    /// Frees a few compacted entries. This runs on every input, so that memory is freed even if nothing is
    /// appended.
    pub(crate) fn free_discarded(&mut self) {
        self.discarded.0.free(64);
    }

    pub(crate) fn free_all_discarded(&mut self) {
        self.discarded = Uncompared::default();
    }

    /// Resets the count of writes.
    pub(crate) fn forget_writes(&mut self) {
        self.writes = Uncompared::default();
    }

    /// Returns the number of writes to the log, for use with [`Log::touched_since`].
    pub(crate) fn writes(&self) -> u64 {
        self.writes.0.count
    }

    /// Returns the lowest index that has changed since the write count was `count`, or `None` if there have
    /// been no writes. Only the last few writes are tracked. If there were more, any entry may have changed,
    /// so the result is the log's first index.
    pub(crate) fn touched_since(&self, count: u64) -> Option<Index> {
        let Uncompared(writes) = &self.writes;
        let remembered = writes.from.len() as u64;
        if count > writes.count || writes.count - count > remembered {
            return Some(self.base.id.index.next());
        }
        (count..writes.count).map(|number| writes.from[writes.offset(number)]).min()
    }

    /// Returns the last entry that could match a log that contains `other`. This is the last entry whose
    /// index and term don't exceed `other`'s. Returns the base if there is no such entry after it.
    pub(crate) fn agree(&self, other: EntryId) -> EntryId {
        let within = self.between(self.base.id.index, other.index);
        let count = within.partition_point(|entry| entry.id.term <= other.term);
        if count == 0 { self.base.id } else { within[count - 1].id }
    }

    fn offset(&self, index: Index) -> Option<usize> {
        let distance = index.0.checked_sub(self.base.id.index.next().0)?;
        Some(usize::try_from(distance).expect("the length of a log in memory fits usize"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::entry::Payload;
    use crate::ids::NodeId;

    /// Creates a log with one entry for each term in `terms`.
    fn log(terms: &[u64]) -> Log {
        let mut log = Log::default();
        log.replace(run(0, 0, terms));
        log
    }

    fn run(after: u64, after_term: u64, terms: &[u64]) -> Suffix {
        let entries = (after + 1..)
            .zip(terms)
            .map(|(index, term)| Entry {
                id: EntryId::new(index, *term),
                stamp: Wall(0),
                request: None,
                payload: Payload::Noop,
            })
            .collect();
        Suffix::new(EntryId::new(after, after_term), entries).unwrap()
    }

    #[test]
    fn empty_log_has_index_zero() {
        let log = Log::default();
        assert!(log.has(EntryId::default()));
        assert_eq!(log.last(), EntryId::default());
        assert!(log.suffix(Index(0), 100).unwrap().entries().is_empty());
        assert_eq!(log.suffix(Index(1), 100), None);
    }

    #[test]
    fn replace_deletes_what_follows() {
        let mut log = log(&[1, 1, 2, 2]);
        log.replace(run(2, 1, &[3]));
        assert_eq!(log.last(), EntryId::new(3, 3));
        assert_eq!(log.id_at(Index(4)), None);
    }

    #[test]
    fn writes_record_first_changed_index() {
        let mut log = log(&[1, 1, 2, 2]);
        let before = log.writes();
        assert_eq!(log.touched_since(before), None);
        log.replace(run(4, 2, &[2]));
        log.replace(run(2, 1, &[3]));
        log.replace(run(3, 3, &[3]));
        assert_eq!(log.touched_since(before), Some(Index(3)));
        assert_eq!(log.touched_since(before + 2), Some(Index(4)));
        log.replace(run(4, 3, &[3]));
        log.replace(run(5, 3, &[3]));
        assert_eq!(log.touched_since(before), Some(Index(1)), "it remembers no more than four");
    }

    #[test]
    fn compacted_entries_freed_gradually() {
        let mut log = log(&[1; 9]);
        log.compact(Index(7));
        let left = |log: &Log| log.discarded.0.0.iter().map(Vec::len).sum::<usize>();
        let mut counts = vec![left(&log)];
        for after in 9..12 {
            log.replace(run(after, 1, &[1]));
            counts.push(left(&log));
        }
        log.compact(Index(10));
        counts.push(left(&log));
        assert_eq!(counts, [7, 5, 3, 1, 4]);
        assert_eq!(left(&log.clone()), 0);
        log.free_discarded();
        log.free_discarded();
        assert_eq!(left(&log), 0);
    }

    fn naming(after: u64, membership: &Membership) -> Suffix {
        let entry = Entry {
            id: EntryId::new(after + 1, 1),
            stamp: Wall(after),
            request: None,
            payload: Payload::Membership(Arc::new(membership.clone())),
        };
        Suffix::new(EntryId::new(after, 1), vec![entry]).unwrap()
    }

    #[test]
    fn membership_restored_when_its_entry_is_deleted() {
        let (three, four) = (
            Membership::from_voters([1, 2, 3].map(NodeId)),
            Membership::from_voters([1, 2, 3, 4].map(NodeId)),
        );
        let mut log = log(&[1, 1]);
        log.replace(naming(2, &three));
        log.replace(naming(3, &four));
        assert_eq!((&**log.membership(), log.membership_since()), (&four, Index(4)));
        assert_eq!(&*log.checkpoint(Index(3)).unwrap().membership, &three);
        assert_eq!(log.checkpoint(Index(2)).unwrap().membership, Arc::default());
        log.replace(run(3, 1, &[2, 2]));
        assert_eq!((&**log.membership(), log.membership_since()), (&three, Index(3)));
    }

    #[test]
    fn compact_keeps_later_entries() {
        let three = Membership::from_voters([1, 2, 3].map(NodeId));
        let mut log = log(&[1, 1]);
        log.replace(naming(2, &three));
        log.replace(run(3, 1, &[2, 2]));
        let (last, whole) = (log.last(), log.checkpoint(Index(5)));
        log.compact(Index(4));
        assert_eq!((log.base().id, log.last()), (EntryId::new(4, 2), last));
        assert_eq!((log.base().since, &*log.base().membership), (Index(3), &three));
        assert_eq!(log.checkpoint(Index(5)), whole);
        assert_eq!((log.id_at(Index(3)), log.suffix(Index(3), 100)), (None, None));
        assert_eq!(log.suffix(Index(4), 100).unwrap().entries().len(), 1);
        log.compact(Index(2));
        assert_eq!(log.base().id, EntryId::new(4, 2), "what is gone stays gone");
        assert_eq!(log.agree(EntryId::new(2, 1)), EntryId::new(4, 2));
    }

    #[test]
    fn reset_discards_all_entries() {
        let mut log = log(&[1, 1, 2]);
        let base = Checkpoint { id: EntryId::new(9, 4), ..Checkpoint::default() };
        let before = log.writes();
        log.reset(base.clone());
        assert_eq!((log.base(), log.last()), (&base, base.id));
        assert_eq!(log.touched_since(before), Some(Index(10)));
        assert!(Log::new(base.clone(), run(9, 4, &[5])).is_some());
        assert!(Log::new(base, run(9, 3, &[5])).is_none(), "its term is below that of the base");
    }

    #[test]
    fn first_new_skips_known_entries() {
        let log = log(&[1, 1, 2, 2]);
        assert_eq!(log.first_new(&run(1, 1, &[1, 2])), None);
        assert_eq!(log.first_new(&run(1, 1, &[1, 3])), Some(Index(3)));
        assert_eq!(log.first_new(&run(4, 2, &[2])), Some(Index(5)));
    }

    #[test]
    fn agree_skips_whole_terms() {
        let log = log(&[1, 1, 1, 4, 4, 4]);
        assert_eq!(log.agree(EntryId::new(6, 3)), EntryId::new(3, 1));
        assert_eq!(log.agree(EntryId::new(5, 4)), EntryId::new(5, 4));
        assert_eq!(log.agree(EntryId::new(99, 9)), EntryId::new(6, 4));
        assert_eq!(log.agree(EntryId::new(2, 0)), EntryId::default());
    }

    #[test]
    fn suffix_limited_by_bytes() {
        let log = log(&[1; 10]);
        let one = log.get(Index(1)).unwrap().weight();
        assert_eq!(log.suffix(Index(0), 0).unwrap().entries().len(), 1);
        assert_eq!(log.suffix(Index(0), one * 3).unwrap().entries().len(), 3);
        assert_eq!(log.suffix(Index(8), usize::MAX).unwrap().entries().len(), 2);
    }
}
