//! The leader's replication state and flow control for one follower.
//!
//! After an election the leader does not know where the follower's log matches its own. It *probes*: one
//! append at a time, going back until one is accepted. Then it *replicates*: appends are pipelined, without
//! waiting for replies, up to a window (dissertation §10.2.2). A rejection, for example after a lost append,
//! leads back to probing. If the follower needs entries that the leader has compacted, it is offered a
//! *snapshot*, and gets no appends until it has it.

use std::collections::VecDeque;

use crate::ids::Index;

/// The replication state of a follower (Figure 2, `nextIndex` and `matchIndex`).
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Progress {
    /// The last index known to match the leader's log and to be on the follower's disk (`matchIndex`).
    pub(crate) matched: Index,
    /// The next index to send (`nextIndex`).
    pub(crate) next: Index,
    /// The latest heartbeat round that the follower has acknowledged.
    pub(crate) heard: u64,
    /// True if the follower has acknowledged an append since the last call to [`silent`](Progress::silent).
    answered: bool,
    /// Whether the follower sent a message in the (current, previous) check-quorum period.
    present: (bool, bool),
    /// True once the follower has sent a message. A new follower counts as present until it has had time to
    /// respond.
    known: bool,
    flow: Flow,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
enum Flow {
    /// The leader is searching for the last matching entry. `waiting` is true while an append is in flight.
    Probe { waiting: bool },
    /// The leader pipelines appends. `window` has the last index and byte size of each unacknowledged append.
    Replicate { window: VecDeque<(Index, usize)> },
    /// The follower is fetching a snapshot that ends at index `upto`. `offered` is true once the leader has
    /// sent the offer.
    Snapshot { upto: Index, offered: bool },
}

/// The limits on unacknowledged appends to one follower.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Window {
    /// The maximum number of unacknowledged appends.
    pub messages: usize,
    /// The limit on the total size of unacknowledged appends, in bytes.
    pub bytes: usize,
}

impl Progress {
    /// Creates the initial state, which assumes that the follower has the leader's log through `last` (Figure
    /// 2).
    pub(crate) fn new(last: Index) -> Progress {
        let flow = Flow::Probe { waiting: false };
        Progress {
            matched: Index(0),
            next: last.next(),
            heard: 0,
            answered: false,
            present: (true, false),
            known: false,
            flow,
        }
    }

    /// Records that a message arrived from the follower.
    pub(crate) fn seen(&mut self) {
        self.present.0 = true;
        self.known = true;
    }

    /// Starts a new check-quorum period. Returns true if the follower was present in the previous period.
    pub(crate) fn start_period(&mut self) -> bool {
        self.present = (false, self.present.0);
        self.present.1
    }

    /// True if the follower sent a message in the last one to two election timeouts, or was added too
    /// recently to have responded. Use [`heard_lately`](Progress::heard_lately) to count followers toward a
    /// quorum.
    pub(crate) fn present(&self) -> bool {
        self.present.0 || self.present.1
    }

    /// True if the follower sent a message in the last one to two election timeouts.
    pub(crate) fn heard_lately(&self) -> bool {
        self.known && self.present()
    }

    /// Switches to snapshot mode, because the follower needs compacted entries. The snapshot ends at `upto`.
    /// Returns true if the leader needs to send the offer.
    pub(crate) fn fetches(&mut self, upto: Index) -> bool {
        let (upto, offered) = match self.flow {
            Flow::Snapshot { upto, offered } => (upto, offered),
            _ => (upto, false),
        };
        self.flow = Flow::Snapshot { upto, offered: true };
        !offered
    }

    /// While the follower is fetching a snapshot, returns the last index of the first snapshot that it was
    /// offered.
    pub(crate) fn fetching(&self) -> Option<Index> {
        match self.flow {
            Flow::Snapshot { upto, .. } => Some(upto),
            _ => None,
        }
    }

    /// Whether another append or snapshot offer may be sent now.
    pub(crate) fn open(&self, limit: Window) -> bool {
        match &self.flow {
            Flow::Probe { waiting } => !waiting,
            Flow::Snapshot { offered, .. } => !offered,
            Flow::Replicate { window } => {
                window.len() < limit.messages
                    && window.iter().map(|(_, bytes)| bytes).sum::<usize>() < limit.bytes
            }
        }
    }

    /// Whether appends are pipelined.
    pub(crate) fn replicates(&self) -> bool {
        matches!(self.flow, Flow::Replicate { .. })
    }

    /// Records that the leader sent an append that ends at `last`.
    pub(crate) fn sent(&mut self, last: Index, bytes: usize) {
        match &mut self.flow {
            Flow::Probe { waiting } => *waiting = true,
            Flow::Snapshot { .. } => {}
            Flow::Replicate { window } => {
                if last >= self.next {
                    window.push_back((last, bytes));
                    self.next = last.next();
                }
            }
        }
    }

