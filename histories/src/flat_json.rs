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
use crate::keys::KeyCache;
use crate::names::{NodeId, Process};
use crate::times::Written;

/// Parses a line, or returns `None` to fall back to `serde_json`. Transaction steps require a `parser`.
pub(crate) fn read(
    line: &[u8],
    keys: &mut KeyCache,
    mut parser: Option<&mut StepParser>,
) -> Option<JsonLine> {
    let mut cursor = Cursor { line: str::from_utf8(line).ok()?, at: 0 };
    let (mut index, mut time, mut process, mut kind, mut f) = (None, None, None, None, None);
    let (mut key, mut value, mut result, mut error, mut node) = (None, None, None, None, None);
    let mut has_steps = false;
    let mut details = Vec::new();
    cursor.take(b'{')?;
    loop {
        let name = cursor.text()?;
        cursor.take(b':')?;
        match name {
            "index" => once(&mut index, cursor.number()?)?,
            "time" => once(&mut time, cursor.time()?)?,
            "process" => once(&mut process, Actor::Client(Process(cursor.number()?)))?,
            "type" => once(&mut kind, Type::named(cursor.text()?)?)?,
            "f" => once(&mut f, cursor.text()?)?,
            "key" => once(&mut key, keys.named(cursor.text()?))?,
            "value" if parser.is_some() && cursor.peek()? == b'[' => {
                let after_steps = parser.as_mut()?.parse::<false>(cursor.rest())?;
                cursor.at = line.len() - after_steps.len();
                once(&mut value, Value::Null)?;
                has_steps = true;
            }
            "value" => once(&mut value, cursor.value()?)?,
            "result" => once(&mut result, cursor.value()?)?,
            "error" => once(&mut error, cursor.text()?.to_owned())?,
            "node" => once(&mut node, NodeId::named(cursor.text()?))?,
            _ => details.push((details::named(name)?, cursor.value()?)),
        }
        if cursor.take(b',').is_none() {
            break;
        }
    }
    cursor.take(b'}')?;
    if cursor.at < line.len() {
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

/// Sets a field. Returns `None` if it was already set.
pub(crate) fn once<T>(field: &mut Option<T>, value: T) -> Option<()> {
    if field.is_some() {
        return None;
    }
    *field = Some(value);
    Some(())
}

/// A position in a line. It scans bytes, because decoding characters would take most of the parser's time.
struct Cursor<'a> {
    line: &'a str,
    at: usize,
}

impl<'a> Cursor<'a> {
    fn rest(&self) -> &'a str {
        &self.line[self.at..]
    }

    /// Skips whitespace, and returns the next byte without consuming it.
    #[inline]
    fn peek(&mut self) -> Option<u8> {
        loop {
            match *self.line.as_bytes().get(self.at)? {
                b' ' | b'\t' | b'\n' | b'\r' => self.at += 1,
                byte => return Some(byte),
            }
        }
    }

    /// Skips whitespace and consumes the ASCII character `sign`.
    #[inline]
    fn take(&mut self, sign: u8) -> Option<()> {
        if self.line.as_bytes().get(self.at) != Some(&sign) && self.peek()? != sign {
            return None;
        }
        self.at += 1;
        Some(())
    }

    /// Parses a string that has no escapes or control characters.
    #[inline]
    fn text(&mut self) -> Option<&'a str> {
        self.take(b'"')?;
        let start = self.at;
        let bytes = self.line.as_bytes().get(start..)?;
        let length = bytes.iter().position(|&byte| byte == b'"' || byte == b'\\' || byte < b' ')?;
        if bytes[length] != b'"' {
            return None;
        }
        self.at = start + length + 1;
        self.line.get(start..start + length)
    }

    /// Parses an unsigned integer of up to 19 digits, which always fits in a `u64`.
    #[inline]
    fn number(&mut self) -> Option<u64> {
        let first = self.peek()?;
        let bytes = self.line.as_bytes().get(self.at..)?;
        let mut number = 0_u64;
        let mut length = 0;
        while let digit @ b'0'..=b'9' = *bytes.get(length)? {
            number = number.wrapping_mul(10).wrapping_add(u64::from(digit - b'0'));
            length += 1;
        }
        let is_plain = (1..=19).contains(&length) && (length == 1 || first != b'0');
        if !is_plain || matches!(bytes[length], b'.' | b'e' | b'E') {
            return None;
        }
        self.at += length;
        Some(number)
    }

    /// Parses an integer or floating-point timestamp.
    fn time(&mut self) -> Option<Written> {
        if let Some(time) = self.number() {
            return Some(Written::Whole(time));
        }
        let (number, _) = self.rest().split_once([',', '}'])?;
        self.at += number.len();
        serde_json::from_str(number).ok()
    }

    /// Parses a scalar, or a non-empty list of scalars such as the `[from, to]` of a compare-and-set.
    fn value(&mut self) -> Option<Value> {
        if self.take(b'[').is_none() {
            return self.scalar();
        }
        let mut elements = Vec::with_capacity(2);
        loop {
            elements.push(self.scalar()?);
            if self.take(b',').is_none() {
                self.take(b']')?;
                return Some(Value::Array(elements));
            }
        }
    }

    fn scalar(&mut self) -> Option<Value> {
        match self.peek()? {
            b'"' => self.text().map(Value::from),
            b'n' => self.keyword("null").map(|()| Value::Null),
            b't' => self.keyword("true").map(|()| Value::Bool(true)),
            b'f' => self.keyword("false").map(|()| Value::Bool(false)),
            _ => self.number().map(Value::from),
        }
    }

    #[inline]
    fn keyword(&mut self, word: &str) -> Option<()> {
        self.rest().strip_prefix(word)?;
        self.at += word.len();
        Some(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns whether the fast path accepts the line. If it does, asserts that `serde_json` agrees.
    fn agrees(line: &str) -> bool {
        let Some(JsonLine { index, rest }) = read(line.as_bytes(), &mut KeyCache::new(), None) else {
            return false;
        };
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
        let line = r#"{"index":10,"time":20,"process":2,"type":"ok","f":"cas","key":"k","value":["x",7],"result":true}"#;
        let mut read = 0;
        for at in 0..line.len() {
            for new in [
                "", "0", "1", "9", "\"", "\\", ",", ":", "}", "{", "[", "]", ".", "e", "-", " ", "\t",
                "\u{1}", "ü", "null", "kk", "\u{c}",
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
