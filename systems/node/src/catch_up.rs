//! Finds out when a node that has just started has caught up with a leader.
//!
//! The state that a node recovers from its disk can be arbitrarily old, and a new member has no state at all.
//! For example, the cluster may have enabled authentication while the node was down. A server must not trust
//! that state until the node has applied everything that was committed when it started.
//!
//! A linearizable read proves exactly that, so the event loop reads the membership until one read succeeds.
//! It doesn't wait for one read to fail before it starts the next, because a lost message would then delay
//! the server for a whole request timeout.

use std::time::Duration;

use raft::{Mono, NodeId};

/// The minimum interval between two reads.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// Schedules the reads of a node that hasn't caught up yet.
#[derive(Default)]
pub(crate) struct Probes {
    /// The earliest time for the next read, or `None` before the first read.
    next: Option<Mono>,
}

impl Probes {
    /// Returns true if the node should start a read now. This needs no timer, because heartbeats wake the
    /// event loop for as long as there is a leader.
    pub(crate) fn take_due(&mut self, leader: Option<NodeId>, now: Mono) -> bool {
        if leader.is_none() || self.next.is_some_and(|next| now < next) {
            return false;
        }
        self.next = Some(now.after(RETRY_INTERVAL));
        true
    }
}
