//! The interface between the runner and a system under test.
//!
//! A [`System`] is only a description. It says how to launch a node, which protocol clients use, and which
//! faults apply. The runner starts, kills and connects the nodes itself, with the same code for every system.
//! Most methods have a default, so an implementation overrides only what is unusual about its system.
//!
//! All communication with a running node goes through the [`Protocol`].

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use itertools::Itertools as _;
use nemesis::{Capability, Kind, NodeId, Nodes};
use nemesis_net::Launch;
use system_file::{Timeouts, Variation};
use workload::Isolation;

use super::client_entry::IdentityCheck;
use super::invariant::Invariant;
use crate::cluster::addresses::{ClusterMap, Endpoints, Links, url};
use crate::cluster::foreign_data::ForeignData;
use crate::cluster::interface::protocol::{Probe, Protocol};
use crate::cluster::own_faults::OwnFault;
use crate::error::Error;
use crate::folder::Folder;
use crate::settings::layout::{Layout, Ports};
use crate::settings::plan::{Disk, Plan};

/// The default number of clients for a database with transactions. With fewer clients, transactions rarely
/// overlap.
const TRANSACTION_CLIENTS: usize = 12;

/// A description of a system under test. The runner uses it to start, stop and connect the nodes.
pub trait System: Send + Sync {
    /// Returns the system's name on the command line.
    fn name(&self) -> &str;

    /// Returns a one-line description.
    fn description(&self) -> &str;

    /// Returns the protocol that clients use.
    fn protocol(&self) -> &dyn Protocol;

    /// Returns the protocol that the workload's clients use with this plan's settings.
    fn client_protocol(&self, _plan: &Plan) -> &dyn Protocol {
        self.protocol()
    }

    /// Returns the faults that `--nemesis all` selects.
    fn faults(&self) -> &[Kind];

    /// Returns the supported faults that `--nemesis all` leaves out, so that the user has to request them by
    /// name. By default these are the disk faults, which the harness can inject into any system that supports
    /// `kill`.
    fn faults_by_name(&self) -> Vec<Kind> {
        let own = self.faults();
        Kind::needing(Capability::Disks)
            .filter(|kind| own.contains(&Kind::Kill) && !own.contains(kind))
            .collect()
    }

    /// Returns every fault that the system supports.
    fn allowed_faults(&self) -> Vec<Kind> {
        self.faults().iter().copied().chain(self.faults_by_name()).unique().collect()
    }

    /// True if the value of this setting is a secret that must not be recorded.
    fn is_secret_setting(&self, _name: &str) -> bool {
        false
    }

    /// Explains why this fault is not supported, if there is a specific reason.
    fn obstacle(&self, _fault: Kind) -> Option<String> {
        None
    }

    /// True if the system is one of the servers that are built into this binary.
    fn is_bundled(&self) -> bool {
        false
    }

    /// True if the nodes have built-in fault injection, which the harness controls through the files in
    /// [`Endpoints::faults`].
    fn reads_fault_dir(&self) -> bool {
        self.is_bundled()
    }

    /// Creates a [`Probe`], which queries the state of this node.
    fn probe(&self, node: NodeId, endpoints: &Endpoints) -> Arc<dyn Probe> {
        self.protocol().probe(node, endpoints)
    }

    /// True if the system comes from a user's system file. A failure to start is then reported as a usage
    /// error.
    fn is_user_defined(&self) -> bool {
        false
    }

