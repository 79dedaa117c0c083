//! Estimates the memory use of a projection's state, so that a projection can't exhaust its node's memory.
//!
//! Unlike the allocator's real usage, the estimate depends only on the records. A projection therefore
//! reaches its limit at the same event after a restart.

use crate::fold::Record;
use crate::value::Value;

/// The base size of a record's or object's map in bytes. Maps allocate space for several fields at a time.
const MAP: u64 = 600;
/// The overhead of a field in bytes, excluding its name and value.
const FIELD: u64 = 80;
/// The overhead of a list element in bytes. It allows for the list's spare capacity.
const ELEMENT: u64 = 48;
/// The overhead of a record in bytes, excluding its key and fields.
const RECORD: u64 = 120;

/// Estimates a value's heap size. Its inline size counts toward the containing field or list.
fn of_value(value: &Value) -> u64 {
    match value {
        Value::Null | Value::Bool(_) | Value::Integer(_) | Value::Number(_) => 0,
        Value::Text(text) => text.len() as u64,
        Value::List(all) => all.iter().map(of_element).sum(),
        Value::Object(fields) => MAP + fields.iter().map(|(name, value)| of_field(name, value)).sum::<u64>(),
    }
}

/// Estimates the size of a list element.
pub(crate) fn of_element(value: &Value) -> u64 {
    ELEMENT + of_value(value)
}

/// Estimates the size of a field, including its value.
pub(crate) fn of_field(name: &str, value: &Value) -> u64 {
    FIELD + name.len() as u64 + of_value(value)
}

/// Estimates the size of a record without fields.
pub(crate) fn of_empty_record(key: &str) -> u64 {
    RECORD + MAP + key.len() as u64
}

/// Estimates the size of a record, including its fields.
pub(crate) fn of_record(key: &str, record: &Record) -> u64 {
    of_empty_record(key) + record.iter().map(|(name, value)| of_field(name, value)).sum::<u64>()
}
