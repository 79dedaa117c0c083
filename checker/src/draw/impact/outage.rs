//! The longest time without a successful write.
//!
//! Reads don't end an outage, because a replica may serve them while no node accepts writes. Idle time
//! doesn't count, so an outage begins only when a client tries to write. A rejected write, such as a
//! compare-and-set mismatch, is a correct response and counts as neither a success nor a failure.

use checker_core::scan::succeeded;
use history::{Attempt, History, Operation};

/// A period in which clients tried to write and no write succeeded. Times use the history's clock.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Outage {
    pub(crate) from: u64,
    pub(crate) to: u64,
    /// True if a successful write ended the outage. Otherwise, the outage lasted until clients stopped
    /// trying.
    pub(crate) is_over: bool,
    /// The number of reads that succeeded during the outage.
    pub(crate) reads: usize,
}

impl Outage {
    /// Returns the longest outage, or `None` if the history has no writes other than rejected ones.
    pub(crate) fn longest<O: Operation>(history: &History<O, O::Ret>) -> Option<Outage> {
        let is_rejected =
            |attempt: &Attempt<O, O::Ret>| attempt.ret().is_some() && succeeded(attempt).is_none();
        let writes = history.attempts.iter().filter(|attempt| attempt.op.is_write() && !is_rejected(attempt));
        let mut writes: Vec<Write> = writes.map(Write::from_attempt).collect();
        writes.sort_by_key(|write| write.ended);

        // Scan backwards. Each gap ends at a success or at the last write, and starts no earlier than the
        // previous success.
        let mut gaps = Vec::new();
        let last = writes.last()?;
        let mut to = last.ended;
        let mut is_over = last.is_success;
        let mut first_try = last.began;
        for write in writes.iter().rev().skip(1) {
            if write.is_success {
                gaps.push(Outage { from: write.ended.max(first_try), to, is_over, reads: 0 });
                to = write.ended;
                is_over = true;
            }
            first_try = first_try.min(write.began);
        }
        gaps.push(Outage { from: first_try, to, is_over, reads: 0 });
        let longest = gaps.into_iter().max_by_key(Outage::duration)?;

        let is_within = |attempt: &&Attempt<O, O::Ret>| {
            attempt.invoked.time >= longest.from && succeeded(attempt).is_some_and(|at| at.time <= longest.to)
        };
        let within = history.attempts.iter().filter(is_within);
        let reads = within.filter(|attempt| attempt.op.is_read() && !attempt.op.is_write()).count();
        Some(Outage { reads, ..longest })
    }

    pub(crate) fn duration(&self) -> u64 {
        self.to.saturating_sub(self.from)
    }
}

/// A write attempt.
struct Write {
    began: u64,
    ended: u64,
    is_success: bool,
}

impl Write {
    fn from_attempt<O: Operation>(attempt: &Attempt<O, O::Ret>) -> Write {
        let ended = attempt.completed.unwrap_or(attempt.invoked).time;
        Write { began: attempt.invoked.time, ended, is_success: attempt.ret().is_some() }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::draw::testing::{SECOND, Script};
    use crate::register::Op;

    /// Returns the longest outage as `(from, to, is_over, reads)`, with times in seconds.
    fn longest(script: &Script) -> Option<(u64, u64, bool, usize)> {
        let Outage { from, to, is_over, reads } = Outage::longest(&script.history::<Op>())?;
        Some((from / SECOND, to / SECOND, is_over, reads))
    }

    #[test]
    fn outage_is_not_ended_by_reads_or_rejected_writes() {
        let mut script = Script::default();
        script.op([0, 1], "ok", "write", &json!(1)).op([1, 4], "info", "write", &json!(2));
        script.op([5, 6], "ok", "read", &json!(1)).op([7, 8], "fail", "write", &json!(3));
        script.op([9, 10], "ok", "cas", &json!([8, 9])).result(json!(false));
        script.op([16, 17], "ok", "write", &json!(4)).op([17, 18], "ok", "read", &json!(4));
        assert_eq!(longest(&script), Some((1, 17, true, 1)));
    }

    #[test]
    fn idle_time_is_not_an_outage() {
        let mut script = Script::default();
        script.op([0, 1], "ok", "write", &json!(1)).op([50, 52], "ok", "write", &json!(2));
        script.op([90, 91], "ok", "read", &json!(2));
        assert_eq!(longest(&script), Some((50, 52, true, 0)));

        // A write that hangs during the gap shows that clients were not idle.
        script.op([3, 60], "info", "write", &json!(3));
        assert_eq!(longest(&script), Some((3, 52, true, 0)));
    }

    #[test]
    fn outage_can_last_to_the_end() {
        let mut script = Script::default();
        script.op([0, 1], "ok", "read", &json!(null));
        assert_eq!(longest(&script), None);
        script.op([2, 3], "fail", "write", &json!(1)).op([8, 9], "fail", "write", &json!(2));
        assert_eq!(longest(&script), Some((2, 9, false, 0)));
        script.op([3, 4], "ok", "write", &json!(3)).op([4, 5], "fail", "write", &json!(4));
        assert_eq!(longest(&script), Some((4, 9, false, 0)));
    }
}
