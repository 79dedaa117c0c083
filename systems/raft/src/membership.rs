//! Cluster membership, and the rules for changing it safely (§6).
//!
//! The membership is stored in the log, and each node uses the latest membership in its log, even if it is
//! uncommitted. Two nodes may therefore disagree for a while. If their majorities didn't overlap, they could
//! elect two leaders. Two rules prevent this:
//!
//! - **Change one voter, or use joint consensus.** If a single voter is added or removed, every old majority
//!   overlaps every new majority (dissertation §4.1). A larger change goes through a *joint* membership, in
//!   which every decision needs a majority of both the old and the new voters. Once the joint membership is
//!   committed, the leader appends the final membership (dissertation §4.3).
//! - **Make one change at a time.** A leader rejects a change while another change is uncommitted. A new
//!   leader also rejects changes until it has committed an entry in its own term. Without this second
//!   condition, two successive leaders could start from the same membership, each add or remove one voter,
//!   and end up with disjoint majorities. The original dissertation missed this condition.
//!
//! A *learner* receives the log but doesn't vote. New nodes should join as learners. A voter with an empty
//! log counts toward the quorum size, so it could stall commits until it catches up (dissertation §4.2.1).
//!
//! Node IDs are assigned in increasing order and never reused. A node that isn't a member can therefore tell
//! from its ID whether it was *removed* or hasn't been added *yet*. To rejoin the cluster, a removed node
//! needs a new ID and an empty disk.
//!
//! Don't start a new node until the change that adds it is committed. An uncommitted change can be lost, and
//! the same ID could then be assigned to another node.
//!
//! ```
//! use raft::{Change, Membership, NodeId};
//!
//! let three = Membership::from_voters([NodeId(1), NodeId(2), NodeId(3)]);
//! let swap = [Change::AddVoter { context: "n4".into() }, Change::Remove(NodeId(1))];
//! let joint = three.change(&swap).unwrap();
//! assert_eq!(joint.to_string(), "n2 n3 n4 from n1 n2 n3");
//! assert_eq!(joint.end().unwrap().to_string(), "n2 n3 n4");
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use bytes::Bytes;

use crate::ids::{Index, NodeId};
use crate::quorum::Voters;

/// The maximum number of members in a cluster. The leader sends the log to every member.
pub(crate) const MEMBERS: usize = 64;

/// The members of a cluster.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Membership {
    voters: Voters,
    /// The old voters, while the membership is joint.
    before: Option<Voters>,
    learners: BTreeSet<NodeId>,
    /// Application data about each member, such as its address. Raft doesn't interpret this data.
    contexts: BTreeMap<NodeId, Bytes>,
    /// The highest node ID that has ever been assigned, including to nodes that were removed.
    last: NodeId,
}

/// A membership change. Several changes can be applied atomically.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Change {
    /// Adds a voter, with the next free ID.
    AddVoter {
        /// Application data about the member, such as its address.
        context: Bytes,
    },
    /// Adds a learner, with the next free ID.
    AddLearner {
        /// Application data about the member, such as its address.
        context: Bytes,
    },
    /// Makes a learner a voter.
    Promote(NodeId),
    /// Makes a voter a learner.
    Demote(NodeId),
    /// Removes a member permanently.
    Remove(NodeId),
    /// Replaces a member's context, which is application data such as its address.
    Describe {
        /// The member to update.
        node: NodeId,
        /// Application data about the member, such as its address.
        context: Bytes,
    },
    /// Makes the other changes in the request conditional, like a compare-and-swap. They only apply if the
    /// current membership comes from the log entry at this index. Index 0 stands for the initial membership.
    Since(Index),
}

/// The reason why a membership change is invalid.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, thiserror::Error)]
pub enum ChangeError {
    /// The request has no changes.
    #[error("no change is asked for")]
    Nothing,
    /// The current membership is joint, so the previous change hasn't finished.
    #[error("another membership change is not finished")]
    Joint,
    /// There is no such member.
    #[error("{0} is not a member")]
    Stranger(NodeId),
    /// Only a learner can be made a voter.
    #[error("{0} is not a learner")]
    NoLearner(NodeId),
    /// Only a voter can be made a learner.
    #[error("{0} is not a voter")]
    NoVoter(NodeId),
    /// The cluster would have no voters.
    #[error("no voter would be left")]
    LastVoter,
    /// There would be more than [`MEMBERS`] members, or no ID is left for a new one.
    #[error("there are too many members")]
    Full,
}

impl Membership {
    /// Creates the initial membership of a cluster with these voters. The members have no application data
    /// yet.
    pub fn from_voters(voters: impl IntoIterator<Item = NodeId>) -> Membership {
        let voters = Voters::new(voters);
        let last = voters.iter().last().unwrap_or_default();
        Membership { voters, last, ..Membership::default() }
    }

