//! A fast path for parsing JSON lines.
//!
//! Most lines are flat objects of short strings and integers, possibly with the [steps of a
//! transaction](crate::flat_steps). This module parses them directly. Everything else, including invalid
//! input, falls back to `serde_json`, which reports any errors.

use std::borrow::Cow;

use serde_json::Value;

use crate::details::{self, Extras};
use crate::flat_steps::StepParser;
use crate::json::{Actor, JsonLine, RawLine, Type};
use crate::names::{Key, NodeId, Process};
use crate::times::Written;

/// Parses a line, or returns `None` to fall back to `serde_json`. Transaction steps require a `parser`.
pub(crate) fn read(line: &[u8], mut parser: Option<&mut StepParser>) -> Option<JsonLine> {
    let mut rest = Rest(str::from_utf8(line).ok()?);
    let (mut index, mut time, mut process, mut kind, mut f) = (None, None, None, None, None);
    let (mut key, mut value, mut result, mut error, mut node) = (None, None, None, None, None);
    let mut has_steps = false;
    let mut details = Vec::new();
    rest.take(b'{')?;
    loop {
        let name = rest.text()?;
        rest.take(b':')?;
        match packed(name.as_bytes()) {
            INDEX => once(&mut index, rest.number()?)?,
            TIME => once(&mut time, rest.time()?)?,
            PROCESS => once(&mut process, Actor::Client(Process(rest.number()?)))?,
            TYPE => once(&mut kind, Type::named(rest.text()?)?)?,
            F => once(&mut f, rest.text()?)?,
            KEY => once(&mut key, Key::new(rest.text()?))?,
            VALUE if trim(rest.0).starts_with('[') => {
                rest.0 = parser.as_mut()?.parse::<false>(rest.0)?;
                once(&mut value, Value::Null)?;
                has_steps = true;
            }
            VALUE => once(&mut value, rest.value()?)?,
            RESULT => once(&mut result, rest.value()?)?,
            ERROR => once(&mut error, rest.text()?.to_owned())?,
            NODE => once(&mut node, NodeId::named(rest.text()?))?,
            _ => details.push((details::named(name)?, rest.value()?)),
        }
        if rest.take(b',').is_none() {
            break;
        }
    }
    rest.take(b'}')?;
    if !rest.0.is_empty() {
        return None;
    }
    let (kind, f) = (kind?, f.or(has_steps.then_some("txn"))?);
    if has_steps && f != "txn" {
        return None;
    }
    let rest = RawLine {
        index: 0,
        time: 0,
        process: process?,
        kind,
        f: name_of_op(f),
        key,
        value: value.unwrap_or(Value::Null),
        result,
        error,
        node: node.flatten(),
        written: time,
        unknown: Vec::new(),
        extras: Extras { details, ..Extras::default() },
        steps: parser.filter(|_| has_steps).map(|parser| parser.take(kind)),
        is_ambiguous: false,
    };
    Some(JsonLine { index, rest })
}

/// Returns an owned op name, using a static string for common names. A `String` would be allocated on a
/// read-ahead thread and freed on another thread, which is slow.
fn name_of_op(name: &str) -> Cow<'static, str> {
    const USUAL: [&str; 8] = ["txn", "read", "write", "cas", "add", "enqueue", "dequeue", "ack"];
    USUAL.into_iter().find(|usual| *usual == name).map_or_else(|| name.to_owned().into(), Cow::Borrowed)
}

/// Field names are packed into integers, which compare faster than strings.
const INDEX: u64 = packed(b"index");
const TIME: u64 = packed(b"time");
const PROCESS: u64 = packed(b"process");
const TYPE: u64 = packed(b"type");
const F: u64 = packed(b"f");
const KEY: u64 = packed(b"key");
const VALUE: u64 = packed(b"value");
const RESULT: u64 = packed(b"result");
const ERROR: u64 = packed(b"error");
const NODE: u64 = packed(b"node");

/// Packs a name of up to 8 bytes into an integer. Returns 0 for longer names.
const fn packed(name: &[u8]) -> u64 {
    let (mut number, mut at) = (0, 0);
    while at < name.len() {
        if at == 8 {
            return 0;
        }
        number = number << 8 | name[at] as u64;
        at += 1;
    }
    number
}

/// Sets a field. Returns `None` if it was already set.
pub(crate) fn once<T>(field: &mut Option<T>, value: T) -> Option<()> {
    field.replace(value).is_none().then_some(())
}

