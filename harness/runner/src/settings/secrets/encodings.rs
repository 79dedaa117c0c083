//! Decodes text, so that a secret is found even if a service echoes it in an escaped form.
//!
//! Encoders disagree about which characters they escape, so listing every encoded form of a secret is
//! impossible. Instead, the text is decoded and searched, and each match is mapped back to its position in
//! the original.

use std::ops::Range;

use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE, Engine as _};

/// How many encodings may be nested, as in a URL within HTML.
const MAX_DEPTH: usize = 2;
/// The longest HTML character reference that is recognized, in bytes.
const MAX_REFERENCE_LENGTH: usize = 12;

/// The byte or character that an escape sequence decodes to.
enum Unescaped {
    Byte(u8),
    Char(char),
}

/// Decodes the escape sequence at the start of the input, and returns its length too.
type Decoder = fn(&[u8]) -> Option<(Unescaped, usize)>;

/// Each decoder, with two bytes that can start its escape sequences. A decoder is skipped unless the input
/// contains the first of these bytes.
const DECODERS: [([u8; 2], Decoder); 5] =
    [(*b"%%", percent), (*b"+%", form), (*b"&&", html), (*b"\\\\", backslash), (*b"''", apostrophe)];

/// A partly decoded string, which can map its positions back to the original.
pub(super) struct Decoded<'a> {
    pub(super) bytes: &'a [u8],
    /// The text before the last decoding. `None` if this is the original.
    source: Option<&'a Decoded<'a>>,
    /// For each decoded escape sequence, its end offset in `bytes` and its end offset in `source`.
    escapes: &'a [(usize, usize)],
}

impl Decoded<'_> {
    /// Maps a range of the decoded bytes to the corresponding range of the original text.
    pub(super) fn origin(&self, range: Range<usize>) -> Range<usize> {
        self.position(range.start)..self.position(range.end)
    }

    fn position(&self, index: usize) -> usize {
        let earlier = &self.escapes[..self.escapes.partition_point(|(end, _)| *end <= index)];
        let (end, end_in_source) = earlier.last().copied().unwrap_or_default();
        self.source.map_or(index, |source| source.position(end_in_source + index - end))
    }

    fn visit(&self, depth: usize, visitor: &mut dyn FnMut(&Decoded<'_>)) {
        visitor(self);
        if depth == MAX_DEPTH {
            return;
        }
        for (markers, decoder) in DECODERS.iter().filter(|(markers, _)| self.bytes.contains(&markers[0])) {
            let (bytes, escapes) = self.decode(*markers, *decoder);
            if !escapes.is_empty() {
                Decoded { bytes: &bytes, source: Some(self), escapes: &escapes }.visit(depth + 1, visitor);
            }
        }
    }

    fn decode(&self, markers: [u8; 2], decoder: Decoder) -> (Vec<u8>, Vec<(usize, usize)>) {
        let mut bytes = Vec::new();
        let mut escapes = Vec::new();
        let mut copied = 0;
        let mut index = 0;
        while index < self.bytes.len() {
            if (self.bytes[index] == markers[0] || self.bytes[index] == markers[1])
                && let Some((unescaped, length)) = decoder(&self.bytes[index..])
            {
                bytes.extend_from_slice(&self.bytes[copied..index]);
                match unescaped {
                    Unescaped::Byte(byte) => bytes.push(byte),
                    Unescaped::Char(letter) => bytes.extend(letter.encode_utf8(&mut [0; 4]).bytes()),
                }
                index += length;
                copied = index;
                escapes.push((bytes.len(), index));
            } else {
                index += 1;
            }
        }
        bytes.extend_from_slice(&self.bytes[copied..]);
        (bytes, escapes)
    }
}

/// Calls `visitor` with the text itself, and with each way to decode it.
pub(super) fn for_each_decoding(text: &str, visitor: &mut dyn FnMut(&Decoded<'_>)) {
    Decoded { bytes: text.as_bytes(), source: None, escapes: &[] }.visit(0, visitor);
}

/// Decodes an apostrophe within single quotes, as shells, SQL and YAML write it.
fn apostrophe(input: &[u8]) -> Option<(Unescaped, usize)> {
    let escape =
        [r"'\''", r#"'"'"'"#, "''"].into_iter().find(|escape| input.starts_with(escape.as_bytes()))?;
    Some((Unescaped::Byte(b'\''), escape.len()))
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
        [byte, ..] if byte.is_ascii_punctuation() || *byte == b' ' => *byte,
        _ => return None,
    };
    Some((Unescaped::Byte(byte), 2))
}

/// Decodes `\u00e9`, or two such escapes that are a surrogate pair.
fn utf16(input: &[u8]) -> Option<(Unescaped, usize)> {
    const LENGTH: usize = 6;
    let unit = |escape: &[u8; LENGTH]| u16::try_from(number(escape.strip_prefix(b"\\u")?, 16)?).ok();
    let letter = char::decode_utf16(input.as_chunks::<LENGTH>().0.iter().map_while(unit)).next()?.ok()?;
    Some((Unescaped::Char(letter), letter.len_utf16() * LENGTH))
}

fn number(digits: &[u8], radix: u32) -> Option<u32> {
    u32::from_str_radix(str::from_utf8(digits).ok()?, radix).ok()
}

/// Returns the substrings to search for to find `secret` inside Base64 data: one for each of the two
/// alphabets and three byte alignments. Characters that also depend on neighboring bytes are trimmed.
pub(super) fn base64_spellings(secret: &[u8]) -> impl Iterator<Item = Vec<u8>> {
    itertools::iproduct!([&BASE64_STANDARD, &BASE64_URL_SAFE], 0..3_usize).map(move |(alphabet, offset)| {
        let data = [&[0; 2][..offset], secret].concat();
        alphabet.encode(&data).as_bytes()[(offset * 8).div_ceil(6)..data.len() * 8 / 6].to_vec()
    })
}

/// Encodes a string for a path, a query or a form.
pub(crate) fn percent_encoded(text: &str) -> String {
    use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
    const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');
    utf8_percent_encode(text, RESERVED).to_string()
}
