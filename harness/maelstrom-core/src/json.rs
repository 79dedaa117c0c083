//! JSON as text. Bodies are passed on as they were written, since parsing them would cost the router more than it costs
//! the nodes, and would round integers of more than 64 bits.

use std::borrow::Cow;

use serde_json::Value;

/// How much of a line a sentence quotes, in bytes.
const QUOTED: usize = 160;
/// An integer with fewer digits fits into 64 bits.
const LONG_NUMBER: usize = 19;

/// Tells which bytes of valid JSON belong to strings.
#[derive(Default)]
struct Strings {
    is_inside: bool,
    is_escaped: bool,
}

impl Strings {
    /// Takes the next byte.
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

/// Valid JSON without white space between its tokens, as Maelstrom delivers it.
pub(crate) fn compact(json: &str) -> Cow<'_, str> {
    if !json.bytes().any(|byte| byte <= b' ') {
        return json.into();
    }
    let mut strings = Strings::default();
    let kept = json.bytes().filter(|byte| strings.has(*byte) || !byte.is_ascii_whitespace()).collect();
    String::from_utf8(kept).expect("only ASCII was removed").into()
}

/// The names and values of a valid, compact object. Anything else has none.
pub(crate) fn members(object: &str) -> impl Iterator<Item = (&str, &str)> {
    let mut rest = object.strip_prefix('{').unwrap_or_default();
    std::iter::from_fn(move || {
        let (name, after_name) = first_value(rest.starts_with('"').then_some(rest)?);
        let (value, after_value) = first_value(after_name);
        rest = after_value;
        Some((&name[1..name.len() - 1], value))
    })
}

/// The value of one member.
pub(crate) fn member<'a>(object: &'a str, name: &str) -> Option<&'a str> {
    members(object).find(|(other, _)| *other == name).map(|(_, value)| value)
}

/// The first name or value of the rest of an object, and what follows its separator.
fn first_value(text: &str) -> (&str, &str) {
    let (mut strings, mut depth) = (Strings::default(), 0);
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

/// The content of a string; none for any other value.
pub(crate) fn string(json: &str) -> Option<Cow<'_, str>> {
    if json.contains('\\') {
        return serde_json::from_str::<String>(json).ok().map(Cow::Owned);
    }
    json.strip_prefix('"')?.strip_suffix('"').map(Cow::Borrowed)
}

/// One spelling for equal values, whatever the order of their members and the escapes in their strings.
pub(crate) fn canonical(json: &str) -> Cow<'_, str> {
    if !json.contains(['{', '\\']) {
        return json.into();
    }
    // Parsing could round such a number, and so make different values equal.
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

/// A text, cut to about so many bytes.
pub(crate) fn start_of(text: &str, bytes: usize) -> String {
    if text.len() <= bytes {
        return text.to_owned();
    }
    format!("{}…", &text[..text.floor_char_boundary(bytes)])
}

/// A line of a node, for a sentence.
pub(crate) fn quoted(line: &str) -> String {
    format!("`{}`", start_of(line, QUOTED))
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
