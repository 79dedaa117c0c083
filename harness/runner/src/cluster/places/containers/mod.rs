//! Runs the nodes as containers, whose only network is the harness's virtual network switch.
//!
//! ```text
//! service   the user's image, in the network namespace of its holder
//! holder    this program, in a container without a network
//!    └─ TAP device and DNS socket ─▶ switch ◀─ clients
//! ```
//!
//! Network faults therefore work exactly as in the [private network](super::private), and no container can
//! reach the machine or the internet. [`stack`] creates the containers from a [`model`], and a thread for
//! each [`container`] starts it, copies its [`output`] and applies its restart policy. Compose only creates
//! containers, and never starts one.

mod container;
mod dns;
mod health;
mod holders;
mod hosts;
mod model;
mod output;
mod process;
mod published;
mod stack;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use itertools::Itertools as _;
use nemesis::{ConnectionCounts, Link, LinkConditions, LinkCounts, LinkTraffic, NodeId, PacketCounts, Sever};
use nemesis_net::{Launch, LaunchError, Process, Supervisor};
use serde_json::{Value, json};
use tokio::task::{JoinSet, block_in_place};

use self::container::Container;
use self::dns::Dns;
use self::hosts::{Host, Hosts};
use self::process::ContainerProcess;
use self::stack::Stack;
use super::private::Private;
use super::{NodeProcess, Obstacle, Opening, Place, PlaceEntry};
use crate::cluster::addresses::{ClusterMap, Endpoints};
use crate::cluster::interface::protocol::Probe;
use crate::containers::{Condition, Deployment};
use crate::error::Error;

pub(super) const ENTRY: PlaceEntry = PlaceEntry {
    name: "containers",
    description: "the nodes are the services of a Compose file",
    open: |run, map| Box::pin(async move { block_in_place(|| ComposePlace::open(run, map)) }),
};

struct ComposePlace {
    deployment: Arc<Deployment>,
    /// The containers of the nodes, followed by the containers of one-shot services.
    containers: BTreeMap<NodeId, Arc<Container>>,
    /// The one-shot services. Declared before `stack` so that they are dropped first, and none starts while
    /// the containers are being removed.
    one_shots: Vec<ContainerProcess>,
    stack: Option<Stack>,
    network: Private,
    dns: Arc<Dns>,
    /// Runs the commands of the system file, on the clients' host.
    supervisor: Supervisor,
    has_had_fault: Arc<AtomicBool>,
    notes: Vec<String>,
    _servers: JoinSet<()>,
}

impl ComposePlace {
    fn open(run: Opening<'_>, map: &mut ClusterMap) -> Result<Box<dyn Place>, Error> {
        let Opening { plan, directory, cleanup } = run;
        let deployment = Arc::clone(plan.layout.containers.as_ref().expect("the run has containers"));
        let prepared =
            deployment.project.prepare(&plan.output.run_directories(), &deployment.known_images)?;
        let hosts = Hosts::assign(&deployment)?;

        // Start the holder containers first, because they own the network namespaces that the services join.
        let stack = Stack::new(&prepared.engine, directory, cleanup)?;
        let holders = stack.start_holders(&hosts.all, &deployment.project, directory)?;
        let holder_ids = holders.iter().map(|holder| holder.id.clone()).collect_vec();
        stack.create_services(&deployment.project, prepared, &hosts.all, &holder_ids)?;
        let (held, sockets): (Vec<_>, Vec<_>) =
            holders.into_iter().map(|holder| (holder.host, holder.dns)).unzip();
        let network = Private::with_network(run, |settings| {
            private_net::Network::open_held(held, hosts.clients, directory.path(), settings)
        })?;

        let has_had_fault = Arc::new(AtomicBool::new(false));
        let mut containers = BTreeMap::new();
        for host in &hosts.all {
            let name = stack.container_name(host);
            containers.insert(host.id, Arc::new(Container::new(run, prepared, host, name, &has_had_fault)?));
        }
        let dns = Arc::new(Dns::new(containers.values().map(|container| container.dns_entry()).collect()));
        let mut servers = JoinSet::new();
        let failed = |source| Error::Machine { what: "the network of the containers", source };
        for (socket, host) in sockets.into_iter().zip(&hosts.all) {
            let links = deployment.project.services[&host.service].links.clone();
            servers.spawn(Arc::clone(&dns).serve(socket, links).map_err(failed)?);
        }
        for (port, target) in published::ports(&hosts.all, &deployment.project) {
            servers.spawn(published::forward(port, target).map_err(failed)?);
        }

        add_endpoints(run, &deployment, &containers, map)?;
        let mut place = ComposePlace {
            notes: prepared.copies.notes.clone(),
            deployment,
            containers,
            one_shots: Vec::new(),
            stack: Some(stack),
            network,
            dns,
            supervisor: Supervisor::start()?,
            has_had_fault,
            _servers: servers,
        };
        let one_shots = place.containers.keys().filter(|id| !place.deployment.nodes.contains_key(id));
        place.one_shots = one_shots.map(|id| place.start(*id)).try_collect()?;
        Ok(Box::new(place))
    }

