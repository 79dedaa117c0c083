//! Normalizes text input to UTF-8 with LF line endings.
//!
//! Editors, spreadsheets and shells may produce byte-order marks, UTF-16 (`>` in PowerShell), and CR or CRLF
//! line endings. All formats are read through this conversion.
//!
//! Legacy code pages are not supported, because a file does not say which one it uses. The format's parser
//! rejects such input as invalid UTF-8.

use std::io::{self, BufRead, Read};

/// A reader that converts its source to UTF-8 with LF line endings and no byte-order mark.
#[derive(Debug)]
pub(crate) struct Input<R> {
    from: R,
    /// None until the first bytes have been read.
    encoding: Option<Encoding>,
    /// The decoded text. Its first `taken` bytes have been consumed.
    ready: Vec<u8>,
    taken: usize,
    /// Undecoded bytes: either a partial character, or the start of the file during encoding detection.
    rest: Vec<u8>,
    /// True if the last character was CR, so a following LF must be skipped.
    after_return: bool,
    ended: bool,
}

#[derive(Clone, Copy, Debug)]
enum Encoding {
    Utf8,
    Utf16(fn([u8; 2]) -> u16),
}

/// How many bytes are needed to detect the encoding.
const DETECTION_BYTES: usize = 3;

impl Encoding {
    /// The encoding, and the length of its byte-order mark. Without a mark, UTF-16 is recognized by zero
    /// bytes, since histories begin with ASCII.
    fn of(first: &[u8]) -> (Encoding, usize) {
        match first {
            [0xEF, 0xBB, 0xBF, ..] => (Encoding::Utf8, 3),
            [0xFF, 0xFE, ..] => (Encoding::Utf16(u16::from_le_bytes), 2),
            [0xFE, 0xFF, ..] => (Encoding::Utf16(u16::from_be_bytes), 2),
            [1..=0xFF, 0, ..] => (Encoding::Utf16(u16::from_le_bytes), 0),
            [0, 1..=0xFF, ..] => (Encoding::Utf16(u16::from_be_bytes), 0),
            _ => (Encoding::Utf8, 0),
        }
    }
}

impl<R: BufRead> Input<R> {
    pub(crate) fn new(from: R) -> Input<R> {
        Input {
            from,
            encoding: None,
            ready: Vec::new(),
            taken: 0,
            rest: Vec::new(),
            after_return: false,
            ended: false,
        }
    }

    /// Decodes the next bytes of the source. An incomplete UTF-16 code unit at the end of the source is
    /// dropped.
    fn decode(&mut self) -> io::Result<()> {
        self.ready.clear();
        self.taken = 0;
        let more = self.from.fill_buf()?;
        let amount = more.len();
        self.ended = amount == 0;
        match self.encoding {
            Some(Encoding::Utf8) => normalize_line_ends(more, &mut self.after_return, &mut self.ready),
            Some(Encoding::Utf16(unit)) => {
                self.rest.extend_from_slice(more);
                let mut text = Vec::new();
                let decoded = decode_utf16(&self.rest, unit, self.ended, &mut text);
                self.rest.drain(..decoded);
                normalize_line_ends(&text, &mut self.after_return, &mut self.ready);
            }
            None => {
                self.rest.extend_from_slice(more);
                if self.rest.len() >= DETECTION_BYTES || self.ended {
                    let (encoding, mark) = Encoding::of(&self.rest);
                    self.encoding = Some(encoding);
                    self.rest.drain(..mark);
                    if matches!(encoding, Encoding::Utf8) {
                        normalize_line_ends(&self.rest, &mut self.after_return, &mut self.ready);
                        self.rest.clear();
                    }
                }
            }
        }
        self.from.consume(amount);
        Ok(())
    }
}

/// Appends `text` to `into`, converting CR and CRLF to LF.
fn normalize_line_ends(text: &[u8], after_return: &mut bool, into: &mut Vec<u8>) {
    let mut rest = text;
    if *after_return && rest.first() == Some(&b'\n') {
        rest = &rest[1..];
    }
    if !text.is_empty() {
        *after_return = text.last() == Some(&b'\r');
    }
    // Most input has no CR, and `contains` finds that out faster than `position`.
    while rest.contains(&b'\r')
        && let Some(at) = rest.iter().position(|&byte| byte == b'\r')
    {
        into.extend_from_slice(&rest[..at]);
        into.push(b'\n');
        rest = rest[at + 1..].strip_prefix(b"\n").unwrap_or(&rest[at + 1..]);
    }
    into.extend_from_slice(rest);
}

/// Appends all complete characters as UTF-8, and returns the number of input bytes consumed.
fn decode_utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16, ended: bool, into: &mut Vec<u8>) -> usize {
    let mut units: Vec<u16> = bytes.as_chunks().0.iter().map(|&pair| unit(pair)).collect();
    // Leave a trailing high surrogate for the next call, which may bring the rest of the pair.
    if !ended && units.last().is_some_and(|last| (0xD800..0xDC00).contains(last)) {
        units.pop();
    }
    let mut buffer = [0; 4];
    for char in char::decode_utf16(units.iter().copied()) {
        let char = char.unwrap_or(char::REPLACEMENT_CHARACTER);
        into.extend_from_slice(char.encode_utf8(&mut buffer).as_bytes());
    }
    2 * units.len()
}

impl<R: BufRead> BufRead for Input<R> {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        while self.taken == self.ready.len() && !self.ended {
            self.decode()?;
        }
        Ok(&self.ready[self.taken..])
    }

    fn consume(&mut self, amount: usize) {
        self.taken += amount;
    }
}

impl<R: BufRead> Read for Input<R> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let ready = self.fill_buf()?;
        let amount = ready.len().min(into.len());
        into[..amount].copy_from_slice(&ready[..amount]);
        self.consume(amount);
        Ok(amount)
    }
}

#[cfg(test)]
mod tests {
    use std::io::BufReader;

    use super::*;

    /// Reads with several buffer sizes and asserts that the results are equal.
    fn read(bytes: &[u8]) -> String {
        let in_pieces_of = |piece| {
            let mut text = String::new();
            Input::new(BufReader::with_capacity(piece, bytes)).read_to_string(&mut text).unwrap();
            text
        };
        let whole = in_pieces_of(1 << 10);
        (1..6).for_each(|piece| assert_eq!(in_pieces_of(piece), whole, "in pieces of {piece}"));
        whole
    }

    fn utf16(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(bytes).collect()
    }

    #[test]
    fn input_converts_line_ends() {
        assert_eq!(read(b"a\r\nb\rc\n\r\nd\r\re\n\r"), "a\nb\nc\n\nd\n\ne\n\n");
        assert_eq!(read(b""), "");
        assert_eq!(read(b"\r"), "\n");
    }

    #[test]
    fn input_detects_the_encoding() {
        let text = "{\"key\": \"ключ 🗝\"}\r\nx";
        let expected = "{\"key\": \"ключ 🗝\"}\nx";
        assert_eq!(read(text.as_bytes()), expected);
        for mark in ["", "\u{feff}"] {
            let marked = format!("{mark}{text}");
            assert_eq!(read(marked.as_bytes()), expected);
            assert_eq!(read(&utf16(&marked, u16::to_le_bytes)), expected);
            assert_eq!(read(&utf16(&marked, u16::to_be_bytes)), expected);
        }
    }

    #[test]
    fn input_drops_an_incomplete_last_character() {
        let bytes = utf16("\u{feff}ab", u16::to_le_bytes);
        assert_eq!(read(&bytes[..5]), "a");
    }
}
