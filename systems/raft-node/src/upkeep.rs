//! The leader's periodic tasks: expiring leases and compacting the history.

use std::sync::{Arc, PoisonError};
use std::time::Duration;

use kv::auth::AuthStore;
use kv::{Command, Compactor, Leadership, Retention};

use crate::services::Services;

/// The interval between checks for expired leases and for history to compact. Checking periodically delays a
/// lease's expiry by up to two intervals.
const TICK: Duration = Duration::from_millis(100);

/// Expires leases and compacts the history until the node stops. First waits for the node to catch up with a
/// leader.
pub(crate) async fn run(Services { api, timers, closing, .. }: Services, retention: Option<Retention>) {
    let node = api.handle();
    if closing.run_until_cancelled(node.caught_up()).await.is_none() {
        return;
    }
    let mut compactor = retention.map(Compactor::new);
    loop {
        tokio::time::sleep(TICK).await;
        let own = node.clone();
        let timers = Arc::clone(&timers);
        let tick = move |state: &AuthStore| {
            let store = state.store();
            let status = own.status().replica;
            let now = own.clock().now().mono;
            let leadership = Leadership { node: status.id, term: status.term, leader: status.leader };
            let expiry = timers.lock().unwrap_or_else(PoisonError::into_inner).tick(store, leadership, now);
            let old = compactor.as_mut().and_then(|compactor| compactor.tick(store, now));
            ([expiry, old.filter(|_| status.leader == Some(status.id)).map(Command::Compact)], compactor)
        };
        let Some((commands, after)) = node.inspect(tick).await else { return };
        compactor = after;
        for command in commands.iter().flatten() {
            // If this command is lost, a later tick issues an equivalent command.
            api.write_as_system(command).await;
        }
    }
}
