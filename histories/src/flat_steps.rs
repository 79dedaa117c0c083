//! A fast path for parsing the steps (micro-ops) of a transaction in JSON or EDN.
//!
//! Steps with simple keys and integer values are parsed directly into exactly sized vectors. Anything else,
//! including invalid input, returns `None`. The caller then falls back to the general parser, which reports
//! any errors.

use crate::json::Type;
use crate::keys::Keys;
use crate::names::Key;
use crate::ops::txn::{MicroOp, Seen, Steps, Txn, TxnRead};

/// The maximum number of digits in an integer on the fast path. Longer integers may overflow an `i64` or need
/// [interning](crate::value_number).
const MAX_DIGITS: usize = 18;

/// A parser for transaction steps that reuses its buffers across lines.
#[derive(Clone, Debug)]
pub(crate) struct StepParser {
    keys: Keys,
    ops: Vec<MicroOp>,
    reads: Vec<Seen>,
    elements: Vec<i64>,
}

impl StepParser {
    pub(crate) fn new(keys: Keys) -> StepParser {
        StepParser { keys, ops: Vec::new(), reads: Vec::new(), elements: Vec::new() }
    }

    /// Reads the list of steps at the start of the text, and returns what follows it.
    pub(crate) fn parse<'a, const EDN: bool>(&mut self, text: &'a str) -> Option<&'a str> {
        self.ops.clear();
        self.reads.clear();
        let mut cursor = Cursor::<EDN> { text, at: 0 };
        cursor.list(|cursor| self.step(cursor))?;
        Some(cursor.rest())
    }

    /// Takes the steps from the last call to `parse`. `kind` is the type of their line.
    pub(crate) fn take(&mut self, kind: Type) -> Steps {
        let txn = Txn(without_spare_capacity(&mut self.ops));
        let has_reads = kind == Type::Ok || self.reads.iter().any(|seen| *seen != Seen::Nothing);
        let reads = if has_reads { without_spare_capacity(&mut self.reads) } else { Vec::new() };
        Steps { txn, reads: TxnRead(reads) }
    }

    fn step<const EDN: bool>(&mut self, cursor: &mut Cursor<'_, EDN>) -> Option<()> {
        cursor.take(b'[')?;
        let name = cursor.name()?;
        cursor.separator()?;
        let key = self.key(cursor)?;
        cursor.separator()?;
        let op = match name {
            "append" => MicroOp::Append(key, cursor.number()?),
            "w" => MicroOp::Write(key, cursor.number()?),
            "r" => {
                let seen = self.seen(cursor)?;
                self.reads.push(seen);
                MicroOp::Read(key)
            }
            _ => return None,
        };
        self.ops.push(op);
        cursor.take(b']')
    }

    fn key<const EDN: bool>(&mut self, cursor: &mut Cursor<'_, EDN>) -> Option<Key> {
        let name = if matches!(cursor.peek()?, b'"' | b':') {
            cursor.name()?
        } else {
            let start = cursor.at;
            cursor.number()?;
            &cursor.text[start..cursor.at]
        };
        Some(self.keys.named(name))
    }

    fn seen<const EDN: bool>(&mut self, cursor: &mut Cursor<'_, EDN>) -> Option<Seen> {
        match cursor.peek()? {
            b'n' => cursor.word(if EDN { "nil" } else { "null" }).map(|()| Seen::Nothing),
            b'[' => {
                self.elements.clear();
                cursor.list(|cursor| cursor.number().map(|element| self.elements.push(element)))?;
                Some(Seen::List(self.elements.clone()))
            }
            _ => cursor.number().map(Seen::Value),
        }
    }
}

/// Moves all items into a new, exactly sized vector. `items` keeps its capacity for reuse.
fn without_spare_capacity<T>(items: &mut Vec<T>) -> Vec<T> {
    let mut exact = Vec::with_capacity(items.len());
    exact.append(items);
    exact
}

/// A position in JSON or EDN input.
pub(crate) struct Cursor<'a, const EDN: bool> {
    text: &'a str,
    at: usize,
}

impl<'a, const EDN: bool> Cursor<'a, EDN> {
    pub(crate) fn new(text: &'a str) -> Self {
        Cursor { text, at: 0 }
    }

    pub(crate) fn rest(&self) -> &'a str {
        &self.text[self.at..]
    }

    fn byte(&self) -> Option<u8> {
        self.text.as_bytes().get(self.at).copied()
    }

    /// Skips spaces, and returns the next byte. In EDN a comma is a space.
    pub(crate) fn peek(&mut self) -> Option<u8> {
        loop {
            match self.byte()? {
                b' ' => self.at += 1,
                b',' if EDN => self.at += 1,
                byte => return Some(byte),
            }
        }
    }

    /// Skips spaces and consumes the ASCII character `sign`.
    pub(crate) fn take(&mut self, sign: u8) -> Option<()> {
        (self.peek()? == sign).then(|| self.at += 1)
    }

    fn separator(&mut self) -> Option<()> {
        if EDN { Some(()) } else { self.take(b',') }
    }

    /// Reads the items between square brackets.
    fn list(&mut self, mut item: impl FnMut(&mut Self) -> Option<()>) -> Option<()> {
        self.take(b'[')?;
        if self.take(b']').is_some() {
            return Some(());
        }
        loop {
            item(self)?;
            if self.take(b']').is_some() {
                return Some(());
            }
            self.separator()?;
        }
    }

    /// Returns `Some` if the next byte is a delimiter that ends a word or number.
    fn end_of_word(&self) -> Option<()> {
        matches!(self.byte()?, b' ' | b',' | b']' | b'}').then_some(())
    }

    fn word(&mut self, word: &str) -> Option<()> {
        self.rest().starts_with(word).then(|| self.at += word.len())?;
        self.end_of_word()
    }

    /// Parses a simple EDN keyword, or a string that has no escapes or control characters.
    pub(crate) fn name(&mut self) -> Option<&'a str> {
        if EDN && self.take(b':').is_some() {
            let rest = self.rest();
            let length = rest.bytes().position(|byte| !byte.is_ascii_alphanumeric() && byte != b'-')?;
            self.at += length;
            self.end_of_word()?;
            return (length > 0).then(|| &rest[..length]);
        }
        self.take(b'"')?;
        let rest = self.rest();
        let length = rest.bytes().position(|byte| byte == b'"' || byte == b'\\' || byte < b' ')?;
        self.at += length + 1;
        (rest.as_bytes()[length] == b'"').then(|| &rest[..length])
    }

    /// Parses an integer in canonical form, so not `07` or `-0`.
    pub(crate) fn number(&mut self) -> Option<i64> {
        let is_negative = self.take(b'-').is_some();
        let start = self.at;
        let mut number = 0_i64;
        while let Some(digit @ b'0'..=b'9') = self.byte() {
            number = number.wrapping_mul(10).wrapping_add((digit - b'0').into());
            self.at += 1;
        }
        self.end_of_word()?;
        let digits = self.at - start;
        let has_needless_zero = self.text.as_bytes()[start] == b'0' && (digits > 1 || is_negative);
        if !(1..=MAX_DIGITS).contains(&digits) || has_needless_zero {
            return None;
        }
        Some(if is_negative { -number } else { number })
    }
}

#[cfg(test)]
mod tests;
