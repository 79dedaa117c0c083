//! Streams EDN or JSON values from a source that may be larger than memory.
//!
//! An EDN history has one map per op, but not necessarily one map per line. It may be a vector of maps on any
//! number of lines, with comments in between. The stream therefore splits its input where brackets balance,
//! and holds one datum at a time.
//!
//! A truncated last datum is tolerated. However, a missing bracket earlier in the file looks the same, and
//! would silently swallow everything after it. If the unfinished datum appears to contain further maps, it is
//! reported as an error at its start.
//!
//! JSON has compatible brackets, strings and commas, so the same rules also split arrays of objects.

use std::borrow::Cow;
use std::io::{self, BufRead};
use std::str::Utf8Error;

use crate::attempt::Torn;
use crate::formats::edn::parser::Parser;
use crate::formats::edn::{Edn, NotEdn};
use crate::formats::line::NotALine;
use crate::lines::MAX_LINE_BYTES;

/// Yields the top-level values of a source. If the source is a single vector or list, yields its elements.
#[derive(Debug)]
pub(crate) struct DatumStream<R> {
    from: R,
    /// Buffered input.
    buffer: Vec<u8>,
    /// The offset of the first unconsumed byte in `buffer`.
    start: usize,
    place: Place,
    outer: Outer,
    torn: Option<Torn>,
}

/// A position in the file. Lines and columns start at 1, and columns count bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Place {
    pub(crate) line: u64,
    pub(crate) column: u64,
}

impl Place {
    pub(crate) const START: Place = Place { line: 1, column: 1 };

    fn past(self, bytes: &[u8]) -> Place {
        // Fast path: most values fit on one line, and `contains` is faster than a byte-by-byte scan.
        if !bytes.contains(&b'\n') {
            return Place { column: self.column + bytes.len() as u64, ..self };
        }
        let lines = bytes.split(|&byte| byte == b'\n').count() as u64 - 1;
        let tail = bytes.iter().rposition(|&byte| byte == b'\n').map(|newline| bytes.len() - newline);
        let column = tail.map_or(self.column + bytes.len() as u64, |tail| tail as u64);
        Place { line: self.line + lines, column }
    }
}

/// The state of the optional vector or list that encloses the whole history.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Outer {
    /// Nothing was read yet.
    Unknown,
    None,
    /// Inside a collection that ends with this bracket.
    Until(u8),
    Ended,
}

/// An error while reading the next datum.
#[derive(Debug)]
pub(crate) enum StreamError {
    Io(io::Error),
    Invalid(NotALine),
    NotJson(String),
}

/// A parsed datum, or `None` if `#_` discarded it. An error includes its byte offset.
pub(crate) type Parsed<T> = Result<Option<T>, (usize, StreamError)>;

pub(crate) fn parse_edn(text: &str) -> Parsed<Edn> {
    let mut parser = Parser::new(text);
    parser.next().map_err(|why| match why {
        // A closing bracket is missing, and we can't tell where, so point at the start of the datum.
        NotEdn::Ends => (0, StreamError::Invalid(why.into())),
        _ => (parser.at(), StreamError::Invalid(why.into())),
    })
}

impl<R: BufRead> DatumStream<R> {
    pub(crate) fn new(from: R) -> DatumStream<R> {
        let buffer = Vec::new();
        let outer = Outer::Unknown;
        DatumStream { from, buffer, start: 0, place: Place::START, outer, torn: None }
    }

    /// Creates a stream that starts with `line`, which the caller has already read from the source.
    pub(crate) fn after(line: Vec<u8>, number: u64, from: R) -> DatumStream<R> {
        DatumStream { buffer: line, place: Place { line: number, column: 1 }, ..DatumStream::new(from) }
    }

    /// The incomplete last datum, once the end is reached.
    pub(crate) fn torn(&self) -> Option<Torn> {
        self.torn
    }

