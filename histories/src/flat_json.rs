//! A fast path for parsing JSON lines.
//!
//! Most lines are flat objects of short strings and integers, possibly with the [steps of a
//! transaction](crate::flat_steps). This module parses them directly. Everything else, including invalid
//! input, falls back to `serde_json`, which reports any errors.

use std::borrow::Cow;

use serde_json::Value;

use crate::details;
use crate::flat_steps::StepParser;
use crate::json::{Actor, JsonLine, RawLine, Type};
use crate::keys::KeyCache;
use crate::names::{NodeId, Process};
use crate::times::Written;

/// A parser that reuses the allocations of earlier lines.
#[derive(Debug, Default)]
pub(crate) struct LineParser {
    /// The number of lines that needed no fallback.
    pub(crate) hits: usize,
    keys: KeyCache,
    /// Each call of `read` removes a line, even if it falls back, so this list doesn't grow with the input.
    #[expect(clippy::vec_box, reason = "the boxes are what is reused")]
    spare: Vec<Box<RawLine>>,
}

impl LineParser {
    /// Parses a line, or returns `None` to fall back to `serde_json`. Transaction steps require `steps`.
    pub(crate) fn read(&mut self, line: &[u8], steps: Option<&mut StepParser>) -> Option<JsonLine> {
        let blank = || RawLine::new(Actor::Nemesis, Type::Info);
        let mut raw = self.spare.pop().unwrap_or_else(|| Box::new(blank()));
        *raw = blank();
        let fields = self.read_into(&mut raw, str::from_utf8(line).ok()?, steps)?;
        self.hits += 1;
        Some(JsonLine { index: fields.has(Field::Index).then_some(raw.index), rest: raw })
    }

    /// Takes back a line that is no longer needed.
    pub(crate) fn recycle(&mut self, line: Box<RawLine>) {
        self.spare.push(line);
    }

    /// Fills in a blank line, and returns the fields that `line` has.
    fn read_into(
        &mut self,
        raw: &mut RawLine,
        line: &str,
        mut steps: Option<&mut StepParser>,
    ) -> Option<FieldSet> {
        let mut cursor = Cursor { line, at: 0 };
        let mut fields = FieldSet::default();
        let mut has_steps = false;
        cursor.take(b'{')?;
        loop {
            let field = cursor.field()?;
            cursor.take(b':')?;
            fields.insert(field)?;
            match field {
                Field::Index => raw.index = cursor.number()?,
                Field::Time => raw.written = Some(cursor.time()?),
                Field::Process => raw.process = Actor::Client(Process(cursor.number()?)),
                Field::Type => raw.kind = Type::named(cursor.text()?)?,
                Field::F => raw.f = name_of_op(cursor.text()?),
                Field::Key => raw.key = Some(self.keys.named(cursor.text()?)),
                Field::Value if steps.is_some() && cursor.peek()? == b'[' => {
                    let after_steps = steps.as_mut()?.parse::<false>(cursor.rest())?;
                    cursor.at = line.len() - after_steps.len();
                    has_steps = true;
                }
                Field::Value => raw.value = cursor.value()?,
                Field::Result => raw.result = Some(cursor.value()?),
                Field::Error => raw.error = Some(cursor.text()?.to_owned()),
                Field::Node => raw.node = NodeId::named(cursor.text()?),
                Field::Detail(name) => raw.extras.details.push((name, cursor.value()?)),
            }
            if cursor.take(b',').is_none() {
                break;
            }
        }
        cursor.take(b'}')?;

        if has_steps {
            if fields.has(Field::F) && raw.f != "txn" {
                return None;
            }
            raw.f = Cow::Borrowed("txn");
            raw.steps = Some(steps?.take(raw.kind));
        }
        let has_op = has_steps || fields.has(Field::F);
        let is_complete = has_op && fields.has(Field::Process) && fields.has(Field::Type);
        (is_complete && cursor.at == line.len()).then_some(fields)
    }
}

/// A field that the fast path can read.
#[derive(Clone, Copy)]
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
    Detail(&'static str),
}

/// The fields of a line, as a bitset. Details aren't tracked.
#[derive(Clone, Copy, Default)]
struct FieldSet(u16);

