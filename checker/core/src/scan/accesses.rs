//! A uniform view of the reads and writes on sets, lists, logs, streams, counters and registers.

use history::{Attempt, History, Invocation, Key, NodeId, Operation};
use rustc_hash::{FxHashMap, FxHashSet};
use serde_json::Value;

use super::{MAX_UNNAMED_FINAL_READS, succeeded};

/// The location that is read or written: the op's key and, in a transaction, the step's key.
pub type Place = (Option<Key>, Option<Value>);

/// Returns the key of the transaction step if there is one, and otherwise the key of the op.
pub fn key_of((of_op, of_step): &Place) -> Option<Key> {
    match of_step {
        Some(Value::String(name)) => Some(Key::new(name.as_str())),
        Some(other) => Some(Key::new(other.to_string())),
        None => of_op.clone(),
    }
}

/// The effect of a write.
pub enum Change {
    /// Adds an element to a collection, or a number to a counter.
    Add(Value),
    /// Replaces the value of a register.
    Assign(Value),
    /// Hides events of a stream, so that reads are allowed to omit them.
    Hide,
}

/// Returns the changes that an op requests. Empty if the op has no effect that can be checked against a read.
pub fn changes<O: Operation>(attempt: &Attempt<O, O::Ret>) -> Vec<(Place, Change)> {
    let Invocation { f, value } = attempt.op.invocation();
    let own = |change| ((attempt.key.clone(), None), change);
    match f.as_str() {
        "txn" => {
            let change = |step: &Value| {
                let change = match step[0].as_str()? {
                    "append" => Change::Add(step[2].clone()),
                    "w" => Change::Assign(step[2].clone()),
                    _ => return None,
                };
                Some((place_of_step(attempt, step), change))
            };
            items(&value).iter().filter_map(change).collect()
        }
        "append" if value["events"].is_array() => {
            items(&value["events"]).iter().map(|event| own(Change::Add(event.clone()))).collect()
        }
        "add" | "append" => vec![own(Change::Add(value))],
        "write" => vec![own(Change::Assign(value))],
        "cas" => vec![own(Change::Assign(value[1].clone()))],
        "delete" | "set-metadata" => vec![own(Change::Hide)],
        _ => Vec::new(),
    }
}

/// The last observed state of a [`Place`]. It merges the results of the last read, the reads concurrent with
/// that read, and each node's last [final read](super::final_reads).
#[derive(Default)]
pub(super) struct LastRead {
    /// The line on which the last read was invoked.
    pub(super) began: u64,
    /// The elements of a collection.
    pub(super) elements: FxHashSet<Value>,
    /// The values that were read from a register or counter. A `null` may also come from reading an empty
    /// list.
    pub(super) values: Vec<Value>,
    /// The result of the last final read at each node.
    finals: Vec<(Option<NodeId>, Value)>,
}

impl LastRead {
    /// True if the place was read during the final reads.
    pub(super) fn is_final(&self) -> bool {
        !self.finals.is_empty()
    }

    /// True if the final reads got different results from different nodes.
    pub(super) fn is_disputed(&self) -> bool {
        self.finals.windows(2).any(|pair| pair[0].1 != pair[1].1)
    }

    fn has_final_read_at(&self, node: Option<NodeId>) -> bool {
        match node {
            Some(_) => self.finals.iter().any(|(known, _)| *known == node),
            None => self.finals.len() >= MAX_UNNAMED_FINAL_READS,
        }
    }
}

/// Returns the last observed state of each [`Place`], ignoring partial reads. Reads invoked after line
/// `final_start` count as final reads.
pub(super) fn last_reads<O: Operation>(
    history: &History<O, O::Ret>,
    final_start: Option<u64>,
) -> FxHashMap<Place, LastRead> {
    let mut reads: FxHashMap<Place, LastRead> = FxHashMap::default();
    for attempt in history.attempts.iter().rev().filter(|attempt| attempt.op.is_read()) {
        let Some(ended) = succeeded(attempt) else { continue };
        let began = attempt.invoked.index;
        let is_final = final_start.is_some_and(|start| began > start);
        let is_last_at_node = |read: &LastRead| is_final && !read.has_final_read_at(attempt.node);

        // Results can be large, so decode only the relevant ones.
        let counts = |read: &LastRead| ended.index > read.began || is_last_at_node(read);
        let places = places_read(attempt);
        if !places.iter().any(|place| reads.get(place).is_none_or(counts)) {
            continue;
        }
        for (place, content) in places.into_iter().zip(contents_read(attempt)) {
            let read = reads.entry(place).or_insert_with(|| LastRead { began, ..LastRead::default() });
            if !counts(read) {
                continue;
            }
            if is_last_at_node(read) {
                read.finals.push((attempt.node, content.clone()));
            }
            match content {
                Value::Array(elements) => read.elements.extend(elements.into_iter().map(element)),
                value => read.values.push(value),
            }
        }
    }
    reads
}

/// Returns the places whose entire contents an op reads. A read of a log counts only if it starts at
/// offset 0.
pub fn places_read<O: Operation>(attempt: &Attempt<O, O::Ret>) -> Vec<Place> {
    let Invocation { f, value } = attempt.op.invocation();
    match f.as_str() {
        "txn" => read_steps(&value).map(|step| place_of_step(attempt, step)).collect(),
        "read" if value.is_null() || value == 0 => vec![(attempt.key.clone(), None)],
        _ => Vec::new(),
    }
}

/// Returns the value that an op read at each of its [`places_read`].
pub fn contents_read<O: Operation>(attempt: &Attempt<O, O::Ret>) -> Vec<Value> {
    let Some(answer) = attempt.ret().map(|ret| attempt.op.completion(ret)) else { return Vec::new() };
    if attempt.op.invocation().f == "txn" {
        return read_steps(&answer.value).map(|step| step[2].clone()).collect();
    }
    vec![answer.result.unwrap_or(answer.value)]
}

/// Extracts the written value from an element of a read. Events are read as `[position, revision, event]`.
pub fn element(read: Value) -> Value {
    read.get(2).cloned().unwrap_or(read)
}

fn read_steps(steps: &Value) -> impl Iterator<Item = &Value> {
    items(steps).iter().filter(|step| step[0] == "r")
}

fn place_of_step<O: Operation>(attempt: &Attempt<O, O::Ret>, step: &Value) -> Place {
    (attempt.key.clone(), Some(step[1].clone()))
}

fn items(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}
