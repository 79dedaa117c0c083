//! Translates ops into calls to an etcd-like store, and interprets the replies.
//!
//! A real client sends etcd API messages over a socket, and a simulated client passes commands to a replica.
//! Both make the same calls, so the calls are defined once, as [`Request`] and [`Reply`]. The runner and the
//! simulator convert these to their own messages, and each handles its own call failures.
//!
//! An op takes up to three sequential calls, all to the same node:
//!
//! | Workload | Stored as | Changed by | Read by |
//! |---|---|---|---|
//! | register, cas-register | one key, the value as text | a put; a transaction on the value | a range |
//! | set | a key for each element | a put | a range |
//! | counter | a key for each number that can be added | a put, whose version counts | a range |
//! | unique-ids | one key | a put, whose revision is the id | – |
//! | bank | a key for each account | a range, then a transaction on revisions | a range |
//! | list-append | a key for each list | ranges, then a transaction on revisions | the same, or ranges |
//! | lock | a key with a lease | a range, a grant, then a transaction on its revision | – |
//! | lease | as `lock` | the same; or a range and a renewal | – |
//! | watch | groups of keys | a transaction | a watch |
//!
//! An op uses a single unconditional step where possible. Such an op never conflicts with another op, and a
//! command that the store loses or executes twice shows up in the data. Other ops read first, and then write
//! *on the condition that the data is unchanged*.
//!
//! The outcomes are:
//! * **fail**: the mutating call was never made, the node reports that it had no effect, or the transaction
//!   hit a conflict. Nothing is retried here: without request IDs, a retry would make a definite outcome
//!   ambiguous. As a result, many ops on hot keys fail.
//! * **info**: the mutating call was made, and its effect is unknown.
//! * [`InvalidResponse`]: a response that a correct store never returns. The run is invalid, regardless of
//!   the checkers' verdicts.
//!
//! A read has no effect, so an op whose read gets no response is a *fail*. See [`unanswered`].
//!
//! Reads at past revisions are out of scope, because they are not meant to be linearizable.

mod banks;
mod counters;
mod growing;
mod list_append;
mod registers;
pub(crate) mod reply;
pub(crate) mod request;
mod sets;
mod unique_ids;

use std::fmt::Debug;

use history::{Key, Outcome};
pub use reply::{Answer, Events, KeyValue, Reply, TxnAnswer};
pub(crate) use request::object;
pub use request::{Condition, Expected, Keys, Lease, Put, Request, Revision, Step, Txn, Watch};

use crate::generator::Workload;

/// A workload whose ops can be executed against a store. A driver
/// 1. makes the call that [`begin`](StoreOps::begin) returns;
/// 2. passes the reply to [`advance`](StoreOps::advance), and makes the next call if there is one;
/// 3. if no reply arrives, records a failure if the call definitely had no effect, and otherwise gets the
///    outcome from [`unanswered`].
pub trait StoreOps: Workload + Clone {
    /// The state of an op while one of its calls is in flight.
    type Open: Clone + Debug + Send;

    /// Returns the op's first call and its initial state.
    fn begin(&self, op: &Self::Op, key: Option<&Key>) -> (Request, Self::Open);

    /// Handles the reply to the call in flight. Returns the op's outcome or its next request.
    fn advance(
        &self,
        op: &Self::Op,
        key: Option<&Key>,
        open: Self::Open,
        reply: Reply,
    ) -> Result<NextStep<Self>, InvalidResponse>;
}

/// The next step of an op after a reply.
#[derive(Clone, Debug)]
pub enum NextStep<W: StoreOps> {
    /// The op has ended, with this outcome.
    Over(Outcome<W::Ret>),
    /// The op needs another call to the same node.
    Again(Request, W::Open),
}

/// An invalid response: of the wrong kind, or with data that no client wrote.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{0}")]
pub struct InvalidResponse(pub String);

/// The failure message of an op whose transaction hit a conflict.
pub const OVERTAKEN: &str = "transaction conflict: a key changed after this op had read it";

/// Returns the outcome of an op whose call got no response: `info` if the call [may modify the
/// store](Request::changes), and `fail` otherwise.
pub fn unanswered<Ret>(changes: bool, why: String) -> Outcome<Ret> {
    if changes { Outcome::Info(why) } else { Outcome::Fail(why) }
}
