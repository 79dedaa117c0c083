//! Chooses the name of a SQL request, for both PostgreSQL and MySQL.
//!
//! All commits look alike, so a commit is named after its transaction's last write, or else its last read.
//! A request with several statements gets one name: its first commit, or else its first write or read.
//! The access of a request or a commit covers all of its statements, whichever one gives the name.

use std::collections::BTreeMap;
use std::mem;

use nemesis::{Access, ResponseKind};

use super::sql::{self, Dialect, Token};
use super::{Event, UNNAMED};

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
    pub(super) access: Access,
    /// True if a row count of zero makes the response empty. This is false for `CALL`, for example.
    pub(super) counts_rows: bool,
    rank: Rank,
}

/// The priority of a statement in naming a request, in increasing order. Saved schedules contain the names,
/// so the rank must not change when [`sql::access`] learns more.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    Read,
    Write,
    Commit,
}

/// The SQL of one protocol message.
#[derive(Clone, Copy)]
pub(super) struct Text<'a> {
    pub(super) bytes: &'a [u8],
    pub(super) dialect: Dialect,
    pub(super) is_truncated: bool,
}

impl Text<'_> {
    fn statements(self) -> Vec<Statement> {
        let text = String::from_utf8_lossy(self.bytes);
        let statements = sql::statements(&text, self.dialect);
        statements.iter().map(|tokens| Statement::from_tokens(tokens, self.is_truncated)).collect()
    }
}

impl Statement {
    /// Parses the text of a prepared statement.
    pub(super) fn parse(text: Text<'_>) -> Statement {
        text.statements().into_iter().next().unwrap_or(Statement::Ignored)
    }

    fn from_tokens(tokens: &[Token<'_>], is_truncated: bool) -> Statement {
        let shape = sql::shape(tokens);
        let upper = shape.to_ascii_uppercase();
        let words: Vec<&str> = upper.split([' ', '(', ')', '=']).filter(|word| !word.is_empty()).collect();
        let rank = match words.as_slice() {
            ["COMMIT" | "ROLLBACK", "PREPARED", ..] | ["PREPARE", "TRANSACTION", ..] => Rank::Commit,
            ["COMMIT" | "END", ..] => return Statement::Commit,
            ["BEGIN" | "START" | "ROLLBACK" | "ABORT", ..] | ["SET", "AUTOCOMMIT", ..]
                if !words.contains(&"TO") =>
            {
                return Statement::Reset;
            }
            _ if is_ignored(&words) => return Statement::Ignored,
            ["SELECT" | "FETCH" | "DECLARE" | "MOVE" | "WITH", ..] if !has_write_clause(&words) => Rank::Read,
            _ => Rank::Write,
        };
        let counts_rows = matches!(
            words.as_slice(),
            ["SELECT" | "FETCH" | "WITH" | "INSERT" | "UPDATE" | "DELETE" | "MERGE", ..]
        );
        // The missing part of a text may write.
        let access = sql::access(tokens).max(if is_truncated { Access::Unknown } else { Access::Read });
        Statement::Named(Request { name: sql::name(&shape), access, counts_rows, rank })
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
    /// True if a response in the current transaction has shown that a write may have changed something.
    has_changes: bool,
}

impl Session {
    pub(super) fn execute_text(&mut self, text: Text<'_>) {
        for statement in text.statements() {
            self.execute(statement);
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
                    counts_rows: last.counts_rows && last.access != Access::Read,
                    rank: Rank::Commit,
                    ..last
                }
            }
            Statement::Named(request) => {
                self.transaction = Some(match self.transaction.take() {
                    Some(last) if last.rank > request.rank => last.including(&request),
                    Some(last) => request.clone().including(&last),
                    None => request.clone(),
                });
                request
            }
        };
        self.request = Some(match self.request.take() {
            Some(first) if first.rank >= request.rank => first.including(&request),
            Some(first) => request.including(&first),
            None => request,
        });
    }

    /// Ends the current request, and returns it if it has a name.
    pub(super) fn end_request(&mut self) -> Option<Request> {
        self.request.take()
    }

    /// Returns the event for the response to a request. The response to a commit is empty if the responses to
    /// all of its writes were, so that an idle poll's commit differs from the commit that claims a job.
    pub(super) fn respond(&mut self, request: Request, has_rows: bool) -> Event {
        let mut is_empty = request.counts_rows && !has_rows;
        if request.rank == Rank::Commit {
            is_empty &= !mem::take(&mut self.has_changes);
        } else if request.access != Access::Read {
            self.has_changes |= !is_empty;
        }
        Event::response(request.name, ResponseKind::success(is_empty))
    }

    /// Records that the server has reported that no transaction is open.
    pub(super) fn on_idle(&mut self) {
        self.has_changes = false;
    }
}

impl Request {
    /// Keeps the name, and adds the effects of another statement.
    fn including(mut self, other: &Request) -> Request {
        self.access = self.access.max(other.access);
        self.counts_rows &= other.counts_rows || other.access == Access::Read;
        self
    }

    pub(super) fn into_error(self) -> Event {
        Event::response(self.name, ResponseKind::error(self.access))
    }

    pub(super) fn event(&self) -> Event {
        Event::request(self.name.clone(), self.access)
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
                access: Access::Unknown,
                counts_rows: false,
                rank: Rank::Read,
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
