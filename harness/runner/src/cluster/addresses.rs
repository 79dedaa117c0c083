//! The network addresses and directories of a cluster's nodes, and the proxy addresses through which they
//! reach each other.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use itertools::Itertools as _;
use nemesis::{Link, NodeId};

use crate::directory::RealRunDirectory;

/// The addresses of a cluster: all that a node needs to find the others.
#[derive(Clone, Debug)]
pub struct ClusterMap {
    /// The cluster's name, different in every run.
    pub(crate) token: String,
    /// The addresses of every node.
    pub(crate) nodes: BTreeMap<NodeId, Endpoints>,
    /// For each link, the address that its source node dials to reach its target. This is the link's proxy,
    /// if there are proxies. With [`Links::PerDestination`], all links to a node have the same address.
    pub(crate) dial: BTreeMap<Link, SocketAddr>,
    /// The address at which all nodes reach the second port of each node, if [it has
    /// one](crate::systems::SystemSpec).
    pub(crate) second_ports: BTreeMap<NodeId, SocketAddr>,
}

impl ClusterMap {
    /// Returns every directed link between two nodes, with the target's real peer address.
    pub(crate) fn direct_links(&self) -> impl Iterator<Item = (Link, SocketAddr)> {
        self.nodes
            .keys()
            .permutations(2)
            .map(|pair| (Link::new(*pair[0], *pair[1]), self.nodes[pair[1]].peer))
    }

    /// Returns the run directory, which contains the nodes' directories. Falls back to the first node's
    /// directory if the map doesn't belong to a run.
    pub(crate) fn run_directory(&self) -> &Path {
        let first = self.nodes.values().next().expect("a cluster has a node");
        RealRunDirectory::containing(&first.directory).unwrap_or(&first.directory)
    }

    /// Returns the address at which all other nodes reach `node`. Meaningful only with
    /// [`Links::PerDestination`].
    pub(crate) fn advertised(&self, node: NodeId) -> SocketAddr {
        // A single node has no proxy, because no other node connects to it.
        let proxy = self.dial.iter().find(|(link, _)| link.to == node);
        proxy.map_or(self.nodes[&node].peer, |(_, proxy)| *proxy)
    }

    /// Returns the URL by which the other members know this node.
    pub(crate) fn peer_url(&self, node: NodeId, links: Links) -> String {
        match links {
            Links::PerDestination => url(self.advertised(node)),
            Links::PerPair => url(self.nodes[&node].peer),
        }
    }
}

/// A node's listening addresses and directory.
#[derive(Clone, Debug)]
pub struct Endpoints {
    /// The address for clients.
    pub(crate) client: SocketAddr,
    /// The address for other nodes.
    pub(crate) peer: SocketAddr,
    /// The address for metrics and health checks.
    pub(crate) metrics: SocketAddr,
    /// The node's subdirectory of the run directory, which holds its output and `data`.
    pub(crate) directory: PathBuf,
}

impl Endpoints {
    /// Creates endpoints that use one address for everything, for tests.
    #[cfg(test)]
    pub(crate) fn at(client: SocketAddr) -> Endpoints {
        Endpoints { client, peer: client, metrics: client, directory: PathBuf::new() }
    }

    /// The node's data directory.
    pub(crate) fn data(&self) -> PathBuf {
        self.directory.join("data")
    }

    /// The directory of the control files for clock faults, and for the disk faults that a bundled server
    /// simulates.
    pub(crate) fn faults(&self) -> PathBuf {
        self.directory.join("faults")
    }

    /// The number of unsynced bytes that the node has now, or had when it exited. Returns `None` unless the
    /// node runs with `--disk lossy`.
    pub(crate) fn unsynced(&self) -> Option<u64> {
        std::fs::read_to_string(self.data().join(".unsynced")).ok()?.trim().parse().ok()
    }
}

/// How nodes address each other.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Links {
    /// Each node has its own addresses for the others, so each link has its own proxy address.
    PerPair,
    /// All nodes know a node by the same address, so all links to it share one proxy address.
    PerDestination,
}

/// Formats the address as an `http://` URL.
pub(crate) fn url(address: SocketAddr) -> String {
    format!("http://{address}")
}
