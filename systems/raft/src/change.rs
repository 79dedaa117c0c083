//! Membership changes on the leader (§6; dissertation §4).
//!
//! [`membership`](crate::membership) defines which changes are valid. This module decides *when* a leader
//! accepts a change, what it does once the change is committed, and how it notifies removed nodes.
//!
//! The leader rejects a change unless a quorum of the new voters has responded recently. A voter that was
//! added but never started doesn't count, so start each new voter before adding the next. A cluster with a
//! single voter is exempt, because it could otherwise only grow by adding learners.
//!
//! A request changes the membership at most once, even if the network duplicates it. Commands are
//! deduplicated when they are applied, but a membership takes effect when it is *appended*. The leader
//! therefore drops a change whose request is already in its log. If the entry has been compacted, it has also
//! been applied, and the caller must detect the duplicate in its session table. See [`Raft::knows_commit`].
//!
//! A node that didn't learn of its removal would keep starting elections. The leader therefore replicates to
//! a removed node until the node has the entry and has been sent the commit index, or until it stops
//! responding. A node that never finds out is still harmless, because nodes that hear from a leader ignore
//! its vote requests (`Raft::must_ignore`).

use std::collections::BTreeSet;

use crate::ids::NodeId;
use crate::interface::{Output, Unchanged};
use crate::leader::Leader;
use crate::membership::{Change, Membership};
use crate::message::Message;
use crate::progress::Progress;
use crate::raft::{Raft, Standing};
use crate::rules;

impl Raft {
    /// Returns the membership that results from `changes`, or the reason why the leader must reject them.
    pub(crate) fn membership_after(
        &self,
        leader: &Leader,
        changes: &[Change],
    ) -> Result<Membership, Unchanged> {
        let now = self.log.membership();
        let pending = self.log.membership_since() > self.commit || now.is_joint();
        self.rules().may_change(self.knows_commit(), pending)?;
        let since = self.log.membership_since();
        if changes.iter().any(|change| matches!(change, Change::Since(other) if *other != since)) {
            return Err(Unchanged::Outdated);
        }
        let next = now.change(changes)?;
        self.check_caught_up(leader, &next)?;
        self.check_live_quorum(leader, &next)?;
        Ok(next)
    }

    /// True if this node is the leader and has committed an entry in its own term. It has then applied all
    /// previously committed entries, so its session table covers their requests. Until then, it rejects
    /// membership changes.
    pub fn knows_commit(&self) -> bool {
        match &self.standing {
            Standing::Leader(leader) => rules::knows_commit(self.commit, leader.first_of_term),
            _ => false,
        }
    }

    /// Checks that each promoted learner is responsive and has nearly the whole log. Otherwise, commits could
    /// stall while it catches up (dissertation §4.2.1).
    fn check_caught_up(&self, leader: &Leader, next: &Membership) -> Result<(), Unchanged> {
        let last = self.log.last().index;
        let behind = |node: &NodeId| {
            let there = leader.followers.get(node).filter(|progress| progress.heard_lately());
            let matched = there.map_or(0, |progress| progress.matched.0);
            matched == 0 || matched.saturating_add(self.config.catch_up) < last.0
        };
        let promoted = self.log.membership().learners().iter().filter(|node| next.voters().contains(**node));
        match promoted.copied().find(behind) {
            Some(node) => Err(Unchanged::Behind(node)),
            None => Ok(()),
        }
    }

    /// Returns the number of peers that the leader has heard from in the last one to two election timeouts.
    pub fn heard(&self) -> usize {
        let Standing::Leader(leader) = &self.standing else { return 0 };
        leader.followers.values().filter(|progress| progress.heard_lately()).count()
    }

    /// Checks that a quorum of the new voters has responded recently.
    fn check_live_quorum(&self, leader: &Leader, next: &Membership) -> Result<(), Unchanged> {
        let own = self.config.id;
        let responses =
            |node: NodeId| node == own || leader.followers.get(&node).is_some_and(Progress::heard_lately);
        let heard: BTreeSet<NodeId> = next.voters().iter().filter(|node| responses(*node)).collect();
        let alone = self.log.membership().voters().len() == 1;
        if alone || next.voters().decide(&heard) {
            return Ok(());
        }
        let count = |count: usize| u16::try_from(count).unwrap_or(u16::MAX);
        Err(Unchanged::NoQuorum { heard: count(heard.len()), needed: count(next.voters().quorum()) })
    }

    /// Starts replicating to new members. Removed members remain followers, so that they can learn of their
    /// removal.
    pub(crate) fn add_followers(&mut self) {
        let membership = self.membership.clone();
        let own = self.config.id;
        let last = self.log.last().index;
        let Some(leader) = self.leader_state() else { return };
        for node in membership.nodes().into_iter().filter(|node| *node != own) {
            leader.followers.entry(node).or_insert_with(|| Progress::new(last));
        }
    }

    /// Called when the commit index advances. Ends a joint membership that is committed (§6). If the leader
    /// is no longer a voter, it steps down and asks the voter with the longest log to take over (dissertation
    /// §4.2.2).
    pub(crate) fn finish_change(&mut self, out: &mut Output) {
        if self.log.membership_since() > self.commit {
            return;
        }
        for node in self.followers() {
            self.notify_removed(node, out);
        }
        if let Some(end) = self.log.membership().end() {
            self.append_membership(end, out);
        } else if !self.membership.votes(self.config.id) {
            self.step_down_after_removal(out);
        }
    }

    fn step_down_after_removal(&mut self, out: &mut Output) {
        if let Some(next) = self.most_up_to_date_voter() {
            self.send_now(next, Message::TimeoutNow, out);
        }
        self.become_follower(None, out);
    }

    /// Sends the commit index to a removed node and stops replicating to it, once the removal is committed
    /// and the node has that entry.
    pub(crate) fn notify_removed(&mut self, node: NodeId, out: &mut Output) {
        let since = self.log.membership_since();
        if self.membership.contains(node) || since > self.commit {
            return;
        }
        let Standing::Leader(leader) = &self.standing else { return };
        if leader.followers.get(&node).is_some_and(|progress| progress.matched >= since) {
            self.send_empty_append(node, out);
            self.drop_follower(node);
        }
    }

    /// Stops sending to removed nodes that no longer answer.
    pub(crate) fn drop_silent_removed_nodes(&mut self) {
        for node in self.followers() {
            let Standing::Leader(leader) = &self.standing else { return };
            let silent = leader.followers.get(&node).is_some_and(|progress| !progress.present());
            if silent && !self.membership.contains(node) {
                self.drop_follower(node);
            }
        }
    }

    fn drop_follower(&mut self, node: NodeId) {
        if let Some(leader) = self.leader_state() {
            leader.followers.remove(&node);
        }
    }
}