    /// True if anything depends on this container's health check: either the node's probe, or a service that
    /// is waiting to start.
    fn needs_health_check(&self, host: &Host) -> bool {
        let is_node = self.deployment.nodes.contains_key(&host.id);
        if is_node && !self.deployment.with_ready_check.contains(&host.service) {
            return true;
        }
        self.containers.values().any(|other| {
            other.service().depends_on.get(&host.service) == Some(&Condition::Healthy)
                && other.state().starts == 0
        })
    }

    fn start(&self, id: NodeId) -> Result<ContainerProcess, LaunchError> {
        let container = &self.containers[&id];
        let awaited = &container.service().depends_on;
        let dependencies = self.containers.values().filter_map(|other| {
            let condition = awaited.get(&other.host.service)?;
            Some((Arc::clone(other), *condition))
        });
        ContainerProcess::start(Arc::clone(container), dependencies.collect())
            .map_err(|source| LaunchError::Program { program: container.host.name.clone().into(), source })
    }
}

fn add_endpoints(
    Opening { plan, directory, .. }: Opening<'_>,
    deployment: &Deployment,
    containers: &BTreeMap<NodeId, Arc<Container>>,
    map: &mut ClusterMap,
) -> Result<(), Error> {
    let at = |node: &NodeId, port| SocketAddr::from((containers[node].host.address(), port));
    let ports = &plan.layout.ports;
    for node in deployment.nodes.keys() {
        // Use the node's Sentinel, if any, as its `metrics` address, which is where the Redis probe looks for
        // it.
        let sentinel = deployment.sentinels.get(node).map(|sentinel| at(sentinel, ports[sentinel].client));
        let endpoints = Endpoints {
            client: at(node, ports[node].client),
            peer: at(node, ports[node].peer),
            metrics: sentinel.unwrap_or(at(node, ports[node].metrics)),
            directory: directory.node(*node)?,
        };
        map.nodes.insert(*node, endpoints);
    }
    map.dial = map.direct_links().collect();
    Ok(())
}

impl Place for ComposePlace {
    fn spawn(&self, _: NodeId, launch: Launch) -> Result<Process, LaunchError> {
        self.supervisor.spawn(launch)
    }

    fn start_node(&self, node: NodeId, _: Launch) -> Result<Box<dyn NodeProcess>, LaunchError> {
        Ok(Box::new(self.start(node)?))
    }

    fn orders_startup(&self) -> bool {
        true
    }

    fn pending_startup(&self) -> Result<Vec<String>, Error> {
        match self.containers.values().find_map(|container| container.failure()) {
            Some(failure) => {
                let lines = [vec![failure], self.deployment.project.unclassified_mounts()].concat();
                Err(Error::Plan(lines.join("\n  note: ") + &self.dns.hint()))
            }
            None => Ok(self.containers.values().filter_map(|container| container.pending()).collect()),
        }
    }

    fn startup_hint(&self, node: NodeId) -> String {
        let container = &self.containers[&node];
        let service = format!("{node} is the service {}{}", container.host.name, container.health_note());
        [&service].into_iter().chain(&self.notes).map(|note| format!("\n  note: {note}")).join("")
            + &self.dns.hint()
    }

