//! Identifiers for the nodes, processes, keys and positions in a history.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use serde::de::{Deserialize, Deserializer, Error as _, Visitor};
use serde::{Serialize, Serializer};

use crate::interner::Interner;
use crate::printable::printable;

/// A node of the system under test, written `n2`.
///
/// Nodes in histories of other tools may have any name: see [`NodeId::named`].
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct NodeId(pub u16);

/// Interned node names other than n1, n2 and so on. Their IDs start at `FIRST_NAMED`.
static NAMES: Interner = Interner::new();

/// The first ID for custom node names, chosen to exceed any real cluster size.
const FIRST_NAMED: u16 = 60_000;

impl NodeId {
    /// Returns the ID for a node name, or `None` if the limit of about 5,500 custom names is exceeded.
    pub fn named(name: &str) -> Option<NodeId> {
        // Treat a name with a leading zero as a custom name, so that `n01` and `n1` stay distinct.
        let is_usual = !name.starts_with("n0") || name == "n0";
        if let Ok(node) = name.parse::<NodeId>()
            && node.0 < FIRST_NAMED
            && is_usual
        {
            return Some(node);
        }
        let number = u16::try_from(NAMES.number(name)).ok()?;
        FIRST_NAMED.checked_add(number).map(NodeId)
    }

    /// The node's name, as written in histories.
    pub fn name(self) -> Arc<str> {
        let named = self.0.checked_sub(FIRST_NAMED).and_then(|number| NAMES.text(number.into()));
        named.unwrap_or_else(|| format!("n{}", self.0).into())
    }
}

/// Escapes control characters, so the output is safe for terminals.
impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0 < FIRST_NAMED { write!(f, "n{}", self.0) } else { f.write_str(&printable(&self.name())) }
    }
}

/// An error for an invalid node name.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("`{0}` is not a node: use n1, n2, …")]
pub struct NotANode(String);

impl FromStr for NodeId {
    type Err = NotANode;

    fn from_str(text: &str) -> Result<NodeId, NotANode> {
        let number = text.strip_prefix('n').filter(|digits| digits.bytes().all(|byte| byte.is_ascii_digit()));
        number.and_then(|digits| digits.parse().ok()).map(NodeId).ok_or_else(|| NotANode(text.to_owned()))
    }
}

impl Serialize for NodeId {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_str(&self.name())
    }
}

impl<'de> Deserialize<'de> for NodeId {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<NodeId, D::Error> {
        let name = String::deserialize(from)?;
        NodeId::named(&name).ok_or_else(|| D::Error::custom(NotANode(name)))
    }
}

/// The ID of a logical client, which runs one op at a time. After an op ends with `info` (unknown outcome),
/// the ID is retired and the client continues as `old + concurrency`.
///
/// The nemesis has no such ID. Its lines have `"process":"nemesis"` and their own type,
/// [`NemesisOp`](crate::NemesisOp).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, serde::Serialize, serde::Deserialize)]
#[serde(transparent)]
pub struct Process(pub u64);

impl fmt::Display for Process {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}

/// The name of the object that an op accesses, such as a register or set. Cheap to clone.
#[derive(Clone, Eq, PartialOrd, Ord, Debug)]
// The outer `Arc` makes a key one word instead of two. A history has a key in every op, and they share names.
pub struct Key(Arc<Arc<str>>);

impl PartialEq for Key {
    /// Compares pointers first. Readers intern keys, so equal keys rarely need a string comparison.
    fn eq(&self, other: &Key) -> bool {
        Arc::ptr_eq(&self.0, &other.0) || self.0 == other.0
    }
}

impl std::hash::Hash for Key {
    fn hash<H: std::hash::Hasher>(&self, state: &mut H) {
        self.0.hash(state);
    }
}

impl Key {
    /// Creates a key with the given name.
    pub fn new(name: impl Into<Arc<str>>) -> Key {
        Key(Arc::new(name.into()))
    }

    /// The key's name.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

/// Escapes control characters, so the output is safe for terminals.
impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&printable(&self.0))
    }
}

impl Serialize for Key {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_str(&self.0)
    }
}

impl<'de> Deserialize<'de> for Key {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Key, D::Error> {
        // Keys occur on every line, so use a visitor to avoid an intermediate `String`.
        struct Name;
        impl Visitor<'_> for Name {
            type Value = Key;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a key: a string or a number")
            }

            fn visit_u64<E: serde::de::Error>(self, number: u64) -> Result<Key, E> {
                Ok(Key::new(number.to_string()))
            }

            fn visit_i64<E: serde::de::Error>(self, number: i64) -> Result<Key, E> {
                Ok(Key::new(number.to_string()))
            }

            fn visit_f64<E: serde::de::Error>(self, number: f64) -> Result<Key, E> {
                if number.fract() == 0.0 && number.abs() > 2_f64.powi(53) {
                    return Err(E::custom("a numeric key does not fit in 64 bits: put it in quotes"));
                }
                Ok(Key::new(number.to_string()))
            }

            fn visit_str<E: serde::de::Error>(self, text: &str) -> Result<Key, E> {
                Ok(Key::new(text))
            }
        }
        from.deserialize_any(Name)
    }
}

/// The position of a line in its history, and when it was written.
///
/// The index orders all lines, even if their timestamps are equal, and is the only order that checkers use.
/// The time is for display and for time-dependent models.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, serde::Serialize, serde::Deserialize)]
pub struct Moment {
    /// The line's index, counted from 0. Histories from other tools may have gaps.
    pub index: u64,
    /// Nanoseconds since the start of the run, by a monotonic clock.
    pub time: u64,
}
