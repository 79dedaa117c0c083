//! A cluster in which some or all nodes already run, on any hosts.
//!
//! The other nodes run on loopback, and no proxy stands between any two nodes. Only the links from the clients to the
//! nodes that already run can be disturbed, and they have proxies only in a run that does so.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use nemesis::{ConnectionCounts, Kind, Link, LinkConditions, LinkCounts, NodeId, Sever};
use nemesis_net::process::Settings;
use nemesis_net::{Launch, LaunchError, Network, Port, Process, Supervisor};

use super::{Opening, Place};
use crate::error::Error;
use crate::system::addresses::{ClusterMap, Endpoints};

struct Hosts {
    supervisor: Supervisor,
    /// None after the run: removing its data must not wait for a transaction on a connection that is held.
    proxies: Option<Network>,
    /// Reserved for the whole run, so that a restarted node finds its own again.
    _ports: Vec<Port>,
}

/// The `peer` address of a node that already runs is its real one, and its `client` address may be a proxy.
pub(super) async fn open(run: Opening<'_>, map: &mut ClusterMap) -> Result<Box<dyn Place>, Error> {
    let Opening { system, layout, plan, folder } = run;
    let mut remote = Vec::new();
    for (nodes, running) in &layout.running {
        let addresses = running.open().await.map_err(Error::Plan)?;
        let hosts = nodes.iter().zip(&running.url.hosts).zip(addresses);
        remote.extend(hosts.map(|((node, host), real)| (*node, host, real, &running.login.transport)));
    }

    let disturbs_links =
        plan.faults().as_slice().iter().any(|kind| matches!(kind, Kind::Partition | Kind::Packets));
    if let Some((_, host, ..)) = remote.iter().find(|(_, host, ..)| disturbs_links && host.socket.is_some()) {
        return Err(Error::Plan(format!("faults of links need TCP, and {host} is a Unix socket")));
    }
    let links = remote.iter().map(|(node, _, real, _)| (from_clients(*node), *real));
    let proxies = Network::open(links.filter(|_| disturbs_links).collect::<Vec<_>>()).await?;
    proxies.seed(plan.seed);
    for (node, host, real, transport) in remote {
        let entrance = proxies.entrance(from_clients(node));
        if let Some(entrance) = entrance {
            transport.add_route(entrance, host, real);
            let routed = proxies.route_via(from_clients(node), real, &host.to_string());
            routed.map_err(|source| Error::Machine { what: "a proxy for clients", source })?;
        }
        let client = entrance.unwrap_or(real);
        map.nodes.insert(node, Endpoints { client, peer: real, metrics: real, folder: folder.node(node)? });
    }

    let mut ports = Vec::new();
    let mut reserve = || match Port::reserve() {
        Ok(port) => Ok(ports.push_mut(port).address()),
        Err(source) => Err(Error::Machine { what: "a free port on loopback", source }),
    };
    for node in layout.roles.nodes().into_iter().filter(|node| layout.running_at(*node).is_none()) {
        let client = reserve()?;
        let has_one_port = layout.ports[&node].peer == layout.ports[&node].client;
        let peer = if has_one_port { client } else { reserve()? };
        map.nodes.insert(node, Endpoints { client, peer, metrics: reserve()?, folder: folder.node(node)? });
    }

    let settings = Settings::on(plan.cores).deleting_sockets_in(folder.file("nodes"));
    let settings = if system.leaves_shared_memory() { settings.with_own_shared_memory() } else { settings };
    Ok(Box::new(Hosts {
        supervisor: Supervisor::start_with(settings)?,
        proxies: Some(proxies),
        _ports: ports,
    }))
}

fn from_clients(node: NodeId) -> Link {
    Link::new(NodeId::CLIENTS, node)
}

/// Clients open all connections, so one proxy carries both directions.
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

    fn sever(&mut self, links: &BTreeSet<Link>, how: Sever) -> io::Result<()> {
        self.proxies()?.sever(&proxied(links), how)
    }

    fn mend(&mut self, links: &BTreeSet<Link>) -> io::Result<BTreeMap<Link, LinkCounts>> {
        self.proxies()?.mend(&proxied(links))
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
