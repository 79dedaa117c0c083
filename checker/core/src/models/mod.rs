//! The data types: their models, the formats of their ops, and explanations of contradictions.

pub mod async_set;
pub mod bank;
pub mod cached;
pub mod counter;
pub mod events;
mod fields;
pub(crate) mod interned;
pub mod kv;
pub mod lock;
pub mod log;
pub mod mutex;
pub(crate) mod ordered;
pub mod projection;
pub mod register;
pub mod set;
#[cfg(test)]
mod tests;
pub mod unique_ids;
mod unique_values;
pub mod watch;

use history::Unreadable;
use serde_json::Value;

/// Builds the error for an invalid field in an op or its response.
fn bad(field: &'static str, f: &str, expected: &'static str, found: &Value) -> Unreadable {
    Unreadable::BadValue { field, f: f.to_owned(), expected, found: found.to_string() }
}

fn bad_value(f: &str, expected: &'static str, found: &Value) -> Unreadable {
    bad("value", f, expected, found)
}
