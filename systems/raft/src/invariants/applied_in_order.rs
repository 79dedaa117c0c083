//! A node applies each entry once, in the order of the log, without gaps (§5.3).
//!
//! After a restart, the node starts again from the first entry, or from the entry after its snapshot.

use super::Violation;
use crate::ids::{EntryId, Index, NodeId};

/// Checks that `entry` directly follows `applied`, the last index that `node` applied.
pub(super) fn check(node: NodeId, applied: Index, entry: EntryId) -> Result<(), Violation> {
    let due = applied.next();
    if entry.index == due { Ok(()) } else { Err(Violation::OutOfTurn { node, entry, due }) }
}
