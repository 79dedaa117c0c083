//! The interface for what connects the nodes: [`proxies`] on loopback, or a [`private`] network.

mod private;
mod proxies;
mod toxiproxy;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::SocketAddr;

use nemesis::{ConnectionCounts, Link, LinkConditions, LinkCounts, NodeId, PacketCounts, Sever};
use nemesis_net::{Launch, LaunchError, Process};

use crate::error::Error;
use crate::folder::Folder;
use crate::plan::Plan;
use crate::system::addresses::ClusterMap;
use crate::system::interface::System;
use crate::system::layout::Layout;

/// Connects the nodes, and carries out the faults of links. Those calls block.
pub(super) trait Network: Send + Sync {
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

/// Opens the network of a plan, and gives each node its addresses.
pub(super) async fn open(
    system: &dyn System,
    layout: &Layout,
    plan: &Plan,
    folder: &Folder,
) -> Result<(Box<dyn Network>, ClusterMap), Error> {
    let (nodes, dial, second_ports) = Default::default();
    let mut map = ClusterMap { token: token(folder), nodes, dial, second_ports };
    let network: Box<dyn Network> = if plan.is_private() || system.needs_private_network() {
        Box::new(private::Private::open(layout, plan, folder, &mut map)?)
    } else {
        Box::new(proxies::Proxies::open(system, plan, folder, &mut map).await?)
    };
    Ok((network, map))
}

/// The cluster's name. It differs in every run on this machine, so a node that connects to another run is
/// refused.
fn token(folder: &Folder) -> String {
    let mut parts = folder.path().components().rev().map(|part| part.as_os_str().to_string_lossy());
    let (run, group) = (parts.next().unwrap_or_default(), parts.next().unwrap_or_default());
    format!("{group}-{run}-{}", std::process::id())
}
