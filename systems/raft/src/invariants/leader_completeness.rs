//! Leader Completeness: the leader of a later term has all entries that were committed before (§5.4).
//!
//! A leader never receives entries, so it must have them when it is elected. The check runs when a node
//! becomes leader, and on all current leaders when an entry from an older term is committed. It compares only
//! the last such entry, because [Log Matching](super::log_matching) covers the earlier entries.

use super::state_machine_safety::Committed;
use super::{View, Violation};
use crate::ids::NodeId;
use crate::interface::Role;

/// Checks that `node` has the committed entry, if it is the leader of a term after the commit.
pub(super) fn check(node: NodeId, view: &View, committed: &Committed) -> Result<(), Violation> {
    let term = view.state.hard.term;
    if view.state.role != Role::Leader || term <= committed.term || view.has(committed.id) {
        return Ok(());
    }
    Err(Violation::LeaderLacks { leader: node, term, entry: committed.id, committed: committed.term })
}
