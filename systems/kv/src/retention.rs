//! Automatic compaction: how much of the history is kept.
//!
//! The history is compacted in steps of a tenth of the retention window, so that each compaction is short.

use std::collections::VecDeque;
use std::time::Duration;

use raft::Mono;

use crate::command::Revision;
use crate::store::Store;

const STEPS: u32 = 10;

/// The minimum amount of history to keep.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Retention {
    /// Keep changes for this long. A node only measures time while it runs, so after a restart it waits this
    /// long before it compacts.
    Time(Duration),
    /// Keep this many revisions.
    Revisions(i64),
}

/// Decides when to compact.
#[derive(Clone, Debug)]
pub struct Compactor {
    retention: Retention,
    /// The store's revision at earlier times, oldest first.
    samples: VecDeque<(Mono, Revision)>,
}

impl Compactor {
    /// Creates a compactor with the given retention policy.
    pub fn new(retention: Retention) -> Compactor {
        Compactor { retention, samples: VecDeque::new() }
    }

    /// The revision at which the store should be compacted now, if any.
    pub fn tick(&mut self, store: &Store, now: Mono) -> Option<Revision> {
        let (revision, step) = match self.retention {
            Retention::Revisions(kept) => (Revision(store.revision().0 - kept), kept / i64::from(STEPS)),
            Retention::Time(kept) => {
                if self.samples.back().is_none_or(|(at, _)| now.since(*at) >= kept / STEPS) {
                    self.samples.push_back((now, store.revision()));
                }
                let old = self.samples.partition_point(|(at, _)| now.since(*at) >= kept);
                (self.samples.drain(..old).next_back()?.1, 0)
            }
        };
        (revision.0 > store.compacted().0.max(1).saturating_add(step)).then_some(revision)
    }
}
