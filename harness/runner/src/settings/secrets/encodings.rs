//! Undoes the encodings in which a service may repeat a secret.
//!
//! Encoders disagree about which characters they escape, so no list of spellings is complete. Instead, the text is
//! decoded, and each decoded byte remembers its position in the original.

use std::ops::Range;

/// How many encodings may be nested, as in a URL within HTML.
const MAX_DEPTH: usize = 2;
/// The longest HTML character reference that is recognized, in bytes.
const MAX_REFERENCE_LENGTH: usize = 12;

/// The meaning of an escape sequence.
enum Unescaped {
    Byte(u8),
    Char(char),
}

/// Decodes the escape sequence at the start of the input, and returns its length too.
type Decoder = fn(&[u8]) -> Option<(Unescaped, usize)>;

/// Each decoder, with a byte that the input must contain for it to be worth trying.
const DECODERS: [(u8, Decoder); 4] = [(b'%', percent), (b'+', form), (b'&', html), (b'\\', backslash)];

/// A text, after some of its encodings were undone.
pub(super) struct Decoded<'a> {
    pub(super) bytes: &'a [u8],
    /// The position of each byte, and of the end, in the original text. `None` if this is the original.
    origins: Option<&'a [usize]>,
}

impl Decoded<'_> {
    /// Returns the part of the original text that these bytes come from.
    pub(super) fn origin(&self, range: Range<usize>) -> Range<usize> {
        self.position(range.start)..self.position(range.end)
    }

    fn position(&self, index: usize) -> usize {
        self.origins.map_or(index, |origins| origins[index])
    }

    fn visit(&self, depth: usize, visitor: &mut dyn FnMut(&Decoded<'_>)) {
        visitor(self);
        if depth == MAX_DEPTH {
            return;
        }
        for (_, decoder) in DECODERS.iter().filter(|(marker, _)| self.bytes.contains(marker)) {
            let (bytes, origins) = self.decode(*decoder);
            if bytes != self.bytes {
                Decoded { bytes: &bytes, origins: Some(&origins) }.visit(depth + 1, visitor);
            }
        }
    }

    fn decode(&self, decoder: Decoder) -> (Vec<u8>, Vec<usize>) {
        let mut bytes = Vec::new();
        let mut origins = Vec::new();
        let mut index = 0;
        while let rest @ [first, ..] = &self.bytes[index..] {
            let (unescaped, length) = decoder(rest).unwrap_or((Unescaped::Byte(*first), 1));
            match unescaped {
                Unescaped::Byte(byte) => bytes.push(byte),
                Unescaped::Char(letter) => bytes.extend(letter.encode_utf8(&mut [0; 4]).bytes()),
            }
            origins.resize(bytes.len(), self.position(index));
            index += length;
        }
        origins.push(self.position(index));
        (bytes, origins)
    }
}

/// Calls `visitor` with the text itself, and with each way to decode it.
pub(super) fn for_each_decoding(text: &str, visitor: &mut dyn FnMut(&Decoded<'_>)) {
    Decoded { bytes: text.as_bytes(), origins: None }.visit(0, visitor);
}

fn percent(input: &[u8]) -> Option<(Unescaped, usize)> {
    let byte = number(input.strip_prefix(b"%")?.get(..2)?, 16)?;
    Some((Unescaped::Byte(byte.try_into().ok()?), 3))
}

fn form(input: &[u8]) -> Option<(Unescaped, usize)> {
    if input.starts_with(b"+") { Some((Unescaped::Byte(b' '), 1)) } else { percent(input) }
}

fn html(input: &[u8]) -> Option<(Unescaped, usize)> {
    let rest = input.strip_prefix(b"&")?;
    let length = rest.iter().take(MAX_REFERENCE_LENGTH).position(|byte| *byte == b';')?;
    let letter = match &rest[..length] {
        b"amp" => '&',
        b"lt" => '<',
        b"gt" => '>',
        b"quot" => '"',
        b"apos" => '\'',
        [b'#', b'x' | b'X', digits @ ..] => char::from_u32(number(digits, 16)?)?,
        [b'#', digits @ ..] => char::from_u32(number(digits, 10)?)?,
        _ => return None,
    };
    Some((Unescaped::Char(letter), length + 2))
}

/// Decodes the escapes of JSON, and of string literals in most languages.
fn backslash(input: &[u8]) -> Option<(Unescaped, usize)> {
    let byte = match input.strip_prefix(b"\\")? {
        [b'u', ..] => return utf16(input),
        [b'x', digits @ ..] => {
            return Some((Unescaped::Byte(number(digits.get(..2)?, 16)?.try_into().ok()?), 4));
        }
        [b'b', ..] => b'\x08',
        [b'f', ..] => b'\x0c',
        [b'n', ..] => b'\n',
        [b'r', ..] => b'\r',
        [b't', ..] => b'\t',
        [byte, ..] if byte.is_ascii_punctuation() => *byte,
        _ => return None,
    };
    Some((Unescaped::Byte(byte), 2))
}

/// Decodes `\u00e9`, or two such escapes that are a surrogate pair.
fn utf16(input: &[u8]) -> Option<(Unescaped, usize)> {
    const LENGTH: usize = 6;
    let unit = |escape: &[u8]| u16::try_from(number(escape.strip_prefix(b"\\u")?, 16)?).ok();
    let letter = char::decode_utf16(input.chunks_exact(LENGTH).map_while(unit)).next()?.ok()?;
    Some((Unescaped::Char(letter), letter.len_utf16() * LENGTH))
}

fn number(digits: &[u8], radix: u32) -> Option<u32> {
    u32::from_str_radix(str::from_utf8(digits).ok()?, radix).ok()
}

/// Returns the value of a digit of Base64, in the standard alphabet or in the alphabet for URLs.
pub(super) fn base64_digit(byte: u8) -> Option<u8> {
    match byte {
        b'A'..=b'Z' => Some(byte - b'A'),
        b'a'..=b'z' => Some(byte - b'a' + 26),
        b'0'..=b'9' => Some(byte - b'0' + 52),
        b'+' | b'-' => Some(62),
        b'/' | b'_' => Some(63),
        _ => None,
    }
}

/// Decodes Base64 up to the first byte that is not a digit. A strict decoder would reject a part of a longer string.
pub(super) fn decode_base64(encoded: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::new();
    let mut bits = 0_u16;
    let mut count = 0;
    for digit in encoded.iter().map_while(|byte| base64_digit(*byte)) {
        bits = (bits << 6) | u16::from(digit);
        count += 6;
        if count >= 8 {
            count -= 8;
            bytes.push((bits >> count).to_le_bytes()[0]);
        }
    }
    bytes
}

/// Encodes a string for a path, a query or a form.
pub(crate) fn percent_encoded(text: &str) -> String {
    use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
    const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');
    utf8_percent_encode(text, RESERVED).to_string()
}
