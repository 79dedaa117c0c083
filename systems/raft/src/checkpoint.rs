//! Checkpoints, which hold the metadata of a compacted log prefix (§7).
//!
//! A checkpoint stores the ID of the last entry, which the next append's consistency check needs, along with
//! that entry's timestamp and the membership. Everything else is in the state machine. The in-memory log
//! starts at a checkpoint, and a snapshot is the state machine's state at a checkpoint.

use std::fmt;
use std::sync::Arc;

use crate::ids::{EntryId, Index, Wall};
use crate::membership::Membership;

/// A summary of a committed prefix of the log.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Checkpoint {
    /// The last entry of the prefix.
    pub id: EntryId,
    /// The timestamp of the last entry. Later entries never have an earlier timestamp.
    pub stamp: Wall,
    /// The membership as of the last entry.
    pub membership: Arc<Membership>,
    /// The index of the entry that set this membership; 0 for the initial one.
    pub since: Index,
}

impl Checkpoint {
    /// The checkpoint before the first entry, in a new cluster with these members.
    pub fn genesis(membership: Membership) -> Checkpoint {
        Checkpoint { membership: Arc::new(membership), ..Checkpoint::default() }
    }

    /// Returns the last index that the checkpoint covers.
    pub fn index(&self) -> Index {
        self.id.index
    }
}

/// Formats the ID of the last entry, as in `12@t3`.
impl fmt::Display for Checkpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.id.fmt(f)
    }
}
