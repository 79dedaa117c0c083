//! Parses EDN from a string.

use crate::formats::edn::{Edn, MAX_DEPTH, NotEdn};

/// A recursive descent parser.
pub(crate) struct Parser<'a> {
    text: &'a str,
    at: usize,
}

impl<'a> Parser<'a> {
    pub(crate) fn new(text: &'a str) -> Parser<'a> {
        Parser { text, at: 0 }
    }

    /// The current byte offset. After an error, this is the position of the error.
    pub(crate) fn at(&self) -> usize {
        self.at
    }

    /// The next datum, if there is one.
    pub(crate) fn next(&mut self) -> Result<Option<Edn>, NotEdn> {
        self.skip_blanks(0)?;
        if self.at == self.text.len() { Ok(None) } else { self.datum(0).map(Some) }
    }

    fn byte(&self) -> Option<u8> {
        self.text.as_bytes().get(self.at).copied()
    }

    /// Skips white space, comments, and data discarded by `#_`.
    fn skip_blanks(&mut self, depth: usize) -> Result<(), NotEdn> {
        loop {
            match self.byte() {
                Some(b' ' | b'\t' | b'\n' | b'\r' | b',' | 0x0b | 0x0c) => self.at += 1,
                Some(b';') => {
                    let rest = &self.text.as_bytes()[self.at..];
                    self.at += rest.iter().position(|&byte| byte == b'\n').unwrap_or(rest.len());
                }
                Some(b'#') if self.text.as_bytes().get(self.at + 1) == Some(&b'_') => {
                    self.at += 2;
                    self.datum(depth + 1)?;
                }
                _ => return Ok(()),
            }
        }
    }

    fn datum(&mut self, depth: usize) -> Result<Edn, NotEdn> {
        if depth > MAX_DEPTH {
            return Err(NotEdn::TooDeep);
        }
        self.skip_blanks(depth)?;
        let start = self.at;
        match self.byte().ok_or(NotEdn::Ends)? {
            b'"' => {
                self.at += 1;
                self.string().map(Edn::Text)
            }
            b'[' => self.sequence(b']', depth).map(Edn::Vector),
            b'(' => self.sequence(b')', depth).map(Edn::List),
            b'{' => {
                let mut pairs = Vec::new();
                self.at += 1;
                while !self.skip_closing(b'}', depth)? {
                    pairs.push((self.datum(depth + 1)?, self.datum(depth + 1)?));
                }
                Ok(Edn::Map(pairs))
            }
            b'#' => self.dispatch(depth),
            b'\\' => self.char(),
            // Parse and discard the metadata in `^metadata datum`.
            b'^' => {
                self.at += 1;
                self.datum(depth + 1)?;
                self.datum(depth + 1)
            }
            b'`' | b'\'' | b'@' | b'~' => self.unexpected(start, start + 1),
            _ => self.word(),
        }
    }

    /// Parses the elements of a collection. The parser must be at the opening bracket.
    fn sequence(&mut self, close: u8, depth: usize) -> Result<Vec<Edn>, NotEdn> {
        let mut all = Vec::new();
        self.at += 1;
        while !self.skip_closing(close, depth)? {
            all.push(self.datum(depth + 1)?);
        }
        Ok(all)
    }

    /// Consumes the bracket `close` and returns true, if it is the next token.
    fn skip_closing(&mut self, close: u8, depth: usize) -> Result<bool, NotEdn> {
        self.skip_blanks(depth)?;
        let closes = self.byte() == Some(close);
        self.at += usize::from(closes);
        Ok(closes)
    }

    /// Parses a form that starts with `#`: a set, a tagged datum, or Clojure syntax that is not part of EDN.
    fn dispatch(&mut self, depth: usize) -> Result<Edn, NotEdn> {
        let start = self.at;
        self.at += 1;
        match self.byte().ok_or(NotEdn::Ends)? {
            b'{' => self.sequence(b'}', depth).map(Edn::Set),
            // Read the regular expression `#"…"` as a string, and the var `#'name` as a symbol.
            b'"' | b'\'' => {
                self.at += usize::from(self.byte() == Some(b'\''));
                self.datum(depth + 1)
            }
            // Read `##Inf` as a symbol, and the namespaced map `#:prefix{…}` as a tagged map.
            b'#' => Ok(Edn::Symbol(format!("#{}", self.name()))),
            b':' => {
                let names = self.name().to_owned();
                self.datum(depth + 1).map(|map| Edn::Tagged(names, Box::new(map)))
            }
            first if first.is_ascii_alphabetic() => {
                let tag = self.name();
                let inner = self.datum(depth + 1)?;
                Ok(Edn::Tagged(tag.to_owned(), Box::new(inner)))
            }
            _ => {
                self.name();
                self.unexpected(start, self.at)
            }
        }
    }

    /// Consumes and returns the text up to the next whitespace, bracket, comma, semicolon or double quote.
    fn name(&mut self) -> &'a str {
        let rest = &self.text[self.at..];
        let ends = |c: char| c.is_whitespace() || ",;[]{}()\"".contains(c);
        let name = &rest[..rest.find(ends).unwrap_or(rest.len())];
        self.at += name.len();
        name
    }

