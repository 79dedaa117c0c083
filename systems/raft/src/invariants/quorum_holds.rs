//! A committed entry is in the logs of a quorum, and stays there (§5.3).
//!
//! This keeps the entry from being lost, because every later leader needs a vote from a node that has it. The
//! check runs when an entry is first committed, when a node deletes it, and when a node restarts with a
//! shorter log. It uses the in-memory logs, so an acknowledgment of an unsynced write is only detected after
//! a restart. The quorum is based on the membership of the first node to commit the entry, at the time of
//! that commit.

use std::collections::{BTreeMap, BTreeSet};

use super::state_machine_safety::Committed;
use super::{View, Violation};
use crate::ids::NodeId;

/// Checks that a quorum has `committed`. `node` is the node whose step triggered the check.
pub(super) fn check(
    nodes: &BTreeMap<NodeId, View>,
    committed: &Committed,
    node: NodeId,
) -> Result<(), Violation> {
    let has = |voter: &NodeId| nodes.get(voter).is_some_and(|view| view.has(committed.id));
    let members = &committed.members;
    let holders: BTreeSet<NodeId> = members.nodes().into_iter().filter(has).collect();
    if members.decide(&holders) {
        return Ok(());
    }
    let voting = holders.iter().filter(|holder| members.votes(**holder)).count();
    let quorum = members.voters().quorum();
    Err(Violation::NoQuorum { entry: committed.id, node, holders: voting, quorum })
}
