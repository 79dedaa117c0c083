//! Links between the nodes of a cluster.
//!
//! A link goes one way. Node a dials node b and sends its messages as one request stream that never ends; b
//! answers on a link of its own. So a network that is cut in one direction is cut in one direction for the
//! cluster, too. A message in a batch on this stream costs a twentieth of a request of its own.
//!
//! Raft tolerates lost messages, so a link may drop them, but must not block. Each link has a bounded queue
//! that drops the *oldest* message when it is full, since the newest are the most useful to a peer, and
//! counts what it drops. A link that breaks, or does not answer pings, is dialled again after a short wait
//! that grows to half a second.
//!
//! The first frame names the cluster, the sender and the sender's addresses. A node of another cluster, by
//! its name or [its ID](crate::cluster_id), is refused before any of its messages are read, and the log names both sides. A node that was removed is
//! refused, too, with an error that tells it so, and stops. An unknown node is accepted: it may have become a
//! member, or the leader, without this node knowing yet.

mod incoming;
mod link;
mod links;
mod questions;
mod queue;

pub(crate) use incoming::{Incoming, listen};
pub(crate) use link::{Link, chain, with_causes};
pub(crate) use links::Links;
pub use links::{URL, URLS};
