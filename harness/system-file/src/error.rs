//! The error type for an invalid system file.

use std::fmt::Display;

/// A mistake in a system file, or in one of its templates.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("line {line}: {message}")]
pub struct ParseError {
    line: usize,
    message: String,
}

impl ParseError {
    /// Creates an error for `line`, which is counted from 1.
    pub(crate) fn new(line: usize, message: impl Display) -> ParseError {
        ParseError { line, message: message.to_string() }
    }

    pub(crate) fn with_hint(self, hint: &str) -> ParseError {
        ParseError::new(self.line, format_args!("{}; {hint}", self.message))
    }
}
