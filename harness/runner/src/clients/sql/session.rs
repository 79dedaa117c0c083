//! What all SQL databases have in common for a client: a session that runs one statement after the other.

use std::io;

use futures_util::future::BoxFuture;

/// A connection that runs statements.
pub(super) trait Session: Send + Sync {
    /// Sends one request: a statement, or several with semicolons between them. After a [`Failure::Lost`] the session cannot be used any more.
    fn run<'a>(&'a mut self, sql: &'a str) -> BoxFuture<'a, Result<Answer, Failure>>;
}

/// The answer to a request. At most one of its statements reads or changes rows.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Answer {
    /// The names of the columns.
    pub(super) columns: Vec<String>,
    /// The rows as text.
    pub(super) rows: Vec<Vec<Option<String>>>,
    /// How many rows were changed.
    pub(super) changed: u64,
    /// The id that MySQL has chosen for a new row.
    pub(super) generated_id: Option<u64>,
    /// Whether the transaction was rolled back instead.
    pub(super) is_rollback: bool,
    /// The last warning.
    pub(super) warning: Option<String>,
}

/// Why a statement has no answer.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Failure {
    /// The server refused it, with this code.
    Refused { code: String, message: String },
    /// The transaction was rolled back for this reason, without an error of the server.
    RolledBack(&'static str),
    /// There was no answer, or none that could be understood.
    Lost(String),
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Failure {
        Failure::Lost(error.to_string())
    }
}

impl Failure {
    /// As a sentence.
    pub(super) fn why(self) -> String {
        match self {
            Failure::Refused { code, message } => format!("{code} {message}"),
            Failure::RolledBack(why) => format!("rolled back: {why}"),
            Failure::Lost(why) => why,
        }
    }
}