    /// Builds a membership from decoded parts. Returns `None` if the parts are inconsistent.
    pub(crate) fn from_parts(
        voters: Voters,
        before: Option<Voters>,
        learners: BTreeSet<NodeId>,
        contexts: BTreeMap<NodeId, Bytes>,
        last: NodeId,
    ) -> Option<Membership> {
        let membership = Membership { voters, before, learners, contexts, last };
        let disjoint = membership.learners.iter().all(|node| !membership.voters.contains(*node));
        let known = membership.contexts.keys().all(|node| membership.contains(*node));
        let ids_assigned = membership.nodes().iter().all(|node| *node <= last && *node != NodeId(0));
        let has_old_voters = membership.before.as_ref().is_none_or(|before| !before.is_empty());
        (disjoint && known && ids_assigned && has_old_voters).then_some(membership)
    }

    /// Returns the voters. For a joint membership, returns the new voters.
    pub fn voters(&self) -> &Voters {
        &self.voters
    }

    /// The old voters, if the membership is joint.
    pub(crate) fn before(&self) -> Option<&Voters> {
        self.before.as_ref()
    }

    /// Returns the learners. In a joint membership, this includes the voters that are being demoted.
    pub fn learners(&self) -> &BTreeSet<NodeId> {
        &self.learners
    }

    /// True if decisions need a majority of both the old and the new voters (§6).
    pub fn is_joint(&self) -> bool {
        self.before.is_some()
    }

    /// True if the node is a voter. In a joint membership, both old and new voters count.
    pub fn votes(&self, node: NodeId) -> bool {
        self.voters.contains(node) || self.before.as_ref().is_some_and(|before| before.contains(node))
    }

    /// True if the node is a voter or a learner.
    pub fn contains(&self, node: NodeId) -> bool {
        self.votes(node) || self.learners.contains(&node)
    }

    /// True if the node used to be a member and has been removed.
    pub fn removed(&self, node: NodeId) -> bool {
        node <= self.last && !self.contains(node)
    }

    /// Returns all members, sorted by ID.
    pub fn nodes(&self) -> BTreeSet<NodeId> {
        let before = self.before.iter().flat_map(Voters::iter);
        self.voters.iter().chain(before).chain(self.learners.iter().copied()).collect()
    }

    /// Returns a member's context (application data such as its address), if it has one.
    pub fn context(&self, node: NodeId) -> Option<&Bytes> {
        self.contexts.get(&node)
    }

    /// Replaces a member's context. Has no effect if the node isn't a member.
    #[must_use]
    pub fn described(mut self, node: NodeId, context: Bytes) -> Membership {
        if self.contains(node) {
            self.contexts.insert(node, context);
        }
        self
    }

    /// Returns the highest node ID that has ever been assigned, including to nodes that were removed.
    pub fn last_id(&self) -> NodeId {
        self.last
    }

    /// True if `nodes` contains a majority of the voters. A joint membership also requires a majority of the
    /// old voters (§6).
    pub fn decide(&self, nodes: &BTreeSet<NodeId>) -> bool {
        self.sets().all(|voters| voters.decide(nodes))
    }

    /// Returns the highest value that a quorum has reached, where `of` gives each voter's value. For example,
    /// if three voters have stored the log up to indexes 9, 7 and 5, the result is 7.
    pub(crate) fn reached<T: Ord + Default>(&self, of: impl Fn(NodeId) -> T) -> T {
        self.sets().map(|voters| voters.reached(&of)).min().unwrap_or_default()
    }

    fn sets(&self) -> impl Iterator<Item = &Voters> {
        std::iter::once(&self.voters).chain(self.before.as_ref())
    }

    /// Returns the membership that results from applying `changes` in order. The result is joint if more than
    /// one voter is added or removed.
    ///
    /// # Errors
    /// Returns an error if any change is invalid. In that case, none of the changes are applied.
    pub fn change(&self, changes: &[Change]) -> Result<Membership, ChangeError> {
        if self.is_joint() {
            return Err(ChangeError::Joint);
        }
        if changes.is_empty() {
            return Err(ChangeError::Nothing);
        }
        // Work on a copy, so that an invalid change has no effect.
        let mut next = self.clone();
        let mut voters: BTreeSet<NodeId> = self.voters.iter().collect();
        for change in changes {
            next.apply(change, &mut voters)?;
        }
        // Check the limits only at the end, since the intermediate states never take effect.
        if voters.is_empty() {
            return Err(ChangeError::LastVoter);
        }
        next.voters = Voters::new(voters);
        if next.nodes().len() > MEMBERS {
            return Err(ChangeError::Full);
        }
        // If more than one voter changes, the old and new majorities may not overlap, so use joint consensus.
        let moved = self.voters.iter().filter(|node| !next.voters.contains(*node)).count()
            + next.voters.iter().filter(|node| !self.voters.contains(*node)).count();
        next.before = (moved > 1).then(|| self.voters.clone());
        next.drop_unused_contexts();
        Ok(next)
    }

