//! Rules about the committed log as a whole, which are checked at the end of a run.
//!
//! All nodes can agree on a log that violates a timing guarantee. Only the simulator can detect this, because
//! nodes don't know the true time and clients don't see terms.

use std::collections::BTreeMap;

use raft::{Bugs, Entry, Term};

use super::failure::FailedCheck;

/// The applied entries and term changes of a cluster, stamped with the simulator's true time.
#[derive(Default)]
pub(crate) struct Timeline {
    /// The entries of executed requests in log order, each with the time at which a node first applied it.
    pub(crate) entries: Vec<(u64, Entry)>,
    /// When the first node entered each term.
    pub(crate) terms: BTreeMap<Term, u64>,
    /// The most that any node's clock has run fast, in percent.
    pub(crate) max_drift: u8,
}

impl Timeline {
    /// Records that a clock runs this many percent too fast, or too slow if `percent` is negative.
    pub(crate) fn note_drift(&mut self, percent: i8) {
        self.max_drift = self.max_drift.max(percent.max(0).unsigned_abs());
    }

    /// Records the time at which an entry was applied, unless some node has already applied it.
    pub(crate) fn executed(&mut self, now: u64, entry: &Entry) {
        if self.entries.last().is_none_or(|(_, last)| last.id.index < entry.id.index) {
            self.entries.push((now, entry.clone()));
        }
    }
}

/// The violation and the coverage found by checking a finished run's committed log.
#[derive(Default)]
pub(crate) struct Findings {
    /// The first violation.
    pub(crate) violation: Option<FailedCheck>,
    /// The names of the notable events that occurred, for coverage reporting.
    pub(crate) situations: Vec<&'static str>,
}

/// A check of a finished run's [`Timeline`]. The second argument is the set of bugs enabled on the nodes.
pub(crate) type Audit = fn(&Timeline, Bugs) -> Findings;
