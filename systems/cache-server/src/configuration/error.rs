//! Configuration errors. They never quote a directive's arguments, which may contain a password.

use std::path::PathBuf;
use std::{fmt, io};

use crate::acl::UserError;

/// A line in a configuration file.
#[derive(Clone, Debug)]
pub(super) struct Location {
    pub(super) path: PathBuf,
    pub(super) line: usize,
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.path.display(), self.line)
    }
}

/// A problem with the configuration, and where it is.
#[derive(Debug)]
pub(crate) struct ConfigError {
    /// `None` if the problem is on the command line, or concerns a whole file.
    pub(super) location: Option<Location>,
    pub(super) directive: Option<String>,
    pub(super) problem: Problem,
}

impl fmt::Display for ConfigError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(location) = &self.location {
            write!(f, "{location}: ")?;
        }
        if let Some(directive) = &self.directive {
            write!(f, "`{}`: ", directive.escape_debug())?;
        }
        self.problem.fmt(f)
    }
}

impl std::error::Error for ConfigError {}

#[derive(Debug, thiserror::Error)]
pub(super) enum Problem {
    #[error("{}: {source}", path.display())]
    Unreadable { path: PathBuf, source: io::Error },
    #[error("this file is not UTF-8 (it may be UTF-16); save it as UTF-8")]
    NulByte,
    #[error("a value is not UTF-8; save the file as UTF-8")]
    NotUtf8,
    #[error(
        "Redis doesn't treat a carriage return as a line break; save the file with LF or CRLF line endings"
    )]
    CarriageReturn,
    #[error("unbalanced quotes")]
    UnbalancedQuotes,
    #[error("the files include each other")]
    IncludeCycle,
    #[error("a value is missing; write the directive, a space and its value")]
    MissingValue,
    #[error("expected 1 argument, found {0}; put quotes around a value that contains spaces")]
    TooManyArguments(usize),
    #[error("a comment can't follow a directive; move the comment to its own line")]
    TrailingComment,
    #[error("the value must be `yes` or `no`")]
    NotBoolean,
    #[error("invalid value: {0}")]
    InvalidValue(String),
    #[error("unknown directive; did you mean `{0}`?")]
    Misspelled(&'static str),
    #[error("unknown directive; remove it")]
    Unknown,
    #[error("{0}")]
    Unsupported(&'static str),
    #[error("this server has no Unix socket, and needs `port` or `tls-port`")]
    NoPort,
    #[error(transparent)]
    User(UserError),
    #[error(
        "users can come from an ACL file or from `user` lines, but not both; move the lines into the file"
    )]
    TwoUserSources,
    #[error("--requirepass or CACHE_REQUIREPASS also sets the password; remove that setting or this line")]
    TwoPasswords,
}

impl From<Problem> for ConfigError {
    fn from(problem: Problem) -> ConfigError {
        ConfigError { location: None, directive: None, problem }
    }
}
