//! Isolation levels.

use std::fmt;
use std::str::FromStr;

use crate::level::{Level, canonical};

/// What a database promises about transactions that run at the same time. Each level also keeps the promises of those before
/// it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Isolation {
    /// A transaction reads what others have committed, and its writes take effect together (Adya's PL-2).
    ReadCommitted,
    /// Databases mean different things by this name. Here it is the same as [`SnapshotIsolation`](Isolation::SnapshotIsolation),
    /// so that the levels form one chain.
    RepeatableRead,
    /// A transaction reads from one state of the database, and of two transactions that write the same key, one begins after the
    /// other has ended.
    SnapshotIsolation,
    /// The transactions have the same results as if they had run one after the other.
    Serializable,
    /// The same, and one that began after another had ended comes later in that order.
    StrictSerializable,
}

/// The text names no isolation level.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct UnknownIsolation(String);

impl Isolation {
    /// All levels, the weakest first.
    pub const ALL: [Isolation; 5] = [
        Isolation::ReadCommitted,
        Isolation::RepeatableRead,
        Isolation::SnapshotIsolation,
        Isolation::Serializable,
        Isolation::StrictSerializable,
    ];

    /// Its name, such as `read-committed`.
    pub fn name(self) -> &'static str {
        match self {
            Isolation::ReadCommitted => "read-committed",
            Isolation::RepeatableRead => "repeatable-read",
            Isolation::SnapshotIsolation => "snapshot-isolation",
            Isolation::Serializable => "serializable",
            Isolation::StrictSerializable => "strict-serializable",
        }
    }

    /// The strongest level that holds if this one is refuted by what it alone forbids. `None` if not even the weakest does.
    pub fn weaker(self) -> Option<Isolation> {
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

    /// Also accepts names as SQL writes them: `READ COMMITTED`.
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
