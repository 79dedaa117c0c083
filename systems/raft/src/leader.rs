//! The leader's side of log replication: appending proposals, sending them to followers and committing them
//! (§5.3, §5.4.2).
//!
//! An entry is committed once a quorum has it on disk. To write in parallel with its followers, the leader
//! sends entries before they reach its own disk (dissertation §10.2.1). It must not count itself toward the
//! quorum until its own write is durable. See `Raft::durable`.
//!
//! Replication to a quorum commits an entry only if the entry is from the leader's current term (§5.4.2). As
//! Figure 8 shows, an older entry can be stored on a majority and still be overwritten. Older entries are
//! committed indirectly, along with a later entry from the current term.
//!
//! Flow control for each follower is in `progress.rs`, and reads are in `read.rs`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::entry::{Entry, Payload, Proposal, Request, Suffix, Wanted};
use crate::ids::{EntryId, Index, NodeId, RequestId};
use crate::interface::{ClientResponse, Diverged, Output, RequestError, Timer, Unchanged};
use crate::lease::LeaderLease;
use crate::membership::Membership;
use crate::message::Message;
use crate::progress::Progress;
use crate::raft::{Raft, Standing};
use crate::read::Reads;

/// The state that only a leader has (Figure 2, "volatile state on leaders").
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Leader {
    /// The nodes that receive the log: all other members, and removed nodes that haven't learned of their
    /// removal.
    pub(crate) followers: BTreeMap<NodeId, Progress>,
    /// The index of the first entry in this leader's term.
    pub(crate) first_of_term: Index,
    pub(crate) reads: Reads,
    pub(crate) lease: LeaderLease,
    /// The total size of the uncommitted entries that this leader has appended, in bytes.
    uncommitted: usize,
}

impl Leader {
    pub(crate) fn new(first_of_term: Index) -> Leader {
        let reads = Reads::default();
        let lease = LeaderLease::default();
        Leader { followers: BTreeMap::new(), first_of_term, reads, lease, uncommitted: 0 }
    }

    /// Returns the followers that the leader has heard from since the last call.
    pub(crate) fn present_since_last_check(&mut self) -> BTreeSet<NodeId> {
        let heard =
            self.followers.iter_mut().filter_map(|(node, progress)| progress.start_period().then_some(*node));
        heard.collect()
    }

    /// Rejects all pending reads.
    pub(crate) fn reject_reads(self, node: &Raft, out: &mut Output) {
        for (origin, ids) in self.reads.into_batches() {
            node.reject(origin, ids, RequestError::NotLeader, out);
        }
    }
}

impl Raft {
    /// Returns the leader state, or `None` if this node isn't the leader.
    pub(crate) fn leader_state(&mut self) -> Option<&mut Leader> {
        match &mut self.standing {
            Standing::Leader(leader) => Some(leader),
            _ => None,
        }
    }

    /// Rejects requests. `origin` is the node that forwarded them, or `None` if they came from local clients.
    pub(crate) fn reject(
        &self,
        origin: Option<NodeId>,
        ids: Vec<RequestId>,
        why: RequestError,
        out: &mut Output,
    ) {
        match origin {
            Some(node) if !ids.is_empty() => self.send_now(node, Message::Rejected { ids, why }, out),
            Some(_) => {}
            None => out.answer.extend(ids.into_iter().map(|id| ClientResponse::Rejected { id, why })),
        }
    }

    pub(crate) fn propose(&mut self, proposals: Vec<Proposal>, out: &mut Output) {
        let ids = || proposals.iter().map(|proposal| proposal.request.id);
        match self.leader() {
            Some(leader) if leader == self.config.id => self.append_proposals(None, proposals, out),
            Some(leader) => {
                out.answer.extend(ids().map(|id| ClientResponse::Forwarded { id, to: leader }));
                for proposals in batches(proposals, self.config.append_bytes) {
                    self.send_now(leader, Message::Forward { proposals }, out);
                }
            }
            None => self.reject(None, ids().collect(), RequestError::NoLeader, out),
        }
    }

    /// Appends forwarded proposals if this node is the leader, and rejects them otherwise. Forwarding them
    /// again could make them bounce between two nodes that each believe the other is the leader.
    pub(crate) fn on_forward(&mut self, from: NodeId, proposals: Vec<Proposal>, out: &mut Output) {
        if self.leader_state().is_some() {
            self.append_proposals(Some(from), proposals, out);
        } else {
            let ids = proposals.iter().map(|proposal| proposal.request.id).collect();
            self.reject(Some(from), ids, RequestError::NotLeader, out);
        }
    }

