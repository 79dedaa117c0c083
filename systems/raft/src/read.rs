//! Linearizable reads that don't write to the log (ReadIndex, dissertation §6.4).
//!
//! A deposed leader that served reads from local state could return a stale value. To prevent this, the
//! leader:
//! 1. Records its commit index as the *read index*.
//! 2. Confirms that it is still the leader, by sending a heartbeat and waiting for replies from a quorum.
//! 3. Serves the read once the state machine has applied the read index.
//!
//! Each heartbeat broadcast has an increasing *round* number. A read can only be confirmed by a round that
//! started after the read arrived, so a delayed reply to an older round doesn't count. One round confirms all
//! reads that arrived before it.
//!
//! A new leader doesn't know the commit index yet, so it defers reads until it has committed an entry in its
//! own term. A follower can serve reads too: it asks the leader for the read index, and responds after
//! applying its own log up to that index.
//!
//! A leader that holds a [lease](crate::lease) skips step 2, and relies on a bound on clock drift instead.

use std::collections::BTreeMap;

use crate::ids::{Index, NodeId, RequestId};
use crate::interface::{ClientResponse, Output, RequestError};
use crate::message::Message;
use crate::raft::{Raft, Standing};
use crate::rules;

/// A leader's pending reads.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct Reads {
    /// The number of the latest heartbeat round.
    round: u64,
    /// Reads that are deferred until this leader commits an entry in its own term.
    early: Vec<Batch>,
    /// Reads that await confirmation, as (required round, read index, reads). Sorted by round.
    waiting: Vec<(u64, Index, Batch)>,
}

/// Reads that arrived together, and the node that forwarded them. The node is `None` for local clients.
type Batch = (Option<NodeId>, Vec<RequestId>);

/// The maximum number of pending reads. Without a limit, they would pile up on a leader that has lost its
/// quorum.
const MAX_WAITING: usize = 1 << 16;

impl Reads {
    /// Returns the number of pending reads.
    fn count(&self) -> usize {
        let early = self.early.iter().map(|(_, ids)| ids.len()).sum::<usize>();
        early + self.waiting.iter().map(|(.., (_, ids))| ids.len()).sum::<usize>()
    }

    /// Returns all pending reads, so that a leader can reject them when it steps down.
    pub(crate) fn into_batches(self) -> impl Iterator<Item = Batch> {
        self.early.into_iter().chain(self.waiting.into_iter().map(|(.., batch)| batch))
    }

    /// Removes and returns the reads that `round` confirms, along with their read indexes.
    fn confirmed(&mut self, round: u64) -> Vec<(Index, Batch)> {
        let count = self.waiting.partition_point(|(needs, ..)| *needs <= round);
        self.waiting.drain(..count).map(|(_, index, batch)| (index, batch)).collect()
    }
}

impl Raft {
    pub(crate) fn read(&mut self, ids: Vec<RequestId>, out: &mut Output) {
        match self.leader() {
            Some(leader) if leader == self.config.id => self.start_read(None, ids, out),
            Some(leader) => {
                out.answer.extend(ids.iter().map(|id| ClientResponse::Forwarded { id: *id, to: leader }));
                self.send_now(leader, Message::ForwardRead { ids }, out);
            }
            None => self.reject(None, ids, RequestError::NoLeader, out),
        }
    }

    pub(crate) fn on_forward_read(&mut self, from: NodeId, ids: Vec<RequestId>, out: &mut Output) {
        if self.leader_state().is_some() {
            self.start_read(Some(from), ids, out);
        } else {
            self.reject(Some(from), ids, RequestError::NotLeader, out);
        }
    }

    /// Handles the leader's response to forwarded reads. `index` was the commit index at some point after the
    /// reads began, so it is a valid read index even if the leader has changed since. The message's term is
    /// therefore not checked.
    pub(crate) fn on_read_at(&mut self, ids: Vec<RequestId>, index: Index, out: &mut Output) {
        self.release_reads(None, ids, index, out);
    }

