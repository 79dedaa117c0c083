//! Tracks the distinct requests of a run, and the faults that were injected at each.
//!
//! IDs are already stripped from request names, but a name can still contain other values, as in
//! `GET /users/alice`. Once too many different words have followed the same prefix, they are merged into
//! `GET /users/*`, so that they don't crowd out other requests.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;

use itertools::Itertools as _;
use serde::{Deserialize, Serialize};

use super::planner::Causes;
use crate::fault::at_request::Sweep;
use crate::schedule::moment::LITERAL_STAR;
use crate::{Activity, RequestFault, Roles, Time};

/// The maximum number of request names for each pair of roles.
const MAX_NAMES: usize = 256;
/// The maximum number of different words after one prefix before they are merged. Most applications have
/// fewer tables or routes than this.
const MAX_VARIANTS: usize = 40;
const SEPARATORS: [char; 3] = [' ', '/', ':'];

/// Statistics for all requests with the same sender role, peer role and name, including the faults injected
/// into them.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct RequestCounts {
    /// The sender's role.
    pub from: String,
    /// The peer's role.
    pub to: String,
    /// The request's name, with IDs and other values removed, such as `GET /users/*`.
    pub name: String,
    /// The number of times the request was sent.
    pub seen: u64,
    /// How often each fault was injected. A fault that was requested but never injected has the count 0.
    pub faults: BTreeMap<String, u64>,
}

impl RequestCounts {
    /// The name of all requests that use TLS or an unknown protocol.
    pub const UNNAMED: &str = "(unnamed)";
}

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
pub(super) struct Row {
    pub(super) seen: u64,
    pub(super) last_seen: Time,
    /// True if this request has had a non-empty response.
    pub(super) has_content: bool,
    has_response: bool,
    /// The faults that the planner should inject, each with its count in earlier runs.
    wanted: BTreeMap<RequestFault, u64>,
    injected: BTreeMap<RequestFault, u64>,
    pub(super) causes: Causes,
}

impl Row {
    pub(super) fn count_request(&mut self, now: Time) {
        self.seen += 1;
        self.last_seen = now;
    }

    pub(super) fn count_response(&mut self, is_empty: bool) {
        self.has_response = true;
        if !is_empty && !self.has_content {
            self.has_content = true;
            // This is the first non-empty response, so any earlier responses were empty polls. Forget the
            // faults injected into them, so that those faults are tried again.
            self.injected.retain(|fault, _| fault.activity() == Activity::Request);
        }
    }

    pub(super) fn count_fault(&mut self, fault: RequestFault) {
        *self.injected.entry(fault).or_default() += 1;
    }

    /// Returns each fault that the planner should inject into this request, with its total count in this run
    /// and earlier runs. Faults on the response are omitted until a response has been seen.
    pub(super) fn tries(&self) -> impl Iterator<Item = (RequestFault, u64)> {
        let possible = self
            .wanted
            .iter()
            .filter(|(fault, _)| self.has_response || fault.activity() == Activity::Request);
        possible.map(|(fault, earlier)| (*fault, earlier + self.injected.get(fault).unwrap_or(&0)))
    }

    fn absorb(&mut self, other: Row) {
        self.seen += other.seen;
        self.has_content |= other.has_content;
        self.has_response |= other.has_response;
        for (fault, times) in other.injected {
            *self.injected.entry(fault).or_default() += times;
        }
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
}

impl Catalog {
    pub(super) fn new(sweeps: &[Sweep], roles: &Roles, earlier: &[RequestCounts]) -> Catalog {
        let mut wanted = BTreeMap::new();
        for role in roles.as_slice() {
            let mut faults = RequestFault::ALL.to_vec();
            faults.retain(|fault| sweeps.iter().any(|sweep| sweep.includes(*fault, role)));
            wanted.insert(role.name().to_owned(), faults);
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
    pub(super) fn learn(&mut self, key: Key) -> Key {
        if self.rows.contains_key(&key) {
            return key;
        }
        let has_same_roles = |other: &&Key| other.from == key.from && other.to == key.to;
        if self.rows.keys().chain(&self.families).filter(has_same_roles).count() >= MAX_NAMES {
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
        let mut row = Row::default();
        for fault in &self.wanted[&key.from] {
            let times = earlier.and_then(|earlier| earlier.faults.get(fault.name()));
            row.wanted.insert(*fault, times.copied().unwrap_or_default());
        }
        row
    }

    pub(super) fn counts(&self) -> Vec<RequestCounts> {
        let mut all = Vec::new();
        for (key, row) in &self.rows {
            let mut faults: BTreeMap<String, u64> =
                row.tries().map(|(fault, _)| (fault.name().to_owned(), 0)).collect();
            faults.extend(row.injected.iter().map(|(fault, times)| (fault.name().to_owned(), *times)));
            // Report at least one request. If the request was sent during startup, only its response was
            // counted.
            let seen = row.seen.max(1);
            all.push(RequestCounts {
                from: key.from.clone(),
                to: key.to.clone(),
                name: key.name(),
                seen,
                faults,
            });
        }
        all
    }
}
