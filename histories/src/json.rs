//! The JSON encoding of a history line.
//!
//! We write one canonical form, but parse leniently to support other recorders. The index and time may be
//! missing, integers may appear as `1.0` or `"1"`, keys and nodes may be numbers, and an error may be any
//! JSON value.

use std::borrow::Cow;
use std::fmt;

use serde::de::{self, Deserialize, Deserializer, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde::{Serialize, Serializer};
use serde_json::Value;

use crate::details::{self, Extras};
use crate::fields;
use crate::modifiers;
use crate::names::{Key, NodeId, Process};
use crate::ops::txn::{self, Steps};
use crate::times::Written;

/// The fields of a line, not yet interpreted as an op.
#[derive(Clone, Debug, serde::Serialize)]
pub(crate) struct RawLine {
    pub(crate) index: u64,
    pub(crate) time: u64,
    pub(crate) process: Actor,
    #[serde(rename = "type")]
    pub(crate) kind: Type,
    /// The op name. Common names are borrowed to save an allocation per line.
    pub(crate) f: Cow<'static, str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) key: Option<Key>,
    pub(crate) value: Value,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) result: Option<Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) error: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) node: Option<NodeId>,
    /// The raw timestamp from the file. The [reader](crate::Reader) converts it to `time`.
    #[serde(skip)]
    pub(crate) written: Option<Written>,
    /// The names of unknown fields.
    #[serde(skip)]
    pub(crate) unknown: Vec<String>,
    #[serde(flatten)]
    pub(crate) extras: Extras,
    /// The transaction steps, if a fast-path parser read them. In that case `value` is null.
    #[serde(skip)]
    pub(crate) steps: Option<Steps>,
    /// True if the line's meaning depends on the chosen [`Reading`](crate::Reading), as for a failed
    /// compare-and-set or a read of nil.
    #[serde(skip)]
    pub(crate) is_ambiguous: bool,
}

impl RawLine {
    /// Returns a line without any of the optional fields.
    #[inline]
    pub(crate) fn new(process: Actor, kind: Type) -> RawLine {
        RawLine {
            index: 0,
            time: 0,
            process,
            kind,
            f: Cow::Borrowed(""),
            key: None,
            value: Value::Null,
            result: None,
            error: None,
            node: None,
            written: None,
            unknown: Vec::new(),
            extras: Extras::default(),
            steps: None,
            is_ambiguous: false,
        }
    }
}

/// The `type` field of a history line, with Jepsen's four values.
#[derive(Clone, Copy, PartialEq, Eq, Debug, serde::Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Type {
    Invoke,
    Ok,
    Fail,
    Info,
}

impl Type {
    const ALL: [Type; 4] = [Type::Invoke, Type::Ok, Type::Fail, Type::Info];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Type::Invoke => "invoke",
            Type::Ok => "ok",
            Type::Fail => "fail",
            Type::Info => "info",
        }
    }

    /// The type with this name, in upper or lower case.
    pub(crate) fn named(name: &str) -> Option<Type> {
        match name {
            // Nearly every line has one of these spellings, so skip the slower comparison for them.
            "invoke" => Some(Type::Invoke),
            "ok" => Some(Type::Ok),
            _ => Type::ALL.into_iter().find(|kind| kind.name().eq_ignore_ascii_case(name.trim())),
        }
    }
}

/// The `process` field: a client's process number, or `"nemesis"`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Actor {
    Client(Process),
    Nemesis,
}

pub(crate) const NEMESIS: &str = "nemesis";

impl Serialize for Actor {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        match self {
            Actor::Client(process) => process.serialize(to),
            Actor::Nemesis => to.serialize_str(NEMESIS),
        }
    }
}

/// A parsed JSON line, with its `index` field if the file gave one.
#[derive(Debug)]
pub(crate) struct JsonLine {
    pub(crate) index: Option<u64>,
    /// The other fields. They are boxed, because a line is large and is moved many times.
    pub(crate) rest: Box<RawLine>,
}

impl JsonLine {
    /// Returns the line with its index set, using `next` if the file gave none.
    pub(crate) fn with_index(mut self, next: u64) -> Box<RawLine> {
        self.rest.index = self.index.unwrap_or(next);
        self.rest
    }
}

impl<'de> Deserialize<'de> for JsonLine {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<JsonLine, D::Error> {
        from.deserialize_map(LineVisitor)
    }
}

/// A string that is borrowed from the input unless it contains an escape.
#[derive(serde::Deserialize)]
struct Text<'a>(#[serde(borrow)] Cow<'a, str>);

/// The `node` field, which may be a name or a number.
#[derive(serde::Deserialize)]
#[serde(untagged)]
enum Node<'a> {
    Name(#[serde(borrow)] Text<'a>),
    Other(Value),
}

/// The name of a field.
#[derive(serde::Deserialize)]
#[serde(field_identifier, rename_all = "lowercase")]
enum Field {
    Index,
    Time,
    Process,
    Type,
    F,
    Key,
    Value,
    Result,
    Error,
    Node,
    Unknown(String),
}

struct LineVisitor;