    /// The next datum with its position, parsed by `parse`, or an error with its position.
    pub(crate) fn next_with<T>(
        &mut self,
        mut parse: impl FnMut(&str) -> Parsed<T>,
    ) -> Result<Option<(Place, T)>, (Place, StreamError)> {
        loop {
            let at = |place: Place| move |stopped| (place, stopped);
            self.skip_blanks().map_err(at(self.place))?;
            let Some(&first) = self.buffer.get(self.start) else {
                if matches!(self.outer, Outer::Until(_)) {
                    self.torn = Some(Torn { line: self.place.line, bytes: 0 });
                }
                return Ok(None);
            };
            match (self.outer, first) {
                (Outer::Unknown, b'[') => self.enter(b']'),
                (Outer::Unknown, b'(') => self.enter(b')'),
                (Outer::Until(close), first) if first == close => {
                    self.advance(1);
                    self.outer = Outer::Ended;
                }
                (Outer::Ended, first) => {
                    let why = NotEdn::Unexpected(char::from(first).to_string());
                    return Err((self.place, StreamError::Invalid(why.into())));
                }
                _ => {
                    if self.outer == Outer::Unknown {
                        self.outer = Outer::None;
                    }
                    let place = self.place;
                    if let Some(datum) = self.datum(&mut parse)? {
                        return Ok(Some((place, datum)));
                    }
                    if self.torn.is_some() {
                        return Ok(None);
                    }
                }
            }
        }
    }

    fn enter(&mut self, close: u8) {
        self.advance(1);
        self.outer = Outer::Until(close);
    }

    fn advance(&mut self, bytes: usize) {
        self.place = self.place.past(&self.buffer[self.start..self.start + bytes]);
        self.start += bytes;
    }

    /// Reads more input into the buffer. Returns false at end of file.
    fn fill(&mut self) -> Result<bool, StreamError> {
        if self.start > 0 {
            self.buffer.drain(..self.start);
            self.start = 0;
        }
        if self.buffer.len() > MAX_LINE_BYTES {
            return Err(StreamError::Invalid(NotALine::TooLong));
        }
        loop {
            match self.from.fill_buf() {
                Ok(more) => {
                    let taken = more.len();
                    self.buffer.extend_from_slice(more);
                    self.from.consume(taken);
                    return Ok(taken > 0);
                }
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(StreamError::Io(error)),
            }
        }
    }

    fn skip_blanks(&mut self) -> Result<(), StreamError> {
        let mut comment = false;
        loop {
            let rest = &self.buffer[self.start..];
            let left = rest.len();
            let blanks = rest.iter().position(|&byte| {
                comment = if comment { byte != b'\n' } else { byte == b';' };
                !(comment || byte.is_ascii_whitespace() || byte == b',' || byte == 0x0b)
            });
            self.advance(blanks.unwrap_or(left));
            if blanks.is_some() || !self.fill()? {
                return Ok(());
            }
        }
    }

    /// Consumes and parses the next datum. Returns `None` if `#_` discards it, or if the file ends in the
    /// middle of it.
    fn datum<T>(&mut self, parse: impl FnOnce(&str) -> Parsed<T>) -> Result<Option<T>, (Place, StreamError)> {
        let place = self.place;
        let mut scanner = DatumScanner::default();
        let mut seen = 0;
        let whole = loop {
            let fresh = &self.buffer[self.start + seen..];
            if let Some(end) = scanner.find_end(fresh) {
                seen += end;
                break true;
            }
            seen += fresh.len();
            if !self.fill().map_err(|stopped| (place, stopped))? {
                break scanner.is_word();
            }
        };
        let bytes = &self.buffer[self.start..self.start + seen];
        if !whole && !contains_further_maps(bytes) {
            self.torn = Some(Torn { line: place.line, bytes: seen });
            self.advance(seen);
            return Ok(None);
        }
        let wrong = |(at, why): (usize, StreamError)| (place.past(&bytes[..at]), why);
        let text = edn_text(bytes)
            .map_err(|error| wrong((error.valid_up_to(), StreamError::Invalid(NotALine::NotText))))?;
        let datum = parse(&text).map_err(wrong)?;
        if !whole {
            return Err(wrong((0, StreamError::Invalid(NotEdn::Ends.into()))));
        }
        self.advance(seen);
        Ok(datum)
    }
}

