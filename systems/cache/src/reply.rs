//! Encodes replies in RESP, the protocol of Redis.

use std::io::Write as _;

/// A destination for replies, which encodes them in RESP2 or RESP3.
pub trait Sink {
    /// Returns the output buffer, for writing replies that have the same encoding in RESP2 and RESP3.
    fn bytes(&mut self) -> &mut Vec<u8>;

    /// Writes the null value: there is no such key or entry.
    fn nil(&mut self);

    /// Writes the header of a map. The caller must then write `pairs` keys and values.
    fn map(&mut self, pairs: usize);

    /// Writes the header of a set, or of an array in RESP2. The caller must then write `count` elements.
    fn set(&mut self, count: usize) {
        list(self.bytes(), count);
    }

    /// Writes a bulk string, or the null value.
    fn text_or_nil(&mut self, value: Option<&[u8]>) {
        match value {
            Some(value) => text(self.bytes(), value),
            None => self.nil(),
        }
    }

    /// Records a key lookup as a hit or a miss.
    fn looked_up(&mut self, _exists: bool) {}
}

/// Command and key lookup statistics.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Counts {
    /// The number of commands that were executed or rejected.
    pub commands: u64,
    /// The number of lookups that found a key.
    pub hits: u64,
    /// The number of lookups of missing keys.
    pub misses: u64,
}

/// A sink that writes replies in the client's protocol version, and counts hits and misses.
#[derive(Debug)]
pub struct Counted<'a> {
    /// The output buffer.
    pub out: &'a mut Vec<u8>,
    /// Whether the client speaks RESP3.
    pub speaks_resp3: bool,
    /// The statistics to update.
    pub counts: &'a mut Counts,
}

impl Sink for Counted<'_> {
    fn bytes(&mut self) -> &mut Vec<u8> {
        self.out
    }

    fn nil(&mut self) {
        if self.speaks_resp3 { Resp3(self.out).nil() } else { self.out.nil() }
    }

    fn map(&mut self, pairs: usize) {
        if self.speaks_resp3 { Resp3(self.out).map(pairs) } else { self.out.map(pairs) }
    }

    fn set(&mut self, count: usize) {
        if self.speaks_resp3 { Resp3(self.out).set(count) } else { self.out.set(count) }
    }

    fn looked_up(&mut self, exists: bool) {
        self.counts.hits += u64::from(exists);
        self.counts.misses += u64::from(!exists);
    }
}

/// A plain buffer encodes replies in RESP2.
impl Sink for Vec<u8> {
    fn bytes(&mut self) -> &mut Vec<u8> {
        self
    }

    fn nil(&mut self) {
        nil(self);
    }

    fn map(&mut self, pairs: usize) {
        list(self, pairs * 2);
    }
}

/// A sink that encodes replies in RESP3.
#[derive(Debug)]
pub struct Resp3<'a>(pub &'a mut Vec<u8>);

impl Sink for Resp3<'_> {
    fn bytes(&mut self) -> &mut Vec<u8> {
        self.0
    }

    fn nil(&mut self) {
        self.0.extend_from_slice(b"_\r\n");
    }

    fn map(&mut self, pairs: usize) {
        write!(self.0, "%{pairs}\r\n").expect("writing to a vector can't fail");
    }

    fn set(&mut self, count: usize) {
        write!(self.0, "~{count}\r\n").expect("writing to a vector can't fail");
    }
}

/// Writes a simple string, such as `+OK`.
pub fn status(out: &mut Vec<u8>, text: &str) {
    line(out, b'+', text.as_bytes());
}

/// Writes an error, such as `-ERR syntax error`.
pub fn error(out: &mut Vec<u8>, text: &str) {
    // Replace line breaks, which would end the reply too early. They can occur because errors quote client
    // input.
    let plain: String = text.chars().map(|c| if matches!(c, '\r' | '\n') { ' ' } else { c }).collect();
    line(out, b'-', plain.as_bytes());
}

/// Writes an integer, such as `:7`.
pub fn integer(out: &mut Vec<u8>, number: i64) {
    match usize::try_from(number) {
        Ok(positive) => self::number(out, b':', positive),
        Err(_) => line(out, b':', number.to_string().as_bytes()),
    }
}

/// Writes a bulk string, which may contain any bytes.
pub fn text(out: &mut Vec<u8>, text: &[u8]) {
    out.reserve(text.len() + 16);
    number(out, b'$', text.len());
    out.extend_from_slice(text);
    out.extend_from_slice(b"\r\n");
}

/// Writes the null value of RESP2.
pub fn nil(out: &mut Vec<u8>) {
    out.extend_from_slice(b"$-1\r\n");
}

/// Writes the header of an array. The caller must then write `count` elements.
pub fn list(out: &mut Vec<u8>, count: usize) {
    number(out, b'*', count);
}

/// Writes an array of bulk strings.
pub fn strings(out: &mut Vec<u8>, strings: &[impl AsRef<[u8]>]) {
    list(out, strings.len());
    for one in strings {
        text(out, one.as_ref());
    }
}

/// Begins the reply to `SCAN`. The array of keys follows.
pub(crate) fn cursor(out: &mut Vec<u8>, cursor: usize) {
    list(out, 2);
    text(out, cursor.to_string().as_bytes());
}

/// Returns the number in a reply's first line (0 if there is none), and the bytes after that line.
pub fn header(reply: &[u8]) -> (i64, &[u8]) {
    let end = reply.iter().position(|byte| *byte == b'\r').unwrap_or(reply.len());
    (
        reply.get(1..end).and_then(crate::command::integer).unwrap_or(0),
        reply.get(end + 2..).unwrap_or_default(),
    )
}

/// Writes a line with a number. Formats it by hand, because `std::fmt` would take longer than the rest of a
/// `GET`.
fn number(out: &mut Vec<u8>, kind: u8, mut number: usize) {
    let mut digits = [0; 20];
    let mut first = digits.len();
    loop {
        first -= 1;
        digits[first] = b"0123456789"[number % 10];
        number /= 10;
        if number == 0 {
            break;
        }
    }
    line(out, kind, &digits[first..]);
}

pub(crate) fn line(out: &mut Vec<u8>, kind: u8, text: &[u8]) {
    out.push(kind);
    out.extend_from_slice(text);
    out.extend_from_slice(b"\r\n");
}
