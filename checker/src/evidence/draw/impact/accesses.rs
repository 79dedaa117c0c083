//! What ops write and read, in the same terms for sets, lists, logs, streams, counters and registers.

use history::{Asked, Attempt, History, Key, Operation};
use rustc_hash::{FxHashMap, FxHashSet};
use serde_json::Value;

use super::succeeded;

/// What is written or read: the key of an op, and within a transaction the key of a step.
pub(super) type Place = (Option<Key>, Option<Value>);

/// What a write does.
pub(super) enum Change {
    /// Adds an element to a collection, or a number to a counter.
    Add(Value),
    /// Replaces the value of a register.
    Assign(Value),
    /// Hides events of a stream, so that reads may rightly omit them.
    Hide,
}

/// The changes that an op asks for; none for ops whose effect no read can be compared with.
pub(super) fn changes<O: Operation>(attempt: &Attempt<O, O::Ret>) -> Vec<(Place, Change)> {
    let Asked { f, value } = attempt.op.ask();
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

/// What the last read of a place shows, together with the reads that were concurrent with it.
pub(super) struct LastRead {
    /// The line at which it began.
    pub(super) began: u64,
    /// The elements of a collection.
    pub(super) elements: FxHashSet<Value>,
    /// The values of a register or counter. `null` can also be an empty list.
    pub(super) values: Vec<Value>,
}

/// The last successful read of each place that was read as a whole.
pub(super) fn last_reads<O: Operation>(history: &History<O, O::Ret>) -> FxHashMap<Place, LastRead> {
    let mut reads: FxHashMap<Place, LastRead> = FxHashMap::default();
    for attempt in history.attempts.iter().rev().filter(|attempt| attempt.op.is_read()) {
        let Some(ended) = succeeded(attempt) else { continue };
        // Answers can be long, so only those that count are looked at.
        let counts = |read: &LastRead| ended.index > read.began;
        let places = places_read(attempt);
        if !places.iter().any(|place| reads.get(place).is_none_or(counts)) {
            continue;
        }
        for (place, content) in places.into_iter().zip(contents_read(attempt)) {
            let began = attempt.invoked.index;
            let new = || LastRead { began, elements: FxHashSet::default(), values: Vec::new() };
            let read = reads.entry(place).or_insert_with(new);
            if !counts(read) {
                continue;
            }
            match content {
                Value::Array(elements) => read.elements.extend(elements.into_iter().map(element)),
                value => read.values.push(value),
            }
        }
    }
    reads
}

/// The places that an op reads as a whole. A log is read as a whole from offset 0.
fn places_read<O: Operation>(attempt: &Attempt<O, O::Ret>) -> Vec<Place> {
    let Asked { f, value } = attempt.op.ask();
    match f.as_str() {
        "txn" => read_steps(&value).map(|step| place_of_step(attempt, step)).collect(),
        "read" if value.is_null() || value == 0 => vec![(attempt.key.clone(), None)],
        _ => Vec::new(),
    }
}

/// What an op found at each of its [`places_read`].
fn contents_read<O: Operation>(attempt: &Attempt<O, O::Ret>) -> Vec<Value> {
    let Some(answer) = attempt.ret().map(|ret| attempt.op.answer(ret)) else { return Vec::new() };
    if attempt.op.ask().f == "txn" {
        return read_steps(&answer.value).map(|step| step[2].clone()).collect();
    }
    vec![answer.result.unwrap_or(answer.value)]
}

/// An element as it was written. An event is read as `[position, revision, event]`.
fn element(read: Value) -> Value {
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
