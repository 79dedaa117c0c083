//! Rules about the committed log as a whole, which are checked at the end of a run.
//!
//! All nodes can agree on a log that breaks a promise about time. No node knows the true time, and no client sees the
//! terms, so only the simulator can tell.

use std::collections::BTreeMap;

use raft::{Bugs, Entry, Term};

use super::failure::Failure;

/// What has happened in a cluster, in true time.
#[derive(Default)]
pub(crate) struct Timeline {
    /// The entries that the state machine has executed, in order, and when the first node did.
    pub(crate) entries: Vec<(u64, Entry)>,
    /// When the first node entered each term.
    pub(crate) terms: BTreeMap<Term, u64>,
}

impl Timeline {
    /// Notes that a node has executed an entry.
    pub(crate) fn executed(&mut self, now: u64, entry: &Entry) {
        if self.entries.last().is_none_or(|(_, last)| last.id.index < entry.id.index) {
            self.entries.push((now, entry.clone()));
        }
    }
}

/// The result of an audit.
#[derive(Default)]
pub(crate) struct Findings {
    /// The first violation.
    pub(crate) violation: Option<Failure>,
    /// The situations that occurred.
    pub(crate) situations: Vec<&'static str>,
}

/// Checks the timeline of a cluster whose nodes have these bugs.
pub(crate) type Audit = fn(&Timeline, Bugs) -> Findings;
