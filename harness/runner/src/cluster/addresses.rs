//! The addresses of a cluster.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use itertools::Itertools as _;
use nemesis::{Link, NodeId};

use crate::folder::Folder;

/// The addresses of a cluster: all that a node needs to find the others.
#[derive(Clone, Debug)]
pub struct ClusterMap {
    /// The cluster's name, different in every run.
    pub token: String,
    /// The addresses of every node.
    pub nodes: BTreeMap<NodeId, Endpoints>,
    /// The address at which `from` reaches `to`: the proxy of that link, if there are proxies. With
    /// [`Links::PerDestination`] it is the same for all nodes that connect to `to`.
    pub dial: BTreeMap<Link, SocketAddr>,
    /// The address at which all nodes reach the second port of each node, if [it has
    /// one](crate::system::System::has_second_port).
    pub second_ports: BTreeMap<NodeId, SocketAddr>,
}

impl ClusterMap {
    /// Each link, with the address at which its target listens.
    pub(crate) fn direct_links(&self) -> impl Iterator<Item = (Link, SocketAddr)> {
        self.nodes
            .keys()
            .permutations(2)
            .map(|pair| (Link::new(*pair[0], *pair[1]), self.nodes[pair[1]].peer))
    }

    /// Returns the run directory. It is derived from a node's directory, because adding a field would break
    /// this released type. A hand-built map may have no run directory, so this falls back to the first node's
    /// directory.
    pub(crate) fn run_folder(&self) -> &Path {
        let first = self.nodes.values().next().expect("a cluster has a node");
        Folder::containing(&first.folder).unwrap_or(&first.folder)
    }

    /// The address by which all nodes know this one, with [`Links::PerDestination`].
    pub fn advertised(&self, node: NodeId) -> SocketAddr {
        // A single node has no proxy, because no other node connects to it.
        let proxy = self.dial.iter().find(|(link, _)| link.to == node);
        proxy.map_or(self.nodes[&node].peer, |(_, proxy)| *proxy)
    }
}

/// A node's listening addresses and directory.
#[derive(Clone, Debug)]
pub struct Endpoints {
    /// The address for clients.
    pub client: SocketAddr,
    /// The address for other nodes.
    pub peer: SocketAddr,
    /// The address for metrics and health checks.
    pub metrics: SocketAddr,
    /// The node's subdirectory of the run directory, which holds its output and `data`.
    pub folder: PathBuf,
}

impl Endpoints {
    /// A node that only listens for clients.
    #[cfg(test)]
    pub(crate) fn at(client: SocketAddr) -> Endpoints {
        Endpoints { client, peer: client, metrics: client, folder: PathBuf::new() }
    }

    /// The node's data directory.
    pub fn data(&self) -> PathBuf {
        self.folder.join("data")
    }

    /// The directory of the control files that inject clock and disk faults into a bundled server.
    pub fn faults(&self) -> PathBuf {
        self.folder.join("faults")
    }

    /// The number of unsynced bytes that the node has now, or had when it exited. Only a lossy disk counts
    /// them.
    pub fn unsynced(&self) -> Option<u64> {
        std::fs::read_to_string(self.data().join(".unsynced")).ok()?.trim().parse().ok()
    }
}

/// How nodes address each other.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Links {
    /// Each node has its own addresses for the others, so each link has its own proxy address.
    PerPair,
    /// All nodes know a node by the same address, so all links to it share one proxy address.
    PerDestination,
}

/// The URL of this address.
pub(crate) fn url(address: SocketAddr) -> String {
    format!("http://{address}")
}