    /// Appends the valid proposals as one batch, and rejects the rest.
    fn append_proposals(&mut self, origin: Option<NodeId>, proposals: Vec<Proposal>, out: &mut Output) {
        let mut rejected: BTreeMap<RequestError, Vec<RequestId>> = BTreeMap::new();
        let mut accepted = Vec::new();
        let mut has_change = false;
        // Check each proposal separately, so that an invalid proposal doesn't fail the whole batch.
        for Proposal { request, wanted } in proposals {
            let is_change = matches!(wanted, Wanted::Change(_));
            if is_change && self.log.changes_members_for(request.id) {
                // Skip this duplicate request, because its membership change is already in the log.
                continue;
            }
            let payload = if has_change && is_change {
                Err(Unchanged::Pending.into())
            } else {
                self.payload_for(wanted)
            };
            match payload {
                Ok(payload) => {
                    has_change |= is_change;
                    accepted.push((Some(request), payload));
                }
                Err(why) => rejected.entry(why).or_default().push(request.id),
            }
        }
        // Report all proposals that were rejected for the same reason in one message.
        for (why, ids) in rejected {
            self.reject(origin, ids, why, out);
        }
        if accepted.is_empty() {
            return;
        }
        let entries = self.append(accepted, out);
        // Report the new entry IDs to local clients. Forwarded proposals need no response, because the
        // forwarding node sees their entries when it applies the log.
        if origin.is_none() {
            out.answer.extend(entries.iter().filter_map(|(entry, request)| {
                request.map(|request| ClientResponse::Accepted { id: request.id, entry: *entry })
            }));
        }
    }

    /// Converts a client's request to an entry payload, or returns the reason why the leader can't accept it
    /// now.
    fn payload_for(&self, wanted: Wanted) -> Result<Payload, RequestError> {
        let Standing::Leader(leader) = &self.standing else { return Err(RequestError::NotLeader) };
        if self.gives_away() {
            return Err(RequestError::Transferring);
        }
        if leader.uncommitted >= self.config.uncommitted_bytes {
            return Err(RequestError::Full);
        }
        let payload = match wanted {
            Wanted::Session => Payload::OpenSession,
            Wanted::Command(command) => Payload::Command(command),
            Wanted::Change(changes) => {
                Payload::Membership(Arc::new(self.membership_after(leader, &changes)?))
            }
        };
        if payload.weight() > self.config.entry_bytes { Err(RequestError::TooLarge) } else { Ok(payload) }
    }

    pub(crate) fn append_noop(&mut self, out: &mut Output) {
        self.append(vec![(None, Payload::Noop)], out);
    }

    pub(crate) fn append_membership(&mut self, membership: Membership, out: &mut Output) {
        self.append(vec![(None, Payload::Membership(Arc::new(membership)))], out);
    }

    /// Appends entries in the current term, and sends them to each follower that has room in its send window.
    fn append(
        &mut self,
        wanted: Vec<(Option<Request>, Payload)>,
        out: &mut Output,
    ) -> Vec<(EntryId, Option<Request>)> {
        let after = self.log.last();
        let term = self.hard.term;
        // Timestamps in the log must never decrease, even if this node's clock is behind.
        let stamp = self.now.wall.max(self.log.last_stamp());
        let mut index = after.index;
        let entries: Vec<Entry> = wanted
            .into_iter()
            .map(|(request, payload)| {
                index = index.next();
                Entry { id: EntryId { term, index }, stamp, request, payload }
            })
            .collect();
        let appended = entries.iter().map(|entry| (entry.id, entry.request)).collect();
        let bytes: usize = entries.iter().map(Entry::weight).sum();
        let members = entries.iter().any(|entry| entry.membership().is_some());
        self.write(Suffix::new(after, entries).expect("a leader's new entries are consecutive"));
        // A new membership takes effect as soon as it is appended, without waiting for the commit (§6).
        if members {
            self.add_followers();
            self.cancel_transfer_to_non_voter(out);
        }
        if let Some(leader) = self.leader_state() {
            // Count the new entries toward the limit that `payload_for` enforces.
            leader.uncommitted += bytes;
        }
        self.send_appends(out);
        appended
    }

