//! Handles SIGTERM and SIGINT, and tells the operator what a shutdown is waiting for and what it loses.
//!
//! [`cache::policy`] decides when a node of a cluster may exit.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::net::{SocketAddr, TcpStream, ToSocketAddrs as _};
use std::time::Duration;
use std::{process, thread};

use cache::policy::{OtherNode, ShutdownPhase, ShutdownStatus};
use history::text::count;
use nix::sys::signal::SigSet;
use raft::NodeId;

use crate::EXIT_FAILURE;
use crate::control::{Event, Notify};
use crate::map_log::shard_numbers;
use crate::outgoing::Address;

/// The interval between progress messages.
const LOG_INTERVAL: Duration = Duration::from_secs(2);
/// How long a forced exit waits for the event loop, which may be running a slow script.
const FORCE_TIMEOUT: Duration = Duration::from_secs(1);
/// The timeout of the connection that tests whether a silent peer is down.
const PROBE_TIMEOUT: Duration = Duration::from_millis(500);

/// The error of a node that exits with the last copy of a shard.
pub(crate) const DATA_LOST: &str = "this node may have had the last copy of some shards, and other nodes may \
    still be running; check `losses` in CACHE STATUS before you stop another node";

/// Starts the thread that waits for the signals. A standalone server exits immediately, because it can't save
/// anything. In a cluster, the first signal starts a handover, and the second signal forces the exit.
pub(crate) fn handle_signals(signals: SigSet, cluster: Option<Notify>) {
    let wait = move || signals.wait().expect("the signals are valid");
    thread::spawn(move || {
        wait();
        if let Some(cluster) = cluster {
            cluster.send(Event::Leave);
            wait();
            cluster.send(Event::ForceExit);
            thread::sleep(FORCE_TIMEOUT);
            tracing::error!(
                "exiting on a second signal while busy; any shard that only this node holds is lost"
            );
            exit(EXIT_FAILURE);
        }
        exit(0);
    });
}

/// Exits immediately after a second signal, and logs which data may be lost.
pub(crate) fn force_exit(status: &ShutdownStatus, addresses: &BTreeMap<NodeId, Address>) -> ! {
    log_outcome("it received a second signal", status);
    if loses_data_of_running_cluster(status, addresses) {
        tracing::error!("{DATA_LOST}");
        exit(EXIT_FAILURE);
    }
    exit(0)
}

/// True if exiting drops the last copy of a shard while another node may keep running. The exit code must
/// then stop a script that restarts one node after another.
///
/// Silence doesn't prove that a peer is down, because it may be paused, cut off or misconfigured. A peer
/// counts as down only if both its peer port and its client port are closed. While the whole cluster is
/// stopping, it is enough that the peer has announced its shutdown and doesn't accept a connection.
pub(crate) fn loses_data_of_running_cluster(
    status: &ShutdownStatus,
    addresses: &BTreeMap<NodeId, Address>,
) -> bool {
    let may_be_running = |peer: &OtherNode| {
        let is_expected_to_stop = peer.has_announced_stop && status.phase == ShutdownPhase::ClusterStopping;
        let may_listen = |address: Option<SocketAddr>| match address
            .map(|address| TcpStream::connect_timeout(&address, PROBE_TIMEOUT))
        {
            Some(Ok(_)) => true,
            Some(Err(error)) if error.kind() == ErrorKind::ConnectionRefused => false,
            Some(Err(_)) | None => !is_expected_to_stop,
        };
        may_listen(addresses.get(&peer.id).map(|address| address.socket))
            || may_listen(resolve(&peer.client_address))
    };
    !status.last_copies.is_empty() && status.others.iter().any(may_be_running)
}

/// Resolves an address that a node announces to clients, in which an IPv6 host has no brackets.
fn resolve(address: &str) -> Option<SocketAddr> {
    let (host, port) = address.rsplit_once(':')?;
    (host, port.parse().ok()?).to_socket_addrs().ok()?.next()
}

/// Exits without freeing the data, which can take seconds.
fn exit(code: u8) -> ! {
    node::logs::flush();
    process::exit(code.into())
}

/// Logs the outcome of a graceful shutdown, including any shards that weren't handed over.
pub(crate) fn log_exit(status: &ShutdownStatus) {
    log_outcome(describe(status.phase), status);
}

fn log_outcome(reason: &str, status: &ShutdownStatus) {
    if status.shards == 0 {
        tracing::info!("exiting: this node holds no shards any more");
    } else if status.last_copies.is_empty() {
        let shards = count(status.shards, "shard");
        tracing::warn!("the node is exiting with {shards} because {reason}; other nodes have a copy of each");
    } else {
        // Report the loss as conditional, because an unreachable node with a copy may still be running.
        tracing::error!(
            shards = %shard_numbers(&status.last_copies),
            "the node is exiting because {reason}; {} in {} will be lost, unless another node with a copy keeps running",
            count(status.last_keys, "key"),
            count(status.last_copies.len(), "shard"),
        );
    }
}

fn describe(phase: ShutdownPhase) -> &'static str {
    match phase {
        ShutdownPhase::NoSpareNode => "no other node can take its copies",
        ShutdownPhase::NoLeader => "Raft has no leader",
        ShutdownPhase::Isolated => "no other node responds",
        ShutdownPhase::ClusterStopping => "all reachable nodes are shutting down",
        _ => "the handover is still in progress",
    }
}

/// Logs the progress of a shutdown at intervals.
#[derive(Debug)]
pub(crate) struct ProgressLog {
    next: Duration,
}

impl ProgressLog {
    pub(crate) fn start(now: Duration) -> ProgressLog {
        tracing::info!(
            "shutting down once other nodes have this node's data; a second signal forces the exit"
        );
        ProgressLog { next: now + LOG_INTERVAL }
    }

    pub(crate) fn update(&mut self, status: &ShutdownStatus, now: Duration) {
        if now < self.next || status.shards == 0 {
            return;
        }
        self.next = now + LOG_INTERVAL;
        if status.phase == ShutdownPhase::NoLeader && !status.last_copies.is_empty() {
            return tracing::warn!(
                "the node has the last copy of {}, and can't hand over because Raft has no leader; start the stopped \
                 nodes, or give up the data by stopping all other nodes or sending a second signal",
                count(status.last_copies.len(), "shard"),
            );
        }
        tracing::info!(
            shards_left = status.shards,
            last_copies = status.last_copies.len(),
            sent_mib = status.copied_bytes >> 20,
            "the node is waiting to exit: {}",
            describe(status.phase),
        );
    }
}
