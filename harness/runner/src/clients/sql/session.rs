//! The interface that all SQL databases share: a session that runs one request at a time.

use std::io;

use futures_util::future::BoxFuture;

/// A connection that runs statements.
pub(super) trait Session: Send + Sync {
    /// Sends one request: a statement, or several with semicolons between them. After a
    /// [`StatementError::Lost`] the session cannot be used any more.
    fn run<'a>(&'a mut self, sql: &'a str) -> BoxFuture<'a, Result<QueryResponse, StatementError>>;
}

/// The response to a request. At most one of the request's statements reads or changes rows.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct QueryResponse {
    /// The names of the columns.
    pub(super) columns: Vec<String>,
    /// The result rows, with each value as a string, or `None` for NULL.
    pub(super) rows: Vec<Vec<Option<String>>>,
    /// How many rows were changed.
    pub(super) changed: u64,
    /// The auto-increment ID that MySQL assigned to a new row.
    pub(super) generated_id: Option<u64>,
    /// True if the server reported a rollback, which it can do in response to `COMMIT`.
    pub(super) is_rollback: bool,
    /// The last warning that the server sent during the request.
    pub(super) warning: Option<String>,
}

/// The reason why a statement has no result.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum StatementError {
    /// The server rejected the statement with this error code.
    Rejected { code: String, message: String },
    /// The transaction was rolled back for this reason, without a server error.
    RolledBack(&'static str),
    /// The response was missing or couldn't be interpreted.
    Lost(String),
}

impl From<io::Error> for StatementError {
    fn from(error: io::Error) -> StatementError {
        StatementError::Lost(error.to_string())
    }
}

impl StatementError {
    /// Formats the failure as a message.
    pub(super) fn why(self) -> String {
        match self {
            StatementError::Rejected { code, message } => format!("{code} {message}"),
            StatementError::RolledBack(why) => format!("rolled back: {why}"),
            StatementError::Lost(why) => why,
        }
    }
}
