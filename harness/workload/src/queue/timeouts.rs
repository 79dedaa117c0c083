//! Dequeues without an answer. Each may have taken messages unseen, but only as many as it could have
//! returned.

use history::Attempt;

use super::op::{Op, Ret, Wanted};

/// How many messages some of these dequeues may have taken together.
#[derive(Clone, Copy, Default)]
pub(super) struct Allowance {
    count: usize,
    /// Whether one of them has asked for a batch without saying how large. It may have taken more than
    /// `count`.
    is_estimate: bool,
}

/// Whether dequeues without an answer can explain something, the best case first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Excuse {
    Holds,
    /// Only with a batch that is larger than all in the history.
    Doubtful,
    None,
}

impl Allowance {
    /// `largest_batch` is the most that any dequeue of the history has returned.
    pub(super) fn add(&mut self, unanswered: &Attempt<Op, Ret>, largest_batch: usize) {
        let count = match unanswered.op {
            Op::Drain => usize::MAX,
            Op::Dequeue(Wanted::AtMost(count)) => count,
            _ => {
                self.is_estimate |= largest_batch > 1;
                largest_batch.max(1)
            }
        };
        self.count = self.count.saturating_add(count);
    }

    /// Whether they can have taken so many messages.
    pub(super) fn excuses(self, messages: usize) -> Excuse {
        if messages <= self.count {
            Excuse::Holds
        } else if self.is_estimate {
            Excuse::Doubtful
        } else {
            Excuse::None
        }
    }
}

/// Ends the sentence about a [doubtful](Excuse::Doubtful) excuse.
pub(super) const UNKNOWN_BATCH: &str = r#"; a dequeue without an answer may have taken a larger batch than any other: record its limit as {"max": N}"#;

/// Ends the sentence about an excuse that is used up.
pub(super) const ALL_NEEDED: &str = "; each dequeue without a response is needed to explain other messages";
