//! The follower's side of log replication (§5.3).
//!
//! Each append identifies the entry that precedes its new entries. If the follower has that entry, the two
//! logs match up to that point, so the follower deletes any conflicting entries and adds the missing entries.
//! If the follower lacks that entry, it rejects the append and tells the leader where the logs could match.
//!
//! A delayed or duplicated append never truncates the log, because only *conflicting* entries are deleted.
//! Committed entries are never deleted either. If a leader tries to overwrite a committed entry, some node
//! has lost data, and this node halts.
//!
//! # Detecting lost entries
//!
//! A node can lose entries that it has acknowledged, for example if its disk is restored from a backup or
//! ignores an fsync. The leader has counted those entries toward a quorum, so the node must halt before it
//! can vote.
//!
//! Heartbeats reveal the loss. The commit index in a heartbeat never exceeds the last index that the follower
//! has acknowledged. A follower whose log ends before that commit index must therefore have lost entries.
//! This holds even if the heartbeat was delayed, because an older heartbeat has a lower commit index.
//!
//! The loss is usually detected before the node can vote. A restarted node waits one minimum election timeout
//! before it votes, and a healthy leader sends several heartbeats during that wait. If no heartbeat arrives
//! by then, the node may vote with an incomplete log.
//!
//! Heartbeats don't reveal the loss in these cases:
//! - The lost entries are uncommitted. The loss isn't detected until they are committed.
//! - The log has a different entry at the index of a lost entry. The node may then apply the wrong entry. It
//!   only halts when an append reveals the conflict.
//! - The entries were acknowledged to an earlier leader, so the current leader doesn't know that the node had
//!   them.
//!
//! If a node that lost entries helps elect a leader, the new leader may lack a committed entry. A follower
//! that knows that the entry was committed halts when the new leader tries to overwrite it.

use crate::entry::Suffix;
use crate::ids::{EntryId, Index, NodeId, Wall};
use crate::interface::{Diverged, Output, Timer};
use crate::message::Message;
use crate::raft::{Raft, Standing};
use crate::rules;

impl Raft {
    /// Accepts `from` as the leader of this term. Halts the node and returns false if the term already has a
    /// different leader.
    pub(crate) fn accept_leader(&mut self, from: NodeId, out: &mut Output) -> bool {
        let known = match &self.standing {
            Standing::Leader(_) => Some(self.config.id),
            Standing::Follower { leader } => *leader,
            Standing::PreCandidate { .. } | Standing::Candidate { .. } => None,
        };
        match known {
            Some(first) if first != from => {
                Raft::halt(Diverged::TwoLeaders { term: self.hard.term, first, second: from }, out);
                return false;
            }
            Some(_) => {}
            None => self.become_follower(Some(from), out),
        }
        self.leader_heard_at = Some(self.now.mono);
        out.arm.insert(Timer::Election);
        true
    }

    /// Handles an append from the leader (`AppendEntries` in Figure 2).
    pub(crate) fn on_append(&mut self, from: NodeId, suffix: Suffix, commit: Index, out: &mut Output) {
        if !self.is_possible(&suffix) || !self.accept_leader(from, out) {
            return;
        }
        let Some(suffix) = self.skip_compacted(from, suffix, out) else { return };
        let after = suffix.after();
        // Only accept the new entries if both logs agree on the entry that precedes them (§5.3).
        if !self.rules().logs_match(self.log.term_at(after.index), after.term) {
            // Every leader has all committed entries, so a mismatch at a committed index means that data was
            // lost.
            if after.index <= self.commit {
                self.fence(from, after.index, out);
                return;
            }
            // Tell the leader where the logs could match, so that it doesn't have to search backward one
            // entry at a time.
            let before = EntryId { index: after.index.previous(), term: after.term };
            let probe = self.log.agree(before);
            self.send_in_term(from, Message::Diverged { after, probe }, out);
            return;
        }
        // Skip the entries that this log already has, so that a delayed append can't truncate it.
        let last = suffix.last().index;
        let first_new = self.log.first_new(&suffix);
        if let Some(index) = self.rules().replaces_from(first_new, last, &self.log, self.commit) {
            if index <= self.commit {
                self.fence(from, index, out);
                return;
            }
            self.write(self.tail_from(suffix, index));
        }
        // Entries after `last` haven't been compared with the leader's log, so they can't be committed yet.
        self.commit_upto(rules::follower_commit(commit, last));
        self.acknowledge(from, last, out);
    }

    /// Drops the entries of `suffix` that this node has already compacted. Returns `None` if the append needs
    /// no further handling.
    ///
    /// Compacted entries are committed, so the leader must have the same entries. If they differ, some node
    /// has lost data, and this node halts.
    fn skip_compacted(&self, from: NodeId, suffix: Suffix, out: &mut Output) -> Option<Suffix> {
        let base = self.log.base().id;
        if suffix.after().index >= base.index {
            return Some(suffix);
        }
        if suffix.last().index < base.index {
            self.acknowledge(from, suffix.last().index, out);
            return None;
        }
        let rest = suffix.behind(base.index);
        if rest.after() != base {
            self.fence(from, base.index, out);
            return None;
        }
        Some(rest)
    }

    /// True if a correct leader of this term could have sent these entries. An entry is impossible if it
    /// comes from a later term, or has an earlier timestamp than its predecessor. Accepting it would put
    /// terms or timestamps out of order in this log, and in the next leader's log.
    fn is_possible(&self, suffix: &Suffix) -> bool {
        let before = self.log.stamp_at(suffix.after().index).unwrap_or(Wall(0));
        let first = suffix.entries().first();
        let joins = !self.log.has(suffix.after()) || first.is_none_or(|entry| entry.stamp >= before);
        suffix.last().term <= self.hard.term && joins
    }

    /// Returns the part of `suffix` that starts at `index`.
    fn tail_from(&self, suffix: Suffix, index: Index) -> Suffix {
        let after = self.log.id_at(index.previous()).expect("all entries before the first new one are here");
        let rest = suffix.into_entries().into_iter().filter(|entry| entry.id.index >= index).collect();
        Suffix::new(after, rest).expect("the end of a suffix is a suffix")
    }

    /// Halts this node because the leader's log conflicts with the committed entry at `index`.
    fn fence(&self, leader: NodeId, index: Index, out: &mut Output) {
        Raft::halt(Diverged::CommittedOverwritten { leader, index, commit: self.commit }, out);
    }

    /// Handles a heartbeat, and halts this node if its disk has lost entries.
    ///
    /// A heartbeat's commit index never exceeds the index that this node acknowledged to the leader.
    /// Acknowledged entries are durable, and no append in this term deletes them. If they are missing, the
    /// disk has lost them.
    pub(crate) fn on_heartbeat(&mut self, from: NodeId, round: u64, commit: Index, out: &mut Output) {
        if !self.accept_leader(from, out) {
            return;
        }
        let last = self.log.last().index;
        if self.rules().has_lost_entries(commit, last) {
            Raft::halt(Diverged::Forgotten { leader: from, acknowledged: commit, last }, out);
            return;
        }
        self.commit_upto(commit.min(last));
        self.send_in_term(from, Message::HeartbeatReply { round }, out);
    }
}
