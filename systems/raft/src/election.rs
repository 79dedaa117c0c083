//! Leader election (§5.2, §5.4.1), with pre-vote and check-quorum.
//!
//! Two rules make elections safe. First, a node votes once per term, so a term has at most one leader.
//! Second, a node only votes for a candidate whose log is at least as up to date as its own, so a leader has
//! all committed entries. A vote is persisted before it is sent, so that a restart can't undo it. Likewise, a
//! candidate persists its vote for itself before it requests votes from other nodes.
//!
//! Three more rules keep other nodes from disrupting a working leader:
//! - *Pre-vote* (dissertation §9.6): before it increments its term, a node asks its peers whether it would
//!   win. Otherwise a partitioned node would increment its term on every timeout, and depose the leader when
//!   it reconnects.
//! - A node that has recently heard from a leader ignores pre-vote and vote requests (dissertation §4.2.3).
//!   See `Raft::must_ignore`.
//! - A removed node stops starting elections once its removal is committed. See `Raft::may_run_for_election`.
//!
//! *Check-quorum* (dissertation §6.2) makes a leader step down if it hasn't heard from a quorum for an
//! election timeout. Such a leader can't commit anything, but its heartbeats could still keep other nodes
//! from starting an election.
//!
//! A node votes even if its own log says that it isn't a voter, because the candidate may know a newer
//! membership (dissertation §4.1).

use std::collections::BTreeSet;

use crate::ids::{EntryId, NodeId};
use crate::interface::{HardState, Output, Timer};
use crate::leader::Leader;
use crate::message::Message;
use crate::raft::{Raft, Standing};

impl Raft {
    pub(crate) fn on_election_timeout(&mut self, out: &mut Output) {
        if matches!(self.standing, Standing::Leader(_)) {
            self.check_quorum(out);
        } else if self.may_run_for_election() {
            self.start_election(false, out);
        } else {
            self.become_follower(None, out);
            out.arm.insert(Timer::Election);
        }
    }

    fn start_election(&mut self, called: bool, out: &mut Output) {
        if self.rules().needs_pre_vote(called) {
            self.become_pre_candidate(out);
        } else {
            self.become_candidate(called, out);
        }
    }

    /// True if this node is a voter, or was a voter until a membership change that may still be uncommitted.
    ///
    /// For example, the leader of a two-node cluster appends an entry that removes itself, and restarts
    /// before replicating that entry. The other node has a shorter log and can't win an election, so the
    /// removed node must become leader again to commit the change (dissertation §4.2.2).
    fn may_run_for_election(&self) -> bool {
        let own = self.config.id;
        // Use the membership from just before the latest change. The membership at the commit index won't do:
        // after a restart, the commit index is outdated, and may even predate the entry that added this node.
        let since = self.log.membership_since();
        let before = if since > self.commit { self.log.checkpoint(since.previous()) } else { None };
        self.membership.votes(own) || before.is_some_and(|before| before.membership.votes(own))
    }

    /// Steps down if this leader hasn't heard from a quorum since the last check.
    fn check_quorum(&mut self, out: &mut Output) {
        let own = self.config.id;
        let Standing::Leader(leader) = &mut self.standing else { return };
        let mut heard = leader.present_since_last_check();
        heard.insert(own);
        if self.rules().keeps_leading(&self.membership, &heard) {
            out.arm.insert(Timer::Election);
            self.drop_silent_removed_nodes();
        } else {
            self.become_follower(None, out);
        }
    }

    /// Starts an election because the leader is transferring leadership to this node. The pre-vote is
    /// skipped, since peers that still hear from the leader would ignore it. The vote requests are flagged as
    /// part of a transfer.
    pub(crate) fn on_timeout_now(&mut self, from: NodeId, out: &mut Output) {
        if self.may_run_for_election() && self.leader() == Some(from) {
            self.start_election(true, out);
        }
    }