    /// Starts a batch of reads on the leader. `origin` is the node that forwarded them, if any.
    fn start_read(&mut self, origin: Option<NodeId>, ids: Vec<RequestId>, out: &mut Output) {
        let rules = self.rules();
        let commit = self.commit;
        let now = self.now.mono;
        let Some(leader) = self.leader_state() else { return };
        if leader.reads.count() + ids.len() > MAX_WAITING {
            self.reject(origin, ids, RequestError::Full, out);
            return;
        }
        // While the lease is valid, no other node can be leader, so the reads need no confirmation.
        let knows_commit = rules.knows_commit(commit, leader.first_of_term);
        if rules.reads_alone(knows_commit, leader.lease.holds(now)) {
            self.release_reads(origin, ids, commit, out);
            return;
        }
        // A new leader's commit index may be too low until it commits an entry in its own term.
        if !knows_commit {
            leader.reads.early.push((origin, ids));
            return;
        }
        // Queue the reads for the next heartbeat round. If no round is in flight, start one now. If a round
        // is in flight, leave it to `confirm_reads` to start the next round, which all reads that arrive in
        // the meantime will share.
        let idle = leader.reads.waiting.is_empty();
        let needs = rules.confirming_round(leader.reads.round, !idle);
        leader.reads.waiting.push((needs, commit, (origin, ids)));
        if idle {
            self.broadcast_heartbeat(out);
        }
    }

    /// Starts the deferred reads once this leader has committed an entry in its own term.
    pub(crate) fn start_early_reads(&mut self, out: &mut Output) {
        let commit = self.commit;
        let Some(leader) = self.leader_state() else { return };
        if rules::knows_commit(commit, leader.first_of_term) {
            for (origin, ids) in std::mem::take(&mut leader.reads.early) {
                self.start_read(origin, ids, out);
            }
        }
    }

    /// Starts a new round by sending a heartbeat to every follower.
    pub(crate) fn broadcast_heartbeat(&mut self, out: &mut Output) {
        let now = self.now.mono;
        let leased = self.config.lease.is_some();
        let Some(leader) = self.leader_state() else { return };
        leader.reads.round += 1;
        if leased {
            leader.lease.sent(leader.reads.round, now);
        }
        let Standing::Leader(leader) = &self.standing else { return };
        let round = leader.reads.round;
        for (follower, progress) in &leader.followers {
            let commit = self.rules().heartbeat_commit(self.commit, progress.matched);
            self.send_now(*follower, Message::Heartbeat { round, commit }, out);
        }
        self.confirm_reads(out);
    }

    /// Releases the reads whose round a quorum has acknowledged. Starts another round if newer reads need it.
    pub(crate) fn confirm_reads(&mut self, out: &mut Output) {
        let rules = self.rules();
        let own = self.config.id;
        let now = self.now.mono;
        let timeout = self.config.election_min;
        let Standing::Leader(leader) = &mut self.standing else { return };
        let round = leader.reads.round;
        // Find the latest round that a quorum has acknowledged, counting the leader itself.
        let followers = &leader.followers;
        let reached = self.membership.reached(|voter| {
            if voter == own { round } else { followers.get(&voter).map_or(0, |progress| progress.heard) }
        });
        // A quorum has acknowledged a heartbeat, so extend the lease. Count from when the heartbeat was sent,
        // because the leader doesn't know when the followers received it.
        if let Some(lease) = self.config.lease
            && let Some(sent) = leader.lease.answered(reached)
        {
            leader.lease.extend(rules.lease_end(sent, now, timeout, lease));
        }
        // Once a quorum has acknowledged a round, all reads that need that round or an earlier round are
        // confirmed.
        let confirmed = leader.reads.confirmed(reached);
        let more = leader.reads.waiting.first().is_some_and(|(needs, ..)| *needs > round);
        for (index, (origin, ids)) in merge(confirmed) {
            self.release_reads(origin, ids, index, out);
        }
        // Reads that arrived after the latest round started need a new round.
        if more {
            self.broadcast_heartbeat(out);
        }
    }

    fn release_reads(&self, origin: Option<NodeId>, ids: Vec<RequestId>, index: Index, out: &mut Output) {
        match origin {
            Some(node) => self.send_now(node, Message::ReadAt { ids, index }, out),
            None => out.answer.extend(ids.into_iter().map(|id| ClientResponse::ReadAt { id, index })),
        }
    }
}

/// Merges confirmed reads into one batch per origin. Each batch uses its highest read index, which is safe
/// because a read may always observe a newer committed state.
fn merge(confirmed: Vec<(Index, Batch)>) -> Vec<(Index, Batch)> {
    let mut merged: BTreeMap<Option<NodeId>, (Index, Vec<RequestId>)> = BTreeMap::new();
    for (index, (origin, ids)) in confirmed {
        let (upto, all) = merged.entry(origin).or_default();
        *upto = index.max(*upto);
        all.extend(ids);
    }
    merged.into_iter().map(|(origin, (index, ids))| (index, (origin, ids))).collect()
}