/// Validates EDN as UTF-8, except for its comments. Byte offsets stay the same.
pub(crate) fn edn_text(bytes: &[u8]) -> Result<Cow<'_, str>, Utf8Error> {
    if let Ok(text) = str::from_utf8(bytes) {
        return Ok(Cow::Borrowed(text));
    }
    let mut scanner = DatumScanner::default();
    let mut cleaned = Vec::with_capacity(bytes.len());
    for &byte in bytes {
        scanner.ends(byte);
        let is_ignored = scanner.inside == Inside::Comment && !byte.is_ascii();
        cleaned.push(if is_ignored { b' ' } else { byte });
    }
    String::from_utf8(cleaned).map(Cow::Owned).map_err(|error| error.utf8_error())
}

/// True if a later line of an unfinished datum looks like the start of a new op.
fn contains_further_maps(bytes: &[u8]) -> bool {
    let mut later = bytes.split(|&byte| byte == b'\n').skip(1).map(<[u8]>::trim_ascii_start);
    later.any(|line| line.starts_with(b"{") || line.starts_with(b"#"))
}

/// Finds the end of a datum, byte by byte.
#[derive(Default)]
struct DatumScanner {
    depth: usize,
    inside: Inside,
    /// True if the latest word starts with `#`, so a tagged datum must follow it.
    tag: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Default)]
enum Inside {
    /// Between words.
    #[default]
    Nothing,
    Word,
    /// After the backslash of a character literal, such as `\c`.
    Char,
    Text,
    /// After a backslash in a string.
    Escape,
    Comment,
}

impl DatumScanner {
    /// True if the scanner is in a top-level word, such as `12`. Unlike other data, a word is complete if the
    /// input ends there.
    fn is_word(&self) -> bool {
        self.depth == 0 && !self.tag && self.inside == Inside::Word
    }

    /// Returns the offset at which the datum ends, or `None` if it continues past `bytes`.
    fn find_end(&mut self, bytes: &[u8]) -> Option<usize> {
        bytes.iter().enumerate().find_map(|(at, &byte)| self.ends(byte).map(|with| at + usize::from(with)))
    }

    /// Scans one byte. Returns `Some` if the datum ends here, with `true` if it includes this byte.
    fn ends(&mut self, byte: u8) -> Option<bool> {
        match (self.inside, byte) {
            (Inside::Text, b'"') => return self.closed(),
            (Inside::Text, b'\\') => self.inside = Inside::Escape,
            (Inside::Escape, _) => self.inside = Inside::Text,
            (Inside::Char, _) => self.inside = Inside::Word,
            (Inside::Comment, b'\n') => self.inside = Inside::Nothing,
            (Inside::Text | Inside::Comment, _) => {}
            (_, b'"' | b';' | b'(' | b'[' | b'{' | b')' | b']' | b'}' | b',') => return self.delimiter(byte),
            (_, blank) if blank.is_ascii_whitespace() => return self.delimiter(blank),
            (Inside::Nothing, b'\\') => self.inside = Inside::Char,
            (Inside::Nothing, _) => {
                self.inside = Inside::Word;
                self.tag = byte == b'#';
            }
            (Inside::Word, _) => {}
        }
        None
    }

    /// Scans a delimiter: whitespace, a bracket, a comma, a semicolon or a double quote. The result has the
    /// same meaning as for `ends`.
    fn delimiter(&mut self, byte: u8) -> Option<bool> {
        if self.inside == Inside::Word && self.depth == 0 && !self.tag {
            return Some(false);
        }
        self.inside = Inside::Nothing;
        match byte {
            b'"' => self.inside = Inside::Text,
            b';' => self.inside = Inside::Comment,
            b'(' | b'[' | b'{' => self.depth += 1,
            b')' | b']' | b'}' if self.depth > 0 => {
                self.depth -= 1;
                return self.closed();
            }
            // End the datum at an unmatched closing bracket, so that the parser reports the bracket.
            b')' | b']' | b'}' => return Some(true),
            _ => {}
        }
        None
    }

