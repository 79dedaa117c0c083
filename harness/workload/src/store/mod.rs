//! Which calls of a store like etcd carry out an op, and what its answers mean.
//!
//! A real client sends messages of etcd's API over a socket; a simulated one hands commands to a replica. Both
//! make the same calls. So the calls are defined once, as a [`Request`] and a [`Reply`], which the runner and
//! the simulator translate into their own messages. How a call can fail, each of them says itself.
//!
//! An op takes up to three calls, one after the other, always to the same node:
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
//! Where one unconditional step can do an op, that is used: such an op never fails because of another one, and
//! a command that the store loses or executes twice shows in the data. Otherwise the op reads first, and
//! changes what it read *on the condition that it is unchanged*.
//!
//! The outcomes are:
//! * **fail**: the call that could change something was never made, or the node says that it did nothing, or
//!   the transaction found a conflict. Nothing is retried here: without an id for the request, a retry turns a
//!   definite answer into a guess. The price is that many ops on hot keys fail.
//! * **info**: the call that could change something was made, and its effect is unknown.
//! * [`InvalidResponse`]: an invalid response, which a correct store never returns. The run is invalid, whatever the
//!   checkers say of the rest.
//!
//! A call that only reads changes nothing, so an op whose read was not answered is a *fail*: [`unanswered`].
//!
//! Left out: reads of old state, which are not linearizable by design.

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
use std::ops::ControlFlow;

use history::{Key, Outcome};
pub use reply::{Answer, Events, KeyValue, Reply, TxnAnswer};
pub(crate) use request::object;
pub use request::{Call, Condition, Expected, Keys, Lease, Put, Request, Revision, Step, Txn, Watch};

use crate::generator::Workload;

/// A workload whose ops can be carried out by a store. A driver
/// 1. makes the call that [`begin`](Asking::begin) returns;
/// 2. passes the reply to [`advance`](Asking::advance), and makes the next call if there is one;
/// 3. if no reply comes, decides whether the call certainly did nothing; if not, [`unanswered`] gives the
///    outcome.
pub trait Asking: Workload + Clone {
    /// What must be remembered while a call is in flight.
    type Open: Clone + Debug + Send;

    /// The first call.
    fn begin(&self, op: &Self::Op, key: Option<&Key>) -> (Request, Self::Open);

    /// What the reply to the call in flight means for the op.
    fn replied(
        &self,
        op: &Self::Op,
        key: Option<&Key>,
        open: Self::Open,
        reply: Reply,
    ) -> Result<Asked<Self>, InvalidResponse>;

    /// The same, but the next call may be of any kind.
    fn advance(
        &self,
        op: &Self::Op,
        key: Option<&Key>,
        open: Self::Open,
        reply: Reply,
    ) -> Result<Advance<Self>, InvalidResponse> {
        self.replied(op, key, open, reply).map(Asked::into_advance)
    }
}

/// The outcome of an op, or its next call and what must be remembered meanwhile.
pub type Advance<W> = ControlFlow<Outcome<<W as Workload>::Ret>, (Call, <W as Asking>::Open)>;

/// What a reply means.
#[derive(Clone, Debug)]
pub enum Asked<W: Asking> {
    /// The op has ended, with this outcome.
    Over(Outcome<W::Ret>),
    /// The op needs another call to the same node.
    Again(Request, W::Open),
}

/// An invalid response: of the wrong kind, or with data that no client wrote.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{0}")]
pub struct InvalidResponse(pub String);

/// The name of earlier releases.
#[doc(hidden)]
pub use InvalidResponse as Nonsense;

/// Why an op failed whose transaction found that a key had changed.
pub const OVERTAKEN: &str = "transaction conflict: a key changed after this op had read it";

/// The outcome of an op whose call was not answered. `changes` tells whether the call [could change
/// something](Request::changes).
pub fn unanswered<Ret>(changes: bool, why: String) -> Outcome<Ret> {
    if changes { Outcome::Info(why) } else { Outcome::Fail(why) }
}