    /// Records that the follower acknowledged `upto`. The leader's log begins after `base`.
    pub(crate) fn matched(&mut self, upto: Index, base: Index) {
        self.answered = true;
        self.matched = self.matched.max(upto);
        self.next = self.next.max(self.matched.next());
        match &mut self.flow {
            // Stay in snapshot mode. This is a late reply to an earlier append, and the follower still needs
            // compacted entries.
            Flow::Snapshot { .. } if upto < base => {}
            Flow::Probe { .. } | Flow::Snapshot { .. } => {
                self.flow = Flow::Replicate { window: VecDeque::new() }
            }
            Flow::Replicate { window } => {
                while window.front().is_some_and(|(last, _)| *last <= upto) {
                    window.pop_front();
                }
            }
        }
    }

    /// Handles the rejection of the append that followed index `rejected`. `candidate` is the last index at
    /// which the logs may match. Returns true if the leader should probe again, or false if the rejection is
    /// stale.
    pub(crate) fn diverged(&mut self, rejected: Index, candidate: Index) -> bool {
        let current = match self.flow {
            Flow::Probe { .. } => rejected.next() == self.next,
            Flow::Replicate { .. } => rejected > self.matched,
            Flow::Snapshot { .. } => false,
        };
        if !current || rejected <= self.matched {
            return false;
        }
        self.next = candidate.next().min(rejected).max(self.matched.next());
        self.flow = Flow::Probe { waiting: false };
        true
    }

    /// True if the follower has acknowledged nothing since the last call, so appends may have been lost.
    pub(crate) fn silent(&mut self) -> bool {
        !std::mem::take(&mut self.answered)
    }

    /// Allows a probe or snapshot offer to be resent, in case it was lost. Called on a heartbeat reply.
    pub(crate) fn retry(&mut self) {
        match &mut self.flow {
            Flow::Probe { waiting } => *waiting = false,
            Flow::Snapshot { offered, .. } => *offered = false,
            Flow::Replicate { .. } => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMIT: Window = Window { messages: 2, bytes: 1000 };

    #[test]
    fn probe_waits_for_reply() {
        let mut follower = Progress::new(Index(5));
        assert!(follower.open(LIMIT));
        follower.sent(Index(5), 10);
        assert!(!follower.open(LIMIT));
        follower.retry();
        assert!(follower.open(LIMIT));
    }

    #[test]
    fn window_limits_messages_and_bytes() {
        let mut follower = Progress::new(Index(0));
        follower.matched(Index(0), Index(0));
        follower.sent(Index(1), 10);
        follower.sent(Index(2), 10);
        assert!(!follower.open(LIMIT), "two messages are in flight");
        follower.matched(Index(1), Index(0));
        assert!(follower.open(LIMIT));
        follower.sent(Index(3), 2000);
        assert!(!follower.open(LIMIT));
        follower.matched(Index(3), Index(0));
        follower.sent(Index(4), 2000);
        assert!(!follower.open(LIMIT), "its bytes alone fill the window");
    }

    #[test]
    fn new_follower_is_present_but_not_heard() {
        let mut follower = Progress::new(Index(0));
        assert!(follower.present() && !follower.heard_lately());
        assert!(follower.start_period(), "it had no time to answer");
        assert!(!follower.start_period() && !follower.present());
        follower.seen();
        assert!(follower.start_period() && follower.heard_lately());
        assert!(!follower.start_period() && !follower.heard_lately());
    }

    #[test]
    fn snapshot_pauses_appends() {
        let mut follower = Progress::new(Index(9));
        assert!(follower.fetches(Index(20)), "it has to be offered");
        assert!(!follower.fetches(Index(20)), "once");
        assert!(!follower.open(LIMIT));
        assert!(!follower.diverged(Index(9), Index(0)));
        follower.matched(Index(5), Index(15));
        assert_eq!(follower.fetching(), Some(Index(20)), "that was a reply to an earlier append");
        follower.retry();
        assert!(follower.fetches(Index(30)), "the offer may be lost, and there is a later snapshot");
        assert_eq!(follower.fetching(), Some(Index(20)), "it may still be fetching the first one");
        follower.matched(Index(20), Index(15));
        assert_eq!((follower.fetching(), follower.next), (None, Index(21)));
    }

    #[test]
    fn present_for_two_periods_after_a_message() {
        let mut follower = Progress::new(Index(0));
        assert!(follower.start_period(), "a new follower has time to answer");
        assert!(follower.present());
        assert!(!follower.start_period());
        assert!(!follower.present());
        follower.seen();
        assert!(follower.present());
    }

    #[test]
    fn stale_rejection_ignored() {
        let mut follower = Progress::new(Index(9));
        follower.matched(Index(7), Index(0));
        assert!(!follower.diverged(Index(6), Index(2)), "it has acknowledged 7");
        assert_eq!(follower.next, Index(10));
        assert!(follower.diverged(Index(9), Index(8)));
        assert_eq!(follower.next, Index(9));
        assert!(!follower.diverged(Index(9), Index(8)), "9 is no longer the next entry");
    }

    #[test]
    fn rejection_steps_back_but_not_below_match() {
        let mut follower = Progress::new(Index(9));
        assert!(follower.diverged(Index(9), Index(20)));
        assert_eq!(follower.next, Index(9));
        follower.matched(Index(5), Index(0));
        assert!(follower.diverged(Index(8), Index(1)));
        assert_eq!(follower.next, Index(6));
    }
}
