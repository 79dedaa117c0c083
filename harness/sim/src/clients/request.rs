//! Retry logic for clients with sessions, which resend a write until they know its outcome or time out.
//!
//! A client of etcd sends a write once. Without a reply it never learns whether the write took effect, and
//! must not send it again, since it could take effect twice. Our own protocol solves this with
//! [sessions](replica::sessions): a write has a request ID and is executed once, however often and to
//! whichever node it is sent. In runs with sessions, clients use that: without a clear outcome they send the
//! request to the next node, until they know the outcome or time out. So *exactly once* is tested by clients,
//! and not only by links that duplicate messages.
//!
//! The response to an attempt, and what the client concludes:
//!
//! | response to this attempt | earlier attempts had no effect | an earlier one may have been executed |
//! |---|---|---|
//! | a result | this is the result | this is the result of the one execution |
//! | it had no effect | *fail* | retry |
//! | none, or unknown outcome | retry | retry |
//! | the session does not remember the request | *info* | *info* |
//!
//! A result uses up the request ID. An ID under which nothing was executed is used again for the next write.
//! This matters for ID 1, which opens the session. When a process is retired, its session ends.
//!
//! Reads have no ID. A read without a response has no effect, and *fails*.

use history::Process;
use raft::{RequestId, SessionId};
use replica::{Call, CallOutcome, Unknown};

/// How long a client with a session waits before it retries at the next node, in nanoseconds. The first
/// attempt may still be in progress by then, which tests that sessions deduplicate concurrent attempts.
pub(crate) const REPLY_TIMEOUT: u64 = 250_000_000;
/// The delay before a retry, in nanoseconds.
pub(crate) const RETRY_PAUSE: u64 = 20_000_000;

/// A client's session ID, and the sequence number of its next write.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Session {
    id: SessionId,
    seq: u64,
}

impl Session {
    /// Creates the session of a client process, using the process number as its ID. The nodes' own sessions
    /// have random 64-bit IDs, so a collision is very unlikely.
    pub(crate) fn from_process(process: Process) -> Session {
        Session { id: SessionId(process.0), seq: 1 }
    }

    /// True if this is the session of `process`.
    pub(crate) fn belongs_to(&self, process: Process) -> bool {
        self.id == SessionId(process.0)
    }

    /// Gives a write its request ID. Other calls have none.
    pub(crate) fn assign_id<Q>(&self, call: &mut Call<Q>) {
        if let Call::Write { request, .. } = call {
            *request = Some(RequestId { session: self.id, seq: self.seq });
        }
    }

    /// Advances to the next request ID after a write has returned a result.
    pub(crate) fn replied(&mut self) {
        self.seq += 1;
    }
}

/// The response to a call.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Response<R> {
    /// The node has replied.
    Reply(CallOutcome<R>),
    /// The node had no running process.
    Refused,
    /// No reply will arrive. The string gives the reason.
    Lost(&'static str),
}

impl<R> Response<R> {
    /// Whether the call may have been executed, or may still be.
    fn is_indeterminate(&self) -> bool {
        matches!(self, Response::Reply(CallOutcome::Unknown(_)) | Response::Lost(_))
    }

    /// True if a retry can't reveal anything more about the outcome.
    fn is_final(&self) -> bool {
        matches!(self, Response::Reply(CallOutcome::Done(_) | CallOutcome::Unknown(Unknown::Forgotten)))
    }
}

/// A call and its retry state.
#[derive(Clone, Debug)]
pub(crate) struct Request<Q> {
    call: Call<Q>,
    in_doubt: bool,
    attempts: u64,
}

impl<Q: Clone> Request<Q> {
    /// A call that has not been sent yet.
    pub(crate) fn new(call: Call<Q>) -> Request<Q> {
        Request { call, in_doubt: false, attempts: 0 }
    }

    /// Counts a new attempt and returns the call to send.
    pub(crate) fn attempt(&mut self) -> Call<Q> {
        self.attempts += 1;
        self.call.clone()
    }

    /// Returns the call without counting an attempt.
    pub(crate) fn call(&self) -> &Call<Q> {
        &self.call
    }

    /// Returns the number of times that the call was sent.
    pub(crate) fn attempts(&self) -> u64 {
        self.attempts
    }

    /// True if the call has a request ID, which makes it safe to retry.
    pub(crate) fn has_id(&self) -> bool {
        matches!(self.call, Call::Write { request: Some(_), .. })
    }

    /// Whether to send the call again after this response to the last attempt.
    pub(crate) fn should_retry<R>(&mut self, response: &Response<R>) -> bool {
        self.in_doubt |= response.is_indeterminate();
        self.has_id() && self.in_doubt && !response.is_final()
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use replica::Failed;

    use super::*;

    const LOST: Response<u8> = Response::Lost("the connection broke");
    const REPLY: Response<u8> = Response::Reply(CallOutcome::Done(7));
    const FAILED: Response<u8> = Response::Reply(CallOutcome::Failed(Failed::Overwritten));
    const UNKNOWN: Response<u8> = Response::Reply(CallOutcome::Unknown(Unknown::Timeout));
    const FORGOTTEN: Response<u8> = Response::Reply(CallOutcome::Unknown(Unknown::Forgotten));

    fn change() -> Call<()> {
        Call::Write { request: None, command: Bytes::new() }
    }

    fn with_id() -> Request<()> {
        let mut call = change();
        Session::from_process(Process(3)).assign_id(&mut call);
        Request::new(call)
    }

    #[test]
    fn unknown_outcome_is_retried_until_reply() {
        for doubtful in [LOST, UNKNOWN] {
            let mut request = with_id();
            assert!(request.should_retry(&doubtful));
            for nothing_new in [FAILED, Response::Refused, LOST, UNKNOWN] {
                assert!(
                    request.should_retry(&nothing_new),
                    "{nothing_new:?} says nothing of the first attempt"
                );
            }
            assert!(!request.should_retry(&REPLY));
        }
    }

    #[test]
    fn known_or_forgotten_outcome_is_not_retried() {
        for known in [REPLY, FAILED, Response::Refused, FORGOTTEN] {
            assert!(!with_id().should_retry(&known), "{known:?}");
        }
        let mut request = with_id();
        assert!(request.should_retry(&UNKNOWN) && !request.should_retry(&FORGOTTEN));
    }

    #[test]
    fn call_without_id_is_not_retried() {
        for response in [REPLY, FAILED, UNKNOWN, LOST, Response::Refused] {
            assert!(!Request::new(change()).should_retry(&response));
            let mut read = Call::Read(());
            Session::from_process(Process(3)).assign_id(&mut read);
            assert!(!Request::new(read).should_retry(&response), "a read has no ID");
        }
    }

    #[test]
    fn request_id_is_used_up_by_reply_only() {
        let mut session = Session::from_process(Process(3));
        let name = |session: &Session| {
            let mut call = change();
            session.assign_id(&mut call);
            let Call::Write { request: Some(request), .. } = call else { panic!("it has an ID") };
            (request.session.0, request.seq)
        };
        assert_eq!((name(&session), name(&session)), ((3, 1), (3, 1)), "the first opens the session");
        session.replied();
        assert_eq!(name(&session), (3, 2));
        assert!(session.belongs_to(Process(3)) && !session.belongs_to(Process(13)));
    }
}
