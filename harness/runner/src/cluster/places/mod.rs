//! The interface for a place where nodes run: behind [`proxies`] on loopback, in a [`private`] network, or on
//! hosts where they are [`running`] already.

pub(crate) mod private;
pub(crate) mod proxies;
mod running;
mod toxiproxy;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::SocketAddr;

use nemesis::{ConnectionCounts, Link, LinkConditions, LinkCounts, NodeId, PacketCounts, Sever};
use nemesis_net::{Launch, LaunchError, Process};

use crate::error::Error;
use crate::folder::Folder;
use crate::plan::{NetworkKind, Plan};
use crate::registry;
use crate::system::addresses::ClusterMap;
use crate::system::interface::System;
use crate::system::layout::Layout;

/// Starts and connects the nodes, and carries out the faults of links. Those calls block.
pub(crate) trait Place: Send + Sync {
    /// Starts a program on the host of this node.
    fn spawn(&self, node: NodeId, launch: Launch) -> Result<Process, LaunchError>;

    /// This process is the node from now on.
    fn announce(&self, _node: NodeId, _pid: u32) {}

    /// The addresses at which a node accepts connections, as far as they are known.
    fn listening(&self, _node: NodeId) -> BTreeSet<SocketAddr> {
        BTreeSet::new()
    }

    /// Cuts these links.
    fn sever(&mut self, links: &BTreeSet<Link>, how: Sever) -> io::Result<()>;

    /// Restores these links, and returns what each kept from arriving.
    fn mend(&mut self, links: &BTreeSet<Link>) -> io::Result<BTreeMap<Link, LinkCounts>>;

    /// Applies these conditions to these links.
    fn disturb(&mut self, links: &BTreeSet<Link>, conditions: &LinkConditions) -> io::Result<()>;

    /// What the conditions have done to single packets, if the network sees them.
    fn packets(&self, _links: &BTreeSet<Link>) -> io::Result<BTreeMap<Link, PacketCounts>> {
        Ok(BTreeMap::new())
    }

    /// Ends the conditions of these links, and returns what they did to connections.
    fn calm(&mut self, links: &BTreeSet<Link>) -> io::Result<BTreeMap<Link, ConnectionCounts>>;

    /// Adds a line to the record of the traffic, if there is one.
    fn comment(&self, _line: &str) {}

    /// Why faults of links are not carried out any more, if so.
    fn breakdown(&self) -> Option<String>;

    /// Called when all nodes have stopped. Returns notes for the report.
    fn close(&mut self) -> Vec<String>;
}

/// The run for which a place is opened.
#[derive(Clone, Copy)]
pub(crate) struct Opening<'a> {
    pub(super) system: &'a dyn System,
    pub(super) layout: &'a Layout,
    pub(super) plan: &'a Plan,
    pub(super) folder: &'a Folder,
}

/// Opens the place of a run, and gives each node its addresses.
pub(super) async fn open(run: Opening<'_>) -> Result<(Box<dyn Place>, ClusterMap), Error> {
    let is_private = run.plan.is_private() || run.system.needs_private_network();
    let network = if is_private { NetworkKind::Private } else { NetworkKind::Proxy };
    let entry = registry::place(network.as_str()).expect("the registry has every network");

    let (nodes, dial, second_ports) = Default::default();
    let mut map = ClusterMap { token: token(run.folder), nodes, dial, second_ports };
    // No flag chooses the place of nodes that already run, so it is not in the registry.
    let place = if run.layout.has_running_nodes() {
        running::open(run, &mut map).await?
    } else {
        (entry.open)(run, &mut map).await?
    };
    Ok((place, map))
}

/// The cluster's name. It differs in every run on this machine, so a node that connects to another run is
/// refused.
fn token(folder: &Folder) -> String {
    let mut parts = folder.path().components().rev().map(|part| part.as_os_str().to_string_lossy());
    let (run, group) = (parts.next().unwrap_or_default(), parts.next().unwrap_or_default());
    format!("{group}-{run}-{}", std::process::id())
}