impl FieldSet {
    fn has(self, field: Field) -> bool {
        self.0 & FieldSet::bit(field) != 0
    }

    /// Adds a field. Returns `None` if it is a duplicate.
    fn insert(&mut self, field: Field) -> Option<()> {
        if self.has(field) {
            return None;
        }
        self.0 |= FieldSet::bit(field);
        Some(())
    }

    fn bit(field: Field) -> u16 {
        match field {
            Field::Index => 1,
            Field::Time => 1 << 1,
            Field::Process => 1 << 2,
            Field::Type => 1 << 3,
            Field::F => 1 << 4,
            Field::Key => 1 << 5,
            Field::Value => 1 << 6,
            Field::Result => 1 << 7,
            Field::Error => 1 << 8,
            Field::Node => 1 << 9,
            Field::Detail(_) => 0,
        }
    }
}

/// Returns an owned op name, using a static string for common names. A `String` would be allocated on a
/// read-ahead thread and freed on another thread, which is slow.
fn name_of_op(name: &str) -> Cow<'static, str> {
    const USUAL: [&str; 8] = ["txn", "read", "write", "cas", "add", "enqueue", "dequeue", "ack"];
    USUAL.into_iter().find(|usual| *usual == name).map_or_else(|| name.to_owned().into(), Cow::Borrowed)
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

    /// Parses a field name. Comparing with the known names is faster than searching for the closing quote.
    #[inline]
    fn field(&mut self) -> Option<Field> {
        self.peek()?;
        Some(match self.line.as_bytes().get(self.at + 1)? {
            b'i' if self.skip(b"\"index\"") => Field::Index,
            b't' if self.skip(b"\"time\"") => Field::Time,
            b't' if self.skip(b"\"type\"") => Field::Type,
            b'p' if self.skip(b"\"process\"") => Field::Process,
            b'f' if self.skip(b"\"f\"") => Field::F,
            b'k' if self.skip(b"\"key\"") => Field::Key,
            b'v' if self.skip(b"\"value\"") => Field::Value,
            b'r' if self.skip(b"\"result\"") => Field::Result,
            b'e' if self.skip(b"\"error\"") => Field::Error,
            b'n' if self.skip(b"\"node\"") => Field::Node,
            _ => Field::Detail(details::named(self.text()?)?),
        })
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
            b'n' if self.skip(b"null") => Some(Value::Null),
            b't' if self.skip(b"true") => Some(Value::Bool(true)),
            b'f' if self.skip(b"false") => Some(Value::Bool(false)),
            _ => self.number().map(Value::from),
        }
    }

    /// Consumes the ASCII string `word` if it comes next, and returns whether it did.
    #[inline]
    fn skip<const N: usize>(&mut self, word: &[u8; N]) -> bool {
        let is_next = self.line.as_bytes()[self.at..].first_chunk() == Some(word);
        if is_next {
            self.at += N;
        }
        is_next
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns whether the fast path accepts the line. If it does, asserts that `serde_json` agrees.
    fn agrees(line: &str) -> bool {
        // Start with a used line that has every field, to check that none of them carries over.
        let mut parser = LineParser::default();
        let used = r#"{"index":7,"time":8,"process":9,"type":"fail","f":"old","key":"old","value":1,
            "result":2,"error":"old","node":"n5","offset":3,"final?":true,"other":4}"#;
        parser.recycle(serde_json::from_str::<JsonLine>(used).unwrap().with_index(0));

        let Some(fast) = parser.read(line.as_bytes(), None) else { return false };
        let other: JsonLine = serde_json::from_str(line).unwrap_or_else(|error| panic!("{line}: {error}"));
        assert_eq!(format!("{:?}", fast.with_index(77)), format!("{:?}", other.with_index(77)), "{line}");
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

    #[test]
    fn missing_and_duplicate_fields_fall_back_to_serde() {
        for line in [
            r#"{"type":"ok","f":"read"}"#,
            r#"{"process":2,"f":"read"}"#,
            r#"{"process":2,"type":"ok"}"#,
            r#"{"process":2,"type":"ok","f":"read","value":null,"value":1}"#,
        ] {
            assert!(!agrees(line), "{line}");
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
