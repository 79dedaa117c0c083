//! Finds the watches that may match a change, without scanning all watches.
//!
//! Every key in a range starts with the common prefix of the range's bounds. Each watch is indexed by that
//! prefix, and a changed key is looked up once per distinct prefix length.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::{StreamId, WatchId};
use crate::command::Keys;

type Entry = (StreamId, WatchId);

#[derive(Clone, Debug, Default)]
pub(super) struct Index {
    by_length: BTreeMap<usize, BTreeMap<Bytes, BTreeSet<Entry>>>,
}

fn prefix(keys: &Keys) -> Bytes {
    match keys {
        Keys::One(key) => key.clone(),
        Keys::Between(from, to) => from.slice(..from.iter().zip(to).take_while(|(a, b)| a == b).count()),
        Keys::From(_) => Bytes::new(),
    }
}

impl Index {
    pub(super) fn is_empty(&self) -> bool {
        self.by_length.is_empty()
    }

    pub(super) fn insert(&mut self, keys: &Keys, entry: Entry) {
        let prefix = prefix(keys);
        self.by_length.entry(prefix.len()).or_default().entry(prefix).or_default().insert(entry);
    }

    pub(super) fn remove(&mut self, keys: &Keys, entry: Entry) {
        let prefix = prefix(keys);
        let Some(prefixes) = self.by_length.get_mut(&prefix.len()) else { return };
        if prefixes.get_mut(&prefix).is_some_and(|entries| entries.remove(&entry) && entries.is_empty()) {
            prefixes.remove(&prefix);
        }
        if prefixes.is_empty() {
            self.by_length.remove(&prefix.len());
        }
    }

    /// Returns all watches that cover `key`, possibly with false positives.
    pub(super) fn candidates<'a>(&'a self, key: &'a [u8]) -> impl Iterator<Item = Entry> + 'a {
        let lengths = self.by_length.range(..=key.len());
        lengths.filter_map(|(length, prefixes)| prefixes.get(&key[..*length])).flatten().copied()
    }
}
