//! The interface between the runner and a system under test.
//!
//! A [`System`] is only a description. It says how to launch a node, which protocol clients use, and which
//! faults apply. The runner starts, kills and connects the nodes itself, with the same code for every system.
//! A property that doesn't depend on the plan is a field of the [`SystemSpec`], not a method.
//!
//! All communication with a running node goes through the [`Protocol`].

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;

use nemesis::{NodeId, Nodes};
use nemesis_net::Launch;

use super::client_entry::IdentityCheck;
use super::invariant::Invariant;
use super::system_spec::SystemSpec;
use crate::cluster::addresses::{ClusterMap, Endpoints};
use crate::cluster::custom_faults::CustomFault;
use crate::cluster::foreign_data::ForeignData;
use crate::cluster::interface::protocol::{Client, Probe, Protocol};
use crate::cluster::plan::Plan;
use crate::error::Error;
use crate::settings::layout::Layout;

/// A description of a system under test. The runner uses it to start, stop and connect the nodes.
pub trait System: Send + Sync {
    /// Returns the system's constant properties.
    fn spec(&self) -> &SystemSpec;

    /// Returns the protocol that clients use.
    fn protocol(&self) -> &dyn Protocol;

    /// Returns the roles and nodes of a cluster with these settings. `nodes` is the number of nodes that
    /// clients connect to, or `None` for the default.
    fn layout(&self, nodes: Option<u16>, settings: &BTreeMap<String, String>) -> Result<Layout, Error>;

    /// Returns an error if the system doesn't support this plan or is not installed.
    fn check(&self, _plan: &Plan) -> Result<(), Error> {
        Ok(())
    }

    /// Returns the third-party programs that the nodes of a run execute.
    fn programs(&self, _plan: &Plan) -> Result<Vec<PathBuf>, Error> {
        Ok(Vec::new())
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

    /// Creates a [`Probe`], which queries the state of this node.
    fn probe(&self, node: NodeId, endpoints: &Endpoints) -> Arc<dyn Probe> {
        self.protocol().probe(node, endpoints)
    }

    /// Creates a [`Client`], which sends the workload's ops to this node.
    fn client(&self, node: NodeId, endpoints: &Endpoints, plan: &Plan) -> Box<dyn Client> {
        self.protocol().client(node, endpoints, plan.load.reads)
    }
}

/// Returns the path of the program under test. It differs from the program of `launch` if that is a wrapper
/// script, which gets the server's path in its environment.
pub(crate) fn tested_program(launch: &Launch) -> PathBuf {
    let variable = launch.environment.iter().find(|(name, _)| name == "HARNESS_PROGRAM");
    variable.and_then(|(_, value)| value.clone()).map_or_else(|| launch.program.clone(), PathBuf::from)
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
    pub(crate) custom_faults: BTreeMap<String, CustomFault>,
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
