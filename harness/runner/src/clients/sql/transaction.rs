//! Tracks whether a client's transaction may have committed. A lost response makes the outcome unknown only
//! after the client has asked the server to commit.

use std::time::Duration;

use tokio::time::{Instant, timeout_at};
use workload::Isolation;
use workload::store::InvalidResponse;

use super::dialect::Dialect;
use super::session::{QueryResponse, Session, StatementError};

/// Runs one op's statements on a session, and tracks whether they may have committed.
pub(super) struct Transaction<'a> {
    session: &'a mut dyn Session,
    pub(super) dialect: Dialect,
    level: Isolation,
    /// The time at which the op times out.
    deadline: Instant,
    /// The op's timeout, for error messages.
    limit: Duration,
    /// Whether the server was asked to commit a change.
    may_have_committed: bool,
    /// Whether a transaction was begun and not ended.
    is_open: bool,
}

/// The reason that an op ended without a result.
pub(super) enum Stop {
    Failure(StatementError),
    /// The server returned a value that no client wrote.
    Invalid(InvalidResponse),
}

impl From<StatementError> for Stop {
    fn from(failure: StatementError) -> Stop {
        Stop::Failure(failure)
    }
}

impl<'a> Transaction<'a> {
    pub(super) fn new(
        session: &'a mut dyn Session,
        dialect: Dialect,
        level: Isolation,
        deadline: Instant,
        limit: Duration,
    ) -> Transaction<'a> {
        Transaction { session, dialect, level, deadline, limit, may_have_committed: false, is_open: false }
    }

    /// Extends the deadline, so that a deliberate wait doesn't count against the timeout.
    pub(super) fn extend_deadline(&mut self, by: Duration) {
        self.deadline += by;
    }

    pub(super) async fn begin(&mut self) -> Result<(), StatementError> {
        self.is_open = true;
        self.send(&self.dialect.begin(self.level)).await.map(drop)
    }

    /// Begins a transaction at the server's default isolation level.
    pub(super) async fn begin_at_default_level(&mut self) -> Result<(), StatementError> {
        self.is_open = true;
        self.send("START TRANSACTION").await.map(drop)
    }

    /// Runs a statement in the open transaction. If none is open, wraps the statement in a transaction of its
    /// own. Use `alone` for such a statement if it writes.
    pub(super) async fn run(&mut self, sql: &str) -> Result<QueryResponse, StatementError> {
        if self.is_open {
            return self.send(sql).await;
        }
        // Mark the transaction as open until the request succeeds, because an error skips the request's
        // `COMMIT`.
        self.is_open = true;
        let response = self.send(&self.dialect.single(self.level, sql)).await?;
        self.is_open = false;
        Ok(response)
    }

    async fn send(&mut self, sql: &str) -> Result<QueryResponse, StatementError> {
        let late = |_| StatementError::Lost(format!("no response within {:?}", self.limit));
        timeout_at(self.deadline, self.session.run(sql)).await.map_err(late)?
    }

    /// Runs a statement that commits: a single write in its own transaction, or `COMMIT`.
    pub(super) async fn alone(&mut self, sql: &str) -> Result<QueryResponse, StatementError> {
        self.may_have_committed = true;
        let response = self.run(sql).await?;
        match response.warning {
            // Treat a warning as an unknown outcome. If the wait for a synchronous replica is cancelled,
            // PostgreSQL commits locally and only warns.
            Some(warning) => Err(StatementError::Lost(format!("committed with a warning: {warning}"))),
            None => Ok(response),
        }
    }

    pub(super) async fn commit(&mut self) -> Result<(), StatementError> {
        let response = self.alone("COMMIT").await?;
        self.is_open = false;
        if response.is_rollback {
            self.may_have_committed = false;
            return Err(StatementError::RolledBack("the transaction had failed before its commit"));
        }
        Ok(())
    }

    /// True if the transaction may have committed despite this failure.
    pub(super) fn is_in_doubt(&self, failure: &StatementError) -> bool {
        let is_definite = |code: &str| self.dialect.is_definite(code);
        self.may_have_committed
            && !matches!(failure, StatementError::Rejected { code, .. } if is_definite(code))
    }

    /// Rolls back any open transaction, unless the connection was lost. Returns true if the session can be
    /// reused.
    pub(super) async fn clean_up(mut self, failure: &StatementError) -> bool {
        !matches!(failure, StatementError::Lost(_)) && (!self.is_open || self.send("ROLLBACK").await.is_ok())
    }
}
