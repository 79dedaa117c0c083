//! The places in which the nodes of a cluster can run.
//!
//! A place starts node processes, assigns their addresses and injects network faults. Each place implements
//! the [`Place`] trait, so the rest of the runner works the same way in all five:
//!
//! - [`proxies`]: nodes run on the loopback interface, and their traffic passes through proxies.
//! - [`private`]: nodes run in a private network, where each has its own address.
//! - [`containers`]: nodes are the services of a Compose file, in a private network.
//! - [`running`]: nodes belong to an external cluster, which the harness didn't start.
//! - [`traced`]: nodes run under a tracer in virtual time.

mod capabilities;
mod containers;
mod node_process;
mod private;
mod proxies;
mod running;
mod toxiproxy;
pub(crate) mod traced;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use nemesis::{ConnectionCounts, Link, LinkConditions, LinkCounts, LinkTraffic, NodeId, PacketCounts, Sever};
use nemesis_net::{Launch, LaunchError, Process};
use serde_json::Value;

pub use self::capabilities::Capabilities;
pub(crate) use self::node_process::NodeProcess;
use crate::cluster::addresses::ClusterMap;
use crate::cluster::cleanup::Cleanup;
use crate::cluster::interface::protocol::Probe;
use crate::cluster::plan::Plan;
use crate::directory::RealRunDirectory;
use crate::error::Error;
use crate::settings::options::NetworkKind;

/// The network environments that `--network` can select.
pub(crate) static NETWORKS: &[PlaceEntry] = &[private::ENTRY, proxies::ENTRY];

/// Sets up an environment for the nodes, and writes their addresses to the map.
type Open = for<'a> fn(Opening<'a>, &'a mut ClusterMap) -> BoxFuture<'a, Result<Box<dyn Place>, Error>>;

/// The registry entry for a network environment. `--network` and the `network` key of a system file select an
/// entry by name.
#[derive(Debug)]
pub struct PlaceEntry {
    name: &'static str,
    description: &'static str,
    open: Open,
}

impl PlaceEntry {
    /// Returns the name of the environment.
    pub fn name(&self) -> &'static str {
        self.name
    }

    /// Returns a one-line description.
    pub fn description(&self) -> &'static str {
        self.description
    }
}

/// A problem with the environment that may explain the nodes' behavior.
pub(crate) enum Obstacle {
    /// The environment failed, so nothing that the nodes did counts as a finding.
    Failure(String),
    /// A node may hang only because its environment lacks a feature.
    SuspectedHang(String),
}

/// An environment in which nodes run. It starts and connects the nodes, and injects network faults. The
/// methods that inject faults are blocking.
pub(crate) trait Place: Send + Sync {
    /// Starts a program on the host of this node.
    fn spawn(&self, node: NodeId, launch: Launch) -> Result<Process, LaunchError>;

    /// Starts or restarts a node.
    fn start_node(&self, node: NodeId, launch: Launch) -> Result<Box<dyn NodeProcess>, LaunchError> {
        Ok(Box::new(self.spawn(node, launch)?))
    }

    /// True if this environment knows which nodes have to wait for each other. All nodes are then started
    /// together, instead of role by role.
    fn orders_startup(&self) -> bool {
        false
    }

    /// Returns a sentence for each step of the startup that this environment is still waiting for.
    fn pending_startup(&self) -> Result<Vec<String>, Error> {
        Ok(Vec::new())
    }

    /// Returns lines to append to the error about a node that didn't start.
    fn startup_hint(&self, _node: NodeId) -> String {
        String::new()
    }

    /// Adds this environment's own checks to the probe of a node.
    fn probe(&self, _node: NodeId, probe: Arc<dyn Probe>) -> Arc<dyn Probe> {
        probe
    }

    /// Returns the containers with pending health checks, each with the maximum time to wait for its check.
    fn health_waits(&self) -> Vec<(NodeId, Duration)> {
        Vec::new()
    }

    /// Runs the health check of a node ahead of its schedule.
    fn check_health_early(&self, _node: NodeId) {}

    /// Discards earlier health check results, because faults may have made them stale.
    fn refresh_health(&self) {}

    /// Describes the last health check of a node, if it has failed.
    fn health_error(&self, _node: NodeId) -> Option<String> {
        None
    }

    /// Returns what `run.json` records about the container of a node.
    fn record(&self, _node: NodeId) -> Option<Value> {
        None
    }

    /// Returns lines to show to the user after the startup.
    fn announcements(&self) -> Vec<String> {
        Vec::new()
    }

    /// Returns report notes about real-world failures that this environment can't test.
    fn limits(&self) -> Vec<String> {
        Vec::new()
    }

    /// True if the harness starts and stops this node's process. If false, the node is managed externally,
    /// and the harness only waits until it is serving.
    fn controls(&self, _node: NodeId) -> bool {
        true
    }

    /// Returns the minimum time between two probes of this node.
    fn min_poll_interval(&self, _node: NodeId) -> Duration {
        Duration::ZERO
    }

