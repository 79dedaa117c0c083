//! Runs the nodes in virtual time, each on its own simulated host.
//!
//! The whole run executes under the [tracer](crate::virtual_time), including clients, faults and checks. It
//! therefore uses the same code as a real-time run, but is deterministic. The tracer owns the network, so
//! this module sends it requests to cut and restore links.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::{self, Write as _};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use history::text::count;
use itertools::Itertools as _;
use nemesis::{Capability, ConnectionCounts, Link, LinkConditions, LinkCounts, LinkTraffic, NodeId, Sever};
use nemesis_net::process::{self, VIRTUAL_HOST};
use nemesis_net::{Launch, LaunchError, Process, Supervisor};
use private_net::{FILES_HELPER, address, on_host, variable_for_program, variable_on_host};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::{Capabilities, Obstacle, Opening, Place, PlaceEntry};
use crate::cluster::addresses::{ClusterMap, Endpoints};
use crate::cluster::disks::traced::DiskRequest;
use crate::error::Error;

/// The components of the run directory's path under the tracer. The path is the same for all runs, because
/// nodes print and hash it, so a varying path would break determinism.
pub(crate) const RUN_DIRECTORY: [&str; 3] = ["/dev/shm", "harness", "run"];
/// The prefix that marks a line on stdout as a [`Request`] to the tracer.
pub(crate) const REQUEST: &str = "?";

pub(super) const ENTRY: PlaceEntry = PlaceEntry {
    name: "virtual-time",
    description: "each node has its own IP address, and a seed repeats exactly",
    open: |run, map| Box::pin(async move { Traced::open(run, map) }),
};

pub(super) const CAPABILITIES: Capabilities = Capabilities {
    faults: Some(&[Capability::Links, Capability::Processes, Capability::Clocks, Capability::Disks]),
    // Limit the op rate, or clients would keep the tracer busy and hardly any virtual time would pass.
    default_rate: Some(50.0),
    repeats_exactly: true,
    has_own_clock: true,
    has_own_machine: true,
    has_own_network: true,
};

/// A request from a traced run to its tracer. It is sent as a JSON line on stdout, and the response arrives
/// as a line on stdin.
#[derive(Serialize, Deserialize)]
pub(crate) enum Request {
    /// Marks the start of the deterministic part of the run.
    Begin,
    Cut {
        from: Ipv4Addr,
        to: Ipv4Addr,
        resets: bool,
    },
    /// Restores a link. Returns the numbers of rejected connections, held connections and held bytes.
    Restore {
        from: Ipv4Addr,
        to: Ipv4Addr,
    },
    /// Returns the sender, the receiver and the fields of [`LinkTraffic`] for each link that has been used.
    Traffic,
    /// Returns the addresses on which this host is listening.
    Listening(Ipv4Addr),
    Disk(Ipv4Addr, DiskRequest),
    /// Sets the offset of a host's wall clock, in nanoseconds. Returns the number of skewed clock reads since
    /// the previous such request.
    ShiftClock(Ipv4Addr, i64),
    /// Returns the paths of all executables that have run.
    Programs,
    /// Returns an [`Inspection`].
    Inspect,
}

/// The tracer's diagnostics about a run.
#[derive(Serialize, Deserialize)]
pub(crate) struct Inspection {
    /// A feature that a program needs but virtual time doesn't support.
    pub(crate) obstacle: Option<String>,
    /// Describes a node that may be hanging because of an unsupported feature.
    pub(crate) suspected_hang: Option<String>,
    /// The unsupported features that nodes have tried to use, each with the names of those nodes.
    pub(crate) gaps: BTreeMap<String, BTreeSet<String>>,
    /// The possible sources of nondeterminism, each with the number of times it occurred.
    pub(crate) leaks: BTreeMap<String, u64>,
    /// When the tracer started, in real time.
    pub(crate) started: SystemTime,
}

impl Inspection {
    /// Names the unsupported features that nodes have tried to use.
    pub(crate) fn note_on_gaps(&self) -> Option<String> {
        let mut gaps = self.gaps.iter().map(|(what, nodes)| format!("{what} ({})", nodes.iter().join(" ")));
        (!self.gaps.is_empty())
            .then(|| format!("requested, but not fully supported in virtual time: {}", gaps.join(", ")))
    }
}

impl Request {
    pub(crate) fn send<T: DeserializeOwned>(&self) -> io::Result<T> {
        // Hold the stdout lock until the response arrives, so that no other thread can receive it.
        let mut output = io::stdout().lock();
        writeln!(output, "{REQUEST}{}", serde_json::to_string(self)?)?;
        let mut response = String::new();
        io::stdin().read_line(&mut response)?;
        Ok(serde_json::from_str(&response)?)
    }
}

