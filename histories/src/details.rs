//! Parts of an answer that a recorder may write beside `value`, instead of inside `result`.
//!
//! `{"type": "ok", "f": "dequeue", "value": 7, "offset": 3}` then means the same as with `"result": {"offset": 3}`. That
//! holds only for ops that [say so](crate::Operation::HAS_DETAILS); for all others, these are unknown fields.

use serde::{Serialize, Serializer};
use serde_json::{Map, Value};

use crate::modifiers::{ABOUT_TIME, KNOWN};
use crate::observation::{Kind, Line, Observation};
use crate::ops::Answered;
use crate::ops::plain::Plain;
use crate::printable::printable;

/// The names of such fields.
pub const DETAILS: &[&str] = &["offset", "redelivered", "confirmed"];

/// The details of one line.
pub(crate) type Details = Vec<(&'static str, Value)>;

/// The fields of a line that its op does not hold, and that a copy of the line must keep for checkers.
#[derive(Clone, Debug, Default)]
pub struct Extras {
    pub(crate) details: Details,
    /// The names of the modifiers that are on.
    pub(crate) modifiers: Vec<String>,
    /// The time that the line had, if it was raised to that of the line before and must not be in a copy.
    pub(crate) time: Option<u64>,
}

impl Extras {
    pub(crate) fn fields(&self) -> impl Iterator<Item = (&str, Value)> {
        let details = self.details.iter().map(|(name, value)| (*name, value.clone()));
        details.chain(self.modifiers.iter().map(|name| (name.as_str(), Value::Bool(true))))
    }

    /// Prepares a line for a format that has only ops and answers: the details move into its result. The error says
    /// what a checker would read, and that format would lose.
    pub fn merge_into(self, line: &mut Line<Plain, Answered>) -> Result<(), String> {
        let Line::Client(Observation { index, kind, .. }) = line else { return Ok(()) };
        if self.time.is_some() {
            return Err(format!("the time at index {index} is earlier than that of the line before"));
        }
        let has_meaning = |name: &&str| {
            KNOWN.contains(name) || (matches!(kind, Kind::Invoke(_)) && !ABOUT_TIME.contains(name))
        };
        if let Some(name) = self.modifiers.iter().map(String::as_str).find(has_meaning) {
            return Err(format!(
                "the field `{}` at index {index} differs from the invocation",
                printable(name)
            ));
        }
        if let Kind::Ok(answered) = kind {
            let result = with_details(answered.result.take(), self.details);
            answered.result = result.map_err(|why| format!("index {index}: {why}"))?;
        }
        Ok(())
    }
}

impl Serialize for Extras {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.collect_map(self.fields())
    }
}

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
