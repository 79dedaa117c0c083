//! The effects of commands on strings, hashes and whole keys. Replicas receive them as [mutations](crate::mutation).
//!
//! An effect is the result of a command, not the command: the value after an addition, and an expiry time that does not
//! depend on when the effect arrives. So it is the same on every replica.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::request::{LONGEST, LONGEST_IN_CLUSTER};
use crate::store::Millis;

/// One change.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub enum Effect {
    /// A key gets this value and this expiry time.
    Put {
        /// The key.
        key: Bytes,
        /// The value.
        value: Bytes,
        /// The expiry time, if any.
        expires: Option<Millis>,
    },
    /// These bytes are appended to the value of an existing key.
    Append {
        /// The key.
        key: Bytes,
        /// The appended bytes.
        more: Bytes,
    },
    /// An existing key gets another expiry time.
    Expires {
        /// The key.
        key: Bytes,
        /// The new expiry time. `None` if the key never expires.
        at: Option<Millis>,
    },
    /// A key was removed by a command.
    Removed(Bytes),
    /// A key was removed because it had expired.
    Expired(Bytes),
    /// All keys were removed.
    Cleared,
    /// A key was removed because the memory was used up.
    Evicted(Bytes),
    /// A part of a string is replaced. A missing or short string is filled with zeros up to there.
    Overwrite {
        /// The key.
        key: Bytes,
        /// Where the part begins.
        offset: usize,
        /// The new part.
        bytes: Bytes,
    },
    /// Fields of a hash change. The hash begins with its first field, and ends with its last one.
    Fields {
        /// The key.
        key: Bytes,
        /// The fields with their values. One without a value is removed.
        fields: Vec<(Bytes, Option<Bytes>)>,
        /// Whether the hash gets a table of its own, unless it has one.
        is_large: bool,
    },
    /// A key that does not exist gets the content and the expiry time of another one. The content is not sent, so no
    /// effect is much longer than its command.
    Copied {
        /// The new key.
        key: Bytes,
        /// The existing key.
        from: Bytes,
        /// Whether that one is removed.
        moves: bool,
    },
}

impl Effect {
    /// The key that it changes; none if it removes all.
    pub fn key(&self) -> Option<&Bytes> {
        match self {
            Effect::Put { key, .. }
            | Effect::Append { key, .. }
            | Effect::Overwrite { key, .. }
            | Effect::Fields { key, .. }
            | Effect::Copied { key, .. }
            | Effect::Expires { key, .. }
            | Effect::Removed(key)
            | Effect::Expired(key)
            | Effect::Evicted(key) => Some(key),
            Effect::Cleared => None,
        }
    }

    /// How many bytes of keys and values it carries.
    pub fn size(&self) -> usize {
        match self {
            Effect::Put { key, value, .. } => key.len() + value.len(),
            Effect::Append { key, more }
            | Effect::Overwrite { key, bytes: more, .. }
            | Effect::Copied { key, from: more, .. } => key.len() + more.len(),
            Effect::Fields { key, fields, .. } => {
                key.len()
                    + fields
                        .iter()
                        .map(|(field, value)| field.len() + value.as_ref().map_or(0, Bytes::len))
                        .sum::<usize>()
            }
            Effect::Expires { key, .. }
            | Effect::Removed(key)
            | Effect::Expired(key)
            | Effect::Evicted(key) => key.len(),
            Effect::Cleared => 0,
        }
    }
}

/// Records the effects of commands.
pub trait Journal {
    /// The longest value that can be sent to replicas, in bytes.
    const LONGEST: usize;

    /// Records an effect. A journal that keeps nothing does not call the function.
    fn note(&mut self, effect: impl FnOnce() -> Effect);

    /// Records the expiry or eviction of a key in a database. By default, the database isn't recorded.
    fn note_in(&mut self, _database: usize, effect: impl FnOnce() -> Effect) {
        self.note(effect);
    }
}

/// The journal of a process without replicas keeps nothing.
impl Journal for () {
    const LONGEST: usize = LONGEST;

    fn note(&mut self, _: impl FnOnce() -> Effect) {}
}

/// Which keys have changed, for clients that [track](crate::tracking) them.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Changes {
    /// The keys that commands have changed, in the order of the changes.
    pub keys: Vec<Bytes>,
    /// The keys that had expired or were evicted, which no client has asked for.
    pub gone: Vec<Bytes>,
    /// Whether all keys were removed.
    pub is_all: bool,
}

impl Changes {
    /// The keys of these effects.
    pub fn of(effects: &[Effect]) -> Changes {
        let mut changes = Changes::default();
        for effect in effects {
            changes.add(effect);
        }
        changes
    }

    /// Adds the key of an effect.
    pub fn add(&mut self, effect: &Effect) {
        match effect {
            Effect::Expired(key) | Effect::Evicted(key) => self.gone.push(key.clone()),
            Effect::Copied { key, from, moves: true } => self.keys.extend([from.clone(), key.clone()]),
            _ => match effect.key() {
                Some(key) => self.keys.push(key.clone()),
                None => self.is_all = true,
            },
        }
    }
}

/// The journal of a process without replicas, when clients track keys.
impl Journal for Changes {
    const LONGEST: usize = LONGEST;

    fn note(&mut self, effect: impl FnOnce() -> Effect) {
        self.add(&effect());
    }
}

/// Keeps effects only if they are wanted.
impl Journal for Option<&mut Vec<Effect>> {
    const LONGEST: usize = LONGEST;

    fn note(&mut self, effect: impl FnOnce() -> Effect) {
        if let Some(effects) = self {
            effects.push(effect());
        }
    }
}

impl Journal for Vec<Effect> {
    const LONGEST: usize = LONGEST_IN_CLUSTER;

    fn note(&mut self, effect: impl FnOnce() -> Effect) {
        self.push(effect());
    }
}
