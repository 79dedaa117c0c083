//! Node IDs, links between nodes, and points in time during a run.
//!
//! Schedules, histories and messages use the same notation: `n2`, `n1→n2`, `2.5s`.

use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use crate::duration::nanoseconds;

/// A node of the cluster under test, written `n2`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct NodeId(pub u16);

impl NodeId {
    /// The host that all clients run on, written `clients`. It can be an endpoint of a [`Link`], but is not a
    /// cluster member.
    pub const CLIENTS: NodeId = NodeId(u16::MAX);
}

/// A set of nodes. It is ordered, so equal sets are always printed the same way.
pub type Nodes = BTreeSet<NodeId>;

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if *self == NodeId::CLIENTS { f.write_str("clients") } else { write!(f, "n{}", self.0) }
    }
}

/// The error for a string that doesn't have the expected format.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("`{text}` is not {expected}")]
pub struct Malformed {
    text: String,
    expected: &'static str,
}

impl Malformed {
    pub(crate) fn new(text: &str, expected: &'static str) -> Malformed {
        Malformed { text: text.to_owned(), expected }
    }
}

impl FromStr for NodeId {
    type Err = Malformed;

    fn from_str(text: &str) -> Result<NodeId, Malformed> {
        text.strip_prefix('n')
            .and_then(|number| number.parse().ok())
            .map(NodeId)
            .or((text == "clients").then_some(NodeId::CLIENTS))
            .ok_or_else(|| Malformed::new(text, "a node such as \"n2\""))
    }
}

/// A one-way link between two nodes, written `n1→n2`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Link {
    /// The sender.
    pub from: NodeId,
    /// The receiver.
    pub to: NodeId,
}

impl Link {
    /// The link from `from` to `to`.
    pub fn new(from: NodeId, to: NodeId) -> Link {
        Link { from, to }
    }

    /// True if either endpoint is the clients' host.
    pub fn has_clients(self) -> bool {
        self.from == NodeId::CLIENTS || self.to == NodeId::CLIENTS
    }

    /// Returns the link in the opposite direction.
    #[must_use]
    pub fn reverse(self) -> Link {
        Link { from: self.to, to: self.from }
    }
}

impl fmt::Display for Link {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}→{}", self.from, self.to)
    }
}

impl FromStr for Link {
    type Err = Malformed;

    /// Parses `n1→n2` or `n1->n2`.
    fn from_str(text: &str) -> Result<Link, Malformed> {
        let malformed = || Malformed::new(text, "a link such as \"n1→n2\"");
        let (from, to) = text.split_once('→').or_else(|| text.split_once("->")).ok_or_else(malformed)?;
        let end = |end: &str| end.trim().parse::<NodeId>().map_err(|_| malformed());
        let link = Link::new(end(from)?, end(to)?);
        if link.from == link.to { Err(malformed()) } else { Ok(link) }
    }
}

/// A point in time, in nanoseconds since the start of the run. It is printed in seconds without rounding, as
/// in `2.5s`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct Time(pub u64);

const SECOND: u64 = 1_000_000_000;

impl Time {
    /// Returns the time that is `seconds` after the start of the run.
    pub fn seconds(seconds: u64) -> Time {
        Time(seconds.saturating_mul(SECOND))
    }

    /// Adds `wait` to this time, saturating on overflow.
    #[must_use]
    pub fn after(self, wait: Duration) -> Time {
        Time(self.0.saturating_add(u64::try_from(wait.as_nanos()).unwrap_or(u64::MAX)))
    }

    /// Returns the time elapsed since `earlier`, or zero if `earlier` is after this time.
    #[must_use]
    pub fn since(self, earlier: Time) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(earlier.0))
    }
}

impl fmt::Display for Time {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (whole, rest) = (self.0 / SECOND, self.0 % SECOND);
        if rest == 0 {
            return write!(f, "{whole}s");
        }
        let digits = format!("{rest:09}");
        write!(f, "{whole}.{}s", digits.trim_end_matches('0'))
    }
}

impl FromStr for Time {
    type Err = Malformed;

    /// Parses a time such as `2.5s`, `250ms`, `40us` or `1m30s`.
    fn from_str(text: &str) -> Result<Time, Malformed> {
        let found = nanoseconds(text).map(Time);
        found.ok_or_else(|| Malformed::new(text, "a time such as \"2.5s\" or \"250ms\""))
    }
}

/// Serializes through `Display` and `FromStr`, so the notation is the same everywhere.
macro_rules! as_text {
    ($($name:ty),*) => {$(
        impl serde::Serialize for $name {
            fn serialize<S: serde::Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
                to.collect_str(self)
            }
        }

        impl<'de> serde::Deserialize<'de> for $name {
            fn deserialize<D: serde::Deserializer<'de>>(from: D) -> Result<$name, D::Error> {
                let text = <String as serde::Deserialize>::deserialize(from)?;
                text.parse().map_err(serde::de::Error::custom)
            }
        }
    )*};
}
pub(crate) use as_text;

as_text!(NodeId, Link, Time);

/// The first `count` nodes: n1, n2, …
pub fn cluster(count: u16) -> Nodes {
    (1..=count).map(NodeId).collect()
}

/// Joins the items with spaces, as in `n1 n2 n3`.
pub(crate) fn list<T: fmt::Display>(items: impl IntoIterator<Item = T>) -> String {
    itertools::join(items, " ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_round_trip() {
        let link = Link::new(NodeId(1), NodeId(12));
        assert_eq!(link.to_string(), "n1→n12");
        assert_eq!("n1→n12".parse(), Ok(link));
        assert_eq!("n1 -> n12".parse(), Ok(link));
        for nanos in [0, 1, 40_000, 250_000_000, 2_500_000_000, u64::MAX] {
            assert_eq!(Time(nanos).to_string().parse(), Ok(Time(nanos)));
        }
        assert_eq!("250ms".parse(), Ok(Time(250_000_000)));
    }

    #[test]
    fn malformed_ids_are_rejected() {
        for text in ["n", "2", "n-1", "n70000", ""] {
            assert!(text.parse::<NodeId>().is_err(), "{text}");
        }
        for text in ["n1", "n1→n1", "n1→", "1→2"] {
            assert!(text.parse::<Link>().is_err(), "{text}");
        }
        for text in ["2", "s", "-1s", "1mo", "99999999999s"] {
            assert!(text.parse::<Time>().is_err(), "{text}");
        }
        let message = "n1→n1".parse::<Link>().unwrap_err().to_string();
        assert_eq!(message, "`n1→n1` is not a link such as \"n1→n2\"");
    }
}
