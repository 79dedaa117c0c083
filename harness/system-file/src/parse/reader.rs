//! Reads single values of a system file. Each error names the line.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt::Display;
use std::ops::Range;
use std::time::Duration;

use history::meant_by;
use itertools::Itertools as _;
use nemesis::Span;
use serde::Deserialize;
use toml::Spanned;

use super::ParseContext;
use crate::description::{Check, Need};
use crate::error::ParseError;
use crate::files::{CommandLine, Files};
use crate::placeholders::Known;

/// The keys of a table, with their source locations.
pub(super) type Keys = BTreeMap<Spanned<String>, toml::Value>;

/// The maximum timeout. A longer one is most likely a typo.
const MAX_TIMEOUT: Duration = Duration::from_hours(24);

#[derive(Deserialize)]
#[serde(
    untagged,
    expecting = "expected \"tcp\", an address that begins with http://, { url = \"…\", contains = \"…\" }, or a command"
)]
pub(super) enum CheckEntry {
    Text(String),
    Command(Vec<String>),
    Answer(AnswerEntry),
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct AnswerEntry {
    url: String,
    contains: String,
}

#[derive(Deserialize)]
#[serde(
    untagged,
    expecting = "expected installation instructions, or { check = [COMMAND], install = \"…\" }"
)]
pub(super) enum NeedEntry {
    Program(String),
    Checked { check: Vec<String>, install: String },
}

/// A TOML value that is either a single string or a list of strings.
#[derive(Deserialize)]
#[serde(untagged, expecting = "expected a name in quotes, or a list of names")]
pub(super) enum Names {
    One(String),
    Several(Vec<String>),
}

impl Names {
    pub(super) fn as_slice(&self) -> &[String] {
        match self {
            Names::One(name) => std::slice::from_ref(name),
            Names::Several(names) => names,
        }
    }
}

/// The value of an option or flag, which needs no quotes if it is a number or a boolean.
#[derive(Deserialize)]
#[serde(untagged, expecting = "expected a string, a number, true or false")]
pub(super) enum Scalar {
    Text(String),
    Integer(i64),
    Float(f64),
    Boolean(bool),
}

impl Scalar {
    pub(super) fn to_text(&self) -> String {
        match self {
            Scalar::Text(text) => text.clone(),
            Scalar::Integer(number) => number.to_string(),
            Scalar::Float(number) => number.to_string(),
            Scalar::Boolean(flag) => flag.to_string(),
        }
    }
}

/// The text of a system file, and the context needed to validate its values.
pub(super) struct Reader<'a> {
    pub(super) text: &'a str,
    pub(super) files: &'a Files,
    pub(super) context: &'a ParseContext,
    pub(super) known: Known,
    /// Warnings about likely mistakes, with line numbers.
    pub(super) warnings: RefCell<Vec<String>>,
}

