//! Details: result fields that a recorder may write at the top level of a line instead of inside `result`.
//!
//! For example, `{"type": "ok", "f": "dequeue", "value": 7, "offset": 3}` is equivalent to a line with
//! `"result": {"offset": 3}`. This applies only to ops that [opt in](crate::Operation::HAS_DETAILS). Other
//! ops treat details as unknown fields.

use serde::{Serialize, Serializer};
use serde_json::{Map, Value};

use crate::modifiers::{KNOWN, TIME_MARKERS};
use crate::observation::{Kind, Line, Observation};
use crate::ops::Completion;
use crate::ops::plain::Plain;
use crate::printable::printable;

/// The result fields that may appear at the top level of a line.
pub(crate) const DETAILS: &[&str] = &["offset", "redelivered", "confirmed"];

/// The names and values of the [`DETAILS`] fields that a line has.
pub(crate) type Details = Vec<(&'static str, Value)>;

/// The extra fields of a line, such as `offset` or `final?`. They are not part of the op, but checkers use
/// them, so converting a history to another format must preserve them.
#[derive(Clone, Debug, Default)]
pub struct Extras {
    pub(crate) details: Details,
    /// The names of the line's [modifiers](crate::modifiers) that are set to true, such as `final?`.
    pub(crate) modifiers: Vec<String>,
    /// The line's original timestamp, if it was earlier than the previous line's. The reader clamps such
    /// timestamps, and a converted history needs the original.
    pub(crate) time: Option<u64>,
}

impl Extras {
    pub(crate) fn fields(&self) -> impl Iterator<Item = (&str, Value)> {
        let details = self.details.iter().map(|(name, value)| (*name, value.clone()));
        details.chain(self.modifiers.iter().map(|name| (name.as_str(), Value::Bool(true))))
    }

    /// Moves detail fields such as `offset` into the line's result, for formats that store only ops and
    /// results. Fails if such a format would lose information that a checker uses.
    pub fn merge_into(self, line: &mut Line<Plain, Completion>) -> Result<(), String> {
        let Line::Client(Observation { index, kind, .. }) = line else { return Ok(()) };
        if self.time.is_some() {
            return Err(format!("the time at index {index} is earlier than that of the line before"));
        }
        let has_meaning = |name: &&str| {
            KNOWN.contains(name) || (matches!(kind, Kind::Invoke(_)) && !TIME_MARKERS.contains(name))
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

/// Looks up `name` in `DETAILS`.
pub(crate) fn named(name: &str) -> Option<&'static str> {
    DETAILS.iter().copied().find(|known| *known == name)
}

/// Merges `details` into a line's result. Fails if the result is not an object or already has one of the
/// fields.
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
