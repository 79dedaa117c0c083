//! An op that a client is executing, from any workload.
//!
//! [`PendingOp`] hides the types of the workload's ops and results, so a client is compiled once instead of
//! once per workload. The few steps that need those types are behind [`TypedOp`].

use std::any::Any;
use std::borrow::Cow;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::{Duration, Instant};

use history::{Completion, Invocation, Key, Outcome};
use workload::application::RETRY_OF;
use workload::redis::{Command, Dialect, Reply as RedisReply};
use workload::sql::Terms;
use workload::store::{InvalidResponse, Reply, Request};

use super::protocol::ClientError;
use crate::settings::secrets::Secrets;

/// An op in progress. The client that executes it records the outcome here.
pub struct PendingOp {
    pub(crate) typed: Box<dyn TypedOp>,
    /// The time at which the op was invoked.
    pub(crate) since: Instant,
    /// How long the client waits for the outcome.
    pub(crate) timeout: Duration,
    /// The table and transaction settings for a SQL database, if the workload supports SQL.
    pub(crate) sql: Option<Terms>,
    /// The application's secrets. The op contains placeholders, and only the client sees the real values.
    pub(crate) secrets: Option<Arc<Secrets>>,
    pub(crate) cause: Option<Cause>,
}

/// The reason why an op didn't succeed, if the client can classify the error.
#[derive(Clone, PartialEq, Eq)]
pub(crate) enum Cause {
    /// The op conflicted with concurrent ops.
    Conflict,
    /// The system rejected the op because of the current data.
    Rejection,
    /// The client's login session ended.
    Logout,
    /// A check in the client failed with this message.
    Doubt(String),
}

/// An op and its outcome, in the types of its workload.
pub(crate) trait TypedOp: Any + Send {
    /// Returns the key and the op as they appear in the history.
    fn invocation(&self) -> (Option<&Key>, Invocation);

    /// True if the op [terminates the client](workload::Workload::ends_client) instead of sending a request.
    fn ends_client(&self) -> bool;

    /// Records `ok` with a result in the history's format.
    fn succeed(&mut self, completion: &Completion) -> Result<(), ClientError>;

    /// Records `fail` or `info`.
    fn end_without_result(&mut self, outcome: Outcome<Infallible>);

    /// Returns the op's translation for a key-value store. The workload must have one.
    fn store(&mut self) -> &mut dyn StoreOp;

    /// Returns the op's translation for Redis. The workload must have one.
    fn redis(&mut self) -> &mut dyn RedisOp;
}

/// An op as a series of requests to an etcd-style [key-value store](workload::store).
pub(crate) trait StoreOp {
    /// Returns the first request.
    fn request(&mut self) -> Request;

    /// Handles the reply to the last request. Returns the next request, or `None` once it has recorded the
    /// op's outcome.
    fn advance(&mut self, reply: Reply) -> Result<Option<Request>, InvalidResponse>;
}

/// An op as a command for [Redis](workload::redis), or for a server with the same protocol.
pub(crate) trait RedisOp {
    /// Returns the command to send.
    fn command(&self, dialect: Dialect) -> Command;

    /// Returns the command to send instead, after `cache-server` has rejected the Redis command with `error`.
    fn fallback(&self, error: &str) -> Option<Command>;

    /// Returns the commands to send between `MULTI` and `EXEC`, given the values of the watched keys. Used
    /// only if the Redis command is `WATCH`.
    fn transaction(&self, watched: &RedisReply) -> Result<Vec<Command>, InvalidResponse>;

    /// Records `ok` with the result that the reply contains.
    fn replied(&mut self, reply: RedisReply) -> Result<(), InvalidResponse>;

    /// True if the client caches each value that it reads, and keeps it until the server invalidates it.
    fn keeps_values(&self) -> bool;
}

impl PendingOp {
    /// Begins an op that was invoked just now.
    pub(crate) fn new(typed: Box<dyn TypedOp>, timeout: Duration, sql: Option<Terms>) -> PendingOp {
        PendingOp { typed, since: Instant::now(), timeout, sql, secrets: None, cause: None }
    }

    /// Returns the key and the op to send to the system.
    pub(crate) fn invocation(&self) -> (Option<&Key>, Invocation) {
        let (key, mut invocation) = self.typed.invocation();
        // Remove the retry marker, which is only for the history. To the system, a retry must look like the
        // first attempt.
        if let Some(arguments) = invocation.value.as_object_mut() {
            arguments.shift_remove(RETRY_OF);
        }
        if let Some(secrets) = &self.secrets {
            secrets.reveal(&mut invocation.value);
        }
        (key, invocation)
    }

    /// Records `ok` with a result in the history's format. Returns an error if the result is impossible for
    /// this op. The error says whether the node or the client program is at fault.
    pub(crate) fn record_completion(&mut self, completion: &Completion) -> Result<(), ClientError> {
        let response = self.concealed(completion);
        self.typed.succeed(&response)
    }

    /// Records `fail`: the op definitely didn't happen.
    pub(crate) fn failed(&mut self, why: String) {
        let why = self.concealed_error(why);
        self.typed.end_without_result(Outcome::Fail(why));
    }

    /// Records `fail` because the op conflicted with another client's op. The node is healthy.
    pub(crate) fn conflicted(&mut self, why: String) {
        self.cause = Some(Cause::Conflict);
        self.failed(why);
    }

    /// Records `fail` because the application rejected the op, for example when a seat is already
    /// booked. The system is healthy.
    pub(crate) fn rejected(&mut self, why: String) {
        self.cause = Some(Cause::Rejection);
        self.failed(why);
    }

    /// Records `fail` because the system no longer accepts the client's login.
    pub(crate) fn logged_out(&mut self, why: String) {
        self.cause = Some(Cause::Logout);
        self.failed(why);
    }

    /// Records `info`: the op may have happened, or may still happen.
    pub(crate) fn unknown(&mut self, why: String) {
        let why = self.concealed_error(why);
        self.typed.end_without_result(Outcome::Info(why));
    }

    /// Records `info` because a check inside the client was inconclusive. The run's verdict can then be
    /// *unknown* or *invalid*, but not *valid*.
    pub(crate) fn doubted(&mut self, why: String) {
        self.cause = Some(Cause::Doubt(self.concealed_error(why.clone())));
        self.unknown(why);
    }

    /// Records that a call got no response. The outcome is `info` if the call could have changed state
    /// (`changes`), and `fail` otherwise.
    pub(crate) fn unanswered(&mut self, changes: bool, why: String) {
        if changes { self.unknown(why) } else { self.failed(why) }
    }

    /// Replaces the secrets in a response with placeholders, so that it can be recorded in the history.
    fn concealed<'a>(&self, response: &'a Completion) -> Cow<'a, Completion> {
        let Some(secrets) = &self.secrets else { return Cow::Borrowed(response) };
        let mut response = response.clone();
        response.result.iter_mut().for_each(|result| secrets.conceal(result));
        if response.value == self.invocation().1.value {
            response.value = self.typed.invocation().1.value;
        } else {
            secrets.conceal(&mut response.value);
        }
        Cow::Owned(response)
    }

    fn concealed_error(&self, why: String) -> String {
        self.secrets.as_ref().map(|secrets| secrets.concealed(&why)).unwrap_or(why)
    }
}