    fn apply(&mut self, change: &Change, voters: &mut BTreeSet<NodeId>) -> Result<(), ChangeError> {
        match change {
            Change::AddVoter { context } => {
                let node = self.next_id()?;
                voters.insert(node);
                self.contexts.insert(node, context.clone());
            }
            Change::AddLearner { context } => {
                let node = self.next_id()?;
                self.learners.insert(node);
                self.contexts.insert(node, context.clone());
            }
            Change::Promote(node) if self.learners.remove(node) => {
                voters.insert(*node);
            }
            Change::Promote(node) => {
                return Err(self.unless_unknown(*node, voters, ChangeError::NoLearner(*node)));
            }
            Change::Demote(node) if voters.remove(node) => {
                self.learners.insert(*node);
            }
            Change::Demote(node) => {
                return Err(self.unless_unknown(*node, voters, ChangeError::NoVoter(*node)));
            }
            Change::Remove(node) => {
                if !voters.remove(node) && !self.learners.remove(node) {
                    return Err(ChangeError::Stranger(*node));
                }
            }
            Change::Since(_) => {}
            Change::Describe { node, context } => {
                if !voters.contains(node) && !self.learners.contains(node) {
                    return Err(ChangeError::Stranger(*node));
                }
                self.contexts.insert(*node, context.clone());
            }
        }
        Ok(())
    }

    fn unless_unknown(&self, node: NodeId, voters: &BTreeSet<NodeId>, otherwise: ChangeError) -> ChangeError {
        let known = voters.contains(&node) || self.learners.contains(&node);
        if known { otherwise } else { ChangeError::Stranger(node) }
    }

    /// Allocates the next node ID.
    fn next_id(&mut self) -> Result<NodeId, ChangeError> {
        self.last = NodeId(self.last.0.checked_add(1).ok_or(ChangeError::Full)?);
        Ok(self.last)
    }

    /// Ends joint consensus by returning a membership in which only the new voters count. Returns `None` if
    /// this membership isn't joint.
    pub fn end(&self) -> Option<Membership> {
        self.before.as_ref()?;
        let mut end = Membership { before: None, ..self.clone() };
        end.drop_unused_contexts();
        Some(end)
    }

    fn drop_unused_contexts(&mut self) {
        let nodes = self.nodes();
        self.contexts.retain(|node, _| nodes.contains(node));
    }

    /// Returns each member's context (application data such as its address), ordered by node ID.
    pub fn contexts(&self) -> &BTreeMap<NodeId, Bytes> {
        &self.contexts
    }
}

