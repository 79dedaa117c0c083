//! EDN: Clojure's data notation, in which Jepsen writes its histories.
//!
//! `nil`, `true`, `12`, `1.5`, `"text"`, `\c`, `:keyword`, `symbol`, `(lists)`, `[vectors]`, `#{sets}`,
//! `{:maps "of pairs"}` and `#tagged data`. A comma is white space, `;` begins a comment, and `#_` discards
//! the next datum. [`Edn`] holds any of it, [`Edn::read_all`] parses it, and [`Display`](fmt::Display) writes
//! it.
//!
//! Clojure also prints forms that are not EDN, such as `#object[…]`, `1/2` or `##Inf`. They occur in errors
//! and in the values of faults, so they are read as the closest EDN: a tagged vector, or a symbol.
//!
//! Quoted forms are not supported. They cause an error with a position, and are never skipped silently.

pub(crate) mod fields;
pub(crate) mod parser;
pub(crate) mod stream;

use std::fmt;

use serde_json::{Map, Number, Value};

use crate::formats::edn::parser::Parser;

/// An EDN value, also called a datum.
#[derive(Clone, PartialEq, Debug)]
pub enum Edn {
    /// `nil`
    Nil,
    /// `true` or `false`
    Bool(bool),
    /// `12`
    Integer(i128),
    /// `1.5`
    Float(f64),
    /// `"text"`
    Text(String),
    /// `\c`
    Char(char),
    /// `:keyword`, stored without its colon.
    Keyword(String),
    /// `symbol`
    Symbol(String),
    /// `(…)`
    List(Vec<Edn>),
    /// `[…]`
    Vector(Vec<Edn>),
    /// `#{…}`, with elements in source order.
    Set(Vec<Edn>),
    /// `{…}`, with entries in source order.
    Map(Vec<(Edn, Edn)>),
    /// `#tag datum`
    Tagged(String, Box<Edn>),
}

/// An error for invalid or unsupported EDN.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum NotEdn {
    /// The input ends in the middle of a datum.
    #[error("unexpected end of input")]
    Ends,
    /// An unexpected character or token.
    #[error("unexpected `{0}`")]
    Unexpected(String),
    /// Values are nested too deeply.
    #[error("it is nested more than {MAX_DEPTH} levels deep")]
    TooDeep,
}

/// An error with its position.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("at byte {at}: {why}")]
pub struct EdnError {
    /// The byte offset of the error.
    pub(crate) at: usize,
    /// The cause of the error.
    pub(crate) why: NotEdn,
}

/// The nesting limit, which prevents stack overflows. Real histories stay below it.
pub(crate) const MAX_DEPTH: usize = 32;

impl Edn {
    /// Parses all top-level values in `text`.
    pub fn read_all(text: &str) -> Result<Vec<Edn>, EdnError> {
        let mut parser = Parser::new(text);
        let mut all = Vec::new();
        loop {
            match parser.next() {
                Ok(Some(datum)) => all.push(datum),
                Ok(None) => return Ok(all),
                Err(why) => return Err(EdnError { at: parser.at(), why }),
            }
        }
    }

    /// Returns a keyword's name without the colon, or `None` for any other type.
    pub(crate) fn keyword(&self) -> Option<&str> {
        match self {
            Edn::Keyword(name) => Some(name),
            _ => None,
        }
    }

    /// The contents of a keyword or string. Field names may use either form.
    pub(crate) fn name(&self) -> Option<&str> {
        match self {
            Edn::Keyword(name) | Edn::Text(name) => Some(name),
            _ => None,
        }
    }

    /// The datum without its tags.
    #[must_use]
    pub(crate) fn untagged(self) -> Edn {
        match self {
            Edn::Tagged(_, inner) => inner.untagged(),
            other => other,
        }
    }

