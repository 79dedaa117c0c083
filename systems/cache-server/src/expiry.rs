//! Removes expired keys in the background, under a time budget.
//!
//! With a fixed number of removals per event loop pass, clients could create expiring keys faster than they
//! are removed. Instead, expiry may take as long as the rest of the pass took. Removing a key is no slower
//! than writing it, so expiry keeps up, and clients keep half of a busy node's time.

use std::time::{Duration, Instant};

use cache::Millis;
use cache::effect::Changes;

use crate::engine::Engine;
use crate::server::Server;

/// The minimum and maximum time budget for removing expired keys in one event loop pass.
const BUDGET: [Duration; 2] = [Duration::from_micros(500), Duration::from_millis(50)];
/// The number of keys that are removed between two readings of the clock.
const STEP: usize = 64;
/// How long a cluster node pauses expiry after finding no expired keys. Each search is costly, because it
/// visits all shards.
const CLUSTER_PAUSE: Duration = Duration::from_millis(10);

/// The state of background expiry between passes.
#[derive(Debug, Default)]
pub(crate) struct Expiry {
    /// True if the last pass used up its budget, so that the next pass shouldn't wait for events.
    pub(crate) has_backlog: bool,
    paused_until: Option<Instant>,
}

impl Server {
    /// Removes expired keys at the end of a pass that started at `pass_started`.
    pub(crate) fn expire_keys(&mut self, pass_started: Instant, now: Millis) {
        self.expiry.has_backlog = false;
        if self.expiry.paused_until.is_some_and(|end| pass_started < end) {
            return;
        }
        let mut deadline = None;
        while self.expire_step(now) {
            let time = Instant::now();
            let budget = (time - pass_started).clamp(BUDGET[0], BUDGET[1]);
            if time >= *deadline.get_or_insert(time + budget) {
                self.expiry.has_backlog = true;
                return;
            }
        }
        if let Engine::Cluster(_) = self.engine {
            self.expiry.paused_until = Some(pass_started + CLUSTER_PAUSE);
        }
    }

    /// Removes a few expired keys. Returns true if another step may remove more.
    fn expire_step(&mut self, now: Millis) -> bool {
        match &mut self.engine {
            Engine::Alone(store) if self.tracking.is_on() => {
                let mut changes = Changes::default();
                store.expire_noting(now, STEP, &mut changes);
                self.tracking.changed_all(&changes, None);
                changes.gone.len() == STEP
            }
            Engine::Alone(store) => store.expire(now, STEP),
            // Pause while the pub/sub outbox is full, because each removal can add a keyspace notification to
            // it.
            Engine::Cluster(cluster) => !self.outbox.is_full() && cluster.node.expire_backlog(now, STEP),
        }
    }
}
