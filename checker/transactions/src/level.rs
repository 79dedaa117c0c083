//! All levels that can be checked: the [`Isolation`] levels, plus additional ones from Elle.

use std::fmt;
use std::str::FromStr;

use crate::anomaly::{Cycle, Kind};
use crate::graph::{Paths, Why};
use crate::isolation::Isolation;

/// An isolation level, defined by which writes a transaction may see and which ordering it must respect.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Level {
    name: &'static str,
    pub(crate) visibility: Visibility,
    pub(crate) timing: Timing,
}

/// The data that a transaction may read. Each variant implies the guarantees of the variants before it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Visibility {
    /// Anything that was written.
    Uncommitted,
    /// Any committed version of each key.
    Committed,
    /// The state at the transaction's start. In addition, concurrent transactions can't both commit a write
    /// to the same key.
    Snapshot,
    /// The state at the transaction's commit.
    Serial,
}

/// The transactions that must commit before a given transaction starts. Each variant implies the earlier
/// ones.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Timing {
    /// No constraint.
    Free,
    /// The earlier transactions of the same process.
    Session,
    /// All transactions that were acknowledged before this one was invoked.
    RealTime,
}

/// The error for a string that doesn't name a `Level`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct UnknownLevel(String);

impl Level {
    /// All levels, weakest first. No level implies a later one, except that `repeatable-read` and
    /// `snapshot-isolation` are equivalent.
    pub(crate) const ALL: &[Level] = &[
        Level::new("read-uncommitted", Visibility::Uncommitted, Timing::Free),
        Level::new("read-committed", Visibility::Committed, Timing::Free),
        Level::new("repeatable-read", Visibility::Snapshot, Timing::Free),
        Level::new("snapshot-isolation", Visibility::Snapshot, Timing::Free),
        Level::new("strong-session-snapshot-isolation", Visibility::Snapshot, Timing::Session),
        Level::new("strong-snapshot-isolation", Visibility::Snapshot, Timing::RealTime),
        Level::new("serializable", Visibility::Serial, Timing::Free),
        Level::new("strong-session-serializable", Visibility::Serial, Timing::Session),
        Level::new("strict-serializable", Visibility::Serial, Timing::RealTime),
    ];

    const fn new(name: &'static str, visibility: Visibility, timing: Timing) -> Level {
        Level { name, visibility, timing }
    }

    /// The level's name, such as `read-committed`.
    pub fn name(self) -> &'static str {
        self.name
    }

    /// Returns this level with the real-time constraint added.
    pub(crate) fn in_real_time(self) -> Level {
        Level { timing: Timing::RealTime, ..self }
    }

    /// True if every history that satisfies this level also satisfies `other`.
    pub(crate) fn implies(self, other: Level) -> bool {
        self.visibility >= other.visibility && self.timing >= other.timing
    }

    /// Whether this level forbids an anomaly. Read uncommitted has [rules of its own](crate::uncommitted).
    pub(crate) fn forbids(self, kind: Kind) -> bool {
        let (cycle, timing) = match kind {
            Kind::Process(cycle) => (cycle, Timing::Session),
            Kind::RealTime(cycle) => (cycle, Timing::RealTime),
            _ => return self.implies(kind.refutes().into()),
        };
        self.timing >= timing && (cycle != Cycle::G2Item || self.visibility == Visibility::Serial)
    }

    /// The paths of the graph that must not form a cycle.
    pub(crate) fn paths(self) -> Paths {
        let last = match self.timing {
            Timing::Free => Why::Replaced,
            Timing::Session => Why::Session,
            Timing::RealTime => Why::Time,
        };
        match self.visibility {
            Visibility::Uncommitted => Paths::Upto(Why::Write),
            Visibility::Committed => Paths::Upto(Why::Read),
            Visibility::Snapshot => Paths::Apart(last),
            Visibility::Serial => Paths::Upto(last),
        }
    }
}

impl From<Isolation> for Level {
    fn from(isolation: Isolation) -> Level {
        let level = Level::ALL.iter().find(|level| level.name == isolation.name());
        *level.expect("every isolation level is in the list")
    }
}

impl fmt::Display for Level {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name)
    }
}

impl FromStr for Level {
    type Err = UnknownLevel;

    /// Also accepts SQL spellings and Elle's `strong-serializable`.
    fn from_str(text: &str) -> Result<Level, UnknownLevel> {
        let name = canonical(text);
        let known = Level::ALL.iter().find(|level| level.name == name);
        known.copied().ok_or_else(|| UnknownLevel(text.to_owned()))
    }
}

/// Normalizes a level's name, for example `READ COMMITTED` to `read-committed`.
pub(crate) fn canonical(text: &str) -> String {
    let name = text.trim().trim_start_matches(':').to_ascii_lowercase().replace([' ', '_'], "-");
    if name == "strong-serializable" { Isolation::StrictSerializable.name().to_owned() } else { name }
}

impl fmt::Display for UnknownLevel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names: Vec<&str> = Level::ALL.iter().map(|level| level.name).collect();
        write!(f, "{:?} is not an isolation level; choose from {}", self.0, names.join(", "))
    }
}

impl std::error::Error for UnknownLevel {}
