//! Tracks the keys that clients `WATCH`, and the clients whose watched keys a command has changed.
//!
//! Expiry, eviction and flushes aren't recorded here. Instead, `EXEC` checks that each key that existed at
//! the time of `WATCH` still exists.

use std::collections::{BTreeMap, BTreeSet};

use crate::tracking::ClientId;

/// All watched keys of a process.
#[derive(Debug, Default)]
pub struct Watches {
    /// The `(database, client)` pairs that watch each key.
    keys: BTreeMap<Box<[u8]>, BTreeSet<(usize, ClientId)>>,
    changed: BTreeSet<ClientId>,
}

impl Watches {
    /// Watches a key for a client. Returns false if the client was already watching it.
    pub fn add(&mut self, client: ClientId, database: usize, key: &[u8]) -> bool {
        self.keys.entry(key.into()).or_default().insert((database, client))
    }

    /// Removes a client's watches on the given `(database, key)` pairs. Returns true if a command has changed
    /// any key that the client watched.
    pub fn remove<'a>(&mut self, client: ClientId, keys: impl Iterator<Item = (usize, &'a [u8])>) -> bool {
        for (database, key) in keys {
            if let Some(clients) = self.keys.get_mut(key)
                && clients.remove(&(database, client))
                && clients.is_empty()
            {
                self.keys.remove(key);
            }
        }
        self.changed.remove(&client)
    }

    pub(crate) fn touch(&mut self, database: usize, key: &[u8]) {
        if let Some(clients) = self.keys.get(key) {
            self.changed
                .extend(clients.iter().filter(|(other, _)| *other == database).map(|(_, client)| client));
        }
    }

    pub(crate) fn touch_where(&mut self, is_changed: impl Fn(usize, &[u8]) -> bool) {
        for (key, clients) in &self.keys {
            self.changed.extend(
                clients.iter().filter(|(database, _)| is_changed(*database, key)).map(|(_, client)| client),
            );
        }
    }
}
