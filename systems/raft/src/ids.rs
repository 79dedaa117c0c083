//! Identifiers: nodes, terms, log positions, entries, requests, and points in time.
//!
//! Each has a type of its own, with only the arithmetic that makes sense for it. Logs, scripts and
//! counterexamples use one notation: `n2` is a node, `t3` a term, `7@t3` an entry.

use std::fmt;
use std::time::Duration;

/// The ID of a cluster member, written `n2`. An ID is never reused after its node is removed. The default,
/// `n0`, doesn't refer to any node.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct NodeId(pub u16);

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "n{}", self.0)
    }
}

/// A term: Raft's logical clock (§5.1). Terms only grow, and each has at most one leader.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct Term(pub u64);

impl Term {
    /// The first invalid term. No cluster gets this far, so messages with this or a higher term are dropped.
    /// Accepting the maximum term would make further elections impossible.
    pub(crate) const BEYOND: Term = Term(1 << 63);

    /// The term after this one, in which a candidate runs.
    #[must_use]
    pub(crate) fn next(self) -> Term {
        Term(self.0 + 1)
    }
}

impl fmt::Display for Term {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "t{}", self.0)
    }
}

/// A position in the log. The first entry has index 1; 0 is the position before it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Index(pub u64);

impl Index {
    /// Returns the next index. The addition saturates, because an invalid message from a peer may contain
    /// `u64::MAX`.
    #[must_use]
    pub fn next(self) -> Index {
        Index(self.0.saturating_add(1))
    }

    /// Returns the previous index, saturating at 0.
    #[must_use]
    pub fn previous(self) -> Index {
        Index(self.0.saturating_sub(1))
    }
}

impl fmt::Display for Index {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}

/// The index and term of an entry, written `7@t3`. A leader writes each index at most once in its term, so
/// two entries with the same ID are the same entry (§5.3).
///
/// IDs are ordered by term and then by index, so the more up-to-date log has the greater last ID (§5.4.1).
/// The default, `0@t0`, is the position before the first entry.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct EntryId {
    /// The term in which the entry was created.
    pub term: Term,
    /// The entry's position in the log.
    pub index: Index,
}

impl EntryId {
    /// The ID of the entry at `index`, created in `term`.
    pub fn new(index: u64, term: u64) -> EntryId {
        EntryId { term: Term(term), index: Index(index) }
    }
}

impl fmt::Display for EntryId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", self.index, self.term)
    }
}

/// Identifies a client's or node's session. Requests are numbered within a session, so that retries can be
/// detected. The session's owner picks the ID at random.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct SessionId(pub u64);

/// The ID of a request, which consists of a session ID and a sequence number. It is written `5f-12`, with the
/// session ID in hexadecimal.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct RequestId {
    /// The session that the request belongs to.
    pub session: SessionId,
    /// The sequence number within the session. Request 1 opens the session.
    pub seq: u64,
}

impl fmt::Display for RequestId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:x}-{}", self.session.0, self.seq)
    }
}

/// A reading of this node's monotonic clock, in nanoseconds since an arbitrary start. It means nothing on
/// another node or after a restart.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct Mono(pub u64);

impl Mono {
    /// The time since `earlier`; zero if `earlier` is later.
    #[must_use]
    pub fn since(self, earlier: Mono) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(earlier.0))
    }

    /// The point in time `wait` later.
    #[must_use]
    pub fn after(self, wait: Duration) -> Mono {
        Mono(self.0.saturating_add(u64::try_from(wait.as_nanos()).unwrap_or(u64::MAX)))
    }
}

/// A wall-clock time in nanoseconds since 1970. Elections and commit rules don't depend on it. The leader
/// only uses it to timestamp entries, and ensures that timestamps never decrease.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct Wall(pub u64);

/// The current time, supplied by the caller. The caller must read the clocks after dequeuing the inputs.
/// Otherwise, a process that was paused could mistake an old message for a recent one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct Now {
    /// The monotonic time, which is used for leases and for ignoring vote requests while a leader is alive.
    pub mono: Mono,
    /// The wall-clock time, which a leader uses to timestamp new entries.
    pub wall: Wall,
}
