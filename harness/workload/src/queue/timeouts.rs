//! Accounts for dequeues with an unknown outcome, such as timeouts. Each may have taken messages that the
//! history doesn't show, up to its batch size.

use super::op::{Op, Wanted};

/// The total number of messages that a set of dequeues with an unknown outcome may have taken.
#[derive(Clone, Copy, Default)]
pub(super) struct Allowance {
    count: usize,
    /// True if some dequeue's batch size had to be estimated, so that the real total may exceed `count`.
    is_estimate: bool,
}

/// Whether dequeues with an unknown outcome can explain missing or reordered messages. The variants are
/// ordered from most to least plausible.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Explanation {
    Holds,
    /// The explanation only works if a dequeue took a larger batch than any in the history.
    Doubtful,
    None,
}

impl Allowance {
    /// Adds a dequeue or drain with an unknown outcome. A dequeue without a limit is assumed to take
    /// `largest_batch` messages, the most that any dequeue of this queue returned.
    pub(super) fn add(&mut self, unanswered: &Op, largest_batch: usize) {
        let count = match *unanswered {
            Op::Drain => usize::MAX,
            Op::Dequeue(Wanted::AtMost(count)) => count,
            _ => {
                self.is_estimate |= largest_batch > 1;
                largest_batch.max(1)
            }
        };
        self.count = self.count.saturating_add(count);
    }

    /// Decides whether the dequeues added so far could have taken this many messages.
    pub(super) fn explains(self, messages: usize) -> Explanation {
        if messages <= self.count {
            Explanation::Holds
        } else if self.is_estimate {
            Explanation::Doubtful
        } else {
            Explanation::None
        }
    }
}

/// A hint appended to a finding that is undecided because a dequeue's batch size is unknown.
pub(super) const UNKNOWN_BATCH: &str = r#"; a dequeue without an answer may have taken a larger batch than any other: record its limit as {"max": N}"#;

/// A note appended to a finding when every dequeue with an unknown outcome already explains another message.
pub(super) const ALL_NEEDED: &str = "; each dequeue without a response is needed to explain other messages";
