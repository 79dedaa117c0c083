//! At most one membership change is uncommitted (dissertation §4.1).
//!
//! If two changes were uncommitted, the oldest and the newest membership could have disjoint majorities. So
//! no log may have two membership entries after the commit index.

use super::Violation;
use crate::ids::{Index, NodeId};
use crate::log::Log;

/// Checks that `log` has at most one membership entry after `committed`, the highest commit index of any
/// node.
pub(super) fn check(node: NodeId, log: &Log, committed: Index) -> Result<(), Violation> {
    let count = log.memberships_behind(committed);
    if count <= 1 { Ok(()) } else { Err(Violation::ManyChanges { node, count, committed }) }
}