    /// Sends each follower as many entries as its send window allows.
    fn send_appends(&mut self, out: &mut Output) {
        for follower in self.followers() {
            self.send_append(follower, out);
        }
    }

    pub(crate) fn followers(&self) -> Vec<NodeId> {
        match &self.standing {
            Standing::Leader(leader) => leader.followers.keys().copied().collect(),
            _ => Vec::new(),
        }
    }

    /// Sends appends to a follower until its send window is full or there are no more entries.
    pub(crate) fn send_append(&mut self, to: NodeId, out: &mut Output) {
        let Standing::Leader(leader) = &mut self.standing else { return };
        let Some(progress) = leader.followers.get_mut(&to) else { return };
        // If the entries that the follower needs have been compacted, only a snapshot can catch it up.
        if progress.next.previous() < self.log.base().index() {
            self.offer_snapshot(to, out);
            return;
        }
        let mut messages = Vec::new();
        while progress.open(self.config.window) {
            // While probing for the point where the two logs match, send an append even if there are no new
            // entries.
            let probing = !progress.replicates();
            if !probing && progress.next > self.log.last().index {
                break;
            }
            let suffix = self
                .log
                .suffix(progress.next.previous(), self.config.append_bytes)
                .expect("the entry before the next one is in the log");
            let bytes = suffix.entries().iter().map(Entry::weight).sum();
            progress.sent(suffix.last().index, bytes);
            messages.push(Message::Append { suffix, commit: self.commit });
        }
        for message in messages {
            self.send_now(to, message, out);
        }
    }

    /// Sends an append without entries, which tells the follower the commit index. If an earlier append was
    /// lost, the follower rejects the empty append, and the leader then resends the missing entries.
    pub(crate) fn send_empty_append(&self, to: NodeId, out: &mut Output) {
        let Standing::Leader(leader) = &self.standing else { return };
        let Some(progress) = leader.followers.get(&to) else { return };
        // If the follower's next entry has been compacted, no append can match. `send_append` offers a
        // snapshot in that case.
        let Some(after) = self.log.id_at(progress.next.previous()) else { return };
        let nothing = Suffix::new(after, Vec::new()).expect("an empty suffix is always valid");
        self.send_now(to, Message::Append { suffix: nothing, commit: self.commit }, out);
    }

    /// Handles a follower's acknowledgment that its log matches the leader's log through index `upto`.
    pub(crate) fn on_matched(&mut self, from: NodeId, upto: Index, out: &mut Output) {
        let last = self.log.last().index;
        if self.leader_state().is_none() {
            return;
        }
        // A follower can only acknowledge entries that this leader sent. An index past the end of the
        // leader's log means that data was lost.
        if upto > last {
            Raft::halt(Diverged::AcknowledgedTooMuch { peer: from, upto, last }, out);
            return;
        }
        let base = self.log.base().index();
        let Some(progress) = self.leader_state().and_then(|leader| leader.followers.get_mut(&from)) else {
            return;
        };
        progress.seen();
        // The acknowledgment may complete a quorum, and it frees up room in the send window.
        progress.matched(upto, base);
        self.advance_commit(out);
        self.send_append(from, out);
        // Two steps may have been waiting for this follower to catch up: transferring leadership to it, and
        // telling it that it has been removed from the cluster.
        self.send_timeout_now_if_ready(from, out);
        self.notify_removed(from, out);
    }

    /// Handles a rejected append by retrying from an earlier entry. `probe` is the follower's last entry that
    /// could match the leader's log.
    pub(crate) fn on_diverged(&mut self, from: NodeId, after: EntryId, probe: EntryId, out: &mut Output) {
        // If the leader has compacted the entry at `probe`, no append can match, and the follower needs a
        // snapshot.
        let compacted = probe.index < self.log.base().index();
        let candidate = if compacted { probe.index } else { self.log.agree(probe).index };
        let Some(progress) = self.leader_state().and_then(|leader| leader.followers.get_mut(&from)) else {
            return;
        };
        progress.seen();
        if progress.diverged(after.index, candidate) {
            self.send_append(from, out);
        }
    }

