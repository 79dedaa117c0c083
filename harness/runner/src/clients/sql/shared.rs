//! What the clients of a run know together.

use std::time::{Duration, Instant};

use tokio::sync::watch;
use tokio::time::timeout;

use super::lists::Known;
use super::tables::Tables;

/// The longest time without a commit of others after which a transaction goes on.
const QUIET: Duration = Duration::from_millis(100);

/// What the clients of a run know together.
#[derive(Default)]
pub(super) struct Shared {
    /// How many transactions all of them have committed.
    commits: watch::Sender<u64>,
    pub(super) lists: Known,
    pub(super) tables: Tables,
}

impl Shared {
    pub(super) fn with(tables: Tables) -> Shared {
        Shared { tables, ..Shared::default() }
    }

    /// A transaction has committed.
    pub(super) fn committed(&self) {
        self.commits.send_modify(|commits| *commits += 1);
    }

    /// Waits until so many transactions have committed, or none does any more. Returns how long that took.
    pub(super) async fn await_commits(&self, count: u32) -> Duration {
        let (began, mut commits) = (Instant::now(), self.commits.subscribe());
        let until = *commits.borrow_and_update() + u64::from(count);
        while *commits.borrow_and_update() < until && timeout(QUIET, commits.changed()).await.is_ok() {}
        began.elapsed()
    }
}
