//! Runs the nodes on the loopback interface, and routes their peer traffic through TCP proxies that inject
//! network faults.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::SocketAddr;

use nemesis::{ConnectionCounts, Link, LinkConditions, LinkCounts, NodeId, Sever, ids};
use nemesis_net::process::SupervisorSettings;
use nemesis_net::{Launch, LaunchError, Port, Process, Supervisor};

use super::toxiproxy::Toxiproxy;
use super::{Opening, Place, PlaceEntry};
use crate::cluster::addresses::{ClusterMap, Endpoints, Links};
use crate::error::Error;

pub(super) const ENTRY: PlaceEntry = PlaceEntry {
    name: "proxy",
    description: "all nodes are on loopback, and each link is a TCP proxy",
    open: |run, map| Box::pin(Proxies::open(run, map)),
};

struct Proxies {
    supervisor: Supervisor,
    own: nemesis_net::Network,
    /// The user's Toxiproxy server, if any, which injects the faults instead of our own proxies.
    toxiproxy: Option<Toxiproxy>,
    /// The ports stay reserved for the whole run, so that a restarted node can bind them again.
    _ports: Vec<Port>,
}

impl Proxies {
    async fn open(run: Opening<'_>, map: &mut ClusterMap) -> Result<Box<dyn Place>, Error> {
        let Opening { plan, directory, .. } = run;
        let system = &plan.system;
        let mut ports = Vec::new();
        let mut reserve = || match Port::reserve() {
            Ok(port) => Ok(ports.push_mut(port).address()),
            Err(source) => Err(Error::Machine { what: "a free port on loopback", source }),
        };
        for node in ids::cluster(plan.node_count()) {
            let client = reserve()?;
            let peer = if system.spec().has_one_port { client } else { reserve()? };
            map.nodes.insert(
                node,
                Endpoints { client, peer, metrics: reserve()?, directory: directory.node(node)? },
            );
        }
        let mut links: Vec<(Link, SocketAddr)> = map.direct_links().collect();
        let each = |port: fn(&Endpoints) -> SocketAddr| {
            map.nodes.iter().map(|(node, own)| (*node, port(own))).collect()
        };
        let mut own = match system.spec().links {
            _ if plan.network.direct => nemesis_net::Network::open([]).await?,
            Links::PerPair => nemesis_net::Network::open(links.iter().copied()).await?,
            Links::PerDestination => nemesis_net::Network::open_shared(&each(|node| node.peer)).await?,
        };
        map.dial = links.iter().map(|(link, peer)| (*link, own.local_addr(*link).unwrap_or(*peer))).collect();
        if system.spec().has_second_port && plan.node_count() > 1 && !plan.network.direct {
            map.second_ports = own.open_more(&each(|node| node.metrics)).await?;
            links.extend(map.dial.keys().map(|link| (*link, map.nodes[&link.to].metrics)));
        }
        own.lengthen(plan.network.link_delay);
        own.seed(plan.seed);
        let toxiproxy = match &plan.network.toxiproxy {
            Some(url) if !plan.network.direct => Some(Toxiproxy::open(url, &map.token, &own, links).await?),
            _ => None,
        };
        let settings = SupervisorSettings::on(plan.nodes.cores).deleting_sockets_in(directory.file("nodes"));
        let settings =
            if system.spec().leaves_shared_memory { settings.with_own_shared_memory() } else { settings };
        let supervisor = Supervisor::start_with(settings)?;
        Ok(Box::new(Proxies { supervisor, own, toxiproxy, _ports: ports }))
    }
}

impl Place for Proxies {
    fn spawn(&self, _: NodeId, launch: Launch) -> Result<Process, LaunchError> {
        self.supervisor.spawn(launch)
    }

    fn explain(&self, _: NodeId, rejection: &str) -> String {
        Port::explain(rejection)
    }

    fn announce(&self, node: NodeId, pid: u32) {
        self.own.owns(node, pid);
    }

    fn partition(&mut self, links: &BTreeSet<Link>, how: Sever) -> io::Result<()> {
        match &mut self.toxiproxy {
            Some(toxiproxy) => toxiproxy.partition(&self.own, links, how),
            None => self.own.partition(links, how),
        }
    }

    fn heal_partition(&mut self, links: &BTreeSet<Link>) -> io::Result<BTreeMap<Link, LinkCounts>> {
        match &mut self.toxiproxy {
            Some(toxiproxy) => toxiproxy.heal_partition(&self.own, links),
            None => self.own.heal_partition(links),
        }
    }

    fn disturb(&mut self, links: &BTreeSet<Link>, conditions: &LinkConditions) -> io::Result<()> {
        match &mut self.toxiproxy {
            Some(toxiproxy) => toxiproxy.disturb(&self.own, links, conditions),
            None => self.own.disturb(links, conditions),
        }
    }

    fn calm(&mut self, links: &BTreeSet<Link>) -> io::Result<BTreeMap<Link, ConnectionCounts>> {
        match &mut self.toxiproxy {
            Some(toxiproxy) => toxiproxy.calm(&self.own, links),
            None => self.own.calm(links),
        }
    }

    fn breakdown(&self) -> Option<String> {
        self.toxiproxy.as_ref()?.breakdown().map(str::to_owned)
    }

    fn close(&mut self) -> Vec<String> {
        self.toxiproxy = None;
        Vec::new()
    }
}
