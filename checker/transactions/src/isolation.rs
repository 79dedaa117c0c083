//! Isolation levels.

use std::fmt;
use std::str::FromStr;

use crate::level::{Level, canonical};

/// A database's guarantees for concurrent transactions. Each level implies the levels before it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Isolation {
    /// Transactions read only committed data, and their writes take effect together (Adya's PL-2).
    ReadCommitted,
    /// Treated as [`SnapshotIsolation`](Isolation::SnapshotIsolation), so that the levels are totally
    /// ordered. Databases disagree on what repeatable read means.
    RepeatableRead,
    /// Each transaction reads from a consistent snapshot, and concurrent transactions can't both commit a
    /// write to the same key.
    SnapshotIsolation,
    /// The transactions have the same results as if they had run one after the other.
    Serializable,
    /// Serializable, in an order that respects real time: a transaction comes after all that completed before
    /// it began.
    StrictSerializable,
}

/// The error for a string that doesn't name an `Isolation`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct UnknownIsolation(String);

impl Isolation {
    /// All levels, the weakest first.
    pub(crate) const ALL: [Isolation; 5] = [
        Isolation::ReadCommitted,
        Isolation::RepeatableRead,
        Isolation::SnapshotIsolation,
        Isolation::Serializable,
        Isolation::StrictSerializable,
    ];

    /// The level's name, such as `read-committed`.
    pub fn name(self) -> &'static str {
        match self {
            Isolation::ReadCommitted => "read-committed",
            Isolation::RepeatableRead => "repeatable-read",
            Isolation::SnapshotIsolation => "snapshot-isolation",
            Isolation::Serializable => "serializable",
            Isolation::StrictSerializable => "strict-serializable",
        }
    }

    /// Returns the next strictly weaker level, or `None` for the weakest level.
    pub(crate) fn weaker(self) -> Option<Isolation> {
        match self {
            Isolation::ReadCommitted => None,
            Isolation::RepeatableRead | Isolation::SnapshotIsolation => Some(Isolation::ReadCommitted),
            Isolation::Serializable => Some(Isolation::SnapshotIsolation),
            Isolation::StrictSerializable => Some(Isolation::Serializable),
        }
    }
}

impl fmt::Display for Isolation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FromStr for Isolation {
    type Err = UnknownIsolation;

    /// Also accepts SQL spellings, such as `READ COMMITTED`.
    fn from_str(text: &str) -> Result<Isolation, UnknownIsolation> {
        let name = canonical(text);
        let known = Isolation::ALL.into_iter().find(|level| level.name() == name);
        known.ok_or_else(|| UnknownIsolation(text.to_owned()))
    }
}

impl fmt::Display for UnknownIsolation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names = Isolation::ALL.map(Isolation::name).join(", ");
        if self.0.parse::<Level>().is_ok() {
            return write!(f, "{} can only be checked in a recorded history; choose from {names}", self.0);
        }
        write!(f, "{:?} is not an isolation level; choose from {names}", self.0)
    }
}

impl std::error::Error for UnknownIsolation {}