    fn probe(&self, node: NodeId, probe: Arc<dyn Probe>) -> Arc<dyn Probe> {
        let container = Arc::clone(&self.containers[&node]);
        let checks_health = !self.deployment.with_ready_check.contains(&container.host.service);
        Arc::new(health::ContainerProbe { container, inner: probe, checks_health })
    }

    fn health_waits(&self) -> Vec<(NodeId, Duration)> {
        let needed = self.containers.values().filter(|container| self.needs_health_check(&container.host));
        needed.filter_map(|container| Some((container.host.id, container.health_wait()?))).collect()
    }

    fn check_health_early(&self, node: NodeId) {
        self.containers[&node].check_health_early();
    }

    fn refresh_health(&self) {
        if self.has_had_fault.load(Ordering::Relaxed) {
            for container in self.containers.values() {
                container.refresh_health();
            }
        }
    }

    fn health_error(&self, node: NodeId) -> Option<String> {
        self.containers[&node].health_error()
    }

    fn addresses_outlive_run(&self) -> bool {
        false
    }

    fn record(&self, node: NodeId) -> Option<Value> {
        let Container { host, image, .. } = &*self.containers[&node];
        let label = self.stack.as_ref().map(Stack::label);
        Some(json!({ "service": host.name, "image": image.name, "image_id": image.id, "label": label }))
    }

    fn announcements(&self) -> Vec<String> {
        let name = |node: &NodeId| format!("{node} is {}", self.containers[node].host.name);
        let services = format!("services: {}", self.deployment.nodes.keys().map(name).join(", "));
        [services].into_iter().chain(self.notes.iter().map(|note| format!("note: {note}"))).collect()
    }

    fn limits(&self) -> Vec<String> {
        let limit =
            "not tested: a container that gets a new address, or connections that time out while it is down";
        vec![limit.to_owned()]
    }

    fn listening(&self, node: NodeId) -> BTreeSet<SocketAddr> {
        self.network.listening(node)
    }

    fn traffic(&self) -> io::Result<BTreeMap<Link, LinkTraffic>> {
        self.network.traffic()
    }

    fn private_network(&self) -> Option<&private_net::Network> {
        self.network.private_network()
    }

    fn note_fault(&self) {
        self.has_had_fault.store(true, Ordering::Relaxed);
    }

    fn partition(&mut self, links: &BTreeSet<Link>, how: Sever) -> io::Result<()> {
        self.note_fault();
        self.network.partition(links, how)
    }

    fn heal_partition(&mut self, links: &BTreeSet<Link>) -> io::Result<BTreeMap<Link, LinkCounts>> {
        self.network.heal_partition(links)
    }

    fn disturb(&mut self, links: &BTreeSet<Link>, conditions: &LinkConditions) -> io::Result<()> {
        self.note_fault();
        self.network.disturb(links, conditions)
    }

    fn packets(&self, links: &BTreeSet<Link>) -> io::Result<BTreeMap<Link, PacketCounts>> {
        self.network.packets(links)
    }

    fn calm(&mut self, links: &BTreeSet<Link>) -> io::Result<BTreeMap<Link, ConnectionCounts>> {
        self.network.calm(links)
    }

    fn comment(&self, line: &str) {
        self.network.comment(line);
    }

    fn breakdown(&self) -> Option<String> {
        self.network.breakdown()
    }

    /// Reports a failure to run a container, such as an engine error, so that it isn't mistaken for a node
    /// crash.
    fn obstacle(&self) -> Option<Obstacle> {
        self.containers.values().find_map(|container| container.failure()).map(Obstacle::Failure)
    }

    fn close(&mut self) -> Vec<String> {
        let mut notes = self.network.close();
        let finished = self.deployment.nodes.keys().filter(|node| self.containers[node].has_finished());
        notes.extend(finished.map(|node| {
            let Host { name, service, .. } = &self.containers[node].host;
            format!(
                "{node} ({name}) exited with 0 before the first fault, so no fault affected it; to make the clients wait \
                 for it, add one-shot = [\"{service}\"] to the system file"
            )
        }));
        self.one_shots.clear();
        self.stack = None;
        notes
    }
}
