//! Helpers for unparsed JSON. Message bodies are forwarded as strings, because parsing them would cost the
//! router more than it costs the nodes, and would round integers wider than 64 bits.

use std::borrow::Cow;

use serde_json::Value;

/// The maximum number of bytes of a line to quote in an error message.
const MAX_QUOTED_BYTES: usize = 160;
/// The smallest number of digits at which an integer may overflow an `i64`.
const LONG_NUMBER: usize = 19;

/// A scanner that tracks which bytes of valid JSON are inside string literals.
#[derive(Default)]
struct Strings {
    is_inside: bool,
    is_escaped: bool,
}

impl Strings {
    /// Consumes the next byte, and returns true if it is part of a string literal, including the quotes.
    fn has(&mut self, byte: u8) -> bool {
        let was_inside = self.is_inside;
        match byte {
            _ if self.is_escaped => self.is_escaped = false,
            b'\\' => self.is_escaped = true,
            b'"' => self.is_inside = !self.is_inside,
            _ => {}
        }
        was_inside || self.is_inside
    }
}

/// Removes the whitespace between the tokens of valid JSON, as Maelstrom does.
pub(crate) fn compact(json: &str) -> Cow<'_, str> {
    if !json.bytes().any(|byte| byte <= b' ') {
        return json.into();
    }
    let mut strings = Strings::default();
    let kept = json.bytes().filter(|byte| strings.has(*byte) || !byte.is_ascii_whitespace()).collect();
    String::from_utf8(kept).expect("only ASCII was removed").into()
}

/// Iterates over the names and values of a valid, compact JSON object. Yields nothing for other JSON values.
pub(crate) fn members(object: &str) -> impl Iterator<Item = (&str, &str)> {
    let mut rest = object.strip_prefix('{').unwrap_or_default();
    std::iter::from_fn(move || {
        let (name, after_name) = first_value(rest.starts_with('"').then_some(rest)?);
        let (value, after_value) = first_value(after_name);
        rest = after_value;
        Some((&name[1..name.len() - 1], value))
    })
}

/// Returns the raw JSON value of the member `name` in a compact JSON object.
pub(crate) fn member<'a>(object: &'a str, name: &str) -> Option<&'a str> {
    members(object).find(|(other, _)| *other == name).map(|(_, value)| value)
}

/// Splits off the next name or value in an object. Returns it and the input after its separator.
fn first_value(text: &str) -> (&str, &str) {
    let mut strings = Strings::default();
    let mut depth = 0;
    for (position, byte) in text.bytes().enumerate() {
        match byte {
            _ if strings.has(byte) => {}
            b':' | b',' | b'}' if depth == 0 => return (&text[..position], &text[position + 1..]),
            b'{' | b'[' => depth += 1,
            b'}' | b']' => depth -= 1,
            _ => {}
        }
    }
    (text, "")
}

/// Decodes a JSON string. Returns `None` for any other type.
pub(crate) fn string(json: &str) -> Option<Cow<'_, str>> {
    if json.contains('\\') {
        return serde_json::from_str::<String>(json).ok().map(Cow::Owned);
    }
    json.strip_prefix('"')?.strip_suffix('"').map(Cow::Borrowed)
}

/// Normalizes member order and string escapes, so that equal values compare equal as strings.
pub(crate) fn canonical(json: &str) -> Cow<'_, str> {
    if !json.contains(['{', '\\']) {
        return json.into();
    }
    // Leave the JSON unchanged if it has a very large integer. Parsing could round it, and make different
    // values equal.
    if json.split(|letter: char| !letter.is_ascii_digit()).any(is_beyond_64_bits) {
        return json.into();
    }
    let Ok(mut value) = serde_json::from_str::<Value>(json) else { return json.into() };
    value.sort_all_objects();
    value.to_string().into()
}

fn is_beyond_64_bits(digits: &str) -> bool {
    digits.len() >= LONG_NUMBER && digits.parse::<i64>().is_err()
}

/// Truncates a string to at most `bytes` bytes, and appends an ellipsis if anything was removed.
pub(crate) fn start_of(text: &str, bytes: usize) -> String {
    if text.len() <= bytes {
        return text.to_owned();
    }
    format!("{}…", &text[..text.floor_char_boundary(bytes)])
}

/// Truncates and quotes a node's output for use in an error message.
pub(crate) fn quoted(line: &str) -> String {
    format!("`{}`", start_of(line, MAX_QUOTED_BYTES))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_are_those_that_a_parser_finds() {
        let lines = [
            "{}",
            r#" { "a" : 1 , "b:,}" : "x \" \\" ,"c":{"d":[1,{"e":"]}"}], "é" : null},"":[ ] }"#,
            "{\"a\":\"\\\\\",\t\"b\":-1.5}\r",
        ];
        for line in lines {
            let parsed: serde_json::Map<String, Value> = serde_json::from_str(line).unwrap();
            let compact = compact(line);
            assert_eq!(compact, Value::from(parsed.clone()).to_string());
            let read = |(name, value): (&str, &str)| (name.to_owned(), serde_json::from_str(value).unwrap());
            assert_eq!(members(&compact).map(read).collect::<serde_json::Map<_, _>>(), parsed);
        }
        assert_eq!(members(r#"["a",1]"#).count(), 0);
    }

    #[test]
    fn equal_values_have_one_spelling() {
        assert_eq!(canonical(r#"{"b":1,"a":"\u0041"}"#), canonical(r#"{"a":"A","b":1}"#));
        assert_ne!(
            canonical(r#"{"id":340282366920938463463374607431768211455}"#),
            canonical(r#"{"id":340282366920938463463374607431768211454}"#)
        );
    }
}
