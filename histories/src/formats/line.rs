//! The line and error types shared by the parsers of third-party formats.
//!
//! A parser only extracts fields. The reader later validates the history and decodes its ops in the same way
//! for every format.

use serde_json::Value;

use crate::formats::edn::{Edn, NotEdn};
use crate::json::{Actor, RawLine, Type};
use crate::names::{Key, Process};

/// The fields of a line that has neither index nor time.
#[derive(Debug)]
pub(crate) struct LineFields {
    pub(crate) process: Actor,
    pub(crate) kind: Type,
    pub(crate) f: String,
    pub(crate) key: Option<Key>,
    pub(crate) value: Value,
    pub(crate) result: Option<Value>,
    pub(crate) error: Option<String>,
    /// The names of unknown fields.
    pub(crate) unknown: Vec<String>,
    /// True if the line's meaning depends on the chosen [`Reading`](crate::Reading), as for a failed
    /// compare-and-set or a read of nil.
    pub(crate) is_ambiguous: bool,
}

impl LineFields {
    pub(crate) fn of_client(process: Process, kind: Type, f: String) -> LineFields {
        let process = Actor::Client(process);
        let value = Value::Null;
        let unknown = Vec::new();
        LineFields {
            process,
            kind,
            f,
            key: None,
            value,
            result: None,
            error: None,
            unknown,
            is_ambiguous: false,
        }
    }

    pub(crate) fn of_nemesis(kind: Type, f: String, value: Value) -> LineFields {
        LineFields { process: Actor::Nemesis, value, ..LineFields::of_client(Process(0), kind, f) }
    }

    /// Converts the fields to a line with the given index and no timestamp.
    pub(crate) fn at(self, index: u64) -> RawLine {
        let LineFields { process, kind, f, key, value, result, error, unknown, is_ambiguous } = self;
        let line = RawLine::new(process, kind);
        RawLine { index, f: f.into(), key, value, result, error, unknown, is_ambiguous, ..line }
    }
}

/// An error for a line that does not match its format.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum NotALine {
    /// The line has bytes that are invalid in the file's encoding.
    #[error(
        "it is not UTF-8 or UTF-16: if the file is in Windows-1252, Latin-1 or another code page, save it as UTF-8"
    )]
    NotText,
    /// The line comes from a different logger.
    #[error("it does not begin with `{expected}`")]
    Logger {
        /// The required prefix.
        expected: String,
    },
    /// The line has too few or too many columns.
    #[error("it must have a process, a type, an f and a value, found {found} columns")]
    Columns {
        /// The actual number of columns.
        found: usize,
    },
    /// The line exceeds the maximum length.
    #[error("it is longer than {} MiB", crate::lines::MAX_LINE_BYTES >> 20)]
    TooLong,
    /// The line is not a single map.
    #[error("it is not a map")]
    NoMap,
    /// The line is not valid EDN.
    #[error("{0}")]
    Edn(#[from] NotEdn),
    /// A required field is missing.
    #[error("its {field} is missing")]
    Missing {
        /// The name of the field.
        field: &'static str,
    },
    /// A field occurs more than once.
    #[error("it has more than one {field}")]
    Twice {
        /// The name of the field.
        field: &'static str,
    },
    /// A field has a value of the wrong type.
    #[error("its {field} must be {expected}, found {found}")]
    Wrong {
        /// The name of the field.
        field: &'static str,
        /// A description of the valid values.
        expected: &'static str,
        /// The actual value.
        found: String,
    },
}

impl NotALine {
    pub(crate) fn wrong(field: &'static str, expected: &'static str, found: &Edn) -> NotALine {
        NotALine::Wrong { field, expected, found: found.to_string().chars().take(MAX_SHOWN_CHARS).collect() }
    }
}

/// How many characters of an invalid value are shown in messages.
const MAX_SHOWN_CHARS: usize = 120;

/// Parses a process field. Returns `None` for the nemesis.
pub(crate) fn client(datum: &Edn) -> Result<Option<Process>, NotALine> {
    match datum {
        Edn::Keyword(name) if name == "nemesis" => Ok(None),
        Edn::Integer(number) if let Ok(number) = u64::try_from(*number) => Ok(Some(Process(number))),
        Edn::Keyword(digits) if let Ok(number) = digits.parse() => Ok(Some(Process(number))),
        other => Err(NotALine::wrong("process", "a non-negative integer, or :nemesis", other)),
    }
}

impl Type {
    pub(crate) fn from_edn(datum: &Edn) -> Result<Type, NotALine> {
        let kind = datum.keyword().and_then(Type::named);
        kind.ok_or_else(|| NotALine::wrong("type", ":invoke, :ok, :fail or :info", datum))
    }
}
