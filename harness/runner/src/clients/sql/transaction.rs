//! A transaction of a client, and what a lost answer means for it: until the server was asked to commit, it has committed
//! nothing.

use std::time::Duration;

use tokio::time::{Instant, timeout_at};
use workload::Isolation;
use workload::store::InvalidResponse;

use super::dialect::Dialect;
use super::session::{Answer, Failure, Session};

/// The transactions of one op.
pub(super) struct Transaction<'a> {
    session: &'a mut dyn Session,
    pub(super) dialect: Dialect,
    level: Isolation,
    /// When the client gives up.
    deadline: Instant,
    /// The time that the op was given, for messages.
    limit: Duration,
    /// Whether the server was asked to commit a change.
    may_have_committed: bool,
    /// Whether a transaction was begun and not ended.
    is_open: bool,
}

/// Why an op has no result.
pub(super) enum Stop {
    Failure(Failure),
    /// The server answered with something that no client wrote.
    Invalid(InvalidResponse),
}

impl From<Failure> for Stop {
    fn from(failure: Failure) -> Stop {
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

    /// The client waits on purpose.
    pub(super) fn lasts_longer(&mut self, by: Duration) {
        self.deadline += by;
    }

    pub(super) async fn begin(&mut self) -> Result<(), Failure> {
        self.is_open = true;
        self.send(&self.dialect.begin(self.level)).await.map(drop)
    }

    /// Begins at the level that the server is configured for.
    pub(super) async fn begin_at_default_level(&mut self) -> Result<(), Failure> {
        self.is_open = true;
        self.send("START TRANSACTION").await.map(drop)
    }

    /// Runs a statement. If it changes something, a transaction must be open.
    pub(super) async fn run(&mut self, sql: &str) -> Result<Answer, Failure> {
        if self.is_open {
            return self.send(sql).await;
        }
        // An error skips the rest of the request, which may leave its transaction open.
        self.is_open = true;
        let answer = self.send(&self.dialect.single(self.level, sql)).await?;
        self.is_open = false;
        Ok(answer)
    }

    async fn send(&mut self, sql: &str) -> Result<Answer, Failure> {
        let late = |_| Failure::Lost(format!("no response within {:?}", self.limit));
        timeout_at(self.deadline, self.session.run(sql)).await.map_err(late)?
    }

    /// Runs a statement that changes something and is a transaction of its own.
    pub(super) async fn alone(&mut self, sql: &str) -> Result<Answer, Failure> {
        self.may_have_committed = true;
        let answer = self.run(sql).await?;
        match answer.warning {
            // PostgreSQL commits although a replica has not confirmed it, if the wait is cancelled.
            Some(warning) => Err(Failure::Lost(format!("committed with a warning: {warning}"))),
            None => Ok(answer),
        }
    }

    pub(super) async fn commit(&mut self) -> Result<(), Failure> {
        let answer = self.alone("COMMIT").await?;
        self.is_open = false;
        if answer.is_rollback {
            self.may_have_committed = false;
            return Err(Failure::RolledBack("the transaction had failed before its commit"));
        }
        Ok(())
    }

    /// Whether this failure leaves open what happened.
    pub(super) fn is_in_doubt(&self, failure: &Failure) -> bool {
        let is_definite = |code: &str| self.dialect.is_definite(code);
        self.may_have_committed && !matches!(failure, Failure::Refused { code, .. } if is_definite(code))
    }

    /// Ends what is open. Returns whether the session can be used again.
    pub(super) async fn clean_up(mut self, failure: &Failure) -> bool {
        !matches!(failure, Failure::Lost(_)) && (!self.is_open || self.send("ROLLBACK").await.is_ok())
    }
}
