//! The environment for a cluster in which some or all nodes are external, meaning that the harness didn't
//! start them.
//!
//! The remaining nodes run on loopback, with no proxies between nodes. Network faults can affect only the
//! links from clients to external nodes, and those links get proxies only if the run has such faults.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::time::Duration;

use nemesis::{ConnectionCounts, Kind, Link, LinkConditions, LinkCounts, NodeId, Sever};
use nemesis_net::process::SupervisorSettings;
use nemesis_net::{Launch, LaunchError, Network, Port, Process, Supervisor};
use system_file::url::Host;

use super::{Opening, Place, PlaceEntry};
use crate::cluster::addresses::{ClusterMap, Endpoints};
use crate::connection::Remote;
use crate::error::Error;

/// The interval between probes of an external node. Each probe may log in, which shows up in the server's
/// log.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

pub(super) const ENTRY: PlaceEntry = PlaceEntry {
    name: "running",
    description: "some or all nodes are external, on any hosts",
    open: |run, map| Box::pin(open(run, map)),
};

struct Hosts {
    /// The host and cluster of each external node.
    running: BTreeMap<NodeId, (Host, Remote)>,
    supervisor: Supervisor,
    /// The proxies between clients and external nodes. `close` drops them, so that cleanup doesn't block on a
    /// transaction whose connection a proxy keeps open.
    proxies: Option<Network>,
    /// The ports stay reserved for the whole run, so that a restarted node can bind them again.
    _ports: Vec<Port>,
}

/// Assigns the nodes' addresses. An external node's `peer` is its real address, and its `client` may be a
/// proxy.
async fn open(run: Opening<'_>, map: &mut ClusterMap) -> Result<Box<dyn Place>, Error> {
    let Opening { plan, directory, .. } = run;
    let layout = &plan.layout;
    let system = &plan.system;

    // Resolve the external nodes' addresses.
    let mut running = BTreeMap::new();
    let mut real_addresses = BTreeMap::new();
    for (nodes, remote) in &layout.running {
        let addresses = remote.open().await.map_err(|error| Error::Plan(error.to_string()))?;
        real_addresses.extend(nodes.iter().copied().zip(addresses));
        for (node, host) in nodes.iter().zip(&remote.url.hosts) {
            running.insert(*node, (host.clone(), remote.clone()));
        }
    }

    // If the run has network faults, put a proxy in front of each external node.
    let disturbs_links =
        plan.faults.kinds().iter().any(|kind| matches!(kind, Kind::Partition | Kind::Packets));
    if let Some((host, _)) = running.values().find(|(host, _)| disturbs_links && host.socket.is_some()) {
        return Err(Error::Plan(format!("network faults need TCP, but {host} is a Unix socket")));
    }
    let links = real_addresses.iter().map(|(node, real)| (from_clients(*node), *real));
    let proxies = Network::open(links.filter(|_| disturbs_links).collect::<Vec<_>>()).await?;
    proxies.seed(plan.seed);
    for (node, real) in real_addresses {
        let (host, remote) = &running[&node];
        let local_addr = proxies.local_addr(from_clients(node));
        if let Some(local_addr) = local_addr {
            remote.login.transport.add_route(local_addr, host, real);
            let routed = proxies.route_via(from_clients(node), real, &host.to_string());
            routed.map_err(|source| Error::Machine { what: "a proxy for clients", source })?;
        }
        let client = local_addr.unwrap_or(real);
        map.nodes
            .insert(node, Endpoints { client, peer: real, metrics: real, directory: directory.node(node)? });
    }

    // Reserve loopback ports for the nodes that the harness starts itself.
    let mut ports = Vec::new();
    let mut reserve = || match Port::reserve() {
        Ok(port) => Ok(ports.push_mut(port).address()),
        Err(source) => Err(Error::Machine { what: "a free port on loopback", source }),
    };
    for node in layout.roles.nodes().into_iter().filter(|node| !running.contains_key(node)) {
        let client = reserve()?;
        let has_one_port = layout.ports[&node].peer == layout.ports[&node].client;
        let peer = if has_one_port { client } else { reserve()? };
        map.nodes
            .insert(node, Endpoints { client, peer, metrics: reserve()?, directory: directory.node(node)? });
    }

    let settings = SupervisorSettings::on(plan.nodes.cores).deleting_sockets_in(directory.file("nodes"));
    let settings =
        if system.spec().leaves_shared_memory { settings.with_own_shared_memory() } else { settings };
    Ok(Box::new(Hosts {
        running,
        supervisor: Supervisor::start_with(settings)?,
        proxies: Some(proxies),
        _ports: ports,
    }))
}

fn from_clients(node: NodeId) -> Link {
    Link::new(NodeId::CLIENTS, node)
}

/// Maps each link to its client-to-node direction. Clients open all connections, so one proxy carries both
/// directions.
fn proxied(links: &BTreeSet<Link>) -> BTreeSet<Link> {
    links.iter().map(|link| if link.to == NodeId::CLIENTS { link.reverse() } else { *link }).collect()
}

impl Hosts {
    fn proxies(&self) -> io::Result<&Network> {
        self.proxies.as_ref().ok_or_else(|| io::ErrorKind::NotConnected.into())
    }
}

impl Place for Hosts {
    fn spawn(&self, _: NodeId, launch: Launch) -> Result<Process, LaunchError> {
        self.supervisor.spawn(launch)
    }

    fn controls(&self, node: NodeId) -> bool {
        !self.running.contains_key(&node)
    }

    fn min_poll_interval(&self, node: NodeId) -> Duration {
        if self.controls(node) { Duration::ZERO } else { POLL_INTERVAL }
    }

    fn name(&self, node: NodeId) -> String {
        self.running.get(&node).map_or_else(|| node.to_string(), |(host, _)| host.to_string())
    }

    fn explain(&self, node: NodeId, rejection: &str) -> String {
        self.running
            .get(&node)
            .map_or_else(|| Port::explain(rejection), |(_, remote)| remote.explain(rejection))
    }

    fn partition(&mut self, links: &BTreeSet<Link>, how: Sever) -> io::Result<()> {
        self.proxies()?.partition(&proxied(links), how)
    }

    fn heal_partition(&mut self, links: &BTreeSet<Link>) -> io::Result<BTreeMap<Link, LinkCounts>> {
        self.proxies()?.heal_partition(&proxied(links))
    }

    fn disturb(&mut self, links: &BTreeSet<Link>, conditions: &LinkConditions) -> io::Result<()> {
        self.proxies()?.disturb(&proxied(links), conditions)
    }

    fn calm(&mut self, links: &BTreeSet<Link>) -> io::Result<BTreeMap<Link, ConnectionCounts>> {
        self.proxies()?.calm(&proxied(links))
    }

    fn breakdown(&self) -> Option<String> {
        None
    }

    fn close(&mut self) -> Vec<String> {
        self.proxies = None;
        Vec::new()
    }
}
