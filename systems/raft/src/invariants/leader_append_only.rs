//! Leader Append-Only: a leader never overwrites or deletes entries of its own log (§5.3).
//!
//! Followers match their logs against the leader's, so its existing entries must not change.

use super::{State, Violation};
use crate::ids::{EntryId, NodeId};
use crate::interface::Role;

/// Checks that `node` didn't delete the entry `lost` while it remained the leader of the same term.
pub(super) fn check(node: NodeId, before: State, now: State, lost: EntryId) -> Result<(), Violation> {
    let term = now.hard.term;
    if before.role == Role::Leader && now.role == Role::Leader && before.hard.term == term {
        return Err(Violation::LeaderRewrote { leader: node, term, lost });
    }
    Ok(())
}