    /// Advances the commit index to the last entry that a quorum has on disk, provided that the entry is from
    /// the current term (§5.4.2).
    pub(crate) fn advance_commit(&mut self, out: &mut Output) {
        let rules = self.rules();
        let own = self.config.id;
        let own_match = rules.own_match(self.durable(), self.log.last().index);
        let Standing::Leader(leader) = &self.standing else { return };
        // Find the highest index that a quorum has on disk. The leader's own copy of an entry counts only
        // once it is synced.
        let matched = |voter: NodeId| match leader.followers.get(&voter) {
            Some(progress) => progress.matched,
            None if voter == own => own_match,
            None => Index(0),
        };
        let quorum = rules.replicated(&self.membership, own, matched);
        // An entry from an earlier term could still be overwritten, even if a quorum has it (Figure 8).
        if quorum <= self.commit || !rules.may_commit(self.log.term_at(quorum), self.hard.term) {
            return;
        }
        // Committed entries no longer count toward the limit on uncommitted bytes.
        let committed: usize = self.log.between(self.commit, quorum).iter().map(Entry::weight).sum();
        self.commit_upto(quorum);
        if let Some(leader) = self.leader_state() {
            leader.uncommitted = leader.uncommitted.saturating_sub(committed);
        }
        // Followers, deferred reads and a membership change may all be waiting for this commit.
        self.broadcast_commit(out);
        self.start_early_reads(out);
        self.finish_change(out);
    }

    /// Sends the new commit index to the followers immediately, because clients that are connected to a
    /// follower are waiting for it to apply their writes. A follower that needs no new entries gets an empty
    /// append.
    fn broadcast_commit(&mut self, out: &mut Output) {
        for follower in self.followers() {
            let before = out.send_now.len();
            self.send_append(follower, out);
            let replicates = self
                .leader_state()
                .and_then(|leader| leader.followers.get(&follower))
                .is_some_and(Progress::replicates);
            if replicates && out.send_now.len() == before {
                self.send_empty_append(follower, out);
            }
        }
    }

    pub(crate) fn on_heartbeat_timeout(&mut self, out: &mut Output) {
        if self.leader_state().is_some() {
            self.broadcast_heartbeat(out);
            out.arm.insert(Timer::Heartbeat);
        }
    }

    /// Handles a heartbeat reply. If the follower is behind and hasn't acknowledged any entries since its
    /// previous reply, an append may have been lost. The leader then sends a new append.
    pub(crate) fn on_heartbeat_reply(&mut self, from: NodeId, round: u64, out: &mut Output) {
        let base = self.log.base().index();
        let last = self.log.last().index;
        let Some(progress) = self.leader_state().and_then(|leader| leader.followers.get_mut(&from)) else {
            return;
        };
        progress.seen();
        progress.heard = progress.heard.max(round);
        let behind = progress.silent() && progress.matched < last;
        let replicates = progress.replicates();
        // While the follower's send window was full, the leader may have compacted the entries that the
        // follower needs next.
        let compacted = progress.next.previous() < base;
        // The follower is reachable, so it is worth resending anything that may have been lost.
        progress.retry();
        if behind && replicates && !compacted {
            self.send_empty_append(from, out);
        } else if behind {
            self.send_append(from, out);
        }
        // This reply may complete the quorum that pending reads are waiting for.
        self.confirm_reads(out);
    }
}

/// Splits proposals into batches of at most `bytes` bytes, because the transport limits the size of a
/// message. A proposal that exceeds the limit gets its own batch.
fn batches(proposals: Vec<Proposal>, bytes: usize) -> Vec<Vec<Proposal>> {
    let mut batches: Vec<Vec<Proposal>> = Vec::new();
    let mut room = 0;
    for proposal in proposals {
        let weight = proposal.wanted.weight();
        match batches.last_mut() {
            Some(batch) if weight <= room => batch.push(proposal),
            _ => {
                room = bytes.max(weight);
                batches.push(vec![proposal]);
            }
        }
        room -= weight;
    }
    batches
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::SessionId;

    #[test]
    fn forwarded_proposals_split_by_size() {
        let proposal = |seq: u64, length: usize| Proposal {
            request: Request { id: RequestId { session: SessionId(1), seq }, floor: 1 },
            wanted: Wanted::Command(vec![0; length].into()),
        };
        let all = [100, 100, 900, 2000, 10].into_iter().zip(1..).map(|(length, seq)| proposal(seq, length));
        let all: Vec<Proposal> = all.collect();
        let batches = batches(all.clone(), 1000);
        assert_eq!(batches.iter().map(Vec::len).collect::<Vec<_>>(), [2, 1, 1, 1]);
        assert_eq!(batches.concat(), all, "in their order");
    }
}
