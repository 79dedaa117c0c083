//! Applies `--placement` and `--unsharded` to a new cluster, and detects a flag that contradicts an existing
//! cluster.

use std::time::Duration;

use cache::map::{Machine, Map, Reply};
use cache::placement::Strategy;
use node::{About, Handle};
use prost::Message as _;
use replica::CallOutcome;

/// The delay between attempts to set a new cluster's mode through Raft.
const RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// The error for a flag that conflicts with the existing cluster.
#[derive(Debug, thiserror::Error)]
pub(crate) enum PlacementError {
    #[error(
        "--placement {flag}: this cluster uses `{cluster}`, and a cluster's placement can't be changed\n  hint: \
         start this node without --placement, or with --placement {cluster}",
        flag = .flag.name(),
        cluster = .cluster.name()
    )]
    Strategy { flag: Strategy, cluster: Strategy },
    #[error(
        "this cluster is sharded, and only a new cluster can be unsharded\n  hint: start this node without \
         --unsharded and --sentinel"
    )]
    Sharded,
    #[error("--unsharded no: this cluster is unsharded, which can't be changed\n  hint: remove the flag")]
    Unsharded,
    #[error(
        "this cluster replicates asynchronously with a window of {} ms, which can't be changed\n  hint: start this \
         node without --replication and --async-window, or create a new cluster",
        .0.as_millis()
    )]
    Async(Duration),
}

/// The guarantees that explicit flags ask for, and that an existing cluster may lack.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Demands {
    pub(crate) is_sharded: bool,
    pub(crate) is_sync: bool,
    pub(crate) max_window: Option<Duration>,
}

impl Demands {
    /// Checks the flags against the map. A cluster that loses fewer writes than they allow is fine.
    pub(crate) fn check(self, map: &Map) -> Result<(), PlacementError> {
        if self.is_sharded && map.is_unsharded() {
            return Err(PlacementError::Unsharded);
        }
        match map.async_mode.window {
            Some(window)
                if map.is_founded() && (self.is_sync || self.max_window.is_some_and(|max| max < window)) =>
            {
                Err(PlacementError::Async(window))
            }
            _ => Ok(()),
        }
    }
}

/// Checks `--placement` and `--unsharded` against the map.
pub(crate) fn check(flag: Option<Strategy>, unsharded: bool, map: &Map) -> Result<(), PlacementError> {
    if !is_decided(map) {
        return Ok(());
    }
    if unsharded && !map.is_unsharded() {
        return Err(PlacementError::Sharded);
    }
    match flag {
        Some(flag) if flag != map.strategy() => {
            Err(PlacementError::Strategy { flag, cluster: map.strategy() })
        }
        _ => Ok(()),
    }
}

/// Returns true if the map's strategy and its number of shards are final.
fn is_decided(map: &Map) -> bool {
    map.is_founded() || map.strategy() == Strategy::Ring || map.is_unsharded()
}

/// Proposes `--unsharded` or `--placement ring` through Raft, and retries until the cluster's mode is final.
/// Does nothing if neither flag is set.
pub(crate) async fn select(handle: Handle<Machine>, strategy: Option<Strategy>, unsharded: bool) {
    let (flag, command) = if unsharded {
        ("--unsharded", Machine::select_unsharded())
    } else if strategy == Some(Strategy::Ring) {
        ("--placement ring", Machine::select_ring())
    } else {
        return;
    };
    let mut last_advice = None;
    loop {
        // Use a linearizable read to make sure that the cluster is new. In an existing cluster, the proposal
        // would change nothing, but older releases couldn't read its log entry.
        if let CallOutcome::Done(Reply::Map(map)) = handle.read(()).await {
            if is_decided(&map) {
                return;
            }
            if have_all_started(&handle) {
                let advice = handle.needs_upgrade(&handle.write(command.clone(), None).await);
                if let Some(advice) = advice.filter(|advice| last_advice.as_ref() != Some(advice)) {
                    tracing::error!("cannot create the cluster with {flag}: {}", advice.escape_debug());
                    last_advice = Some(advice);
                }
            }
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

/// Returns true if every member has published its client address, and with it its feature level. Until then,
/// a member that is still starting would be reported as outdated.
pub(crate) fn have_all_started(handle: &Handle<Machine>) -> bool {
    let members = handle.known_members();
    members.nodes().into_iter().all(|node| {
        let about = members.context(node).and_then(|context| About::decode(&context[..]).ok());
        about.is_some_and(|about| !about.client_urls.is_empty())
    })
}
