//! State that a run's SQL clients share.

use std::time::{Duration, Instant};

use tokio::sync::watch;
use tokio::time::timeout;

use super::lists::Known;
use super::tables::Tables;

/// `await_commits` gives up if no transaction commits for this long.
const QUIET: Duration = Duration::from_millis(100);

/// The commit counter, last seen lists and table names that all clients share.
#[derive(Default)]
pub(super) struct Shared {
    /// The total number of transactions that clients have committed.
    commits: watch::Sender<u64>,
    pub(super) lists: Known,
    pub(super) tables: Tables,
}

impl Shared {
    pub(super) fn with(tables: Tables) -> Shared {
        Shared { tables, ..Shared::default() }
    }

    /// Counts a commit, and wakes the transactions that are waiting for commits.
    pub(super) fn committed(&self) {
        self.commits.send_modify(|commits| *commits += 1);
    }

    /// Waits until `count` more transactions have committed, or until commits stop. Returns the time spent
    /// waiting.
    pub(super) async fn await_commits(&self, count: u32) -> Duration {
        let began = Instant::now();
        let mut commits = self.commits.subscribe();
        let until = *commits.borrow_and_update() + u64::from(count);
        while *commits.borrow_and_update() < until && timeout(QUIET, commits.changed()).await.is_ok() {}
        began.elapsed()
    }
}