    /// Returns the Cargo feature that this system needs, if the current build lacks it.
    fn missing_feature(&self) -> Option<&'static str> {
        self.protocol().missing_feature()
    }

    /// True if some nodes belong to an external cluster. Such nodes aren't reachable from a private network.
    fn has_running_nodes(&self) -> bool {
        false
    }

    /// True if each node needs its own IP address, which requires a private network.
    fn needs_private_network(&self) -> bool {
        false
    }

    /// True if the system works both behind proxies and in a private network. A run can then choose the
    /// network that suits its faults.
    fn accepts_any_network(&self) -> bool {
        !self.is_user_defined()
    }

    /// True if the nodes should run in a private network where possible, so that other local users can't
    /// connect to them.
    fn hides_from_local_users(&self) -> bool {
        false
    }

    /// Returns the ports that the nodes use in a private network.
    fn ports(&self) -> Ports {
        self.protocol().ports()
    }

    /// True if a node uses the same port for clients and for peers.
    fn one_port(&self) -> bool {
        false
    }

    /// True if nodes also connect to each other's [`Endpoints::metrics`] port. All nodes must then use the
    /// same address to reach that port.
    fn has_second_port(&self, _plan: &Plan) -> bool {
        false
    }

    /// True if a node loses its data when its process exits. To avoid destroying the last copy of the data,
    /// the nemesis then stops only one node at a time, and waits until all nodes are serving before it stops
    /// the next.
    fn loses_data(&self) -> bool {
        false
    }

    /// True if a killed node leaks shared memory. The runner then gives each node its own shared memory,
    /// which is freed when the node exits. This only works on machines that allow user namespaces.
    fn leaves_shared_memory(&self) -> bool {
        false
    }

    /// Returns the time that the system needs to replace a cluster member. After starting a replacement, the
    /// fault schedule waits at least this long before the next fault.
    fn replacement(&self) -> Duration {
        Duration::ZERO
    }

    /// Returns the timeout for starting a cluster.
    fn start_time(&self) -> Duration {
        Timeouts::default().for_start()
    }

    /// Returns the default for `--nodes`.
    fn usual_nodes(&self) -> u16 {
        3
    }

    /// Returns the default for `--concurrency`. `None` means twice the number of nodes.
    fn usual_clients(&self) -> Option<usize> {
        self.protocol().isolates().then_some(TRANSACTION_CLIENTS)
    }

    /// Returns the addressing scheme that nodes use to reach each other.
    fn links(&self) -> Links {
        Links::PerPair
    }

    /// True if a node reports the version of its own software. False for the built-in servers, some of which
    /// report the version of the API that they implement.
    fn reports_own_version(&self) -> bool {
        !self.is_bundled()
    }

    /// Returns settings that make the system easier to test. They override the system's own defaults. Any
    /// settings in the plan take precedence over these.
    fn settings(&self) -> BTreeMap<String, String> {
        BTreeMap::new()
    }

    /// Returns the settings that `harness search` varies between runs to exercise rarely used code paths.
    fn variations(&self) -> Vec<Variation> {
        Vec::new()
    }

    /// Returns an error if the system doesn't support this plan or is not installed.
    fn check(&self, _plan: &Plan) -> Result<(), Error> {
        Ok(())
    }

    /// Does any setup that needs the host's network, such as building images. It is called before the process
    /// enters a private network, and may be called more than once. Returns the ID of each service's image.
    fn prepare(&self, _plan: &Plan) -> Result<BTreeMap<String, String>, Error> {
        Ok(BTreeMap::new())
    }

    /// Returns the third-party programs that the nodes of a run execute.
    fn programs(&self, _plan: &Plan) -> Result<Vec<PathBuf>, Error> {
        Ok(Vec::new())
    }

    /// Returns the roles and nodes of a cluster with these settings. `nodes` is the number of nodes that
    /// clients connect to, or `None` for the default.
    fn layout(&self, nodes: Option<u16>, _settings: &BTreeMap<String, String>) -> Result<Layout, Error> {
        let count = nodes.unwrap_or(self.usual_nodes());
        Ok(Layout::of_one_role(count, ports_of(self), self.start_time()))
    }

    /// Writes the files that the nodes need, and returns the steps that start the cluster. Called once per
    /// cluster, before any probe or client is created.
    fn commands(&self, map: &ClusterMap, _plan: &Plan) -> Result<Commands, Error> {
        let stage = Stage { nodes: map.nodes.keys().copied().collect(), ..Stage::default() };
        Ok(Commands { stages: vec![stage], ..Commands::default() })
    }

    /// Returns the command that starts this node. The runner redirects the command's output to log files.
    /// Called after [`commands`](System::commands).
    fn launch(&self, node: NodeId, map: &ClusterMap, plan: &Plan) -> Launch;

    /// Returns the path of the program under test. Override this if `launch` runs a wrapper script instead of
    /// the server itself.
    fn program(&self, launch: &Launch) -> PathBuf {
        launch.program.clone()
    }

    /// Returns the URL at which the other members reach this node.
    fn peer_url(&self, node: NodeId, map: &ClusterMap) -> String {
        url(map.nodes[&node].peer)
    }

    /// Returns the command that starts the replacement for a removed member. This method takes the removed
    /// member's command, `launch`, and adapts it so that the new node joins the running cluster instead of
    /// creating a new cluster.
    fn joining(&self, mut launch: Launch) -> Launch {
        launch.arguments.extend(["--initial-cluster-state", "existing"].map(OsString::from));
        launch
    }
}

