//! The representation of messages and offsets in histories.

use std::fmt;
use std::sync::Arc;

use history::{Completion, Unreadable, printable};
use serde_json::{Map, Value, json};

/// A message's identity, which is a number or a string. Brokers return bytes, so `"7"` and `7` are the same
/// message.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(crate) enum Message {
    Number(i64),
    Text(Arc<str>),
    /// Any other JSON value. Clients can't send such a value, so its delivery is reported as a message that
    /// was never sent.
    Other(Arc<str>),
}

impl Message {
    pub(crate) const EXPECTED: &str = "an integer or a string";

    pub(crate) fn read(value: &Value) -> Option<Message> {
        match value {
            Value::String(text) => {
                Some(number_in(text).map_or_else(|| Message::Text(text.as_str().into()), Message::Number))
            }
            other => other.as_i64().map(Message::Number),
        }
    }

    /// Parses a delivered value. Unlike `read`, this accepts any JSON.
    pub(crate) fn delivered(value: &Value) -> Message {
        Message::read(value).unwrap_or_else(|| Message::Other(value.to_string().into()))
    }

    pub(crate) fn to_json(&self) -> Value {
        match self {
            Message::Number(number) => json!(number),
            Message::Text(text) => json!(**text),
            Message::Other(json) => serde_json::from_str(json).unwrap_or_default(),
        }
    }
}

impl fmt::Display for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Message::Number(number) => number.fmt(f),
            Message::Text(text) => write!(f, "\"{}\"", printable(text)),
            Message::Other(json) => write!(f, "{:.200}", printable(json)),
        }
    }
}

/// Parses an integer in canonical form. For example, accepts `7` but not `07`.
fn number_in(text: &str) -> Option<i64> {
    text.parse().ok().filter(|number: &i64| number.to_string() == text)
}

/// A position in a log, either a number or a pair such as a Redis stream ID. Offsets may start anywhere and
/// have gaps.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(crate) struct Offset(i64, Option<u32>);

impl Offset {
    pub(crate) const EXPECTED: &str = "an integer, or a pair such as [1700000000000, 0]";
    /// The offset -1, which Kafka clients report if they don't know a message's offset.
    pub(crate) const NONE: Offset = Offset(-1, None);

    pub(crate) fn read(value: &Value) -> Option<Offset> {
        match value {
            Value::Array(pair) if pair.len() == 2 => {
                Some(Offset(pair[0].as_i64()?, Some(pair[1].as_u64()?.try_into().ok()?)))
            }
            Value::String(digits) if let Ok(number) = digits.parse::<i64>() => Some(number.into()),
            Value::String(id) => {
                let (first, second) = id.split_once('-')?;
                Some(Offset(first.parse().ok()?, Some(second.parse().ok()?)))
            }
            other => other.as_i64().map(Offset::from),
        }
    }

    pub(crate) fn to_json(self) -> Value {
        self.1.map_or_else(|| json!(self.0), |second| json!([self.0, second]))
    }
}

impl From<i64> for Offset {
    fn from(number: i64) -> Offset {
        Offset(number, None)
    }
}

impl fmt::Display for Offset {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)?;
        self.1.map_or(Ok(()), |second| write!(f, "-{second}"))
    }
}

/// The optional metadata of a response.
#[derive(Clone, Copy, Default)]
pub(crate) struct Details {
    pub(crate) offset: Option<Offset>,
    pub(crate) redelivered: Option<bool>,
    pub(crate) confirmed: Option<bool>,
}

impl Details {
    /// Parses the `result` field of a response to `f`. Rejects fields that aren't named in `allowed`.
    pub(crate) fn read(
        f: &str,
        completion: &Completion,
        allowed: &'static str,
    ) -> Result<Details, Unreadable> {
        let mut details = Details::default();
        let fields = match &completion.result {
            None | Some(Value::Null) => return Ok(details),
            Some(Value::Object(fields)) => fields,
            Some(other) => return Err(bad("result", f, allowed, other)),
        };
        for (name, value) in fields.iter().filter(|(_, value)| !value.is_null()) {
            let flag = |field| value.as_bool().ok_or_else(|| bad(field, f, "true or false", value));
            match name.as_str() {
                "offset" if allowed.contains("offset") => {
                    let offset =
                        Offset::read(value).ok_or_else(|| bad("offset", f, Offset::EXPECTED, value))?;
                    details.offset = Some(offset).filter(|offset| *offset != Offset::NONE);
                }
                "redelivered" if allowed.contains("redelivered") => {
                    details.redelivered = Some(flag("redelivered")?);
                }
                "confirmed" if allowed.contains("confirmed") => details.confirmed = Some(flag("confirmed")?),
                _ => return Err(bad("result", f, allowed, &json!({ name: value }))),
            }
        }
        Ok(details)
    }

    pub(crate) fn with_value(self, value: Value) -> Completion {
        let fields = [
            ("offset", self.offset.map(Offset::to_json)),
            ("redelivered", self.redelivered.map(Value::Bool)),
            ("confirmed", self.confirmed.map(Value::Bool)),
        ];
        let fields: Map<String, Value> =
            fields.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?))).collect();
        Completion { value, result: (!fields.is_empty()).then_some(Value::Object(fields)) }
    }
}

pub(crate) fn bad(field: &'static str, f: &str, expected: &'static str, found: &Value) -> Unreadable {
    Unreadable::BadValue { field, f: f.to_owned(), expected, found: found.to_string() }
}

/// Parses an op's value as a message.
pub(crate) fn message_of(f: &str, value: &Value) -> Result<Message, Unreadable> {
    Message::read(value).ok_or_else(|| bad("value", f, Message::EXPECTED, value))
}

/// Rejects a completion that names a different message from its invocation.
pub(crate) fn check_repeated(f: &str, message: &Message, completion: &Completion) -> Result<(), Unreadable> {
    if completion.value.is_null() || Message::read(&completion.value).as_ref() == Some(message) {
        return Ok(());
    }
    Err(bad("value", f, "the same as in its invocation, or null", &completion.value))
}