/// Strips leading JSON whitespace.
fn trim(text: &str) -> &str {
    text.trim_start_matches([' ', '\t', '\n', '\r'])
}

/// The unparsed remainder of the line.
struct Rest<'a>(&'a str);

impl<'a> Rest<'a> {
    /// Skips whitespace and consumes the ASCII character `sign`.
    fn take(&mut self, sign: u8) -> Option<()> {
        if self.0.as_bytes().first() != Some(&sign) {
            self.0 = trim(self.0);
        }
        self.0 = self.0.get(1..).filter(|_| self.0.as_bytes()[0] == sign)?;
        Some(())
    }

    /// Parses a string that has no escapes or control characters.
    fn text(&mut self) -> Option<&'a str> {
        self.take(b'"')?;
        let length = self.0.bytes().position(|byte| byte == b'"' || byte == b'\\' || byte < b' ')?;
        let (text, behind) = self.0.split_at(length);
        self.0 = behind.get(1..).filter(|_| behind.as_bytes()[0] == b'"')?;
        Some(text)
    }

    /// Parses an unsigned integer of up to 19 digits, which always fits in a `u64`.
    fn number(&mut self) -> Option<u64> {
        let text = trim(self.0);
        let length = text.bytes().position(|byte| !byte.is_ascii_digit())?;
        let (digits, behind) = text.split_at(length);
        let is_plain = (1..=19).contains(&length) && (length == 1 || !digits.starts_with('0'));
        if !is_plain || behind.starts_with(['.', 'e', 'E']) {
            return None;
        }
        self.0 = behind;
        Some(digits.bytes().fold(0, |number, digit| number * 10 + u64::from(digit - b'0')))
    }

    /// Parses an integer or floating-point timestamp.
    fn time(&mut self) -> Option<Written> {
        if let Some(time) = self.number() {
            return Some(Written::Whole(time));
        }
        let (number, behind) = self.0.split_at(self.0.find([',', '}'])?);
        self.0 = behind;
        serde_json::from_str(number).ok()
    }

    /// Parses a scalar value.
    fn value(&mut self) -> Option<Value> {
        let text = trim(self.0);
        let (word, value) = match text.as_bytes().first()? {
            b'"' => return self.text().map(Value::from),
            b'n' => ("null", Value::Null),
            b't' => ("true", Value::Bool(true)),
            b'f' => ("false", Value::Bool(false)),
            _ => return self.number().map(Value::from),
        };
        self.0 = text.strip_prefix(word)?;
        Some(value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns whether the fast path accepts the line. If it does, asserts that `serde_json` agrees.
    fn agrees(line: &str) -> bool {
        let Some(JsonLine { index, rest }) = read(line.as_bytes(), None) else { return false };
        let other: JsonLine = serde_json::from_str(line).unwrap_or_else(|error| panic!("{line}: {error}"));
        assert_eq!((index, format!("{rest:?}")), (other.index, format!("{:?}", other.rest)), "{line}");
        true
    }

    #[test]
    fn fast_path_matches_serde() {
        for line in [
            r#"{"index":0,"time":10,"process":2,"type":"invoke","f":"write","key":"k1","value":3,"node":"n1"}"#,
            r#" { "process" : 2 , "type" : "OK" , "f" : "read" , "value" : null } "#.trim(),
            r#"{"process":2,"type":"ok","f":"cas","value":"a b","result":false,"node":"größer"}"#,
            r#"{"process":2,"type":"info","f":"read","error":"no answer","time":9999999999999999999}"#,
            r#"{"time": 1700000000.123456, "process":2,"type":"ok","f":"read"}"#,
        ] {
            assert!(agrees(line), "{line}");
        }
    }

    /// Mutates a valid line by inserting, replacing or deleting bytes at each position.
    #[test]
    fn fast_path_matches_serde_on_mutated_lines() {
        let line =
            r#"{"index":10,"time":20,"process":2,"type":"ok","f":"cas","key":"k","value":"x","result":true}"#;
        let mut read = 0;
        for at in 0..line.len() {
            for new in [
                "", "0", "1", "9", "\"", "\\", ",", ":", "}", "{", "[", ".", "e", "-", " ", "\t", "\u{1}",
                "ü", "null", "kk", "\u{c}",
            ] {
                for skipped in 0..2 {
                    let changed = format!("{}{new}{}", &line[..at], &line[at + skipped..]);
                    read += u32::from(agrees(&changed));
                }
            }
        }
        assert!(read > 100, "{read}");
    }
}