/// Formats the voters as `n1 n2 n3`. Any learners follow the word `learning`, and the old voters of a joint
/// membership follow `from`, as in `n2 n4 learning n5 from n1 n2`.
impl fmt::Display for Membership {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let list = |nodes: &mut dyn Iterator<Item = NodeId>| {
            nodes.map(|node| node.to_string()).collect::<Vec<_>>().join(" ")
        };
        f.write_str(&list(&mut self.voters.iter()))?;
        if !self.learners.is_empty() {
            write!(f, " learning {}", list(&mut self.learners.iter().copied()))?;
        }
        match &self.before {
            Some(before) => write!(f, " from {}", list(&mut before.iter())),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn nodes(ids: &[u16]) -> BTreeSet<NodeId> {
        ids.iter().copied().map(NodeId).collect()
    }

    fn three() -> Membership {
        Membership::from_voters(nodes(&[1, 2, 3]))
    }

    fn voter() -> Change {
        Change::AddVoter { context: Bytes::from_static(b"there") }
    }

    fn learner() -> Change {
        Change::AddLearner { context: Bytes::from_static(b"there") }
    }

    #[test]
    fn one_voter_changes_without_joint() {
        let four = three().change(&[voter()]).unwrap();
        assert_eq!(four.to_string(), "n1 n2 n3 n4");
        assert_eq!(four.change(&[Change::Remove(NodeId(1))]).unwrap().to_string(), "n2 n3 n4");
        assert_eq!(four.change(&[Change::Demote(NodeId(1))]).unwrap().to_string(), "n2 n3 n4 learning n1");
    }

    #[test]
    fn learners_change_without_joint() {
        let many = three().change(&[learner(), learner(), voter()]).unwrap();
        assert_eq!(many.to_string(), "n1 n2 n3 n6 learning n4 n5");
        let fewer = many.change(&[Change::Remove(NodeId(4)), Change::Remove(NodeId(5))]).unwrap();
        assert_eq!(fewer.to_string(), "n1 n2 n3 n6");
    }

    #[test]
    fn two_voters_change_through_joint() {
        let joint = three().change(&[voter(), Change::Remove(NodeId(1)), Change::Demote(NodeId(2))]).unwrap();
        assert_eq!(joint.to_string(), "n3 n4 learning n2 from n1 n2 n3");
        assert!(joint.decide(&nodes(&[3, 4, 1])), "two of the new, two of the old");
        assert!(!joint.decide(&nodes(&[1, 2, 3])), "one of the new is not enough");
        assert!(!joint.decide(&nodes(&[3, 4])), "one of the old is not enough");
        let has = |node: NodeId| [9_u64, 7, 5, 3][usize::from(node.0) - 1];
        assert_eq!(joint.reached(has), 3, "n3 and n4 have 3; n1 and n2 have 7");
        assert_eq!(joint.change(&[voter()]), Err(ChangeError::Joint));
        assert_eq!(joint.end().unwrap().to_string(), "n3 n4 learning n2");
        assert_eq!(three().end(), None);
    }

    /// For every change among up to four voters, each old quorum overlaps each new quorum. This covers both
    /// single-voter changes and joint consensus.
    #[test]
    fn consecutive_memberships_share_a_voter() {
        let all: Vec<BTreeSet<NodeId>> = (1_u32..16)
            .map(|mask| (1..=4).filter(|id| mask >> (id - 1) & 1 == 1).map(NodeId).collect())
            .collect();
        for from in &all {
            for to in &all {
                let old = Membership { last: NodeId(4), ..Membership::from_voters(from.clone()) };
                let moved = from.symmetric_difference(to).count();
                let new = Membership {
                    before: (moved > 1).then(|| old.voters.clone()),
                    ..Membership::from_voters(to.clone())
                };
                for (a, b) in all.iter().flat_map(|a| all.iter().map(move |b| (a, b))) {
                    let two_deciders = old.decide(a) && new.decide(b);
                    assert!(!two_deciders || !a.is_disjoint(b), "{a:?} of {old}, {b:?} of {new}");
                }
            }
        }
    }

    #[test]
    fn invalid_changes_rejected() {
        let cluster = three().change(&[learner()]).unwrap();
        let rejected = |changes: &[Change]| cluster.change(changes).unwrap_err();
        assert_eq!(rejected(&[]), ChangeError::Nothing);
        assert_eq!(rejected(&[Change::Promote(NodeId(1))]), ChangeError::NoLearner(NodeId(1)));
        assert_eq!(rejected(&[Change::Promote(NodeId(9))]), ChangeError::Stranger(NodeId(9)));
        assert_eq!(rejected(&[Change::Demote(NodeId(4))]), ChangeError::NoVoter(NodeId(4)));
        assert_eq!(rejected(&[Change::Remove(NodeId(9))]), ChangeError::Stranger(NodeId(9)));
        let all = [1, 2, 3].map(|id| Change::Remove(NodeId(id)));
        assert_eq!(rejected(&all), ChangeError::LastVoter);
        let crowd = vec![learner(); MEMBERS];
        assert_eq!(rejected(&crowd), ChangeError::Full);
    }

    #[test]
    fn ids_never_reused() {
        let cluster = three().change(&[voter()]).unwrap().change(&[Change::Remove(NodeId(4))]).unwrap();
        assert!(cluster.removed(NodeId(4)));
        assert!(!cluster.removed(NodeId(5)), "n5 has never been a member");
        let again = cluster.change(&[voter()]).unwrap();
        assert_eq!(again.to_string(), "n1 n2 n3 n5");
        assert_eq!(again.context(NodeId(4)), None);
    }

    #[test]
    fn inconsistent_parts_rejected() {
        let voters = || Voters::new(nodes(&[1, 2]));
        let parts = |before, learners: &[u16], last| {
            Membership::from_parts(voters(), before, nodes(learners), BTreeMap::new(), NodeId(last))
        };
        assert!(parts(None, &[3], 3).is_some());
        assert_eq!(parts(None, &[2], 3), None, "a voter can't also be a learner");
        assert_eq!(parts(None, &[3], 2), None, "the learner's ID was never assigned");
        assert_eq!(parts(Some(Voters::default()), &[], 2), None, "the old voters have no quorum");
    }
}