/// The commands that set up and inspect a cluster. For the commands that start nodes, see [`System::launch`].
#[derive(Debug, Default)]
pub struct Commands {
    /// The startup stages. Each stage begins when the nodes of the previous stage are serving.
    pub(crate) stages: Vec<Stage>,
    /// A command that exits with 0 if the nodes hold the same data.
    pub(crate) agree: Option<Launch>,
    /// A command that prints the version of the system.
    pub(crate) version: Option<Launch>,
    /// The invariants of the application under test.
    pub(crate) invariants: Vec<Invariant>,
    /// The custom faults that the system file defines, by name.
    pub(crate) own_faults: BTreeMap<String, OwnFault>,
    /// The maintenance commands, by node and name.
    pub(crate) maintenance: BTreeMap<(NodeId, String), Launch>,
    /// The tables or keys that clients will create in an external cluster.
    pub(crate) foreign_data: Option<ForeignData>,
    pub(crate) identity_check: Option<IdentityCheck>,
}

/// A group of nodes that start together.
#[derive(Debug, Default)]
pub(crate) struct Stage {
    pub(crate) nodes: Nodes,
    /// The command to run on each node before its first start.
    pub(crate) prepare: BTreeMap<NodeId, Launch>,
    /// The `setup` command, which runs once on the host of the stage's first node.
    pub(crate) setup: Option<Launch>,
    /// The readiness that the nodes must reach before `setup` runs. An open port may not be enough, because a
    /// database accepts connections while it is still starting.
    pub(crate) before_setup: Readiness,
}

/// A level of readiness that a starting node can reach.
#[derive(Default)]
pub(crate) enum Readiness {
    /// The node accepts TCP connections.
    #[default]
    Listening,
    /// The node passes this protocol's probe, which may use a different login from the workload.
    ServingClient(Box<dyn Protocol>),
    /// The node serves the workload's clients.
    Serving,
}

impl fmt::Debug for Readiness {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Readiness::Listening => "Listening",
            Readiness::ServingClient(_) => "ServingClient",
            Readiness::Serving => "Serving",
        })
    }
}

impl Plan {
    /// Completes the plan with the values that depend on the system: its default settings and the isolation
    /// level to check.
    #[must_use]
    pub fn settled(mut self, system: &dyn System) -> Plan {
        let mut settings = system.settings();
        settings.append(&mut self.settings);
        let isolates = system.protocol().isolates();
        let usual = if isolates { self.isolation } else { Isolation::StrictSerializable };
        let expect = self.workload.entry().has_levels().then(|| self.expect.unwrap_or(usual));
        let stay_open = if isolates { self.stay_open } else { 0 };
        Plan { expect, stay_open, settings, ..self }
    }

    /// Returns the roles and nodes of the cluster for this plan.
    pub(crate) fn layout(&self, system: &dyn System) -> Result<Layout, Error> {
        system.layout(Some(self.nodes), &self.settings)
    }
}

impl Folder {
    /// Creates a new run directory for this plan, and points the `latest` symlink at it.
    pub fn create(plan: &Plan, system: &dyn System, started: SystemTime) -> Result<Folder, Error> {
        Folder::create_for(plan, system.name(), &Kind::join(&plan.faults()), started)
    }
}

/// Returns the ports that a system's nodes use in a private network.
pub(crate) fn ports_of(system: &(impl System + ?Sized)) -> Ports {
    let ports = system.ports();
    if system.one_port() { Ports { peer: ports.client, ..ports } } else { ports }
}

/// Rejects a plan that uses `--bug` or a lossy disk, because only the built-in servers support those.
pub(crate) fn reject_bugs_and_lossy_disks(system: &dyn System, plan: &Plan) -> Result<(), Error> {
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
