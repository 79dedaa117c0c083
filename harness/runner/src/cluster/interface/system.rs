//! The interface for a system: how its nodes are started, and what it supports.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use itertools::Itertools as _;
use nemesis::{Kind, NodeId, Nodes};
use nemesis_net::Launch;
use system_file::{DISK_FAULTS, Timeouts, Variation};
use workload::Isolation;
use workload::registry::Entry;

use super::invariant::Invariant;
use crate::cluster::addresses::{ClusterMap, Endpoints, Links, url};
use crate::cluster::foreign_data::ForeignData;
use crate::cluster::interface::protocol::{Probe, Protocol};
use crate::cluster::own_faults::OwnFault;
use crate::error::Error;
use crate::folder::Folder;
use crate::settings::layout::{Layout, Ports};
use crate::settings::plan::{Disk, Plan};

/// How many clients there are for transactions: with few, hardly any overlap.
const TRANSACTION_CLIENTS: usize = 12;

/// A system under test: data about its nodes. The same code starts, stops, kills and connects all systems.
pub trait System: Send + Sync {
    /// Its name on the command line.
    fn name(&self) -> &str;

    /// A description in one line.
    fn description(&self) -> &str;

    /// The name of earlier releases.
    #[doc(hidden)]
    fn story(&self) -> &str {
        self.description()
    }

    /// The protocol of its clients.
    fn protocol(&self) -> &dyn Protocol;

    /// The faults that `all` stands for.
    fn faults(&self) -> &[Kind];

    /// The faults that it also supports if they are chosen by name. The harness causes those of disks, which any system
    /// that survives a kill can have.
    fn faults_by_name(&self) -> Vec<Kind> {
        let own = self.faults();
        DISK_FAULTS.iter().copied().filter(|kind| own.contains(&Kind::Kill) && !own.contains(kind)).collect()
    }

    /// All faults that it supports.
    fn allowed_faults(&self) -> Vec<Kind> {
        self.faults().iter().copied().chain(self.faults_by_name()).unique().collect()
    }

    /// Whether the value of this setting must not be recorded.
    fn is_secret_setting(&self, _name: &str) -> bool {
        false
    }

    /// Why it does not support this fault, if there is more to say than that.
    fn obstacle(&self, _fault: Kind) -> Option<String> {
        None
    }

    /// Whether it is one of the servers in this program.
    fn is_bundled(&self) -> bool {
        false
    }

    /// Whether its nodes carry out faults themselves, as files in [`Endpoints::faults`] say.
    fn reads_fault_dir(&self) -> bool {
        self.is_bundled()
    }

    /// A probe of this node.
    fn probe(&self, node: NodeId, endpoints: &Endpoints) -> Arc<dyn Probe> {
        self.protocol().probe(node, endpoints)
    }

    /// Whether the user described it in a file. Then it is wrong input if it does not start.
    fn is_user_defined(&self) -> bool {
        false
    }

    /// The feature of this crate that it needs and that this build lacks.
    fn missing_feature(&self) -> Option<&'static str> {
        self.protocol().missing_feature()
    }

    /// Whether some of its nodes already run. No private network can reach these.
    fn has_running_nodes(&self) -> bool {
        false
    }

    /// Whether each node needs an address of its own.
    fn needs_private_network(&self) -> bool {
        false
    }

    /// Whether it runs behind proxies and in a private network alike, so that a run can choose by its faults.
    fn accepts_any_network(&self) -> bool {
        !self.is_user_defined()
    }

    /// The ports of its nodes in a private network.
    fn ports(&self) -> Ports {
        self.protocol().ports()
    }

    /// Whether nodes use the same port for clients and for each other.
    fn one_port(&self) -> bool {
        false
    }

    /// Whether nodes also connect to each other's [`Endpoints::metrics`] port. Then all nodes must use the same
    /// address for it.
    fn has_second_port(&self, _plan: &Plan) -> bool {
        false
    }

    /// Whether a node loses its data when its process ends. Then faults end one node at a time, and the next
    /// only when all nodes serve again: a node may have the last copy.
    fn loses_data(&self) -> bool {
        false
    }

    /// Whether a node that is killed leaves shared memory behind. Then it gets shared memory of its own, which ends with
    /// it, if the machine allows user namespaces.
    fn leaves_shared_memory(&self) -> bool {
        false
    }

    /// How long it takes to replace a member, if that is longer than other faults last.
    fn replacement(&self) -> Duration {
        Duration::ZERO
    }

    /// How long a cluster may take to start.
    fn start_time(&self) -> Duration {
        Timeouts::default().for_start()
    }

    /// A command that runs once, when all nodes accept connections.
    fn setup(&self, _map: &ClusterMap) -> Option<Launch> {
        None
    }

    /// The number of nodes without `--nodes`.
    fn usual_nodes(&self) -> u16 {
        3
    }

    /// The number of clients without `--concurrency`, if not twice the number of nodes.
    fn usual_clients(&self) -> Option<usize> {
        self.protocol().isolates().then_some(TRANSACTION_CLIENTS)
    }

    /// How nodes address each other.
    fn links(&self) -> Links {
        Links::PerPair
    }

    /// Whether nodes report the version of their program, and not that of the API that they implement.
    fn reports_own_version(&self) -> bool {
        !self.is_bundled()
    }

    /// Settings for tests, where the system's own defaults do not fit. Those of the plan take precedence.
    fn settings(&self) -> BTreeMap<String, String> {
        BTreeMap::new()
    }

    /// The settings that a search varies, to make rare paths of the system common.
    fn variations(&self) -> Vec<Variation> {
        Vec::new()
    }

    /// Refuses a plan that this system does not support, or a system that is not installed.
    fn check(&self, _plan: &Plan) -> Result<(), Error> {
        Ok(())
    }

    /// The roles of a cluster with these settings, in which clients use this many nodes, or else the usual number.
    fn layout(&self, nodes: Option<u16>, _settings: &BTreeMap<String, String>) -> Result<Layout, Error> {
        let count = nodes.unwrap_or(self.usual_nodes());
        Ok(Layout::of_one_role(count, ports_of(self), self.start_time()))
    }

    /// Writes the files that the nodes need, and returns the steps that start them. It is called once for each cluster,
    /// before its probes and clients are created.
    fn commands(&self, map: &ClusterMap, _plan: &Plan) -> Result<Commands, Error> {
        let stage =
            Stage { nodes: map.nodes.keys().copied().collect(), setup: self.setup(map), ..Stage::default() };
        Ok(Commands { stages: vec![stage], ..Commands::default() })
    }

    /// How to start this node. The cluster adds the files for its output.
    fn launch(&self, node: NodeId, map: &ClusterMap, plan: &Plan) -> Launch;

    /// The program under test in such a command. It differs if a script starts it.
    fn program(&self, launch: &Launch) -> PathBuf {
        launch.program.clone()
    }

    /// The URL at which the other members reach this node.
    fn peer_url(&self, node: NodeId, map: &ClusterMap) -> String {
        url(map.nodes[&node].peer)
    }

    /// How to start a new member in the place of the one with this command, in a cluster that runs already and
    /// has the same other members.
    fn joining(&self, mut launch: Launch) -> Launch {
        launch.arguments.extend(["--initial-cluster-state", "existing"].map(OsString::from));
        launch
    }
}

