//! The changes that one event makes to a projection.

use std::sync::Arc;

use bytes::Bytes;
use events::append::MAX_NAME_LENGTH;
use raft::chunks::Map;
use serde::Serialize;

use crate::fold::Record;
use crate::memory;
use crate::value::Value;

/// The maximum total size of the data emitted for one input event, in bytes.
const MAX_EMITTED_BYTES: usize = 1 << 20;
/// The maximum number of events emitted for one input event.
const MAX_EMITTED_EVENTS: usize = 1_000;

/// The record changes and emitted events for one input event. They are collected before any record changes,
/// so that the event is applied atomically.
#[derive(Debug)]
pub struct Changes<'a> {
    /// The state before the event.
    pub(crate) records: Map<Arc<Record>>,
    /// The key, field and change of each update. Removing a record uses an empty field name.
    pub(crate) list: Vec<(String, &'a str, Change)>,
    pub(crate) emitted: Vec<Emitted>,
    /// True if the projection emits output for this input event. If false, `emit` does nothing.
    pub(crate) emits: bool,
    /// True if the input event must have the fields that the emitted events need. See
    /// [`Version::needs_output_for`](crate::Version::needs_output_for).
    pub(crate) needs_output: bool,
    /// The memory budget for the changes, in bytes. Changes beyond it are dropped, so that a single event
    /// can't exceed the budget.
    room: u64,
    /// The memory that the changes need, in bytes.
    memory: u64,
}

/// A savepoint to which the changes can be rolled back.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Mark {
    changes: usize,
    emitted: usize,
    memory: u64,
}

/// A change of one field, or the removal of a whole record.
#[derive(PartialEq, Debug)]
pub(crate) enum Change {
    Set(Value),
    Add(Value),
    Append(Value),
    Remove,
}

/// The type and the data of an emitted event.
#[derive(PartialEq, Debug)]
pub(crate) struct Emitted {
    pub(crate) kind: Bytes,
    pub(crate) data: Bytes,
}

/// Checks that `kind` is a valid type for an emitted event. It must not be empty, be too long, or start with
/// `$`.
pub(crate) fn check_type(kind: &str) -> Result<(), String> {
    let is_good = !kind.starts_with('$') && (1..=MAX_NAME_LENGTH).contains(&kind.len());
    let why = || {
        format!(
            "the type of an emitted event must have 1 to {MAX_NAME_LENGTH} bytes, and must not start with `$`"
        )
    };
    if is_good { Ok(()) } else { Err(why()) }
}

impl<'a> Changes<'a> {
    pub(crate) fn new(
        records: Map<Arc<Record>>,
        (emits, needs_output): (bool, bool),
        room: u64,
    ) -> Changes<'a> {
        Changes { records, list: Vec::new(), emitted: Vec::new(), emits, needs_output, room, memory: 0 }
    }

    /// Returns a savepoint for `undo`.
    pub(crate) fn mark(&self) -> Mark {
        Mark { changes: self.list.len(), emitted: self.emitted.len(), memory: self.memory }
    }

    /// Rolls back to a savepoint.
    pub(crate) fn undo(&mut self, Mark { changes, emitted, memory }: Mark) {
        self.list.truncate(changes);
        self.emitted.truncate(emitted);
        self.memory = memory;
    }

    /// True if the changes exceed the memory budget, in which case some were dropped.
    pub(crate) fn is_too_large(&self) -> bool {
        self.memory > self.room
    }

    fn push(&mut self, key: String, field: &'a str, change: Change) {
        self.memory += match &change {
            Change::Set(value) | Change::Add(value) | Change::Append(value) => {
                memory::of_empty_record(&key) + memory::of_field(field, value)
            }
            Change::Remove => 0,
        };
        if !self.is_too_large() {
            self.list.push((key, field, change));
        }
    }

    /// Returns a key's record as it was before this event.
    pub fn get(&self, key: &str) -> Option<&Record> {
        self.records.get(key.as_bytes()).map(|record| &**record)
    }

    /// Sets a field, and creates the record if necessary.
    pub fn set(&mut self, key: impl Into<String>, field: &'a str, value: impl Into<Value>) {
        self.push(key.into(), field, Change::Set(value.into()));
    }

    /// Adds a number to a field. A missing field counts as 0, and a non-numeric value is replaced.
    pub fn add(&mut self, key: impl Into<String>, field: &'a str, number: impl Into<Value>) {
        self.push(key.into(), field, Change::Add(number.into()));
    }

    /// Appends a value to the list in a record's field. A missing or non-list field counts as an empty list.
    pub(crate) fn append(&mut self, key: impl Into<String>, field: &'a str, value: impl Into<Value>) {
        self.push(key.into(), field, Change::Append(value.into()));
    }

    /// Removes a record.
    pub fn remove(&mut self, key: impl Into<String>) {
        self.push(key.into(), "", Change::Remove);
    }

    /// Emits an event. It is appended to the output stream of the projection, exactly once.
    ///
    /// # Errors
    /// The data cannot be expressed as JSON, the type is invalid, or the input event has emitted too many
    /// events or bytes.
    pub fn emit(&mut self, kind: &str, data: &impl Serialize) -> Result<(), String> {
        if self.emits {
            let data = serde_json::to_vec(data).map_err(|why| why.to_string())?;
            check_type(kind)?;
            let size = data.len() + self.emitted.iter().map(|event| event.data.len()).sum::<usize>();
            if size > MAX_EMITTED_BYTES || self.emitted.len() == MAX_EMITTED_EVENTS {
                return Err(format!(
                    "one event can emit at most {MAX_EMITTED_EVENTS} events with {MAX_EMITTED_BYTES} bytes"
                ));
            }
            self.emitted.push(Emitted { kind: Bytes::copy_from_slice(kind.as_bytes()), data: data.into() });
        }
        Ok(())
    }
}

impl Change {
    /// Applies the change to a field, and updates the state's size in `memory`.
    pub(crate) fn apply(self, record: &mut Record, field: &str, memory: &mut u64) {
        let Some(old) = record.get_mut(field) else {
            let first = match self {
                Change::Set(value) | Change::Add(value) => value,
                Change::Append(value) => Value::List(vec![value]),
                Change::Remove => return,
            };
            *memory += memory::of_field(field, &first);
            record.insert(field.to_owned(), first);
            return;
        };
        let new = match (self, &mut *old) {
            (Change::Append(value), Value::List(all)) => {
                *memory += memory::of_element(&value);
                all.push(value);
                return;
            }
            (Change::Add(value), number) => number.plus(&value).unwrap_or(value),
            (Change::Append(value), _) => Value::List(vec![value]),
            (Change::Set(value), _) => value,
            (Change::Remove, _) => return,
        };
        *memory = *memory + memory::of_field(field, &new) - memory::of_field(field, old);
        *old = new;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn append_to_non_list_starts_a_list() {
        let mut record = Record::new();
        let mut size = 0;
        Change::Set(Value::Null).apply(&mut record, "items", &mut size);
        Change::Append(Value::Integer(1)).apply(&mut record, "items", &mut size);
        Change::Append(Value::Integer(2)).apply(&mut record, "items", &mut size);

        let list = Value::List(vec![Value::Integer(1), Value::Integer(2)]);
        assert_eq!(record["items"], list);
        assert_eq!(size, memory::of_field("items", &list));
    }
}
