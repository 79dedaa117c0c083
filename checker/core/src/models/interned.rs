//! Interns JSON values as 64-bit IDs.
//!
//! The register, set and log models only compare values, and never do arithmetic on them. IDs keep ops small,
//! let rules use tables, and make strings as fast to check as integers. A non-negative integer is its own ID.
//! Other values get IDs from a reserved range that is far above any client's counter.
//!
//! Many systems store strings, so clients often write 3 and read "3". These two values get the same ID.

use std::fmt;

use history::{Interner, printable};
use serde_json::{Value, json};

static OTHERS: Interner = Interner::new();

/// The start of the ID range reserved for interned values, which ends at `LAST`.
const FIRST: u64 = 0xDA7A_0000_0000_0000;
const LAST: u64 = FIRST | 0xFFFF_FFFF_FFFF;

/// Returns the ID of a value, or `None` for null, an array or an object.
pub(crate) fn number(value: &Value) -> Option<u64> {
    let digits = match value {
        Value::Null | Value::Array(_) | Value::Object(_) => return None,
        Value::String(text) => {
            let number = text.parse().map(|number: u64| json!(number));
            let number = number.or_else(|_| text.parse().map(|number: i64| json!(number)));
            number.ok().filter(|number| number.to_string().as_str() == text)
        }
        Value::Bool(_) | Value::Number(_) => None,
    };
    let value = digits.as_ref().unwrap_or(value);
    match value.as_u64() {
        Some(number) if !(FIRST..=LAST).contains(&number) => Some(number),
        _ => Some(FIRST + OTHERS.number(&value.to_string()) as u64),
    }
}

/// Returns the value with this ID.
pub(crate) fn value(number: u64) -> Value {
    let other = number.checked_sub(FIRST).filter(|_| number <= LAST);
    let other = other.and_then(|other| OTHERS.text(usize::try_from(other).ok()?));
    other.and_then(|text| serde_json::from_str(&text).ok()).unwrap_or_else(|| number.into())
}

/// Returns an ID that represents a duplicate of `number` in a list. No real value has this ID.
pub(crate) fn again(number: u64) -> u64 {
    FIRST + OTHERS.number(&json!([number]).to_string()) as u64
}

/// The inverse of [`again`]. Returns `None` for the ID of a real value.
pub(crate) fn repeated(number: u64) -> Option<u64> {
    value(number).get(0)?.as_u64()
}

/// Displays the value with this ID, escaping control characters.
#[derive(Clone, Copy)]
pub(crate) struct Shown(pub(crate) u64);

impl fmt::Display for Shown {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&printable(&value(self.0).to_string()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn distinct_values_get_distinct_ids() {
        let values = [
            json!(0),
            json!(u64::MAX),
            json!(FIRST),
            json!(-1),
            json!(1.5),
            json!("p"),
            json!(""),
            json!(true),
        ];
        for one in &values {
            assert_eq!(&value(number(one).unwrap()), one);
            assert_eq!(values.iter().filter(|two| number(two) == number(one)).count(), 1, "{one}");
        }
        assert_eq!(number(&json!(7)), Some(7));
        assert_eq!((number(&Value::Null), number(&json!([1])), number(&json!({}))), (None, None, None));
    }

    #[test]
    fn digits_in_quotes_are_a_number() {
        assert_eq!(number(&json!("7")), Some(7));
        assert_eq!(number(&json!("-7")), number(&json!(-7)));
        assert_eq!(number(&json!(u64::MAX.to_string())), number(&json!(u64::MAX)));
        assert_eq!(number(&json!(FIRST.to_string())), number(&json!(FIRST)));
        for text in ["07", "7.0", "+7", " 7"] {
            assert_eq!(value(number(&json!(text)).unwrap()), json!(text));
        }
    }

    #[test]
    fn control_characters_are_escaped() {
        assert_eq!(Shown(number(&json!("a\u{1b}\u{9b}")).unwrap()).to_string(), r#""a\u001b\u009b""#);
    }
}
