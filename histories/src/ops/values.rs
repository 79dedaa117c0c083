//! Encodes transaction values as 64-bit integers.
//!
//! Checkers only compare values. An integer therefore encodes as itself, and any other value is interned and
//! gets an ID from a reserved range. Integers inside that range are interned too, to avoid collisions.
//!
//! Many systems store strings, so clients often write 3 and read back "3". The two get the same encoding.

use std::ops::Range;

use serde_json::Value;

use crate::interner::Interner;
use crate::printable::printable;

/// Interned values, as JSON strings.
static OTHERS: Interner = Interner::new();

/// The ID range of interned values. Every ID has 19 digits.
const RESERVED: Range<i64> = -0x5A7A_0000_0000_0000..-0x5A79_0000_0000_0000;

/// Encodes a value for a [`MicroOp`](crate::MicroOp) or [`Seen`](crate::Seen). Returns `None` for null,
/// arrays and objects.
pub fn value_number(value: &Value) -> Option<i64> {
    let digits = match value {
        Value::Null | Value::Array(_) | Value::Object(_) => return None,
        Value::String(text) => whole_number(text),
        Value::Bool(_) | Value::Number(_) => None,
    };
    let value = digits.as_ref().unwrap_or(value);
    match value.as_i64() {
        Some(number) if !RESERVED.contains(&number) => Some(number),
        _ => RESERVED.start.checked_add_unsigned(OTHERS.number(&value.to_string()) as u64),
    }
}

/// The encoding of null. It appears in a [write](crate::MicroOp::Write) that deletes its key, or as an
/// element of a list that was read.
pub fn null_number() -> i64 {
    RESERVED.end - 1
}

/// Formats an encoded value for display, such as `7` or `"a-1"`. Control characters are escaped.
pub fn show_value(number: i64) -> String {
    printable(&to_json(number).to_string()).into_owned()
}

/// Decodes a value to JSON.
pub(crate) fn to_json(number: i64) -> Value {
    if !RESERVED.contains(&number) {
        return number.into();
    }
    if number == null_number() {
        return Value::Null;
    }
    let text = usize::try_from(number - RESERVED.start).ok().and_then(|place| OTHERS.text(place));
    text.and_then(|text| serde_json::from_str(&text).ok()).unwrap_or_else(|| number.into())
}

/// Parses `text` if it is an integer in canonical form.
fn whole_number(text: &str) -> Option<Value> {
    let number = serde_json::Number::from_i128(text.parse().ok()?)?;
    (number.to_string() == text).then_some(Value::Number(number))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn different_values_have_different_numbers() {
        let values =
            json!([0, -1, i64::MIN, u64::MAX, RESERVED.start, 1.5, true, "true", "a", "", "07", "+7", 7]);
        let values = values.as_array().unwrap();
        for one in values {
            let number = value_number(one).unwrap();
            assert_eq!(&to_json(number), one);
            assert_eq!(values.iter().filter(|other| value_number(other) == Some(number)).count(), 1, "{one}");
        }
        assert_eq!(value_number(&json!("-7")), Some(-7));
        assert_eq!(value_number(&json!([7])), None);
        assert_eq!(show_value(value_number(&json!("a\u{9b}")).unwrap()), r#""a\u009b""#);
    }
}