/// The commands of a cluster, other than those of its nodes.
#[derive(Debug, Default)]
pub struct Commands {
    /// Each stage begins when the nodes of the previous one serve.
    pub(crate) stages: Vec<Stage>,
    /// Exits with 0 if the nodes hold the same data.
    pub(crate) agree: Option<Launch>,
    /// Prints the version of the system.
    pub(crate) version: Option<Launch>,
    /// Those of an application.
    pub(crate) invariants: Vec<Invariant>,
    /// Those of a system file, by name.
    pub(crate) own_faults: BTreeMap<String, OwnFault>,
    /// What the clients will create in a system that belongs to others.
    pub(crate) foreign_data: Option<ForeignData>,
}

/// Nodes that start together.
#[derive(Debug, Default)]
pub(crate) struct Stage {
    pub(crate) nodes: Nodes,
    /// Runs on each node before its first start.
    pub(crate) prepare: BTreeMap<NodeId, Launch>,
    /// Runs on the first node, when all accept connections.
    pub(crate) setup: Option<Launch>,
}

impl Plan {
    /// The plan with what the system decides: its own settings, and the isolation level.
    #[must_use]
    pub fn settled(self, system: &dyn System) -> Plan {
        let workload = self.workload.entry();
        self.settled_for(system, workload)
    }

    /// The same for any workload of the registry.
    pub(crate) fn settled_for(mut self, system: &dyn System, workload: &Entry) -> Plan {
        let mut settings = system.settings();
        settings.append(&mut self.settings);
        let isolates = system.protocol().isolates();
        let usual = if isolates { self.isolation } else { Isolation::StrictSerializable };
        let expect = workload.has_levels().then(|| self.expect.unwrap_or(usual));
        let stay_open = if isolates { self.stay_open } else { 0 };
        Plan { expect, stay_open, settings, ..self }
    }

    /// The roles of this plan's cluster.
    pub fn layout(&self, system: &dyn System) -> Result<Layout, Error> {
        system.layout(Some(self.nodes), &self.settings)
    }
}

impl Folder {
    /// Creates a new folder for this plan, and links `latest` to it.
    pub fn create(plan: &Plan, system: &dyn System, started: SystemTime) -> Result<Folder, Error> {
        Folder::create_for(plan, system.name(), plan.workload.entry(), &plan.faults().to_string(), started)
    }
}

/// The ports of a system's nodes in a private network.
pub(crate) fn ports_of(system: &(impl System + ?Sized)) -> Ports {
    let ports = system.ports();
    if system.one_port() { Ports { peer: ports.client, ..ports } } else { ports }
}

/// Refuses what only the systems in this program support.
pub(crate) fn refuses_bugs_and_lossy_disks(system: &dyn System, plan: &Plan) -> Result<(), Error> {
    let name = system.name();
    if let Some(bug) = plan.bugs.first() {
        return Err(Error::Plan(format!("`{bug}` cannot be enabled: {name} has no bugs for `--bug`")));
    }
    if plan.disk == Disk::Lossy {
        let why = format!("{name} has no lossy disk: only raft and event-store can lose unsynced writes");
        return Err(Error::Plan(why));
    }
    Ok(())
}