impl Reader<'_> {
    pub(super) fn line(&self, span: &Range<usize>) -> usize {
        let before = self.text.get(..span.start).unwrap_or(self.text);
        before.matches('\n').count() + 1
    }

    pub(super) fn error(&self, span: Range<usize>, why: impl Display) -> ParseError {
        ParseError::new(self.line(&span), why)
    }

    pub(super) fn toml<T: serde::de::DeserializeOwned>(&self) -> Result<T, ParseError> {
        toml::from_str(self.text).map_err(|error| {
            let span = error.span().unwrap_or_default();
            // Replace the TOML error for a password, because it would quote the value.
            let before = self.text.get(..span.start).unwrap_or_default();
            let up_to_key = before.trim_end_matches([' ', '=']);
            if up_to_key.ends_with("password") {
                return self.error(span, "the password must be a string in quotes");
            }
            if up_to_key.ends_with("maintenance") && error.message().ends_with("expected a map") {
                let example = r#"maintenance.compact = ["./admin", "compact", "{port}"]"#;
                return self.error(span, format!("each maintenance command needs a name, as in `{example}`"));
            }
            let found = self.text.get(span.clone()).unwrap_or_default();
            let expected = match error.message().strip_prefix("invalid type: ").unwrap_or_default() {
                kind if kind.starts_with("map") => {
                    "expected a list; each table in a list needs [[double brackets]]".into()
                }
                kind if kind.starts_with("string") => {
                    r#"expected a list such as ["./server", "{port}"]"#.into()
                }
                _ => format!("expected a list such as [{found}]"),
            };
            self.error(span, error.message().replace("expected a sequence", &expected))
        })
    }

    /// Rejects a name that is not in `known`. `what` is a noun for the message, such as "key" or "role".
    pub(super) fn check_name(
        &self,
        what: &str,
        name: &str,
        span: Range<usize>,
        known: &[&str],
    ) -> Result<(), ParseError> {
        if known.contains(&name) {
            return Ok(());
        }
        if let Some(near) = meant_by(name, known) {
            return Err(self.error(span, format!("unknown {what} `{name}`; did you mean `{near}`?")));
        }
        let known = if known.is_empty() { "none".to_owned() } else { known.iter().sorted().join(", ") };
        Err(self.error(span, format!("unknown {what} `{name}` (known: {known})")))
    }

    /// Validates the placeholders in a string.
    pub(super) fn text(&self, text: Spanned<String>) -> Result<String, ParseError> {
        self.known.check(text.get_ref()).map_err(|why| self.error(text.span(), why))?;
        Ok(text.into_inner())
    }

    pub(super) fn command(&self, words: Spanned<Vec<String>>) -> Result<CommandLine, ParseError> {
        for word in words.get_ref() {
            self.known.check(word).map_err(|why| self.error(words.span(), why))?;
        }
        self.unchecked_command(words)
    }

    /// Reads a command without validating its placeholders.
    pub(super) fn unchecked_command(&self, words: Spanned<Vec<String>>) -> Result<CommandLine, ParseError> {
        if words.get_ref().first().is_none_or(String::is_empty) {
            let why = "a command must be a list: the program, followed by its arguments";
            return Err(self.error(words.span(), why));
        }
        Ok(CommandLine { words: words.into_inner(), files: self.files.clone() })
    }

    pub(super) fn optional_command(
        &self,
        words: Option<Spanned<Vec<String>>>,
    ) -> Result<Option<CommandLine>, ParseError> {
        words.map(|words| self.command(words)).transpose()
    }

    pub(super) fn check(&self, entry: Spanned<CheckEntry>) -> Result<Check, ParseError> {
        let span = entry.span();
        match entry.into_inner() {
            CheckEntry::Text(text) if text == "tcp" => Ok(Check::Tcp),
            CheckEntry::Text(url) if url.starts_with("http://") => {
                Ok(Check::Http { url: self.text(Spanned::new(span, url))?, contains: None })
            }
            CheckEntry::Answer(AnswerEntry { url, .. }) if !url.starts_with("http://") => {
                Err(self.error(span, format!("`{url}` must be an address that begins with http://")))
            }
            CheckEntry::Answer(AnswerEntry { contains, .. }) if contains.is_empty() => {
                Err(self.error(span, "`contains` is empty, so every response would pass"))
            }
            CheckEntry::Answer(AnswerEntry { url, contains }) => {
                let url = self.text(Spanned::new(span.clone(), url))?;
                Ok(Check::Http { url, contains: Some(self.text(Spanned::new(span, contains))?) })
            }
            CheckEntry::Text(text) => {
                let expected = "`tcp`, an address that begins with http://, or a command given as a list";
                Err(self.error(span, format!("`{text}` must be {expected}")))
            }
            CheckEntry::Command(words) => Ok(Check::Command(self.command(Spanned::new(span, words))?)),
        }
    }

    pub(super) fn timeout(&self, text: Option<&Spanned<String>>) -> Result<Option<Duration>, ParseError> {
        let Some(text) = text else { return Ok(None) };
        let span: Span = text.get_ref().parse().map_err(|why| self.error(text.span(), why))?;
        if span.duration().is_zero() || span.duration() > MAX_TIMEOUT {
            return Err(self.error(text.span(), "a time limit must be more than 0 and at most 24 hours"));
        }
        Ok(Some(span.duration()))
    }

    pub(super) fn needs(
        &self,
        entries: BTreeMap<String, Spanned<NeedEntry>>,
    ) -> Result<Vec<Need>, ParseError> {
        let mut needs = Vec::new();
        for (name, entry) in entries {
            let span = entry.span();
            let (check, install) = match entry.into_inner() {
                NeedEntry::Program(install) => (None, install),
                NeedEntry::Checked { check, install } => {
                    (Some(self.command(Spanned::new(span, check))?), install)
                }
            };
            needs.push(Need { name, check, install });
        }
        Ok(needs)
    }
}
