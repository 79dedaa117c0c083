//! The protocol side of snapshots and log compaction (§7).
//!
//! The caller takes snapshots of the state machine whenever it likes, and reports one when it is on disk
//! ([`Input::Snapshotted`](crate::Input::Snapshotted)). The log may then discard the entries it covers. It
//! keeps a [`Tail`] of them, so that a follower that is only a little behind is served from the log.
//!
//! A follower that needs discarded entries is offered the snapshot ([`Message::Snapshot`]), and fetches it in
//! chunks, outside the core. Once the snapshot is durable, the follower resets its log to start after it. The
//! acknowledgment waits for that write, so acknowledged entries are always on disk, in the log or in the
//! snapshot.
//!
//! A snapshot never replaces a log that contains its last entry, because that log has all earlier entries too
//! (§5.3). A snapshot that ends before the commit index is ignored.

use crate::checkpoint::Checkpoint;
use crate::entry::Entry;
use crate::ids::{EntryId, Index, NodeId};
use crate::interface::{Diverged, Offer, Output};
use crate::message::Message;
use crate::raft::{Raft, Standing};

/// The amount of log to keep even though a snapshot covers it, so that lagging followers can catch up from
/// the log. The unit is either entries or bytes.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Tail {
    /// The amount that is normally retained.
    pub usual: u64,
    /// The maximum retained for a live follower that is lagging or is fetching an older snapshot.
    pub max: u64,
}

impl Default for Tail {
    /// Normally 5,000 entries, and up to 50,000 for slow followers.
    fn default() -> Tail {
        Tail { usual: 5_000, max: 50_000 }
    }
}

impl Raft {
    pub(crate) fn on_snapshotted(&mut self, index: Index) {
        let index = self.rules().may_discard(index, self.applied(), self.log.last().index);
        let Some(checkpoint) = self.log.checkpoint(index).filter(|_| index > self.snapshot.index()) else {
            return;
        };
        let id = self.rules().snapshot_id(checkpoint.id, self.hard.term);
        self.snapshot = Checkpoint { id, ..checkpoint };
        self.log.compact(self.compact_up_to(index, self.config.tail.usual));
    }

    /// Discards the entries that the latest snapshot covers, except those that a live follower still needs.
    pub fn discard_tail(&mut self) {
        self.log.compact(self.compact_up_to(self.snapshot.index(), 0));
    }

    /// Frees the memory of all discarded entries now. Otherwise, a few are freed with each input.
    pub fn free_discarded_entries(&mut self) {
        self.log.free_all_discarded();
    }

    /// Returns the index up to which to compact the log after a snapshot at `index`. The log normally keeps
    /// the last `usual` snapshotted entries, but a leader keeps more for live followers that lag.
    fn compact_up_to(&self, index: Index, usual: u64) -> Index {
        let (tail, bytes) = (self.config.tail, self.config.tail_bytes);
        let usual = self.tail_start(index, usual, bytes.usual);
        let Standing::Leader(leader) = &self.standing else { return usual };
        let there = leader.followers.values().filter(|progress| progress.present());
        let needed = there.map(|progress| progress.fetching().unwrap_or(progress.matched)).min();
        usual.min(needed.unwrap_or(index)).max(self.tail_start(index, tail.max, bytes.max))
    }

    /// Returns the index just before the longest tail that ends at `index` and fits both limits.
    fn tail_start(&self, index: Index, entries: u64, mut bytes: u64) -> Index {
        let fits = |entry: &&Entry| {
            let left = bytes.checked_sub(entry.weight() as u64);
            bytes = left.unwrap_or(0);
            left.is_some()
        };
        let from = Index(index.0.saturating_sub(entries));
        let all = self.log.between(from, index);
        let fitting = all.iter().rev().take_while(fits).count();
        // Entries that were already discarded don't count against the byte limit.
        if fitting == all.len() { from } else { Index(index.0 - fitting as u64) }
    }

    /// Offers the latest snapshot to a follower that needs discarded entries, unless it was already offered.
    pub(crate) fn offer_snapshot(&mut self, to: NodeId, out: &mut Output) {
        let checkpoint = self.snapshot.clone();
        let upto = checkpoint.index();
        let Some(progress) = self.leader_state().and_then(|leader| leader.followers.get_mut(&to)) else {
            return;
        };
        if progress.fetches(upto) {
            self.send_now(to, Message::Snapshot { checkpoint }, out);
        }
    }

    pub(crate) fn on_snapshot(&mut self, from: NodeId, checkpoint: Checkpoint, out: &mut Output) {
        if checkpoint.id.term > self.hard.term || !self.accept_leader(from, out) {
            return;
        }
        if let Some(other) = self.conflicting_entry(&checkpoint) {
            let (leader, offered) = (from, checkpoint.id);
            Raft::halt(Diverged::OtherSnapshot { leader, offered, ours: other }, out);
        } else if self.covers(&checkpoint) {
            self.acknowledge_snapshot(from, &checkpoint, out);
        } else {
            out.fetch = Some(Offer { from, checkpoint });
        }
    }

    pub(crate) fn on_fetched(&mut self, checkpoint: &Checkpoint, out: &mut Output) {
        if !matches!(self.standing, Standing::Leader(_)) && !self.covers(checkpoint) {
            self.reset_to(checkpoint.clone(), out);
        }
        // The snapshot covers only committed entries, so it matches the log of whichever node is the leader
        // now.
        match self.leader() {
            Some(leader) if leader != self.config.id && self.covers(checkpoint) => {
                self.acknowledge_snapshot(leader, checkpoint, out);
            }
            _ => {}
        }
    }

    /// Returns this node's committed entry at the snapshot's last index, if it conflicts with the snapshot.
    fn conflicting_entry(&self, checkpoint: &Checkpoint) -> Option<EntryId> {
        let ours = self.log.id_at(checkpoint.index())?;
        (checkpoint.index() <= self.commit && ours != checkpoint.id).then_some(ours)
    }

    /// True if this node already has every entry that the snapshot covers, either in its log or compacted.
    fn covers(&self, checkpoint: &Checkpoint) -> bool {
        !self.rules().needs_snapshot(checkpoint.index(), self.commit, &self.log, checkpoint.id)
    }

    /// Commits and acknowledges the entries that the snapshot covers. They are durable on this node once all
    /// pending writes complete.
    fn acknowledge_snapshot(&mut self, leader: NodeId, checkpoint: &Checkpoint, out: &mut Output) {
        self.commit_upto(checkpoint.index());
        self.acknowledge(leader, checkpoint.index(), out);
    }
}