    /// True if the nodes' addresses still refer to the same machines after the run has ended. Only then can
    /// `harness heal` safely use those addresses to undo leftover faults.
    fn addresses_outlive_run(&self) -> bool {
        true
    }

    /// Returns the name to show to the user for this node.
    fn name(&self, node: NodeId) -> String {
        node.to_string()
    }

    /// Explains why this node doesn't start or serve clients, and suggests a fix if one is known.
    fn explain(&self, _node: NodeId, rejection: &str) -> String {
        rejection.to_owned()
    }

    /// Records that this node now runs as the process `pid`.
    fn announce(&self, _node: NodeId, _pid: u32) {}

    /// Returns the addresses on which a node is known to accept connections.
    fn listening(&self, _node: NodeId) -> BTreeSet<SocketAddr> {
        BTreeSet::new()
    }

    /// Returns the traffic of each link that has been used. The map is empty if this environment can't see
    /// the traffic between roles.
    fn traffic(&self) -> io::Result<BTreeMap<Link, LinkTraffic>> {
        Ok(BTreeMap::new())
    }

    /// Returns the private virtual network that carries all the nodes' packets, if this environment has one.
    fn private_network(&self) -> Option<&private_net::Network> {
        None
    }

    /// Records that a fault was injected directly through [`Place::private_network`], bypassing this trait's
    /// fault methods.
    fn note_fault(&self) {}

    /// Cuts these links.
    fn partition(&mut self, links: &BTreeSet<Link>, how: Sever) -> io::Result<()>;

    /// Restores these links, and returns how much traffic was blocked on each.
    fn heal_partition(&mut self, links: &BTreeSet<Link>) -> io::Result<BTreeMap<Link, LinkCounts>>;

    /// Applies network conditions, such as delay or packet loss, to these links.
    fn disturb(&mut self, links: &BTreeSet<Link>, conditions: &LinkConditions) -> io::Result<()>;

    /// Returns the number of packets on each link that were affected by injected conditions, such as packet
    /// loss. The map is empty if this environment doesn't work at the packet level.
    fn packets(&self, _links: &BTreeSet<Link>) -> io::Result<BTreeMap<Link, PacketCounts>> {
        Ok(BTreeMap::new())
    }

    /// Removes the injected network conditions, such as delay, from these links. Returns statistics on the
    /// affected connections for each link.
    fn calm(&mut self, links: &BTreeSet<Link>) -> io::Result<BTreeMap<Link, ConnectionCounts>>;

    /// Adds a comment to the packet capture, if there is one.
    fn comment(&self, _line: &str) {}

    /// Returns the reason why this environment can no longer inject network faults, or `None` if it still
    /// can.
    fn breakdown(&self) -> Option<String>;

    /// Describes a problem with the environment, such as an unsupported feature that a node needs, or a
    /// container that couldn't be run. The harness then doesn't report the node's failure as a bug, because
    /// the environment may have caused it.
    fn obstacle(&self) -> Option<Obstacle> {
        None
    }

    /// Shuts down the environment after all nodes have stopped. Returns notes for the report.
    fn close(&mut self) -> Vec<String>;
}

/// The details of a run that are needed to set up its environment.
#[derive(Clone, Copy)]
pub(crate) struct Opening<'a> {
    pub(super) plan: &'a Plan,
    pub(super) directory: &'a RealRunDirectory,
    /// The list of things to undo if the run is killed.
    pub(super) cleanup: Option<&'a Cleanup>,
}

/// Sets up the environment in which a run's nodes execute, and gives each node its addresses.
pub(super) async fn open(run: Opening<'_>) -> Result<(Box<dyn Place>, ClusterMap), Error> {
    let mut map = ClusterMap {
        token: token(run.directory),
        nodes: BTreeMap::new(),
        dial: BTreeMap::new(),
        second_ports: BTreeMap::new(),
    };
    let place = (choose(run).open)(run, &mut map).await?;
    Ok((place, map))
}

fn choose(run: Opening<'_>) -> &'static PlaceEntry {
    if run.plan.capabilities.has_own_machine() {
        return &traced::ENTRY;
    }
    if run.plan.layout.has_containers() {
        return &containers::ENTRY;
    }
    // The harness doesn't control the network of an external cluster, so `--network` doesn't apply.
    if run.plan.layout.has_running_nodes() {
        return &running::ENTRY;
    }
    let is_private = run.plan.network.is_private() || run.plan.system.spec().needs_private_network();
    let network = if is_private { NetworkKind::Private } else { NetworkKind::Proxy };
    NETWORKS.iter().find(|entry| entry.name == network.as_str()).expect("every network has a place")
}

/// Returns the cluster's name. It is unique among the runs on this machine, so a node that accidentally
/// connects to a different run is rejected.
fn token(directory: &RealRunDirectory) -> String {
    let mut parts = directory.path().components().rev().map(|part| part.as_os_str().to_string_lossy());
    let (run, group) = (parts.next().unwrap_or_default(), parts.next().unwrap_or_default());
    format!("{group}-{run}-{}", std::process::id())
}
