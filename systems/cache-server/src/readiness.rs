//! Decides when a node of a cluster tells systemd that it has started.
//!
//! A loop of `systemctl restart` moves on as soon as a node is ready. If restarted nodes reported readiness
//! without being able to rejoin, for example because of a wrong peer password, the loop would destroy one
//! copy after another. So a restarted node is ready only once it has registered in the cluster map.
//!
//! Registering needs a quorum, though, and an operator must be able to start a stopped cluster one node at a
//! time. A node therefore doesn't wait if too few voters are running.

use std::sync::Arc;
use std::time::Duration;

use cache::map::Machine;
use node::Handle;
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, timeout};

use crate::metrics::Metrics;

const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The interval between checks of the voters, and the timeout for each connection.
const PROBE_INTERVAL: Duration = Duration::from_secs(2);

/// Sends `READY=1` once this restarted node has rejoined its cluster, or if no cluster is running.
pub(crate) async fn notify_after_restart(handle: Handle<Machine>, figures: Arc<Metrics>) {
    if std::env::var_os("NOTIFY_SOCKET").is_none() {
        return;
    }
    let mut next_probe = Instant::now() + PROBE_INTERVAL;
    while !figures.is_registered() {
        if Instant::now() >= next_probe {
            if !is_majority_listening(&handle).await {
                break;
            }
            tracing::warn!(
                "not ready: this node hasn't rejoined its cluster yet; don't restart another node until it has"
            );
            next_probe = Instant::now() + PROBE_INTERVAL;
        }
        sleep(POLL_INTERVAL).await;
    }
    node::notify_ready();
}

/// True if a majority of the Raft voters accept TCP connections. This check works even if this node's peer
/// credentials are wrong.
async fn is_majority_listening(handle: &Handle<Machine>) -> bool {
    let members = handle.known_members();
    let mut listening = 0;
    for url in members.voters().iter().filter_map(|voter| handle.peer_url(voter)) {
        if let Ok(address) = node::urls::host_and_port(&url)
            && let Ok(Ok(_)) = timeout(PROBE_INTERVAL, TcpStream::connect(address)).await
        {
            listening += 1;
        }
    }
    2 * listening > members.voters().len()
}
