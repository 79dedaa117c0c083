//! Leader leases: reads that rely on clocks instead of a quorum (dissertation §6.4.1).
//!
//! A node that answers a heartbeat grants no votes for the shortest election timeout. So once a quorum has
//! answered, no other leader can be elected for that time, and the leader may answer reads from its own
//! state. This is the only place where safety depends on time, and it is off by default.
//!
//! - The lease starts when the heartbeat was *sent*. Followers start their timeout when they receive it,
//!   which is later.
//! - Each node measures with its own monotonic clock, which may run too fast or too slow by at most
//!   [`Lease::drift`]. Two clocks can be wrong in opposite directions, so the lease is shorter than the
//!   timeout by twice that.
//! - A leadership transfer ends the lease, because nodes vote for the target without waiting for a timeout.
//! - The caller reads the clock after dequeuing its inputs, so a paused process notices an expired lease.
//!
//! The drift bound is an assumption. This module doesn't measure it.

use std::collections::VecDeque;

use crate::ids::Mono;

/// The clock assumption that leases depend on.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Lease {
    /// The maximum error in a clock's rate, in thousandths.
    pub drift: u32,
}

/// A leader's lease, and the heartbeat rounds that may extend it.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct LeaderLease {
    /// The send time of each round that a quorum hasn't acknowledged yet, oldest first.
    sent: VecDeque<(u64, Mono)>,
    until: Option<Mono>,
    ended: bool,
}

impl LeaderLease {
    /// Records the send time of a heartbeat round.
    pub(crate) fn sent(&mut self, round: u64, now: Mono) {
        if !self.ended {
            self.sent.push_back((round, now));
        }
        // Keep only the latest 64 rounds, so that the queue can't grow without bound. Dropping a round is
        // safe, because it can only prevent an extension of the lease.
        if self.sent.len() > 64 {
            self.sent.pop_front();
        }
    }

    /// Records that a quorum has acknowledged `round`, which covers all earlier rounds. Returns the round's
    /// send time, or `None` if it is no longer pending.
    pub(crate) fn answered(&mut self, round: u64) -> Option<Mono> {
        let count = self.sent.partition_point(|(sent, _)| *sent <= round);
        self.sent.drain(..count).next_back().map(|(_, at)| at)
    }

    /// Extends the lease to `until`, unless it already lasts longer.
    pub(crate) fn extend(&mut self, until: Mono) {
        self.until = self.until.max(Some(until));
    }

    /// True if the lease is valid at `now`, so no other node can be leader.
    pub(crate) fn holds(&self, now: Mono) -> bool {
        !self.ended && self.until.is_some_and(|until| now < until)
    }

    /// Ends the lease for the rest of the term.
    pub(crate) fn end(&mut self) {
        *self = LeaderLease { ended: true, ..LeaderLease::default() };
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::rules::lease_end;

    fn at(millis: u64) -> Mono {
        Mono(millis * 1_000_000)
    }

    fn answer(held: &mut LeaderLease, round: u64) {
        if let Some(sent) = held.answered(round) {
            held.extend(lease_end(sent, Duration::from_millis(300), Lease { drift: 50 }));
        }
    }

    #[test]
    fn lease_starts_with_heartbeat_and_allows_for_drift() {
        let mut held = LeaderLease::default();
        held.sent(1, at(0));
        assert!(!held.holds(at(1)), "no quorum has answered");
        answer(&mut held, 1);
        assert!(held.holds(at(269)), "300 ms less twice 5 %");
        assert!(!held.holds(at(270)));
    }

    #[test]
    fn lease_not_shortened_by_late_reply() {
        let mut held = LeaderLease::default();
        held.sent(1, at(0));
        held.sent(2, at(100));
        answer(&mut held, 2);
        answer(&mut held, 1);
        assert!(held.holds(at(369)));
    }

    #[test]
    fn lease_not_extended_after_transfer() {
        let mut held = LeaderLease::default();
        held.sent(1, at(0));
        held.end();
        held.sent(2, at(1));
        answer(&mut held, 2);
        assert!(!held.holds(at(3)));
    }
}
