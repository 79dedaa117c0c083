//! Tracks the distinct requests of a run, and the faults that were injected at each.
//!
//! IDs are already stripped from request names, but a name can still contain other values, as in
//! `GET /users/alice`. Once too many different words have followed the same prefix, they are merged into
//! `GET /users/*`, so that they don't crowd out other requests.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;

use itertools::Itertools as _;

use super::counts::{Access, RequestCounts};
use super::row::Row;
use crate::schedule::moment::LITERAL_STAR;
use crate::{Faults, RequestFault, Roles};

/// The maximum number of request names for each pair of roles. No run can test this many writes, so one that
/// reaches the limit is *unknown* anyway.
const MAX_NAMES: usize = 1024;
/// A pair of roles with this many names gets no further reads, which leaves room for its writes.
const MAX_READS: usize = 256;
/// The maximum number of different words after one prefix before they are merged. Most applications have
/// fewer tables or routes than this.
const MAX_VARIANTS: usize = 40;
const SEPARATORS: [char; 3] = [' ', '/', ':'];

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Key {
    pub(super) from: String,
    pub(super) to: String,
    pub(super) pattern: String,
}

impl Key {
    fn name(&self) -> String {
        self.pattern.replace(LITERAL_STAR, "*")
    }
}

#[derive(Debug, Default)]
pub(super) struct Catalog {
    pub(super) rows: BTreeMap<Key, Row>,
    pub(super) overflows: BTreeSet<(String, String)>,
    /// Request-name prefixes that are followed by a variable part, such as an ID. With the prefix
    /// `GET /users/`, `GET /users/alice` is counted as `GET /users/*`.
    families: BTreeSet<Key>,
    /// The faults that the planner should inject, by the sender's role.
    wanted: BTreeMap<String, Vec<RequestFault>>,
    earlier: Vec<RequestCounts>,
    /// The (client, server) role pairs whose connections have carried data.
    pub(super) links: BTreeSet<(String, String)>,
}

impl Catalog {
    pub(super) fn new(faults: &Faults, roles: &Roles, earlier: &[RequestCounts]) -> Catalog {
        let mut wanted = BTreeMap::new();
        for role in roles.as_slice() {
            wanted.insert(role.name().to_owned(), faults.at_requests_from(role));
        }
        Catalog { wanted, earlier: earlier.to_vec(), ..Catalog::default() }
    }

    /// Returns the catalog key for a request. Words that are known to vary are replaced by `*`, so
    /// `GET /users/alice` may become `GET /users/*`.
    pub(super) fn key(&self, from: &str, to: &str, pattern: &str) -> Key {
        let mut key = Key { from: from.to_owned(), to: to.to_owned(), pattern: String::new() };
        for word in pattern.split_inclusive(SEPARATORS) {
            if self.families.contains(&key) {
                key.pattern.push('*');
                key.pattern.extend(word.matches(SEPARATORS));
            } else {
                key.pattern.push_str(word);
            }
        }
        key
    }

    /// Adds a row if the key is new and there is room. Returns the row's key, which differs from `key` if the
    /// new row caused a merge, as from `GET /users/alice` to `GET /users/*`.
    pub(super) fn learn(&mut self, key: Key, access: Access) -> Key {
        if self.rows.contains_key(&key) {
            return key;
        }
        let has_same_roles = |other: &&Key| other.from == key.from && other.to == key.to;
        let limit = if access.may_write() { MAX_NAMES } else { MAX_READS };
        if self.rows.keys().chain(&self.families).filter(has_same_roles).count() >= limit {
            self.overflows.insert((key.from.clone(), key.to.clone()));
            return key;
        }
        self.rows.insert(key.clone(), self.new_row(&key));

        let has_many_variants = |prefix: &&str| {
            let rests = self
                .rows
                .keys()
                .filter(has_same_roles)
                .filter_map(|other| other.pattern.strip_prefix(*prefix));
            rests.map(|rest| rest.split(SEPARATORS).next()).unique().count() > MAX_VARIANTS
        };
        let mut prefixes = key.pattern.match_indices(SEPARATORS).map(|(at, _)| &key.pattern[..=at]);
        if let Some(prefix) = prefixes.find(has_many_variants) {
            self.add_family(Key { pattern: prefix.to_owned(), ..key.clone() });
        }
        self.key(&key.from, &key.to, &key.pattern)
    }

    /// True if the sender's role only accepts connections from the peer's role, and opens none to it.
    pub(super) fn is_push(&self, Key { from, to, .. }: &Key) -> bool {
        self.links.contains(&(to.clone(), from.clone())) && !self.links.contains(&(from.clone(), to.clone()))
    }

    fn add_family(&mut self, prefix: Key) {
        self.families.insert(prefix);
        for (old, row) in mem::take(&mut self.rows) {
            let key = self.key(&old.from, &old.to, &old.pattern);
            if key == old {
                self.rows.insert(key, row);
            } else {
                let empty = self.new_row(&key);
                self.rows.entry(key).or_insert(empty).absorb(row);
            }
        }
    }

    fn new_row(&self, key: &Key) -> Row {
        let name = key.name();
        let earlier =
            self.earlier.iter().find(|row| row.from == key.from && row.to == key.to && row.name == name);
        Row::new(self.wanted[&key.from].clone(), earlier.cloned().unwrap_or_default())
    }

    pub(super) fn counts(&self) -> Vec<RequestCounts> {
        let mut all = Vec::new();
        for (key, row) in &self.rows {
            all.push(RequestCounts {
                from: key.from.clone(),
                to: key.to.clone(),
                name: key.name(),
                ..row.counts()
            });
        }
        for (from, to) in &self.links {
            if !self.rows.keys().any(|key| key.from == *from && key.to == *to) {
                let name = RequestCounts::PLACEHOLDER.to_owned();
                all.push(RequestCounts {
                    from: from.clone(),
                    to: to.clone(),
                    name,
                    ..RequestCounts::default()
                });
            }
        }
        all
    }
}