    /// Converts to JSON, which has fewer types: keywords, symbols and characters become strings, lists and
    /// sets become arrays, tags are dropped, and numbers that JSON cannot hold become strings.
    pub(crate) fn into_json(self) -> Value {
        let array = |all: Vec<Edn>| all.into_iter().map(Edn::into_json).collect();
        match self {
            Edn::Nil => Value::Null,
            Edn::Bool(bool) => Value::Bool(bool),
            Edn::Integer(number) => {
                Number::from_i128(number).map_or_else(|| number.to_string().into(), Value::Number)
            }
            Edn::Float(number) => {
                Number::from_f64(number).map_or_else(|| number.to_string().into(), Value::Number)
            }
            Edn::Text(text) | Edn::Keyword(text) | Edn::Symbol(text) => Value::String(text),
            Edn::Char(char) => Value::String(char.to_string()),
            Edn::List(all) | Edn::Vector(all) | Edn::Set(all) => array(all),
            Edn::Map(pairs) => {
                let name = |key: Edn| key.name().map_or_else(|| key.to_string(), str::to_owned);
                Value::Object(pairs.into_iter().map(|(key, value)| (name(key), value.into_json())).collect())
            }
            Edn::Tagged(_, inner) => inner.into_json(),
        }
    }

    /// Converts from JSON. The keys of objects become keywords where possible.
    pub(crate) fn from_json(value: &Value) -> Edn {
        match value {
            Value::Null => Edn::Nil,
            Value::Bool(bool) => Edn::Bool(*bool),
            Value::Number(number) => match (number.as_i128(), number.as_f64()) {
                (Some(whole), _) => Edn::Integer(whole),
                (None, number) => Edn::Float(number.unwrap_or(f64::NAN)),
            },
            Value::String(text) => Edn::Text(text.clone()),
            Value::Array(all) => Edn::Vector(all.iter().map(Edn::from_json).collect()),
            Value::Object(pairs) => Edn::Map(pairs_of(pairs)),
        }
    }

    /// Creates a keyword, or a string if `name` is not a valid keyword.
    pub(crate) fn keyword_or_text(name: &str) -> Edn {
        let plain = |c: char| c.is_ascii_alphanumeric() || "-_.?!*".contains(c);
        let keyword = name.starts_with(|c: char| c.is_ascii_alphabetic()) && name.chars().all(plain);
        if keyword { Edn::Keyword(name.to_owned()) } else { Edn::Text(name.to_owned()) }
    }
}

fn pairs_of(object: &Map<String, Value>) -> Vec<(Edn, Edn)> {
    object.iter().map(|(name, value)| (Edn::keyword_or_text(name), Edn::from_json(value))).collect()
}

impl fmt::Display for Edn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Edn::Nil => f.write_str("nil"),
            Edn::Bool(bool) => write!(f, "{bool}"),
            Edn::Integer(number) if i64::try_from(*number).is_ok() => write!(f, "{number}"),
            // The suffix `N` marks an arbitrary-precision integer.
            Edn::Integer(number) => write!(f, "{number}N"),
            Edn::Float(number) => write!(f, "{number:?}"),
            Edn::Text(text) => write_text(f, text),
            Edn::Char('\n') => f.write_str("\\newline"),
            Edn::Char(' ') => f.write_str("\\space"),
            Edn::Char('\t') => f.write_str("\\tab"),
            Edn::Char('\r') => f.write_str("\\return"),
            Edn::Char(char) => write!(f, "\\{char}"),
            Edn::Keyword(name) => write!(f, ":{name}"),
            Edn::Symbol(name) => f.write_str(name),
            Edn::List(all) => write_all(f, "(", all, ")"),
            Edn::Vector(all) => write_all(f, "[", all, "]"),
            Edn::Set(all) => write_all(f, "#{", all, "}"),
            Edn::Map(pairs) => {
                f.write_str("{")?;
                for (place, (key, value)) in pairs.iter().enumerate() {
                    let apart = if place == 0 { "" } else { ", " };
                    write!(f, "{apart}{key} {value}")?;
                }
                f.write_str("}")
            }
            Edn::Tagged(tag, inner) => write!(f, "#{tag} {inner}"),
        }
    }
}

fn write_all(f: &mut fmt::Formatter<'_>, open: &str, all: &[Edn], close: &str) -> fmt::Result {
    f.write_str(open)?;
    for (place, datum) in all.iter().enumerate() {
        let apart = if place == 0 { "" } else { " " };
        write!(f, "{apart}{datum}")?;
    }
    f.write_str(close)
}

