//! Wrappers through which the protocol calls [`rules`]. Each wrapper applies the correct rule, unless an
//! enabled bug breaks that rule.
//!
//! Without the feature `bugs`, [`Bugs::has`] is always false, and only the rules are left.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use crate::bug::{Bug, Bugs};
use crate::ids::{EntryId, Index, Mono, NodeId, Term};
use crate::interface::{HardState, Unchanged};
use crate::lease::Lease;
use crate::log::Log;
use crate::membership::Membership;
use crate::quorum::Voters;
use crate::raft::{Config, Restored};
use crate::rules;
use crate::snapshot::Tail;

/// Raft's rules, as modified by the enabled bugs.
#[derive(Clone, Copy)]
pub(crate) struct Rules(pub(crate) Bugs);

/// Each method is named after the rule that it wraps. Some take extra arguments that only the bug needs.
impl Rules {
    pub(crate) fn enters_term(self, own: Term, seen: Term, leads: bool) -> bool {
        rules::enters_term(own, seen) && !(leads && self.0.has(Bug::IgnoreGreaterTerm))
    }

    pub(crate) fn reply_counts(self, own: Term, reply: Term) -> bool {
        rules::reply_counts(own, reply) || self.0.has(Bug::CountOldAnswers)
    }

    pub(crate) fn needs_pre_vote(self, called_by_leader: bool) -> bool {
        rules::needs_pre_vote(called_by_leader) && !self.0.has(Bug::SkipPreVote)
    }

    pub(crate) fn vote_is_free(self, vote: Option<NodeId>, candidate: NodeId) -> bool {
        rules::vote_is_free(vote, candidate) || self.0.has(Bug::VoteTwice)
    }

    pub(crate) fn up_to_date(self, candidate: EntryId, voter: EntryId) -> bool {
        if self.0.has(Bug::CompareIndexFirst) && !self.0.has(Bug::VoteForAnyLog) {
            return (candidate.index, candidate.term) >= (voter.index, voter.term);
        }
        rules::up_to_date(candidate, voter) || self.0.has(Bug::VoteForAnyLog)
    }

    pub(crate) fn keeps_leading(self, members: &Membership, heard: &BTreeSet<NodeId>) -> bool {
        let unchecked = self.0.has(Bug::SkipQuorumCheck) || self.0.has(Bug::SkipReadQuorum);
        rules::keeps_leading(members, heard) || unchecked
    }

    pub(crate) fn logs_match(self, own: Option<Term>, leader: Term) -> bool {
        rules::logs_match(own, leader) || (own.is_some() && self.0.has(Bug::SkipTermCheck))
    }

    pub(crate) fn replicated(
        self,
        members: &Membership,
        leader: NodeId,
        matched: impl Fn(NodeId) -> Index,
    ) -> Index {
        let quorum = rules::replicated(members, &matched);
        if self.0.has(Bug::AckBeforeQuorum) { quorum.max(matched(leader)) } else { quorum }
    }

    pub(crate) fn may_commit(self, entry: Option<Term>, current: Term) -> bool {
        rules::may_commit(entry, current) || self.0.has(Bug::CommitOldTerm)
    }

    pub(crate) fn heartbeat_commit(self, commit: Index, matched: Index) -> Index {
        if self.0.has(Bug::TrustLeaderCommit) { commit } else { rules::heartbeat_commit(commit, matched) }
    }

    pub(crate) fn has_lost_entries(self, acknowledged: Index, last: Index) -> bool {
        rules::has_lost_entries(acknowledged, last) && !self.0.has(Bug::TrustLeaderCommit)
    }

    /// True if the leader knows the commit index, so that it can start a read.
    pub(crate) fn knows_commit(self, commit: Index, first_of_term: Index) -> bool {
        rules::knows_commit(commit, first_of_term) || self.0.has(Bug::ReadBeforeOwnCommit)
    }

    pub(crate) fn reads_alone(self, knows_commit: bool, lease_holds: bool) -> bool {
        rules::reads_alone(knows_commit, lease_holds) || self.0.has(Bug::SkipReadQuorum)
    }

    pub(crate) fn confirming_round(self, last: u64, in_progress: bool) -> u64 {
        let reuses = in_progress && self.0.has(Bug::ReuseReadRound);
        if reuses { last } else { rules::confirming_round(last) }
    }

    pub(crate) fn lease_end(self, sent: Mono, answered: Mono, timeout: Duration, lease: Lease) -> Mono {
        let start = if self.0.has(Bug::LeaseFromAnswer) { answered } else { sent };
        let lease = if self.0.has(Bug::TrustClocks) { Lease { drift: 0 } } else { lease };
        rules::lease_end(start, timeout, lease)
    }

    pub(crate) fn may_change(self, knows_commit: bool, pending: bool) -> Result<(), Unchanged> {
        let knows_commit = knows_commit || self.0.has(Bug::ChangeBeforeOwnCommit);
        rules::may_change(knows_commit, pending && !self.0.has(Bug::ChangeTwice))
    }