impl<'de> Visitor<'de> for LineVisitor {
    type Value = JsonLine;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object with process, type, f and value")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<JsonLine, A::Error> {
        let (mut index, mut time, mut process, mut kind, mut f) = (None, None, None, None, None);
        let (mut key, mut value, mut result, mut error, mut node) = (None, None, None, None, None);
        let mut unknown = Vec::new();
        let mut extras = Extras::default();
        while let Some(name) = map.next_key::<Field>()? {
            match name {
                Field::Index => read_once(&mut map, &mut index, "index")?,
                Field::Time => read_once(&mut map, &mut time, "time")?,
                Field::Process => read_once(&mut map, &mut process, "process")?,
                Field::Type => read_once(&mut map, &mut kind, "type")?,
                Field::F => read_once(&mut map, &mut f, "f")?,
                Field::Key => read_once(&mut map, &mut key, "key")?,
                Field::Value => read_once(&mut map, &mut value, "value")?,
                Field::Result => read_once(&mut map, &mut result, "result")?,
                Field::Error => read_once(&mut map, &mut error, "error")?,
                Field::Node => read_once(&mut map, &mut node, "node")?,
                Field::Unknown(name) => {
                    if let Some(name) = details::named(&name) {
                        extras.details.push((name, map.next_value()?));
                    } else if let Some(modifier) = modifiers::named(&name) {
                        match map.next_value()? {
                            Value::Bool(true) => extras.modifiers.push(modifier.to_owned()),
                            Value::Bool(false) | Value::Null => {}
                            _ => unknown.push(name),
                        }
                    } else {
                        map.next_value::<IgnoredAny>()?;
                        unknown.push(name);
                    }
                }
            }
        }
        let index = index.flatten().map(|LineIndex(index)| index);
        let value = value.map(|Unique(value)| value);
        let rest = RawLine {
            index: 0,
            time: 0,
            process: required(process, "process", &unknown)?,
            kind: required(kind, "type", &unknown)?,
            f: required(f.or_else(|| txn::implied(value.as_ref())), "f", &unknown)?.into(),
            key: key.flatten(),
            value: value.unwrap_or(Value::Null),
            // A `null` result is different from a missing result.
            result: result.map(|Unique(result)| result),
            error: error.flatten().map(|error: Value| match error {
                Value::String(text) => text,
                other => other.to_string(),
            }),
            node: node.flatten().and_then(|node: Node<'de>| match node {
                Node::Name(Text(name)) => NodeId::named(&name),
                Node::Other(other) => NodeId::named(&format!("n{other}")),
            }),
            written: time.flatten(),
            unknown,
            extras,
            steps: None,
            is_ambiguous: false,
        };
        Ok(JsonLine { index, rest: Box::new(rest) })
    }
}

/// A JSON value that rejects duplicate object keys. A plain `Value` would silently keep the last one.
struct Unique(Value);

impl<'de> Deserialize<'de> for Unique {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Unique, D::Error> {
        from.deserialize_any(UniqueVisitor).map(Unique)
    }
}

struct UniqueVisitor;

impl<'de> Visitor<'de> for UniqueVisitor {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("any value")
    }

    fn visit_unit<E>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_bool<E>(self, bool: bool) -> Result<Value, E> {
        Ok(bool.into())
    }

    fn visit_i64<E>(self, number: i64) -> Result<Value, E> {
        Ok(number.into())
    }

    fn visit_u64<E>(self, number: u64) -> Result<Value, E> {
        Ok(number.into())
    }

    fn visit_f64<E>(self, number: f64) -> Result<Value, E> {
        Ok(number.into())
    }

    fn visit_str<E>(self, text: &str) -> Result<Value, E> {
        Ok(text.into())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Value, A::Error> {
        let mut all = Vec::new();
        while let Some(Unique(item)) = items.next_element()? {
            all.push(item);
        }
        Ok(Value::Array(all))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut pairs: A) -> Result<Value, A::Error> {
        let mut all = serde_json::Map::new();
        while let Some((name, Unique(value))) = pairs.next_entry::<String, _>()? {
            if all.contains_key(&name) {
                return Err(de::Error::custom(format_args!("duplicate field `{}`", shortened(&name))));
            }
            all.insert(name, value);
        }
        Ok(Value::Object(all))
    }
}

/// Reads a field's value, and fails if the field is a duplicate.
fn read_once<'de, A: MapAccess<'de>, T: Deserialize<'de>>(
    map: &mut A,
    field: &mut Option<T>,
    name: &'static str,
) -> Result<(), A::Error> {
    if field.is_some() {
        return Err(de::Error::duplicate_field(name));
    }
    *field = Some(map.next_value()?);
    Ok(())
}

fn required<T, E: de::Error>(field: Option<T>, name: &'static str, unknown: &[String]) -> Result<T, E> {
    let alike = || unknown.iter().find(|unknown| fields::meant_by(unknown, &[name]).is_some());
    field.ok_or_else(|| match alike() {
        Some(alike) => E::custom(misspelt_field(alike, name)),
        None => E::missing_field(name),
    })
}

/// The message about an unknown field that resembles a known one.
pub(crate) fn misspelt_field(unknown: &str, field: &str) -> String {
    format!("unknown field `{}`: did you mean `{field}`?", shortened(unknown))
}