/// Writes a quoted string. Control characters are escaped, so that the string stays on one line and is safe
/// for terminals.
fn write_text(f: &mut fmt::Formatter<'_>, text: &str) -> fmt::Result {
    f.write_str("\"")?;
    for char in text.chars() {
        match char {
            '"' => f.write_str("\\\"")?,
            '\\' => f.write_str("\\\\")?,
            '\n' => f.write_str("\\n")?,
            '\r' => f.write_str("\\r")?,
            '\t' => f.write_str("\\t")?,
            control if control.is_control() => write!(f, "\\u{:04x}", u32::from(control))?,
            plain => write!(f, "{plain}")?,
        }
    }
    f.write_str("\"")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn edn_round_trip() {
        let text = concat!(
            r#"{:process 9, :value [nil -3 true], :key "x \"0\" \\\n\u001b"} [] {} :timed-out false 1.5 -0.25 1e300 "#,
            r#"\c \é \newline symbol (1 (2)) #{:n1 :n2} #jepsen.history.Op {:index 0} 18446744073709551615N"#,
        );
        let all = Edn::read_all(text).unwrap();
        let shown: Vec<String> = all.iter().map(Edn::to_string).collect();
        assert_eq!(shown.join(" "), text);
        assert_eq!(all[0].clone().into_json()["key"], "x \"0\" \\\n\u{1b}");
        assert_eq!(all[0].clone().into_json()["value"].to_string(), "[null,-3,true]");
        assert_eq!(all.last().unwrap().clone().into_json(), Value::from(u64::MAX));
    }

    #[test]
    fn edn_skips_comments_commas_and_discarded_data() {
        let text = "; a history\n[1, ; one\n #_ {:two 2} #_#_ 3 4 5 #{} #_6]#_7 ;";
        let all = Edn::read_all(text).unwrap();
        assert_eq!(all.iter().map(Edn::to_string).collect::<Vec<_>>(), ["[1 5 #{}]"]);
    }

    #[test]
    fn edn_accepts_forms_that_only_clojure_prints() {
        for (text, read) in [
            (
                r#"#object[java.lang.Object 0x1f "a\b\f"]"#,
                "#object [java.lang.Object 31 \"a\\u0008\\u000c\"]",
            ),
            (
                "[1/2 1.5M ##Inf 9999999999999999999999999999999999999999]",
                "[1/2 1.5 ##Inf 9999999999999999999999999999999999999999]",
            ),
            ("^{:line 1} [2] #:a{:b 1} #'a/b", "[2] #:a {:b 1} a/b"),
            (r#"#"a|b" \backspace \u0041"#, "\"a|b\" \\\u{8} \\A"),
        ] {
            let all = Edn::read_all(text).unwrap();
            assert_eq!(all.iter().map(Edn::to_string).collect::<Vec<_>>().join(" "), read, "{text}");
        }
    }

    #[test]
    fn edn_error_has_its_position() {
        let rejected = |text: &str| Edn::read_all(text).unwrap_err();
        for text in ["[1", "{:a 1", "{:a", "\"x", "\"x\\", "[", "#", "#tag", "#_", "\\", "#{1", "(1 2"] {
            assert_eq!(rejected(text).why, NotEdn::Ends, "{text}");
        }
        for (text, what, at) in [
            ("1 ]", "]", 2),
            ("{:a}", "}", 3),
            ("[1 (2]", "]", 5),
            (": a", ":", 0),
            ("12 1/x", "1/x", 3),
            ("1.5K", "1.5K", 0),
            (r#""a\q""#, "\\q", 2),
            ("`b", "`", 0),
            ("#<Object>", "#<Object>", 0),
            ("\\word", "\\word", 0),
        ] {
            let expected = EdnError { at, why: NotEdn::Unexpected(what.to_owned()) };
            assert_eq!(rejected(text), expected, "{text}");
        }
        assert_eq!(rejected(&"[".repeat(100_000)).why, NotEdn::TooDeep);
        assert_eq!(rejected(&"#a ".repeat(100_000)).why, NotEdn::TooDeep);
        assert_eq!(rejected(&"#_".repeat(100_000)).why, NotEdn::TooDeep);
    }
}