    fn closed(&mut self) -> Option<bool> {
        self.inside = Inside::Nothing;
        (self.depth == 0).then_some(true)
    }
}

#[cfg(test)]
mod tests {
    use std::io::BufReader;

    use super::*;

    type All = (Vec<String>, Option<Torn>);

    /// Reads `text` with a buffer of `piece` bytes.
    fn read(text: &str, piece: usize) -> Result<All, String> {
        let mut data = DatumStream::new(BufReader::with_capacity(piece, text.as_bytes()));
        let mut all = Vec::new();
        loop {
            match data.next_with(parse_edn) {
                Ok(Some((place, datum))) => all.push(format!("{}:{} {datum}", place.line, place.column)),
                Ok(None) => return Ok((all, data.torn())),
                Err((place, StreamError::Invalid(why))) => {
                    return Err(format!("{}:{} {why}", place.line, place.column));
                }
                Err((_, other)) => panic!("{other:?}"),
            }
        }
    }

    /// Reads with several buffer sizes and asserts that the results are equal.
    fn read_all(text: &str) -> Result<All, String> {
        let whole = read(text, 1 << 13);
        for piece in [1, 2, 3, 7] {
            assert_eq!(read(text, piece), whole, "{text} in pieces of {piece}");
        }
        whole
    }

    #[test]
    fn stream_yields_the_elements_of_an_outer_vector() {
        for (text, expected) in [
            ("{:a 1}\n{:b 2}", vec!["1:1 {:a 1}", "2:1 {:b 2}"]),
            ("[{:a 1}\n {:b \"]}\"}]\n", vec!["1:2 {:a 1}", "2:2 {:b \"]}\"}"]),
            ("; x ]\n( ; y\n{:a ; z }\n 1},{:b \\]})", vec!["3:1 {:a 1}", "4:5 {:b \\]}"]),
            ("#a{:b 1}#c.D {}", vec!["1:1 #a {:b 1}", "1:9 #c.D {}"]),
            ("#_{:a 1} 12 #{3}", vec!["1:10 12", "1:13 #{3}"]),
            ("word", vec!["1:1 word"]),
            ("[]", vec![]),
            (" ,\n", vec![]),
        ] {
            let expected = expected.into_iter().map(str::to_owned).collect();
            assert_eq!(read_all(text), Ok((expected, None)), "{text}");
        }
    }

    #[test]
    fn stream_distinguishes_torn_end_and_missing_bracket() {
        for (text, line, bytes) in
            [("{:a 1}\n{:b \"x", 2, 6), ("[{:a 1}\n", 2, 0), ("{:a 1} {:b [1\n2", 1, 8), ("{:a 1} #a", 1, 2)]
        {
            let (all, torn) = read_all(text).unwrap();
            assert_eq!(all, ["1:1 {:a 1}".replace("1:1", if text.starts_with('[') { "1:2" } else { "1:1" })]);
            assert_eq!(torn, Some(Torn { line, bytes }), "{text}");
        }
        assert_eq!(read_all("{:a 1}\n {:b 1\n{:c 1}\n"), Err("2:2 unexpected end of input".to_owned()));
    }

    #[test]
    fn stream_error_has_its_position() {
        for (text, why) in [
            ("[{:a 1}]\n]", "2:1 unexpected `]`"),
            ("{:a 1}\n ]", "2:2 unexpected `]`"),
            ("{:a\n  {:b 1 :c}}", "2:11 unexpected `}`"),
        ] {
            assert_eq!(read_all(text), Err(why.to_owned()), "{text}");
        }
    }
}
