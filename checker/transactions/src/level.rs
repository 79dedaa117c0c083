//! All levels that can be checked: those of [`Isolation`], and the others that Elle knows.

use std::fmt;
use std::str::FromStr;

use crate::anomaly::{Cycle, Kind};
use crate::graph::{Paths, Why};
use crate::isolation::Isolation;

/// An isolation level: what transactions may see of each other, and which order in time they must respect.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Level {
    name: &'static str,
    pub(crate) visibility: Visibility,
    pub(crate) timing: Timing,
}

/// What a transaction reads. Each member keeps the promises of those before it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Visibility {
    /// Anything that was written.
    Uncommitted,
    /// Any committed version of each key.
    Committed,
    /// The state at its start. No other transaction commits a write to its keys before it commits.
    Snapshot,
    /// The state at its commit.
    Serial,
}

/// Which transactions must have committed before a transaction starts. Each member includes those before it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Timing {
    /// None.
    Free,
    /// The earlier ones of its process.
    Session,
    /// All that were acknowledged before it was invoked.
    RealTime,
}

/// The text names no level.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct UnknownLevel(String);

impl Level {
    /// All levels. None keeps all promises of a later one, except that the two names of snapshot isolation mean the same.
    pub const ALL: &[Level] = &[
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

    /// Its name, such as `read-committed`.
    pub fn name(self) -> &'static str {
        self.name
    }

    /// The same level, if it also had to respect real time.
    pub(crate) fn in_real_time(self) -> Level {
        Level { timing: Timing::RealTime, ..self }
    }

    /// Whether every history with this level also has the other one.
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

    /// Also accepts names as SQL writes them, and Elle's `strong-serializable`.
    fn from_str(text: &str) -> Result<Level, UnknownLevel> {
        let name = canonical(text);
        let known = Level::ALL.iter().find(|level| level.name == name);
        known.copied().ok_or_else(|| UnknownLevel(text.to_owned()))
    }
}

/// The name of a level as this crate writes it.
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
