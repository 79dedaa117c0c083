//! Client state for the `kafka` workload: each client's poll positions, and the shared end offsets of the
//! logs.

use std::collections::BTreeMap;

use serde_json::{Map, Value};

/// The next offset that a client polls, for each key that is assigned to it.
#[derive(Default, Debug)]
pub(crate) struct Positions(BTreeMap<String, i64>);

impl Positions {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn to_json(&self) -> Value {
        self.0.iter().map(|(key, offset)| (key.as_str(), *offset)).collect()
    }

    /// Replaces the assigned keys. Keys that were already assigned keep their positions, and new keys start
    /// at 0. As in Maelstrom, committed offsets are ignored.
    pub(crate) fn assign(&mut self, keys: &Value) {
        let keys = keys.as_array().into_iter().flatten().filter_map(Value::as_str);
        self.0 = keys.map(|key| (key.to_owned(), self.0.get(key).copied().unwrap_or(0))).collect();
    }

    /// Advances each key's position past the messages that a poll returned.
    pub(crate) fn advance(&mut self, messages: &Value) {
        for (key, offset) in highest_offsets(messages) {
            let position = self.0.entry(key.to_owned()).or_default();
            *position = offset.saturating_add(1).max(*position);
        }
    }
}

/// The highest offset of each key in the `msgs` of a poll.
pub(super) fn highest_offsets(messages: &Value) -> impl Iterator<Item = (&str, i64)> {
    messages.as_object().into_iter().flat_map(Map::iter).filter_map(|(key, records)| {
        let highest = records.as_array()?.iter().filter_map(|record| record[0].as_i64()).max()?;
        Some((key.as_str(), highest))
    })
}

/// Maps each key to the highest offset that any send or poll returned, and the highest that a poll returned.
#[derive(Default)]
pub(crate) struct Ends(BTreeMap<String, (i64, Option<i64>)>);

impl Ends {
    /// Updates the offsets from the result of a successful op.
    pub(crate) fn observe(&mut self, value: &Value) {
        let mut note = |key: &str, offset: i64, is_polled: bool| {
            let (known, polled) = self.0.entry(key.to_owned()).or_insert((offset, None));
            *known = offset.max(*known);
            *polled = is_polled.then_some(offset).max(*polled);
        };
        let step = &value[0];
        if let (Some(key), Some(offset)) = (step[1].as_str(), step[2][0].as_i64()) {
            note(key, offset, false);
        }
        highest_offsets(&step[1]).for_each(|(key, offset)| note(key, offset, true));
    }

    pub(crate) fn keys(&self) -> Value {
        self.0.keys().map(String::as_str).collect()
    }

    /// The keys with messages that no client has polled.
    pub(crate) fn unpolled(&self) -> impl Iterator<Item = &String> {
        self.0.iter().filter(|(_, (known, polled))| *polled < Some(*known)).map(|(key, _)| key)
    }

    /// Whether a client has polled every log up to its end.
    pub(crate) fn are_reached_by(&self, positions: &Positions) -> bool {
        self.0.iter().all(|(key, (known, _))| positions.0.get(key).is_some_and(|position| position > known))
    }
}
