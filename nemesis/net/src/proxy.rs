//! A network of proxies between nodes.
//!
//! Node a does not connect to node b directly, but to the proxy of the link a→b, which connects to b. Our own
//! nodes can be given a different address for each peer, so each link has a proxy address of its own
//! ([`Network::open`]). Other systems cannot: etcd needs the same list of addresses on every member. Then all
//! links to a node share one proxy address ([`Network::open_shared`]), and the proxy finds out to which link
//! a connection belongs: see [`origin`].
//!
//! The meaning of a link depends on the protocol. Our nodes use one connection per direction: messages from a
//! travel on the connection that a opened. So cutting a→b stops these messages and leaves b→a intact; only
//! acknowledgements of the transport flow backwards on the same connection. In other systems, the link a→b is
//! *all connections that a opened to b*, whichever way the messages go. In etcd, the receiver of a stream
//! opens the connection, while messages that do not fit into the stream are sent on a connection of the
//! sender. Cutting both directions isolates the nodes in any case; what a cut of one direction means is up to
//! the protocol.
//!
//! [`Network`] decides which links are open, and applies the conditions of links as [toxics](toxic) to their
//! connections. The [`engine`] moves the bytes and knows no nodes.
//!
//! **Guarantees.** When [`Network::partition`] returns, it has taken effect: the engine writes only while it
//! holds the read lock of the link's state, and cutting takes the write lock. [`Network::heal_partition`]
//! releases held bytes immediately and in order. No retransmission timer delays the heal.
//!
//! **Limits.** A proxy can't drop individual packets or make a connection attempt fail with `ECONNREFUSED`. A
//! cut link accepts connections and immediately resets them.

mod budget;
mod chain;
pub mod conditions;
mod connection;
pub mod engine;
mod gate;
pub(crate) mod origin;
mod stage;
pub mod toxic;
pub mod ways;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::SocketAddr;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use nemesis::{ConnectionCounts, Link, LinkConditions, LinkCounts, NodeId, Sever};

use crate::proxy::engine::{Disturbed, LinkGate, ProxyListener, Routing};
use crate::proxy::origin::{Dispatcher, Owners};
use crate::proxy::ways::Ways;

/// A proxy could not be opened.
#[derive(Debug, thiserror::Error)]
#[error("cannot open a proxy for {what}: {source}")]
pub struct NetworkError {
    /// The name of the link or node that the proxy was for.
    what: String,
    source: io::Error,
}

/// The connection and byte counters of a link.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct LinkUse {
    /// All connections so far.
    pub connections: u64,
    /// The number of open connections.
    pub open: u64,
    /// The number of bytes sent over the link so far, in both directions.
    pub bytes: u64,
}

/// All links of a cluster. Dropping it closes all connections.
#[derive(Debug)]
pub struct Network {
    gates: BTreeMap<Link, LinkGate>,
    local_addrs: BTreeMap<Link, SocketAddr>,
    owners: Owners,
    /// For each node, a gate for incoming connections from unknown processes. These gates are never cut.
    strangers: BTreeMap<NodeId, LinkGate>,
    /// For each node, a gate for its connections to itself. These gates are never cut, and their traffic
    /// isn't reported.
    selves: BTreeMap<NodeId, LinkGate>,
    /// For each node, the dispatcher that assigns connections at its shared proxy address to links.
    dispatchers: BTreeMap<NodeId, Dispatcher>,
    /// For each cut link, the number of connections from unknown processes to the target node that had
    /// already closed when the link was cut. `heal_partition` uses it to count the connections that may
    /// have bypassed the partition.
    ended_strangers: Mutex<BTreeMap<Link, u64>>,
    /// A snapshot of each link's counters when `disturb` was called, so that `calm` can report the
    /// difference.
    before: Mutex<BTreeMap<Link, ConnectionCounts>>,
    listeners: Vec<ProxyListener>,
}

impl Network {
    /// Opens one proxy address per link. Each link comes with the address where its target listens. Must run
    /// in an async runtime.
    pub async fn open(links: impl IntoIterator<Item = (Link, SocketAddr)>) -> Result<Network, NetworkError> {
        let mut network = Network::empty();
        for (link, upstream) in links {
            let gate = LinkGate::open();
            let listener = open_listener(&link, upstream, Routing::One(gate.entry())).await?;
            network.local_addrs.insert(link, listener.local_addr());
            network.gates.insert(link, gate);
            network.listeners.push(listener);
        }
        Ok(network)
    }