struct Traced {
    supervisor: Supervisor,
    /// The directory of each node.
    directories: BTreeMap<NodeId, PathBuf>,
}

impl Traced {
    fn open(
        Opening { plan, directory, .. }: Opening<'_>,
        map: &mut ClusterMap,
    ) -> Result<Box<dyn Place>, Error> {
        let mut directories = BTreeMap::new();
        for (node, ports) in &plan.layout.ports {
            let at = |port| SocketAddr::from((address(*node), port));
            let directory = directory.node(*node)?;
            let temporary = directory.join("tmp");
            fs::create_dir(&temporary).map_err(Error::file(&temporary))?;
            directories.insert(*node, directory.clone());
            let endpoints = Endpoints {
                client: at(ports.client),
                peer: at(ports.peer),
                metrics: at(ports.metrics),
                directory,
            };
            map.nodes.insert(*node, endpoints);
        }
        map.dial = map.direct_links().collect();
        Ok(Box::new(Traced {
            supervisor: Supervisor::start_with(process::SupervisorSettings::on(None))?,
            directories,
        }))
    }
}

impl Place for Traced {
    fn spawn(&self, node: NodeId, launch: Launch) -> Result<Process, LaunchError> {
        let directory = &self.directories[&node];
        let mut environment = vec![("TMPDIR".into(), Some(directory.join("tmp").into()))];
        environment
            .extend(launch.environment.into_iter().map(|(name, value)| (variable_on_host(name), value)));
        // Set the virtual host only for the node's program, not for the helper that launches it. The helper
        // then runs on the harness's host, where preparing directories takes no virtual time.
        environment
            .push((variable_for_program(VIRTUAL_HOST.as_ref()), Some(address(node).to_string().into())));

        let name = launch.name.as_deref().unwrap_or(launch.program.as_os_str());
        self.supervisor.spawn(Launch {
            arguments: [on_host(node, directory, &launch.program, name), launch.arguments].concat(),
            environment,
            program: "/proc/self/exe".into(),
            name: Some(FILES_HELPER.into()),
            ..launch
        })
    }

    fn addresses_outlive_run(&self) -> bool {
        false
    }

    fn listening(&self, node: NodeId) -> BTreeSet<SocketAddr> {
        Request::Listening(address(node)).send().unwrap_or_default()
    }

    fn traffic(&self) -> io::Result<BTreeMap<Link, LinkTraffic>> {
        let node_at = |host| self.directories.keys().copied().find(|node| address(*node) == host);
        let links: Vec<(Ipv4Addr, Ipv4Addr, bool, Duration)> = Request::Traffic.send()?;
        let between_nodes = links.into_iter().filter_map(|(from, to, is_call, idle)| {
            Some((Link::new(node_at(from)?, node_at(to)?), LinkTraffic::new(is_call, idle)))
        });
        Ok(between_nodes.collect())
    }

    fn partition(&mut self, links: &BTreeSet<Link>, how: Sever) -> io::Result<()> {
        let cut = |link: &Link| Request::Cut {
            from: address(link.from),
            to: address(link.to),
            resets: how == Sever::Cut,
        };
        links.iter().try_for_each(|link| cut(link).send())
    }

    fn heal_partition(&mut self, links: &BTreeSet<Link>) -> io::Result<BTreeMap<Link, LinkCounts>> {
        let restore = |link: &Link| {
            let [rejected, held, bytes] =
                Request::Restore { from: address(link.from), to: address(link.to) }.send()?;
            Ok((*link, LinkCounts { rejected, held, bytes, ..LinkCounts::default() }))
        };
        links.iter().map(restore).collect()
    }

    fn disturb(&mut self, _: &BTreeSet<Link>, _: &LinkConditions) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn calm(&mut self, _: &BTreeSet<Link>) -> io::Result<BTreeMap<Link, ConnectionCounts>> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn breakdown(&self) -> Option<String> {
        None
    }

    fn obstacle(&self) -> Option<Obstacle> {
        // Send only one request. Another would delay the nodes' shutdown, which can change a run's checksum.
        let inspection = Request::Inspect.send::<Inspection>().ok()?;
        let hang = inspection.suspected_hang.map(Obstacle::SuspectedHang);
        inspection.obstacle.map(Obstacle::Failure).or(hang)
    }

    fn close(&mut self) -> Vec<String> {
        let Ok(inspection) = Request::Inspect.send::<Inspection>() else { return Vec::new() };
        let leak =
            |(name, times): (&String, &u64)| format!("may not repeat: {name}, {}", count(*times, "time"));
        inspection.leaks.iter().map(leak).chain(inspection.note_on_gaps()).collect()
    }
}
