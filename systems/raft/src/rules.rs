//! The rules that Raft's safety and liveness depend on, each as a small pure function.
//!
//! The other modules call most rules through [`Rules`](crate::mutants::Rules), which can swap in a broken
//! rule to check that the tests detect it.
//!
//! See `quorum.rs` for majorities, `membership.rs` for valid membership changes, and `interface.rs` for the
//! messages that must wait for the disk.
//!
//! `§5.2` is a section of the Raft paper, extended version; "dissertation" is Ongaro's.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::ids::{EntryId, Index, Mono, NodeId, Term};
use crate::interface::Unchanged;
use crate::lease::Lease;
use crate::membership::Membership;

// --- Terms and elections ---

/// A node that sees a greater term enters it, as a follower (§5.1).
pub(crate) fn enters_term(own: Term, seen: Term) -> bool {
    seen > own
}

/// Replies count only in the term of their request.
pub(crate) fn reply_counts(own: Term, reply: Term) -> bool {
    reply == own
}

/// A node runs a pre-vote before an election, unless the leader is transferring leadership to it
/// (dissertation §9.6, §3.10).
pub(crate) fn needs_pre_vote(called_by_leader: bool) -> bool {
    !called_by_leader
}

/// A node votes for one candidate per term, so a term has at most one leader (§5.2).
pub(crate) fn vote_is_free(vote: Option<NodeId>, candidate: NodeId) -> bool {
    vote.is_none_or(|vote| vote == candidate)
}

/// A node votes only for a candidate whose log is at least as up to date as its own: the later last term
/// wins, and with equal terms the longer log. So every leader has all committed entries (§5.4.1).
pub(crate) fn up_to_date(candidate: EntryId, voter: EntryId) -> bool {
    (candidate.term, candidate.index) >= (voter.term, voter.index)
}

/// A node grants no votes if it recently heard from a leader, or has just restarted and may have forgotten a
/// leader (dissertation §4.2.3). Leases depend on this rule. It doesn't apply to a leadership transfer.
pub(crate) fn ignores_candidates(
    now: Mono,
    heard_at: Option<Mono>,
    restarted_until: Option<Mono>,
    timeout: Duration,
) -> bool {
    let heard = heard_at.is_some_and(|at| now.since(at) < timeout);
    heard || restarted_until.is_some_and(|until| now < until)
}

/// A leader that has not heard from a quorum for an election timeout steps down (dissertation §6.2).
pub(crate) fn keeps_leading(members: &Membership, heard: &BTreeSet<NodeId>) -> bool {
    members.decide(heard)
}

// --- Replication ---

/// A follower accepts an append if both logs have the same term at the preceding index. The logs are then
/// equal up to that index (§5.3).
pub(crate) fn logs_match(own: Option<Term>, leader: Term) -> bool {
    own == Some(leader)
}

/// Returns the highest index that a quorum has stored. No later entry may be committed (§5.3).
pub(crate) fn replicated(members: &Membership, matched: impl Fn(NodeId) -> Index) -> Index {
    members.reached(matched)
}

/// A leader commits only entries of its own term by counting replicas. An older one can be on a majority and
/// still be overwritten (§5.4.2, Figure 8).
pub(crate) fn may_commit(entry: Option<Term>, current: Term) -> bool {
    entry == Some(current)
}

/// Returns a follower's new commit index. It is capped at the append's last entry, because later entries
/// haven't been compared with the leader's log (§5.3).
pub(crate) fn follower_commit(leader_commit: Index, last_compared: Index) -> Index {
    leader_commit.min(last_compared)
}

/// The commit index to send in a heartbeat. It is capped at the index that the follower has acknowledged,
/// because the follower's later entries may differ from the leader's (§5.3).
pub(crate) fn heartbeat_commit(commit: Index, matched: Index) -> Index {
    commit.min(matched)
}

/// A node has lost entries if its log ends before an index that it acknowledged.
pub(crate) fn has_lost_entries(acknowledged: Index, last: Index) -> bool {
    acknowledged > last
}

// --- Reads ---

/// A new leader knows the commit index once an entry of its own term is committed. Until then, reads wait
/// (§8).
pub(crate) fn knows_commit(commit: Index, first_of_term: Index) -> bool {
    commit >= first_of_term
}

/// A leader serves reads without contacting a quorum only while its lease holds (dissertation §6.4.1).
pub(crate) fn reads_alone(knows_commit: bool, lease_holds: bool) -> bool {
    knows_commit && lease_holds
}

/// Returns the heartbeat round that can confirm a new read. That round must start after the read arrived
/// (dissertation §6.4).
pub(crate) fn confirming_round(last: u64) -> u64 {
    last + 1
}

/// Returns when a lease expires. It lasts for the election timeout from when the heartbeat was sent, minus
/// twice the drift, because two clocks may drift in opposite directions (dissertation §6.4.1).
pub(crate) fn lease_end(sent: Mono, election_timeout: Duration, lease: Lease) -> Mono {
    let lost = (2 * lease.drift).min(1000);
    sent.after(election_timeout * (1000 - lost) / 1000)
}

// --- Membership and snapshots ---

/// A leader accepts a membership change only if it knows the commit index and no other change is uncommitted
/// (§6, dissertation §4.1). Ongaro added the first condition in 2015 to fix a bug in the dissertation.
pub(crate) fn may_change(knows_commit: bool, pending: bool) -> Result<(), Unchanged> {
    match (knows_commit, pending) {
        (false, _) => Err(Unchanged::Early),
        (_, true) => Err(Unchanged::Pending),
        _ => Ok(()),
    }
}

/// Returns the index up to which the log may be compacted. An entry must be both applied and in the snapshot
/// (§7).
pub(crate) fn may_discard(snapshot: Index, applied: Index) -> Index {
    snapshot.min(applied)
}

/// A node needs a snapshot only if the snapshot ends after the commit index and the log lacks its last entry.
/// A log that has that entry also has all earlier entries (§7).
pub(crate) fn needs_snapshot(snapshot: Index, commit: Index, has_last_entry: bool) -> bool {
    snapshot > commit && !has_last_entry
}