    fn become_pre_candidate(&mut self, out: &mut Output) {
        let granted = BTreeSet::from([self.config.id]);
        self.standing = Standing::PreCandidate { granted };
        out.arm.insert(Timer::Election);
        for voter in self.other_voters() {
            self.send_now(voter, Message::RequestPreVote { last: self.log.last() }, out);
        }
        self.count_pre_votes(out);
    }

    /// Responds to a pre-vote request. A pre-vote isn't binding, so this node may still vote for another
    /// candidate.
    pub(crate) fn on_request_pre_vote(&mut self, from: NodeId, last: EntryId, out: &mut Output) {
        let granted = self.rules().up_to_date(last, self.log.last());
        self.send_in_term(from, Message::PreVote { granted }, out);
    }

    pub(crate) fn on_pre_vote(&mut self, from: NodeId, granted: bool, out: &mut Output) {
        if let (Standing::PreCandidate { granted: votes }, true) = (&mut self.standing, granted) {
            votes.insert(from);
            self.count_pre_votes(out);
        }
    }

    fn count_pre_votes(&mut self, out: &mut Output) {
        if let Standing::PreCandidate { granted } = &self.standing
            && self.membership.decide(granted)
        {
            self.become_candidate(false, out);
        }
    }

    /// Starts an election: increments the term, votes for this node and requests votes from its peers (§5.2).
    fn become_candidate(&mut self, called: bool, out: &mut Output) {
        self.hard = HardState { term: self.hard.term.next(), vote: Some(self.config.id) };
        self.standing = Standing::Candidate { granted: BTreeSet::new(), own: self.this_write() };
        out.arm.insert(Timer::Election);
        for voter in self.other_voters() {
            self.send_after(voter, Message::RequestVote { last: self.log.last(), called }, out);
        }
    }

    fn other_voters(&self) -> impl Iterator<Item = NodeId> + use<> {
        let membership = self.membership.clone();
        let own = self.config.id;
        membership.nodes().into_iter().filter(move |node| *node != own && membership.votes(*node))
    }

    /// Grants the vote if this node has not voted for another candidate in this term, and the candidate's log
    /// is at least as up to date as its own (§5.2, §5.4.1). The first condition allows only one leader per
    /// term. The second ensures that the new leader has all committed entries.
    pub(crate) fn on_request_vote(&mut self, candidate: NodeId, last: EntryId, out: &mut Output) {
        let rules = self.rules();
        let granted =
            rules.vote_is_free(self.hard.vote, candidate) && rules.up_to_date(last, self.log.last());
        if granted {
            self.hard.vote = Some(candidate);
            out.arm.insert(Timer::Election);
        }
        self.send_after(candidate, Message::Vote { granted }, out);
    }

    pub(crate) fn on_vote(&mut self, from: NodeId, granted: bool, out: &mut Output) {
        if let (Standing::Candidate { granted: votes, .. }, true) = (&mut self.standing, granted) {
            votes.insert(from);
            self.count_votes(out);
        }
    }

    pub(crate) fn count_votes(&mut self, out: &mut Output) {
        if let Standing::Candidate { granted, .. } = &self.standing
            && self.membership.decide(granted)
        {
            self.become_leader(out);
        }
    }

    /// Becomes leader and immediately appends a no-op entry, because older entries can only be committed
    /// together with an entry from the current term (§5.4.2). That append also announces the new leader to
    /// its peers.
    fn become_leader(&mut self, out: &mut Output) {
        let first = self.log.last().index.next();
        self.finish_transfer(self.config.id, out);
        let before = std::mem::replace(&mut self.standing, Standing::Leader(Leader::new(first)));
        self.add_followers();
        if let Standing::Candidate { granted, .. } = before {
            self.mark_voters_present(&granted);
        }
        out.arm.insert(Timer::Heartbeat);
        out.arm.insert(Timer::Election);
        self.append_noop(out);
    }

    /// Marks the nodes that voted for this leader as recently heard from, for check-quorum.
    fn mark_voters_present(&mut self, voters: &BTreeSet<NodeId>) {
        let Some(leader) = self.leader_state() else { return };
        for voter in voters {
            if let Some(progress) = leader.followers.get_mut(voter) {
                progress.seen();
            }
        }
    }
}
