//! The interface for a place where nodes run: behind [`proxies`] on loopback, in a [`private`] network, on hosts
//! where they are [`running`] already, or [`traced`] in virtual time.

mod capabilities;
mod private;
mod proxies;
mod running;
mod toxiproxy;
pub(crate) mod traced;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use futures_util::future::BoxFuture;
use nemesis::{ConnectionCounts, Link, LinkConditions, LinkCounts, NodeId, PacketCounts, Sever};
use nemesis_net::{Launch, LaunchError, Process};

pub use self::capabilities::Capabilities;
use crate::cluster::addresses::ClusterMap;
use crate::cluster::interface::system::System;
use crate::error::Error;
use crate::folder::Folder;
use crate::settings::Settings;
use crate::settings::plan::NetworkKind;

/// The places that `--network` can choose.
pub(crate) static NETWORKS: &[PlaceEntry] = &[private::ENTRY, proxies::ENTRY];

/// Opens a place, and writes the addresses of all nodes to the map.
type Open = for<'a> fn(Opening<'a>, &'a mut ClusterMap) -> BoxFuture<'a, Result<Box<dyn Place>, Error>>;

/// A place where nodes run, for `--network` and the key `network` of a system file.
#[derive(Debug)]
pub struct PlaceEntry {
    name: &'static str,
    description: &'static str,
    open: Open,
}

impl PlaceEntry {
    /// Its name.
    pub fn name(&self) -> &'static str {
        self.name
    }

    /// A description in one line.
    pub fn description(&self) -> &'static str {
        self.description
    }
}

/// Starts and connects the nodes, and carries out the faults of links. Those calls block.
pub(crate) trait Place: Send + Sync {
    /// Starts a program on the host of this node.
    fn spawn(&self, node: NodeId, launch: Launch) -> Result<Process, LaunchError>;

    /// Whether the harness starts and ends the process of this node. If not, it only waits until the node serves.
    fn controls(&self, _node: NodeId) -> bool {
        true
    }

    /// The least time from one question to this node to the next.
    fn min_poll_interval(&self, _node: NodeId) -> Duration {
        Duration::ZERO
    }

    /// Whether the addresses of the nodes mean the same after the run. Only then may `harness heal` repeat a command.
    fn addresses_outlive_run(&self) -> bool {
        true
    }

    /// The node as the user knows it.
    fn name(&self, node: NodeId) -> String {
        node.to_string()
    }

    /// Why this node does not start or serve, with the remedy if the place knows one.
    fn explain(&self, _node: NodeId, refusal: &str) -> String {
        refusal.to_owned()
    }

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

    /// What a node has needed that this place does not have, if anything. Then nothing that it did is a finding.
    fn obstacle(&self) -> Option<String> {
        None
    }

    /// Called when all nodes have stopped. Returns notes for the report.
    fn close(&mut self) -> Vec<String>;
}

/// The run for which a place is opened.
#[derive(Clone, Copy)]
pub(crate) struct Opening<'a> {
    pub(super) system: &'a dyn System,
    pub(super) settings: &'a Settings,
    pub(super) folder: &'a Folder,
}

/// Opens the place of a run, and gives each node its addresses.
pub(super) async fn open(run: Opening<'_>) -> Result<(Box<dyn Place>, ClusterMap), Error> {
    let mut map = ClusterMap {
        token: token(run.folder),
        nodes: BTreeMap::new(),
        dial: BTreeMap::new(),
        second_ports: BTreeMap::new(),
    };
    let place = (choose(run).open)(run, &mut map).await?;
    Ok((place, map))
}

fn choose(run: Opening<'_>) -> &'static PlaceEntry {
    if traced::is_selected(&run.settings.overrides) {
        return &traced::ENTRY;
    }
    // The system decides on this place, and no flag does.
    if run.settings.layout.has_running_nodes() {
        return &running::ENTRY;
    }
    let is_private = run.settings.plan.is_private() || run.system.needs_private_network();
    let network = if is_private { NetworkKind::Private } else { NetworkKind::Proxy };
    NETWORKS.iter().find(|entry| entry.name == network.as_str()).expect("every network has a place")
}

/// The cluster's name. It differs in every run on this machine, so a node that connects to another run is
/// refused.
fn token(folder: &Folder) -> String {
    let mut parts = folder.path().components().rev().map(|part| part.as_os_str().to_string_lossy());
    let (run, group) = (parts.next().unwrap_or_default(), parts.next().unwrap_or_default());
    format!("{group}-{run}-{}", std::process::id())
}
