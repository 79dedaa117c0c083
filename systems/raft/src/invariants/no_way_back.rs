//! Checks that a node's term, vote and commit index never regress (Figure 2).
//!
//! The term never decreases, and a vote never changes within its term. The commit index never decreases and
//! never passes the end of the log. A restart may reset the commit index. See [promises](super::promises) for
//! the checks across restarts.

use super::{State, Violation};
use crate::ids::{EntryId, NodeId};

/// Checks the transition of `node` from state `before` to `now`. `last` is the node's current last entry.
pub(super) fn check(node: NodeId, before: State, now: State, last: EntryId) -> Result<(), Violation> {
    let (from, to) = (before.hard.term, now.hard.term);
    if to < from {
        return Err(Violation::TermFell { node, from, to });
    }
    match before.hard.vote {
        Some(first) if from == to && now.hard.vote != Some(first) => {
            return Err(Violation::VoteChanged { node, term: to, first, second: now.hard.vote });
        }
        _ => {}
    }
    if now.commit < before.commit {
        return Err(Violation::CommitFell { node, from: before.commit, to: now.commit });
    }
    if now.commit > last.index {
        return Err(Violation::CommitBeyondLog { node, commit: now.commit, last });
    }
    Ok(())
}
