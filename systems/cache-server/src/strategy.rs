//! Applies `--placement`: selects the ring for a new cluster, and detects a flag that contradicts an existing cluster.

use std::time::Duration;

use cache::map::{Machine, Map, Reply};
use cache::placement::Strategy;
use node::{About, Handle};
use prost::Message as _;
use replica::Outcome;

/// The pause between two attempts to select the ring.
const RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// `--placement` names a different strategy from the one in the cluster's map.
#[derive(Debug, thiserror::Error)]
#[error(
    "--placement {flag}: this cluster uses `{cluster}`, and a cluster's placement can't be changed\n  hint: start \
     this node without --placement, or with --placement {cluster}",
    flag = .flag.name(),
    cluster = .cluster.name()
)]
pub(crate) struct PlacementError {
    flag: Strategy,
    cluster: Strategy,
}

/// Checks `--placement` against the map.
pub(crate) fn check(flag: Option<Strategy>, map: &Map) -> Result<(), PlacementError> {
    match flag {
        Some(flag) if is_decided(map) && flag != map.strategy() => {
            Err(PlacementError { flag, cluster: map.strategy() })
        }
        _ => Ok(()),
    }
}

/// Returns true if the map's strategy is final.
fn is_decided(map: &Map) -> bool {
    map.is_founded() || map.strategy() == Strategy::Ring
}

/// Proposes the ring until the cluster has decided on a strategy.
pub(crate) async fn select_ring(handle: Handle<Machine>) {
    let mut last_advice = None;
    loop {
        // The read must be linearizable. In the log of an existing cluster the entry would have no effect, but it
        // would lock out earlier releases.
        if let Outcome::Done(Reply::Map(map)) = handle.read(()).await {
            if is_decided(&map) {
                return;
            }
            if have_all_started(&handle) {
                let advice = handle.needs_upgrade(&handle.write(Machine::select_ring(), None).await);
                if let Some(advice) = advice.filter(|advice| last_advice.as_ref() != Some(advice)) {
                    tracing::error!(
                        "cannot create the cluster with --placement ring: {}",
                        advice.escape_debug()
                    );
                    last_advice = Some(advice);
                }
            }
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

/// Returns true if every member has published its client address, and with it its feature level. Until then, a member
/// that is still starting would be reported as outdated.
pub(crate) fn have_all_started(handle: &Handle<Machine>) -> bool {
    let members = handle.known_members();
    members.nodes().into_iter().all(|node| {
        let about = members.context(node).and_then(|context| About::decode(&context[..]).ok());
        about.is_some_and(|about| !about.client_urls.is_empty())
    })
}
