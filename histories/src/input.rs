//! Normalizes text input to UTF-8 with LF line endings.
//!
//! Editors, spreadsheets and shells may produce byte-order marks, UTF-16 (`>` in PowerShell), and CR or CRLF
//! line endings. All formats are read through this conversion. Only a byte-order mark selects UTF-16.
//!
//! Invalid UTF-8 is passed on unchanged. Each format's parser can then ignore it in a comment, and reject it
//! in an op, where a replacement character could make two different values equal.

use std::io::{self, BufReader, Read};

use encoding_rs_io::{DecodeReaderBytes, DecodeReaderBytesBuilder};

const BUFFER_BYTES: usize = 64 << 10;

/// A reader that converts its source to UTF-8 with LF line endings and no byte-order mark.
pub(crate) type Input<R> = BufReader<LineFeeds<DecodeReaderBytes<R, Vec<u8>>>>;

pub(crate) fn normalized<R: Read>(from: R) -> Input<R> {
    let decoded = DecodeReaderBytesBuilder::new().utf8_passthru(true).strip_bom(true).build(from);
    BufReader::with_capacity(BUFFER_BYTES, LineFeeds { from: decoded, after_return: false })
}

/// A reader that converts CR and CRLF to LF.
#[derive(Debug)]
pub(crate) struct LineFeeds<R> {
    from: R,
    /// True if the last character was CR, so a following LF must be skipped.
    after_return: bool,
}

impl<R: Read> Read for LineFeeds<R> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        loop {
            let read = self.from.read(into)?;
            let length = normalize_line_ends(&mut into[..read], &mut self.after_return);
            // A piece may hold only the LF of a CRLF. Returning nothing would signal the end of the file.
            if length > 0 || read == 0 {
                return Ok(length);
            }
        }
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

#[cfg(test)]
mod tests {
    use std::io::BufRead as _;

    use super::*;

    /// Reads in pieces of several sizes, and asserts that the results are equal.
    fn read(bytes: &[u8]) -> Result<String, String> {
        let in_pieces_of = |piece| {
            let mut text = String::new();
            let read = normalized(Pieces { bytes, piece }).read_to_string(&mut text);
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
    fn replacement_character_is_valid_text() {
        assert_eq!(read(&utf16("\u{feff}a\u{fffd}", u16::to_le_bytes)).unwrap(), "a\u{fffd}");
    }

    #[test]
    fn line_is_returned_without_waiting_for_more_input() {
        let _ = normalized(Stalled);
        for bytes in [b"{}\n".to_vec(), b"{}\r".to_vec(), utf16("\u{feff}{}\n", u16::to_le_bytes)] {
            let mut line = String::new();
            normalized(bytes.as_slice().chain(Stalled)).read_line(&mut line).unwrap();
            assert_eq!(line, "{}\n");
        }
    }
}
