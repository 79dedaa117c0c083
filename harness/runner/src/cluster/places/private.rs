//! Runs each node on its own host in a private network.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

use nemesis::{
    ConnectionCounts, Link, LinkConditions, LinkCounts, LinkTraffic, NodeId, PacketCounts, RequestTraps,
    Sever, Time,
};
use nemesis_net::{Launch, LaunchError, Process, Supervisor, process};
use private_net::{HELPER, NetworkSettings, address, on_host, variable_on_host};

use super::{Opening, Place, PlaceEntry};
use crate::cluster::addresses::{ClusterMap, Endpoints};
use crate::error::Error;

/// The file in the run directory that `--capture` writes.
const CAPTURE: &str = "traffic.pcapng";

pub(super) const ENTRY: PlaceEntry = PlaceEntry {
    name: "private",
    description: "each node has its own IP address, and faults act on individual packets; needs user namespaces",
    open: |run, map| Box::pin(async move { Private::open(run, map) }),
};

pub(super) struct Private {
    network: private_net::Network,
    /// For each host, a supervisor in its network namespace and the directory for its files.
    hosts: BTreeMap<NodeId, (Supervisor, PathBuf)>,
    capture: Option<PathBuf>,
}

impl Private {
    /// Opens a private network with the run's settings. `hosts` is left empty for the caller to fill.
    pub(super) fn with_network(
        Opening { plan, directory, .. }: Opening<'_>,
        open: impl FnOnce(NetworkSettings) -> io::Result<private_net::Network>,
    ) -> Result<Private, Error> {
        let capture = plan.network.capture.then(|| directory.create_file(CAPTURE)).transpose()?;
        let network = open(NetworkSettings { delay: plan.network.link_delay, seed: plan.seed, capture })
            .map_err(failed)?;
        // If faults are triggered by requests, start decoding traffic now. A connection may prepare a
        // statement long before executing it, so it must be decoded from its start.
        if plan.faults.needs_requests() {
            let roles = plan.layout.roles.clone();
            let earlier = plan.injection.earlier_requests.rows();
            let limit = Time::default().after(plan.load.time_limit);
            let traps = RequestTraps::new(&plan.faults, roles, earlier, plan.seed, limit);
            let secrets = Arc::clone(&plan.layout.secrets);
            network.follow_requests(traps, move |name| secrets.concealed_name(name));
        }
        Ok(Private {
            network,
            hosts: BTreeMap::new(),
            capture: plan.network.capture.then(|| directory.file(CAPTURE)),
        })
    }

    fn open(run: Opening<'_>, map: &mut ClusterMap) -> Result<Box<dyn Place>, Error> {
        let Opening { plan, directory, .. } = run;
        let layout = &plan.layout;
        let nodes = layout.roles.nodes();
        let mut place = Private::with_network(run, |settings| {
            private_net::Network::open(&nodes, directory.path(), settings)
        })?;
        for node in nodes {
            let at = |port| SocketAddr::from((address(node), port));
            let directory = directory.node(node)?;
            let settings =
                process::SupervisorSettings::on(plan.nodes.cores).deleting_sockets_in(directory.clone());
            let supervisor =
                place.network.within(node, || Supervisor::start_with(settings)).map_err(failed)??;
            place.hosts.insert(node, (supervisor, directory.clone()));
            let ports = layout.ports[&node];
            map.nodes.insert(
                node,
                Endpoints {
                    client: at(ports.client),
                    peer: at(ports.peer),
                    metrics: at(ports.metrics),
                    directory,
                },
            );
        }
        map.dial = map.direct_links().collect();
        Ok(Box::new(place))
    }
}

fn failed(source: io::Error) -> Error {
    Error::Machine { what: "the private network", source }
}

impl Place for Private {
    fn spawn(&self, node: NodeId, launch: Launch) -> Result<Process, LaunchError> {
        let (supervisor, directory) = &self.hosts[&node];
        let name = launch.name.as_deref().unwrap_or(launch.program.as_os_str());
        // Only the run can reach this network, so our cache needn't keep other hosts out.
        let defaults = [("CACHE_PROTECTED_MODE".into(), Some("no".into()))];
        supervisor.spawn(Launch {
            arguments: [on_host(node, directory, &launch.program, name), launch.arguments].concat(),
            environment: defaults
                .into_iter()
                .chain(launch.environment)
                .map(|(name, value)| (variable_on_host(name), value))
                .collect(),
            program: "/proc/self/exe".into(),
            name: Some(HELPER.into()),
            // Skip the workaround for programs that won't run as root, because nothing runs as root on these
            // hosts.
            refuses_root: false,
            ..launch
        })
    }

    /// Always false, because outside the private network the nodes' addresses may belong to unrelated
    /// machines.
    fn addresses_outlive_run(&self) -> bool {
        false
    }

    fn listening(&self, node: NodeId) -> BTreeSet<SocketAddr> {
        self.network.listening(node).unwrap_or_default()
    }

    fn traffic(&self) -> io::Result<BTreeMap<Link, LinkTraffic>> {
        self.network.traffic()
    }

    fn private_network(&self) -> Option<&private_net::Network> {
        Some(&self.network)
    }

    fn partition(&mut self, links: &BTreeSet<Link>, how: Sever) -> io::Result<()> {
        self.network.partition(links, how)
    }

    fn heal_partition(&mut self, links: &BTreeSet<Link>) -> io::Result<BTreeMap<Link, LinkCounts>> {
        self.network.heal_partition(links)
    }

    fn disturb(&mut self, links: &BTreeSet<Link>, conditions: &LinkConditions) -> io::Result<()> {
        self.network.disturb(links, conditions)
    }

    fn packets(&self, links: &BTreeSet<Link>) -> io::Result<BTreeMap<Link, PacketCounts>> {
        Ok(self.network.disturbed(links)?.into_iter().map(|(link, counts)| (link, counts.packets)).collect())
    }

    fn calm(&mut self, links: &BTreeSet<Link>) -> io::Result<BTreeMap<Link, ConnectionCounts>> {
        let disturbed = self.network.disturbed(links)?;
        self.network.calm(links)?;
        Ok(disturbed.into_iter().map(|(link, counts)| (link, counts.connections)).collect())
    }

    fn comment(&self, line: &str) {
        self.network.comment(line);
    }

    fn breakdown(&self) -> Option<String> {
        self.network.failure().map(|why| format!("the switch of the private network stopped: {why}"))
    }

    fn close(&mut self) -> Vec<String> {
        let lost = Some(self.network.overflows()).filter(|lost| *lost > 0).map(|lost| {
            format!("{lost} packets were lost without a fault: the buffers of the switch were full (sysctl net.core.rmem_max)")
        });
        let capture = self.capture.take().map(|path| match self.network.finish_capture() {
            Ok(()) => format!("traffic: {}", path.display()),
            Err(why) => format!("traffic: {} is not complete: {why}", path.display()),
        });
        lost.into_iter().chain(capture).collect()
    }
}
