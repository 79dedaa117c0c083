//! Nodes on the hosts of a cluster in virtual time.
//!
//! The whole run is traced there: nodes, clients, faults and checks. So it is the same code as in real time, and repeats
//! with them. Only the network is outside, in the [machine](crate::virtual_time), which this place asks to cut links.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::{self, Write as _};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::time::SystemTime;

use engine::words::count;
use nemesis::{ConnectionCounts, Kind, Link, LinkConditions, LinkCounts, NodeId, Sever};
use nemesis_net::process::{self, VIRTUAL_HOST};
use nemesis_net::{Launch, LaunchError, Process, Supervisor};
use private_net::address;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::{Capabilities, Opening, Place, PlaceEntry};
use crate::cluster::addresses::{ClusterMap, Endpoints};
use crate::error::Error;
use crate::settings::overrides::Overrides;

/// The faults that a cluster in virtual time can have.
pub const VIRTUAL_FAULTS: &[Kind] = &[Kind::Partition, Kind::Kill, Kind::Pause, Kind::Restart];
/// Where a run keeps its files inside the machine: the file system, the group and the name. Nodes print that path and hash
/// it, so it is the same for all runs.
pub(crate) const RUN_FOLDER: [&str; 3] = ["/dev/shm", "harness", "run"];
/// How a line of the standard output begins that is a [`Request`].
pub(crate) const REQUEST: &str = "?";

pub(super) const ENTRY: PlaceEntry = PlaceEntry {
    name: "virtual-time",
    description: "each node has its own IP address, and a seed repeats exactly",
    open: |run, map| Box::pin(async move { Traced::open(run, map) }),
};

pub(super) const CAPABILITIES: Capabilities = Capabilities {
    faults: Some(VIRTUAL_FAULTS),
    // Without a limit, clients would keep the tracer busy, and hardly any virtual time would pass.
    default_rate: Some(50.0),
    repeats_exactly: true,
    has_own_clock: true,
    has_own_machine: true,
    has_own_network: true,
};

/// True if the user has chosen this place.
pub(super) fn is_selected(overrides: &Overrides) -> bool {
    overrides.is_virtual
}

/// What a run asks its machine. The answer is a line of the standard input.
#[derive(Serialize, Deserialize)]
pub(crate) enum Request {
    /// From here on, the run must depend only on its settings.
    Begin,
    Cut {
        from: Ipv4Addr,
        to: Ipv4Addr,
        resets: bool,
    },
    /// Answered with the numbers of refused connections, held connections and held bytes.
    Restore {
        from: Ipv4Addr,
        to: Ipv4Addr,
    },
    /// Answered with addresses.
    Listening(Ipv4Addr),
    /// Answered with an [`Inspection`].
    Inspect,
}

/// What only the machine knows.
#[derive(Serialize, Deserialize)]
pub(crate) struct Inspection {
    /// What a program needs, and cannot have in virtual time.
    pub(crate) obstacle: Option<String>,
    /// What may have let real time or chance in, and how often.
    pub(crate) leaks: BTreeMap<String, u64>,
    /// When the machine was started, in real time.
    pub(crate) started: SystemTime,
}

impl Request {
    pub(crate) fn send<T: DeserializeOwned>(&self) -> io::Result<T> {
        // The lock keeps the answers of two threads apart.
        let mut output = io::stdout().lock();
        writeln!(output, "{REQUEST}{}", serde_json::to_string(self)?)?;
        let mut answer = String::new();
        io::stdin().read_line(&mut answer)?;
        Ok(serde_json::from_str(&answer)?)
    }
}

struct Traced {
    supervisor: Supervisor,
    /// The temporary folder of each node.
    temporary: BTreeMap<NodeId, PathBuf>,
}

impl Traced {
    fn open(
        Opening { settings, folder, .. }: Opening<'_>,
        map: &mut ClusterMap,
    ) -> Result<Box<dyn Place>, Error> {
        let mut temporary = BTreeMap::new();
        for (node, ports) in &settings.layout.ports {
            let at = |port| SocketAddr::from((address(*node), port));
            let folder = folder.node(*node)?;
            let path = temporary.entry(*node).or_insert(folder.join("tmp"));
            fs::create_dir(&path).map_err(Error::file(path))?;
            let endpoints = Endpoints {
                client: at(ports.client),
                peer: at(ports.peer),
                metrics: at(ports.metrics),
                folder,
            };
            map.nodes.insert(*node, endpoints);
        }
        map.dial = map.direct_links().collect();
        Ok(Box::new(Traced { supervisor: Supervisor::start_with(process::Settings::on(None))?, temporary }))
    }
}

impl Place for Traced {
    fn spawn(&self, node: NodeId, mut launch: Launch) -> Result<Process, LaunchError> {
        launch.environment.insert(0, ("TMPDIR".into(), Some(self.temporary[&node].clone().into())));
        launch.environment.push((VIRTUAL_HOST.into(), Some(address(node).to_string().into())));
        self.supervisor.spawn(launch)
    }

    fn addresses_outlive_run(&self) -> bool {
        false
    }

    fn listening(&self, node: NodeId) -> BTreeSet<SocketAddr> {
        Request::Listening(address(node)).send().unwrap_or_default()
    }

    fn sever(&mut self, links: &BTreeSet<Link>, how: Sever) -> io::Result<()> {
        let cut = |link: &Link| Request::Cut {
            from: address(link.from),
            to: address(link.to),
            resets: how == Sever::Cut,
        };
        links.iter().try_for_each(|link| cut(link).send())
    }

    fn mend(&mut self, links: &BTreeSet<Link>) -> io::Result<BTreeMap<Link, LinkCounts>> {
        let restore = |link: &Link| {
            let [refused, held, bytes] =
                Request::Restore { from: address(link.from), to: address(link.to) }.send()?;
            Ok((*link, LinkCounts { refused, held, bytes, ..LinkCounts::default() }))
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

    fn obstacle(&self) -> Option<String> {
        Request::Inspect.send::<Inspection>().ok()?.obstacle
    }

    fn close(&mut self) -> Vec<String> {
        let leaks =
            Request::Inspect.send::<Inspection>().map(|inspection| inspection.leaks).unwrap_or_default();
        leaks
            .iter()
            .map(|(name, times)| format!("may not repeat: {name}, {}", count(*times, "time")))
            .collect()
    }
}