    pub(crate) fn may_discard(self, snapshot: Index, applied: Index, last: Index) -> Index {
        if self.0.has(Bug::CompactUnapplied) { last } else { rules::may_discard(snapshot, applied) }
    }

    pub(crate) fn needs_snapshot(self, snapshot: Index, commit: Index, log: &Log, last: EntryId) -> bool {
        if self.0.has(Bug::InstallOverNewer) {
            return log.base().index() != snapshot;
        }
        rules::needs_snapshot(snapshot, commit, log.has(last))
    }
}

/// Hooks for bugs that have no counterpart in `rules.rs`. Each method behaves correctly unless its bug is
/// enabled.
impl Rules {
    /// Returns the membership to use for quorums. This is `latest`, unless an enabled bug miscounts the
    /// voters.
    pub(crate) fn electorate(self, latest: &Arc<Membership>) -> Arc<Membership> {
        let mut members = latest.clone();
        for (bug, miscount) in [
            (Bug::CountHalf, half_decides as fn(&Membership) -> Membership),
            (Bug::CountNewOnly, new_voters_decide),
            (Bug::CountLearners, learners_vote),
            (Bug::CountRemoved, removed_nodes_vote),
        ] {
            if self.0.has(bug) {
                members = Arc::new(miscount(&members));
            }
        }
        members
    }

    /// Returns the index from which a follower overwrites its log with an append's entries, if any.
    pub(crate) fn replaces_from(
        self,
        first_new: Option<Index>,
        append_ends: Index,
        log: &Log,
        commit: Index,
    ) -> Option<Index> {
        let end = log.last().index;
        match first_new {
            Some(first) if self.0.has(Bug::KeepConflict) => Some(first.max(end.next())),
            None if self.0.has(Bug::CutOnStaleAppend) => {
                let kept = append_ends.max(commit);
                (kept < end).then_some(kept.next())
            }
            from => from,
        }
    }

    /// Returns the index up to which the leader counts its own log toward a quorum.
    pub(crate) fn own_match(self, on_disk: Index, last: Index) -> Index {
        if self.0.has(Bug::CountUnsynced) { last } else { on_disk }
    }

    /// Returns the entry ID to record in a snapshot. This is `last`, unless a bug substitutes the current
    /// term.
    pub(crate) fn snapshot_id(self, last: EntryId, current: Term) -> EntryId {
        if self.0.has(Bug::WrongSnapshotTerm) { EntryId { term: current, ..last } } else { last }
    }

    /// Applies the bugs that alter a node's configuration or recovered state at startup.
    pub(crate) fn on_restart(self, config: &mut Config, restored: &mut Restored) {
        let last = restored.log.last().term;
        if self.0.has(Bug::ForgetVote) {
            restored.hard.vote = None;
        }
        if self.0.has(Bug::ForgetTerm) && restored.hard.term > last {
            restored.hard = HardState { term: last, vote: None };
        }
        if self.0.has(Bug::CompactUnapplied) {
            config.tail = Tail { usual: 0, max: 0 };
        }
    }

    /// True if a leadership transfer is aborted when it times out.
    pub(crate) fn transfer_ends(self) -> bool {
        !self.0.has(Bug::KeepTransfer)
    }

    /// Whether a follower acknowledges entries only when they are on its disk.
    pub(crate) fn acks_wait_for_disk(self) -> bool {
        !self.0.has(Bug::AckBeforeSync)
    }
}

/// Implements `Bug::CountHalf`: half of the voters count as a quorum.
fn half_decides(members: &Membership) -> Membership {
    let (voters, before) = (members.voters().clone(), members.before().cloned());
    regroup(members, voters.miscounted(), before.map(Voters::miscounted), members.learners().clone())
}

/// Implements `Bug::CountNewOnly`: a joint membership ignores its old voters, which still receive the log.
fn new_voters_decide(members: &Membership) -> Membership {
    let voters = members.voters();
    let leaving = members.before().into_iter().flat_map(Voters::iter).filter(|node| !voters.contains(*node));
    let learners = members.learners().iter().copied().chain(leaving).collect();
    regroup(members, voters.clone(), None, learners)
}

/// Implements `Bug::CountLearners`: learners count as voters.
fn learners_vote(members: &Membership) -> Membership {
    let voters = Voters::new(members.voters().iter().chain(members.learners().iter().copied()));
    regroup(members, voters, members.before().cloned(), BTreeSet::new())
}

/// Implements `Bug::CountRemoved`: removed nodes count as voters.
fn removed_nodes_vote(members: &Membership) -> Membership {
    let ever = (1..=members.last_id().0).map(NodeId).filter(|node| !members.learners().contains(node));
    regroup(members, Voters::new(ever), members.before().cloned(), members.learners().clone())
}

fn regroup(
    members: &Membership,
    voters: Voters,
    before: Option<Voters>,
    learners: BTreeSet<NodeId>,
) -> Membership {
    let contexts = members.contexts().clone();
    let regrouped = Membership::from_parts(voters, before, learners, contexts, members.last_id());
    regrouped.expect("each member is still a voter or a learner")
}
