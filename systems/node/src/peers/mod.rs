//! Links between the nodes of a cluster.
//!
//! A link is unidirectional. Node A dials node B and sends its messages on one long-lived request stream, and
//! B responds on its own link. A one-way network partition is therefore also one-way for the cluster. A
//! batched message on this stream costs a twentieth as much as a separate request.
//!
//! Raft tolerates lost messages, so a link may drop them, but must not block. Each link has a bounded queue
//! that drops the *oldest* message when it is full, since the newest are the most useful to a peer, and
//! counts what it drops. A link that breaks, or does not answer pings, is dialled again after a short wait
//! that grows to half a second.
//!
//! The first frame carries the cluster name, the sender and the sender's addresses. A node with a different
//! cluster name or [cluster ID](crate::cluster_id) is rejected before any of its messages are read, and the
//! log names both sides. A removed node is rejected with a specific error, which makes it stop. An unknown
//! node is accepted, because it may have become a member, or even the leader, without this node knowing yet.

mod incoming;
mod link;
mod links;
mod questions;
mod queue;

pub(crate) use incoming::{Incoming, listen};
pub(crate) use link::{Link, LinkState, chain, with_causes};
pub(crate) use links::Links;
pub(crate) use links::{URL, URLS};
