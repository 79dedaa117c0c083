//! Chooses the name of a SQL request, for both PostgreSQL and MySQL.
//!
//! All commits look alike, so a commit is named after its transaction's last write, or else its last read.
//! A request with several statements gets one name: its first commit, or else its first write or read.

use std::collections::BTreeMap;

use super::UNNAMED;
use super::sql::{self, Dialect};

/// The maximum number of prepared statements to track per connection. Drivers usually cache a few hundred.
const MAX_PREPARED: usize = 2048;
/// The maximum length of a statement name, in bytes. PostgreSQL truncates longer names.
const MAX_ID_LENGTH: usize = 63;

#[derive(Clone, Debug)]
pub(super) enum Statement {
    /// Connection setup, a health check or a savepoint.
    Ignored,
    /// The start or rollback of a transaction.
    Reset,
    Commit,
    Named(Request),
}

#[derive(Clone, Debug)]
pub(super) struct Request {
    pub(super) name: String,
    /// True if a row count of zero means that the request found nothing. This is false for `COMMIT` or
    /// `CALL`.
    pub(super) counts_rows: bool,
    effect: Effect,
}

/// The effect of a statement, in increasing order of importance.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Effect {
    Read,
    Write,
    Commit,
}

impl Statement {
    /// Parses the text of a prepared statement.
    pub(super) fn parse(text: &[u8], dialect: Dialect) -> Statement {
        sql::shapes(text, dialect).first().map_or(Statement::Ignored, |shape| Statement::from_shape(shape))
    }

    fn from_shape(shape: &str) -> Statement {
        let upper = shape.to_ascii_uppercase();
        let words: Vec<&str> = upper.split([' ', '(', ')', '=']).filter(|word| !word.is_empty()).collect();
        let effect = match words.as_slice() {
            ["COMMIT" | "ROLLBACK", "PREPARED", ..] | ["PREPARE", "TRANSACTION", ..] => Effect::Commit,
            ["COMMIT" | "END", ..] => return Statement::Commit,
            ["BEGIN" | "START" | "ROLLBACK" | "ABORT", ..] | ["SET", "AUTOCOMMIT", ..]
                if !words.contains(&"TO") =>
            {
                return Statement::Reset;
            }
            _ if is_ignored(&words) => return Statement::Ignored,
            ["SELECT" | "FETCH" | "DECLARE" | "MOVE" | "WITH", ..] if !has_write_clause(&words) => {
                Effect::Read
            }
            _ => Effect::Write,
        };
        let counts_rows = matches!(words.as_slice(), ["SELECT" | "FETCH" | "WITH" | "UPDATE" | "DELETE", ..]);
        Statement::Named(Request { name: sql::name(shape), counts_rows, effect })
    }
}

fn is_ignored(words: &[&str]) -> bool {
    const VERBS: [&str; 12] = [
        "CLOSE",
        "DEALLOCATE",
        "DISCARD",
        "PREPARE",
        "RELEASE",
        "RESET",
        "ROLLBACK",
        "SAVEPOINT",
        "SET",
        "SHOW",
        "UNLISTEN",
        "USE",
    ];
    match words {
        [] | ["SELECT", "?" | "VERSION" | "PG_CATALOG.VERSION" | "CURRENT_SCHEMA" | "DATABASE"] => true,
        ["SELECT", column, ..] => column.starts_with("@@"),
        // MariaDB's `SET STATEMENT … FOR …` wraps a real statement.
        ["SET", "STATEMENT", ..] => false,
        [verb, ..] => VERBS.contains(verb),
    }
}

/// True if a query writes, as in `WITH job AS (DELETE …)`. `FOR UPDATE` only locks.
fn has_write_clause(words: &[&str]) -> bool {
    words
        .windows(2)
        .any(|pair| matches!(pair[1], "INSERT" | "UPDATE" | "DELETE") && !matches!(pair[0], "FOR" | "KEY"))
}

/// Tracks the most important statement of a connection's current transaction, and of its current request.
/// Commits and requests are named after these statements.
#[derive(Debug, Default)]
pub(super) struct Session {
    transaction: Option<Request>,
    request: Option<Request>,
}

impl Session {
    pub(super) fn execute_text(&mut self, text: &[u8], dialect: Dialect) {
        for shape in sql::shapes(text, dialect) {
            self.execute(Statement::from_shape(&shape));
        }
    }

    /// Adds a statement to the current request.
    pub(super) fn execute(&mut self, statement: Statement) {
        let request = match statement {
            Statement::Ignored => return,
            Statement::Reset => {
                self.transaction = None;
                return;
            }
            Statement::Commit => {
                let Some(last) = self.transaction.take() else { return };
                Request {
                    name: format!("COMMIT after {}", last.name),
                    counts_rows: false,
                    effect: Effect::Commit,
                }
            }
            Statement::Named(request) => {
                if self.transaction.as_ref().is_none_or(|last| request.effect >= last.effect) {
                    self.transaction = Some(request.clone());
                }
                request
            }
        };
        if self.request.as_ref().is_none_or(|first| request.effect > first.effect) {
            self.request = Some(request);
        }
    }

    /// Ends the current request, and returns it if it has a name.
    pub(super) fn end_request(&mut self) -> Option<Request> {
        self.request.take()
    }
}

/// A bounded table of prepared statements, by name or ID.
#[derive(Debug, Default)]
pub(super) struct Prepared(BTreeMap<Vec<u8>, Statement>);

impl Prepared {
    pub(super) fn insert(&mut self, id: &[u8], statement: Statement) {
        if self.0.len() >= MAX_PREPARED {
            self.0.pop_first();
        }
        self.0.insert(truncate_id(id).to_vec(), statement);
    }

    /// Returns the statement. If it is unknown or was evicted, its requests are unnamed.
    pub(super) fn get(&self, id: &[u8]) -> Statement {
        match self.0.get(truncate_id(id)) {
            Some(statement) => statement.clone(),
            None => Statement::Named(Request {
                name: UNNAMED.to_owned(),
                counts_rows: false,
                effect: Effect::Read,
            }),
        }
    }

    pub(super) fn remove(&mut self, id: &[u8]) {
        self.0.remove(truncate_id(id));
    }
}

fn truncate_id(id: &[u8]) -> &[u8] {
    &id[..id.len().min(MAX_ID_LENGTH)]
}