    /// Opens one proxy address per node, for all links to it. Each node comes with the address where it
    /// listens. Links are distinguished by the connecting process, so each process must be announced with
    /// [`Network::owns`].
    pub async fn open_shared(nodes: &BTreeMap<NodeId, SocketAddr>) -> Result<Network, NetworkError> {
        let mut network = Network::empty();
        for (to, upstream) in nodes {
            let mut entries = BTreeMap::new();
            let others = nodes.keys().filter(|from| *from != to);
            let links: Vec<Link> = others.map(|from| Link::new(*from, *to)).collect();
            for link in &links {
                let gate = LinkGate::open();
                entries.insert(link.from, gate.entry());
                network.gates.insert(*link, gate);
            }
            let (strangers, own) = (LinkGate::open(), LinkGate::open());
            entries.insert(*to, own.entry());
            let dispatcher = Dispatcher::new(network.owners.clone(), entries, strangers.entry());
            network.strangers.insert(*to, strangers);
            network.selves.insert(*to, own);
            network.dispatchers.insert(*to, dispatcher.clone());
            let listener = open_listener(to, *upstream, Routing::ByClient(dispatcher)).await?;
            network.local_addrs.extend(links.into_iter().map(|link| (link, listener.local_addr())));
            network.listeners.push(listener);
        }
        Ok(network)
    }

    /// Opens an extra proxy for each node that listens on a second address, and returns the proxy addresses.
    /// They use the existing links, so a partition affects both addresses. Requires a network from
    /// [`Network::open_shared`].
    pub async fn open_more(
        &mut self,
        nodes: &BTreeMap<NodeId, SocketAddr>,
    ) -> Result<BTreeMap<NodeId, SocketAddr>, NetworkError> {
        let mut local_addrs = BTreeMap::new();
        for (to, upstream) in nodes {
            let dispatcher = self.dispatchers.get(to).cloned();
            let dispatcher = dispatcher.ok_or_else(|| NetworkError {
                what: to.to_string(),
                source: io::Error::new(io::ErrorKind::NotFound, "it has no shared proxy address"),
            })?;
            let listener = open_listener(to, *upstream, Routing::ByClient(dispatcher)).await?;
            local_addrs.insert(*to, listener.local_addr());
            self.listeners.push(listener);
        }
        Ok(local_addrs)
    }

    fn empty() -> Network {
        Network {
            gates: BTreeMap::new(),
            local_addrs: BTreeMap::new(),
            owners: Owners::default(),
            strangers: BTreeMap::new(),
            selves: BTreeMap::new(),
            dispatchers: BTreeMap::new(),
            ended_strangers: Mutex::default(),
            before: Mutex::default(),
            listeners: Vec::new(),
        }
    }

    /// The proxy address to which `link.from` must connect to reach `link.to`.
    pub fn local_addr(&self, link: Link) -> Option<SocketAddr> {
        self.local_addrs.get(&link).copied()
    }

    /// Registers a node's process, so that the connections that it opens are assigned to the node's links.
    pub fn owns(&self, node: NodeId, pid: u32) {
        self.owners.insert(node, pid);
    }

    /// Sets the base latency of every link to `delay`.
    pub fn lengthen(&self, delay: Duration) {
        for gate in self.gates.values().chain(self.strangers.values()) {
            gate.lengthen(delay);
        }
    }

    /// Severs these links. When this returns, no further byte passes.
    pub fn partition(&self, links: &BTreeSet<Link>, how: Sever) -> io::Result<()> {
        let found = links.iter().map(|link| Ok((*link, self.gate(*link)?)));
        for (link, gate) in found.collect::<io::Result<Vec<(Link, &LinkGate)>>>()? {
            gate.partition(how);
            let (entered, alive) = self.strangers(link);
            self.ended_strangers().insert(link, entered - alive);
        }
        Ok(())
    }

