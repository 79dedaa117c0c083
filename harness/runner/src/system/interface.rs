//! The interface for a system: how its nodes are started, and what it supports.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use itertools::Itertools as _;
use nemesis::{Kind, NodeId};
use nemesis_net::Launch;

use crate::cluster::disks::DISK_FAULTS;
use crate::error::Error;
use crate::plan::{Disk, Plan};
use crate::protocol::{Probe, Protocol};
use crate::system::addresses::{ClusterMap, Endpoints, Links, Ports, url};
use crate::system::layout::{Commands, Layout, START_TIMEOUT, Stage};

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
        DISK_FAULTS.into_iter().filter(|kind| own.contains(&Kind::Kill) && !own.contains(kind)).collect()
    }

    /// All faults that it supports.
    fn allowed_faults(&self) -> Vec<Kind> {
        self.faults().iter().copied().chain(self.faults_by_name()).unique().collect()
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
        START_TIMEOUT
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

    /// Refuses a plan that this system does not support, or a system that is not installed.
    fn check(&self, _plan: &Plan) -> Result<(), Error> {
        Ok(())
    }

    /// The roles of a cluster with these settings, in which clients use this many nodes, or else the usual number.
    fn layout(&self, nodes: Option<u16>, _settings: &BTreeMap<String, String>) -> Result<Layout, Error> {
        Ok(Layout::of_one_role(self, nodes.unwrap_or(self.usual_nodes())))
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
