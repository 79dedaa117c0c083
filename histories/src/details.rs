//! Parts of an answer that a recorder may write beside `value`, instead of inside `result`.
//!
//! `{"type": "ok", "f": "dequeue", "value": 7, "offset": 3}` then means the same as with `"result": {"offset": 3}`. That
//! holds only for ops that [say so](crate::Operation::HAS_DETAILS); for all others, these are unknown fields.

use serde_json::{Map, Value};

/// The names of such fields.
pub const DETAILS: &[&str] = &["offset", "redelivered", "confirmed"];

/// The details of one line.
pub(crate) type Details = Vec<(&'static str, Value)>;

/// The same name, if it is that of a detail.
pub(crate) fn named(name: &str) -> Option<&'static str> {
    DETAILS.iter().copied().find(|known| *known == name)
}

/// The result of a line, with its details in it. The error says why they do not fit.
pub fn with_details(
    result: Option<Value>,
    details: impl IntoIterator<Item = (&'static str, Value)>,
) -> Result<Option<Value>, String> {
    let mut result = result;
    for (name, value) in details {
        let Value::Object(fields) = result.get_or_insert_with(|| Value::Object(Map::new())) else {
            return Err(format!("with the field `{name}`, `result` must be absent or an object"));
        };
        if fields.insert(name.to_owned(), value).is_some() {
            return Err(format!("the field `{name}` is given twice"));
        }
    }
    Ok(result)
}
