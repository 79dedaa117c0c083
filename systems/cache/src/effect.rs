//! The effects of commands on strings, hashes and whole keys. Replicas receive them as
//! [mutations](crate::mutation).
//!
//! An effect records a command's result, such as the value after an increment or an absolute expiry time. It
//! therefore has the same outcome on every replica, no matter when it arrives.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::store::Millis;

/// A change to a string, a hash or a whole key.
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
    /// Changes the expiry time of an existing key.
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
    /// A key was evicted to free memory.
    Evicted(Bytes),
    /// Overwrites part of a string. A missing or short string is first padded with zeros up to the offset.
    Overwrite {
        /// The key.
        key: Bytes,
        /// The byte offset at which to write.
        offset: usize,
        /// The bytes to write.
        bytes: Bytes,
    },
    /// Sets or removes hash fields. Setting the first field creates the hash, and removing the last field
    /// deletes it.
    Fields {
        /// The key.
        key: Bytes,
        /// The fields and their new values. `None` removes a field.
        fields: Vec<(Bytes, Option<Bytes>)>,
        /// True if the hash must be converted from the packed encoding to a hash table, if it is still
        /// packed.
        is_large: bool,
    },
    /// Copies a key's value and expiry time to a new key. The value isn't sent, so that no effect is much
    /// larger than its command.
    Copied {
        /// The new key.
        key: Bytes,
        /// The existing key.
        from: Bytes,
        /// True if the source key is removed.
        moves: bool,
    },
}

impl Effect {
    /// Returns the changed key, or `None` if the effect removes all keys.
    pub(crate) fn key(&self) -> Option<&Bytes> {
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

    /// Returns the total size of the effect's keys and values, in bytes.
    pub(crate) fn size(&self) -> usize {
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
    /// Records an effect. The effect is passed as a closure, so that a journal that discards it needn't build
    /// it.
    fn note(&mut self, effect: impl FnOnce() -> Effect);

    /// Records the expiry or eviction of a key in a database. By default, the database isn't recorded.
    fn note_in(&mut self, _database: usize, effect: impl FnOnce() -> Effect) {
        self.note(effect);
    }
}

/// A journal that discards all effects, for a process without replicas.
impl Journal for () {
    fn note(&mut self, _: impl FnOnce() -> Effect) {}
}

/// Which keys have changed, for clients that [track](crate::tracking) them.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Changes {
    /// The keys that commands have changed, in the order of the changes.
    pub(crate) keys: Vec<Bytes>,
    /// The keys that were removed by expiry or eviction, rather than by a client.
    pub gone: Vec<Bytes>,
    /// Whether all keys were removed.
    pub(crate) is_all: bool,
}

impl Changes {
    /// Adds the key of an effect.
    pub(crate) fn add(&mut self, effect: &Effect) {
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

/// A journal that collects only the changed keys, for client tracking in a process without replicas.
impl Journal for Changes {
    fn note(&mut self, effect: impl FnOnce() -> Effect) {
        self.add(&effect());
    }
}