    /// Heals these links immediately, and returns the traffic that each blocked while it was cut.
    pub fn heal_partition(&self, links: &BTreeSet<Link>) -> io::Result<BTreeMap<Link, LinkCounts>> {
        let heal_partition = |link: &Link| {
            let counts = self.gate(*link)?.heal_partition();
            let (entered, _) = self.strangers(*link);
            let ended_strangers = self.ended_strangers().remove(link).unwrap_or(entered);
            Ok((*link, LinkCounts { strangers: entered - ended_strangers, ..counts }))
        };
        links.iter().map(heal_partition).collect()
    }

    /// Applies `conditions` to both new and existing connections on these links.
    pub fn disturb(&self, links: &BTreeSet<Link>, conditions: &LinkConditions) -> io::Result<()> {
        let found = links.iter().map(|link| Ok((*link, self.gate(*link)?)));
        for (link, gate) in found.collect::<io::Result<Vec<(Link, &LinkGate)>>>()? {
            self.before().insert(link, counts(gate));
            gate.set_toxics(conditions::toxics(conditions));
        }
        Ok(())
    }

    /// Removes the conditions that [`Network::disturb`] applied to these links. Returns counts of the traffic
    /// that they affected.
    pub fn calm(&self, links: &BTreeSet<Link>) -> io::Result<BTreeMap<Link, ConnectionCounts>> {
        let calm = |link: &Link| {
            let gate = self.gate(*link)?;
            let after = counts(gate);
            gate.set_toxics(Vec::new());
            let before = self.before().remove(link).unwrap_or(after);
            let since = ConnectionCounts {
                pieces: after.pieces - before.pieces,
                bytes: after.bytes - before.bytes,
                held: after.held,
                reset: after.reset - before.reset,
                ended_late: after.ended_late - before.ended_late,
            };
            Ok((*link, since))
        };
        links.iter().map(calm).collect()
    }

    fn before(&self) -> MutexGuard<'_, BTreeMap<Link, ConnectionCounts>> {
        self.before.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Redirects this link's connections for `target` to `via`, which is `host:port`.
    pub fn route_via(&self, link: Link, target: SocketAddr, via: &str) -> io::Result<()> {
        self.gate(link)?.ways().route_via(&target.to_string(), via);
        Ok(())
    }

    /// Returns the routing overrides of each link.
    pub fn ways(&self) -> Vec<Ways> {
        self.gates.values().map(|gate| gate.ways().clone()).collect()
    }

    /// Returns the link's connection and byte counters.
    pub fn usage(&self, link: Link) -> io::Result<LinkUse> {
        let gate = self.gate(link)?;
        let (connections, open) = gate.connections();
        let bytes = gate.traffic().iter().map(|traffic| traffic.received).sum();
        Ok(LinkUse { connections, open, bytes })
    }

    /// Seeds the random link conditions of future connections.
    pub fn seed(&self, seed: u64) {
        for (number, gate) in (0..).zip(self.gates.values()) {
            // Space the seeds far apart, because each connection adds its number to the link's seed.
            gate.seed(seed.wrapping_add(number << 32));
            gate.sample_once();
        }
    }

    /// Returns the total and open counts of connections from unknown processes to this link's target.
    fn strangers(&self, link: Link) -> (u64, u64) {
        self.strangers.get(&link.to).map_or((0, 0), LinkGate::connections)
    }

    /// Locks the map. Poisoning is ignored, because a panic can't leave an entry half-updated.
    fn ended_strangers(&self) -> MutexGuard<'_, BTreeMap<Link, u64>> {
        self.ended_strangers.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn gate(&self, link: Link) -> io::Result<&LinkGate> {
        let unknown = || io::Error::new(io::ErrorKind::NotFound, format!("there is no link {link}"));
        self.gates.get(&link).ok_or_else(unknown)
    }
}

/// Returns a link's cumulative connection counters.
fn counts(gate: &LinkGate) -> ConnectionCounts {
    let Disturbed { pieces, bytes, connections, held, ended_late } = gate.disturbed();
    ConnectionCounts { pieces, bytes, held, reset: connections, ended_late }
}

async fn open_listener(
    what: &impl ToString,
    upstream: SocketAddr,
    routing: Routing,
) -> Result<ProxyListener, NetworkError> {
    let open = ProxyListener::open(upstream, routing).await;
    open.map_err(|source| NetworkError { what: what.to_string(), source })
}
