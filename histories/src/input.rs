//! Normalizes text input to UTF-8 with LF line endings.
//!
//! Editors, spreadsheets and shells may produce byte-order marks, UTF-16 (`>` in PowerShell), and CR or CRLF
//! line endings. All formats are read through this conversion. Only a byte-order mark selects UTF-16.
//!
//! Invalid input comes out as invalid UTF-8. Each format's parser can then ignore it in a comment, and reject
//! it in an op, where a replacement character could make two different values equal.

use std::io::{self, BufRead, Read};

use encoding_rs_io::{DecodeReaderBytes, DecodeReaderBytesBuilder};

const BUFFER_BYTES: usize = 64 << 10;

/// A reader that converts its source to UTF-8 with LF line endings and no byte-order mark.
#[derive(Debug)]
pub(crate) struct Input<R> {
    /// The source, until the first read moves it into `decoder`. Creating an `Input` must not block.
    unread: Option<R>,
    decoder: Option<DecodeReaderBytes<R, Vec<u8>>>,
    is_utf16: bool,
    /// True if the source is UTF-16 without a byte-order mark. Every read then fails.
    lacks_mark: bool,
    /// The converted text. The bytes in `taken..filled` have not been consumed yet.
    buffer: Vec<u8>,
    taken: usize,
    filled: usize,
    /// True if the last character was CR, so a following LF must be skipped.
    after_return: bool,
    ended: bool,
}

impl<R: BufRead> Input<R> {
    pub(crate) fn new(from: R) -> Input<R> {
        Input {
            unread: Some(from),
            decoder: None,
            is_utf16: false,
            lacks_mark: false,
            buffer: vec![0; BUFFER_BYTES],
            taken: 0,
            filled: 0,
            after_return: false,
            ended: false,
        }
    }

    /// Replaces the buffer's contents with the next piece of the source.
    fn refill(&mut self) -> io::Result<()> {
        let is_first = self.unread.is_some();
        if let Some(from) = &mut self.unread {
            // Both marks of UTF-16 start with a byte that UTF-8 never uses.
            self.is_utf16 = matches!(from.fill_buf()?, [0xFE | 0xFF, ..]);
            let mut builder = DecodeReaderBytesBuilder::new();
            builder.utf8_passthru(true).strip_bom(true);
            self.decoder = self.unread.take().map(|from| builder.build(from));
        }
        let decoder = self.decoder.as_mut().expect("the first read creates the decoder");
        let length = decoder.read(&mut self.buffer)?;
        let text = &mut self.buffer[..length];

        // ASCII in UTF-16 is also valid UTF-8, with a zero byte next to each letter.
        if is_first && matches!(text, [1..=0xFF, 0, ..] | [0, 1..=0xFF, ..]) {
            self.lacks_mark = true;
            return Ok(());
        }
        if self.is_utf16 {
            invalidate_replacements(text);
        }
        self.taken = 0;
        self.filled = normalize_line_ends(text, &mut self.after_return);
        self.ended = length == 0;
        Ok(())
    }
}

/// Turns each U+FFFD, which the decoder substitutes for invalid UTF-16, into invalid UTF-8.
fn invalidate_replacements(text: &mut [u8]) {
    let mut start = 0;
    while let Some(offset) = memchr::memmem::find(&text[start..], "\u{fffd}".as_bytes()) {
        start += offset;
        text[start] = 0xFF;
    }
}

/// Converts CR and CRLF to LF in place, and returns the new length.
fn normalize_line_ends(text: &mut [u8], after_return: &mut bool) -> usize {
    if !*after_return && memchr::memchr(b'\r', text).is_none() {
        return text.len();
    }
    let mut length = 0;
    for position in 0..text.len() {
        let byte = text[position];
        if !(*after_return && byte == b'\n') {
            text[length] = if byte == b'\r' { b'\n' } else { byte };
            length += 1;
        }
        *after_return = byte == b'\r';
    }
    length
}

impl<R: BufRead> BufRead for Input<R> {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        while self.taken == self.filled && !self.ended {
            if self.lacks_mark {
                let why = "the file looks like UTF-16 without a byte-order mark: save it as UTF-8";
                return Err(io::Error::new(io::ErrorKind::InvalidData, why));
            }
            self.refill()?;
        }
        Ok(&self.buffer[self.taken..self.filled])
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

    /// Reads in pieces of several sizes, and asserts that the results are equal.
    fn read(bytes: &[u8]) -> Result<String, String> {
        let in_pieces_of = |piece| {
            let mut text = String::new();
            let read = Input::new(BufReader::new(Pieces { bytes, piece })).read_to_string(&mut text);
            read.map(|_| text).map_err(|error| error.to_string())
        };
        let whole = in_pieces_of(1 << 10);
        (1..6).for_each(|piece| assert_eq!(in_pieces_of(piece), whole, "in pieces of {piece}"));
        whole
    }

    /// A source that returns at most `piece` bytes for each read, like a slow pipe.
    struct Pieces<'a> {
        bytes: &'a [u8],
        piece: usize,
    }

    impl Read for Pieces<'_> {
        fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
            let length = into.len().min(self.piece);
            self.bytes.read(&mut into[..length])
        }
    }

    /// A pipe whose writer has nothing more to say yet.
    struct Stalled;

    impl Read for Stalled {
        fn read(&mut self, _: &mut [u8]) -> io::Result<usize> {
            panic!("this read would block");
        }
    }

    fn utf16(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(bytes).collect()
    }

    #[test]
    fn input_converts_line_ends() {
        assert_eq!(read(b"a\r\nb\rc\n\r\nd\r\re\n\r").unwrap(), "a\nb\nc\n\nd\n\ne\n\n");
        assert_eq!(read(b"").unwrap(), "");
        assert_eq!(read(b"\r").unwrap(), "\n");
    }

    #[test]
    fn byte_order_mark_selects_the_encoding() {
        for (text, expected) in [("{\"key\": \"ключ 🗝\"}\r\nx", "{\"key\": \"ключ 🗝\"}\nx"), ("", "")]
        {
            assert_eq!(read(text.as_bytes()).unwrap(), expected);
            let marked = format!("\u{feff}{text}");
            assert_eq!(read(marked.as_bytes()).unwrap(), expected);
            assert_eq!(read(&utf16(&marked, u16::to_le_bytes)).unwrap(), expected);
            assert_eq!(read(&utf16(&marked, u16::to_be_bytes)).unwrap(), expected);
        }
    }

    #[test]
    fn utf16_without_a_mark_is_rejected() {
        for bytes in [u16::to_le_bytes, u16::to_be_bytes] {
            assert!(read(&utf16("\n{}\n", bytes)).unwrap_err().contains("UTF-16 without a byte-order mark"));
        }
    }

    #[test]
    fn invalid_utf16_is_not_replaced() {
        assert!(read(b"\xFF\xFEa\0\0\xD8b\0").is_err(), "a surrogate without its pair");
        assert!(read(b"\xFF\xFEa\0b").is_err(), "half a character");
        assert_eq!(read("a\u{fffd}".as_bytes()).unwrap(), "a\u{fffd}");
    }

    #[test]
    fn line_is_returned_without_waiting_for_more_input() {
        let _ = Input::new(BufReader::new(Stalled));
        for bytes in [b"{}\n".to_vec(), b"{}\r".to_vec(), utf16("\u{feff}{}\n", u16::to_le_bytes)] {
            let mut line = String::new();
            Input::new(BufReader::new(bytes.as_slice().chain(Stalled))).read_line(&mut line).unwrap();
            assert_eq!(line, "{}\n");
        }
    }
}