/// Escapes and truncates a string from the input for use in a message.
pub(crate) fn shortened(text: &str) -> String {
    crate::printable(text).chars().take(64).collect()
}

impl<'de> Deserialize<'de> for Type {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Type, D::Error> {
        let Text(name) = Text::deserialize(from)?;
        Type::named(&name).ok_or_else(|| de::Error::unknown_variant(&name, &["invoke", "ok", "fail", "info"]))
    }
}

impl<'de> Deserialize<'de> for Actor {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Actor, D::Error> {
        from.deserialize_any(WholeNumber("a process number or \"nemesis\"")).map(|number| match number {
            Some(number) => Actor::Client(Process(number)),
            None => Actor::Nemesis,
        })
    }
}

/// The index of a line.
struct LineIndex(u64);

impl<'de> Deserialize<'de> for LineIndex {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<LineIndex, D::Error> {
        let expected = "a non-negative integer";
        let number = from.deserialize_any(WholeNumber(expected))?;
        number.map(LineIndex).ok_or_else(|| de::Error::invalid_value(de::Unexpected::Str(NEMESIS), &expected))
    }
}

/// Parses a non-negative integer, also accepting `1.0` and `"1"`. Yields `None` for `"nemesis"`.
struct WholeNumber(&'static str);

impl Visitor<'_> for WholeNumber {
    type Value = Option<u64>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.0)
    }

    fn visit_u64<E: de::Error>(self, number: u64) -> Result<Option<u64>, E> {
        Ok(Some(number))
    }

    fn visit_f64<E: de::Error>(self, number: f64) -> Result<Option<u64>, E> {
        let whole = whole_number(number).and_then(|number| u64::try_from(number).ok());
        whole.map(Some).ok_or_else(|| E::invalid_value(de::Unexpected::Float(number), &self))
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<Option<u64>, E> {
        match text.trim() {
            name if name.eq_ignore_ascii_case(NEMESIS) => Ok(None),
            digits => {
                digits.parse().map(Some).map_err(|_| E::invalid_value(de::Unexpected::Str(text), &self))
            }
        }
    }
}

impl<'de> Deserialize<'de> for Written {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Written, D::Error> {
        struct Expecting;
        impl Visitor<'_> for Expecting {
            type Value = Written;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a time in nanoseconds (or no time, to use the order of the lines)")
            }

            fn visit_u64<E: de::Error>(self, time: u64) -> Result<Written, E> {
                Ok(Written::Whole(time))
            }

            fn visit_f64<E: de::Error>(self, time: f64) -> Result<Written, E> {
                Ok(Written::Float(time))
            }
        }
        from.deserialize_any(Expecting)
    }
}

/// Converts a float like `1.0` to an integer. Returns `None` for fractions, and above 2^53, where floats are
/// inexact.
fn whole_number(number: f64) -> Option<i64> {
    const EXACT: f64 = 9_007_199_254_740_992.0;
    #[expect(clippy::cast_possible_truncation, reason = "it is whole, and less than 64 bits")]
    (number.fract() == 0.0 && number.abs() <= EXACT).then_some(number as i64)
}

/// Finds an integer that was parsed as a float too large to be exact. This happens to integers beyond 64
/// bits, and could make different numbers compare equal.
pub(crate) fn inexact_number(value: &Value) -> Option<f64> {
    match value {
        Value::Number(number) => number
            .as_f64()
            .filter(|float| number.is_f64() && float.fract() == 0.0 && whole_number(*float).is_none()),
        Value::Array(all) => all.iter().find_map(inexact_number),
        Value::Object(pairs) => pairs.values().find_map(inexact_number),
        _ => None,
    }
}

/// True if a completion's value, `repeated`, conflicts with the invocation's value, `original`. Fields and
/// elements that only one side has are ignored. So is a top-level string, because Jepsen clients put errors
/// there.
pub(crate) fn contradicts(repeated: &Value, original: &Value) -> bool {
    let differs = |one: &Value, other: &Value| match (one, other) {
        (Value::String(one), Value::String(other)) => one != other,
        _ => contradicts(one, other),
    };
    match (repeated, original) {
        (Value::Number(one), Value::Number(other)) => one != other,
        (Value::Array(one), Value::Array(other)) => {
            one.iter().zip(other).any(|(one, other)| differs(one, other))
        }
        (Value::Object(one), Value::Object(other)) => {
            one.iter().any(|(name, one)| other.get(name).is_some_and(|other| differs(one, other)))
        }
        _ => false,
    }
}

/// Recursively converts floats like `1.0` to integers. Spreadsheets and data frames write such floats because
/// they use one number format per column.
pub(crate) fn make_numbers_whole(value: &mut Value) {
    match value {
        Value::Number(number) if number.is_f64() => {
            if let Some(whole) = number.as_f64().and_then(whole_number) {
                *number = whole.into();
            }
        }
        Value::Array(all) => all.iter_mut().for_each(make_numbers_whole),
        Value::Object(pairs) => pairs.values_mut().for_each(make_numbers_whole),
        _ => {}
    }
}