    fn word(&mut self) -> Result<Edn, NotEdn> {
        let start = self.at;
        let word = self.name();
        if word.is_empty() {
            let first = self.text[start..].chars().next().map_or(0, char::len_utf8);
            return self.unexpected(start, start + first);
        }
        let numeric = word.trim_start_matches(['-', '+']).starts_with(|c: char| c.is_ascii_digit());
        match word {
            "nil" => Ok(Edn::Nil),
            "true" => Ok(Edn::Bool(true)),
            "false" => Ok(Edn::Bool(false)),
            _ if numeric => number(word).map_or_else(|| self.unexpected(start, self.at), Ok),
            _ => match word.strip_prefix(':') {
                Some("") => self.unexpected(start, self.at),
                Some(name) => Ok(Edn::Keyword(name.to_owned())),
                None => Ok(Edn::Symbol(word.to_owned())),
            },
        }
    }

    fn char(&mut self) -> Result<Edn, NotEdn> {
        let start = self.at;
        self.at += 1;
        let first = self.text[self.at..].chars().next().ok_or(NotEdn::Ends)?;
        self.at += first.len_utf8();
        self.name();
        let char = match &self.text[start + 1..self.at] {
            "newline" => '\n',
            "space" => ' ',
            "tab" => '\t',
            "return" => '\r',
            "backspace" => '\u{8}',
            "formfeed" => '\u{c}',
            name if name.len() == first.len_utf8() => first,
            name if let Some(code) = name.strip_prefix('u')
                && let Some(char) = u32::from_str_radix(code, 16).ok().and_then(char::from_u32) =>
            {
                char
            }
            _ => return self.unexpected(start, self.at),
        };
        Ok(Edn::Char(char))
    }

    /// Parses the rest of a string, after its opening quote.
    fn string(&mut self) -> Result<String, NotEdn> {
        let mut text = String::new();
        loop {
            let rest = &self.text[self.at..];
            let plain = rest.find(['"', '\\']).ok_or(NotEdn::Ends)?;
            text.push_str(&rest[..plain]);
            self.at += plain + 1;
            if rest.as_bytes()[plain] == b'"' {
                return Ok(text);
            }
            let escape = rest[plain + 1..].chars().next().ok_or(NotEdn::Ends)?;
            self.at += escape.len_utf8();
            text.push(match escape {
                'n' => '\n',
                't' => '\t',
                'r' => '\r',
                'b' => '\u{8}',
                'f' => '\u{c}',
                'u' => self.unicode_escape()?,
                plain @ ('"' | '\\') => plain,
                _ => return self.unexpected(self.at - 1 - escape.len_utf8(), self.at),
            });
        }
    }

    /// Parses the four hexadecimal digits after `\u`.
    fn unicode_escape(&mut self) -> Result<char, NotEdn> {
        let digits = self.text.get(self.at..self.at + 4).ok_or(NotEdn::Ends)?;
        let code = u32::from_str_radix(digits, 16).ok().and_then(char::from_u32);
        match code {
            Some(char) => {
                self.at += 4;
                Ok(char)
            }
            None => self.unexpected(self.at - 2, self.at + 4),
        }
    }

    /// Reports the bytes in `from..to` as unexpected.
    fn unexpected<T>(&mut self, from: usize, to: usize) -> Result<T, NotEdn> {
        self.at = from;
        Err(NotEdn::Unexpected(self.text[from..to].chars().take(MAX_SHOWN_CHARS).collect()))
    }
}

/// How many characters are shown in an error.
const MAX_SHOWN_CHARS: usize = 64;

fn number(word: &str) -> Option<Edn> {
    let whole = word.strip_suffix('N').unwrap_or(word);
    if let Ok(number) = whole.parse() {
        return Some(Edn::Integer(number));
    }
    if let Some(hexadecimal) = word.strip_prefix("0x") {
        return i128::from_str_radix(hexadecimal, 16).ok().map(Edn::Integer);
    }
    let digits = |part: &str| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit());
    let plain = word.trim_start_matches(['-', '+']);
    let ratio = plain.split_once('/').is_some_and(|(above, below)| digits(above) && digits(below));
    if ratio || digits(plain.trim_end_matches('N')) {
        // `Edn` can't represent ratios or integers beyond 128 bits, so keep them as symbols.
        return Some(Edn::Symbol(word.to_owned()));
    }
    let decimal = word.strip_suffix('M').unwrap_or(word);
    let float = decimal.bytes().all(|byte| b"+-.eE0123456789".contains(&byte));
    decimal.parse().ok().filter(|number: &f64| float && number.is_finite()).map(Edn::Float)
}
