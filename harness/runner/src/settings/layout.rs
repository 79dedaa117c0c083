//! What a run must know about the cluster of a system: its roles, ports and time limits.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use checker::Names;
use connection::Remote;
use nemesis::{NodeId, Nodes, Roles, ids};
use nix::sys::signal::Signal;
use serde::{Deserialize, Serialize};
use system_file::{Files, OutputPatterns, Timeouts};
use workload::application::Ops;

use crate::containers::Deployment;
use crate::settings::secrets::Secrets;

/// How a run knows which node leads.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(tag = "source", content = "node", rename_all = "kebab-case")]
#[non_exhaustive]
pub enum LeaderSource {
    /// The nodes are asked.
    Observed,
    /// The leader is not known. Faults that are aimed at it hit this node.
    Assumed(NodeId),
}

/// The nodes of a cluster, and how a run uses them.
#[derive(Clone, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent properties of a system")]
pub struct Layout {
    pub(crate) roles: Roles,
    /// The nodes that clients connect to. They have the first numbers.
    pub(crate) clients: Nodes,
    /// Whether clients connect only to the leader of these nodes.
    pub(crate) follows_leader: bool,
    pub(crate) leader: LeaderSource,
    /// Whether the system file says how to find the leader. Then a run does not begin without one.
    pub(crate) needs_leader: bool,
    /// Whether several leaders in a calm phase point to a mistake in the system file.
    pub(crate) expects_one_leader: bool,
    /// The ports of each node in a private network.
    pub(crate) ports: BTreeMap<NodeId, Ports>,
    /// The nodes that need another signal than SIGTERM for an orderly shutdown.
    pub(crate) stop_signals: BTreeMap<NodeId, Signal>,
    /// The lines of output that are findings or notes, for the nodes whose role names any.
    pub(crate) output_patterns: BTreeMap<NodeId, OutputPatterns>,
    pub(crate) timeouts: Timeouts,
    /// Values for flags of `harness run` that the user has not given.
    pub(crate) defaults: BTreeMap<String, String>,
    /// What is probably a mistake in the system file.
    pub(crate) warnings: Vec<String>,
    /// The ops that it defines.
    pub(crate) ops: Arc<Ops>,
    /// What must not be recorded of them.
    pub(crate) secrets: Arc<Secrets>,
    /// False if the system file has ops that write, but no invariant that knows which writes were acknowledged.
    pub(crate) can_check_durability: bool,
    pub(crate) has_deadlines: bool,
    /// The requirement of each invariant in the system file, by name.
    pub(crate) requirements: BTreeMap<String, String>,
    /// The files beside the start command of each node.
    pub(crate) start_files: BTreeMap<NodeId, Files>,
    /// The nodes that accept no connections.
    pub(crate) without_port: Nodes,
    /// The nodes that are started again when they end by themselves.
    pub(crate) supervised: Nodes,
    /// The roles whose nodes the harness does not start. Only the place of the nodes reads this.
    pub(crate) running: Vec<(Nodes, Remote)>,
    /// The containers, if the nodes are the services of a Compose file.
    pub(crate) containers: Option<Arc<Deployment>>,
}

impl Layout {
    /// True if clients may retry the application's operation with this name.
    pub fn is_idempotent(&self, op: &str) -> bool {
        self.ops.get(op).is_some_and(|spec| spec.idempotency.is_some())
    }

    /// True if an invariant has `eventually`, and so limits the time that background work may take.
    pub fn has_deadlines(&self) -> bool {
        self.has_deadlines
    }

    /// A cluster whose nodes are all alike.
    pub(crate) fn of_one_role(count: u16, ports: Ports, start_timeout: Duration) -> Layout {
        let nodes = ids::cluster(count);
        let mut timeouts = Timeouts::default();
        timeouts.start = Some(start_timeout);
        Layout {
            roles: Roles::single(nodes.clone()),
            ports: nodes.iter().map(|node| (*node, ports)).collect(),
            stop_signals: BTreeMap::new(),
            output_patterns: BTreeMap::new(),
            clients: nodes,
            follows_leader: false,
            leader: LeaderSource::Observed,
            needs_leader: false,
            expects_one_leader: false,
            timeouts,
            defaults: BTreeMap::new(),
            warnings: Vec::new(),
            ops: Arc::default(),
            secrets: Arc::default(),
            can_check_durability: true,
            has_deadlines: false,
            requirements: BTreeMap::new(),
            start_files: BTreeMap::new(),
            without_port: Nodes::new(),
            supervised: Nodes::new(),
            running: Vec::new(),
            containers: None,
        }
    }

    /// Whether some nodes already run, so that the harness does not start them.
    pub fn has_running_nodes(&self) -> bool {
        !self.running.is_empty()
    }

    /// True if the nodes are containers. Their processes then belong to the engine, and not to the harness.
    pub fn has_containers(&self) -> bool {
        self.containers.is_some()
    }

    /// Returns the files and directories of the Compose project, each with true if it holds secrets or data.
    pub fn compose_paths(&self) -> Vec<(PathBuf, bool)> {
        self.containers.as_ref().map(|deployment| deployment.project.paths()).unwrap_or_default()
    }

    /// Returns the name of each invariant of the system file, and what it requires, including its query or command.
    pub fn requirements(&self) -> impl Iterator<Item = (&str, &str)> {
        self.requirements.iter().map(|(name, requirement)| (name.as_str(), requirement.as_str()))
    }

    /// Returns the directory into which a run has unpacked the scripts of this node, if it is a catalog system.
    pub fn unpacked_scripts(&self, node: NodeId, run: &Path) -> Option<PathBuf> {
        let files = self.start_files.get(&node)?;
        matches!(files, Files::BuiltIn { .. }).then(|| files.folder(run))
    }

    /// Returns the names of the nodes, such as `db (n2)`. They have a role only if the cluster has several.
    pub(crate) fn node_names(&self) -> Names {
        self.names(0)
    }

    /// Returns the names of the nodes, and of this many clients.
    pub(crate) fn names(&self, clients: u64) -> Names {
        let roles = self.roles.as_slice();
        let roles = if roles.len() > 1 { roles } else { &[] };
        let of_nodes = roles
            .iter()
            .flat_map(|role| role.nodes().iter().map(|node| (node.to_string(), role.name().to_owned())));
        Names::new(clients, of_nodes)
    }

    pub(crate) fn stop_signal(&self, node: NodeId) -> Signal {
        self.stop_signals.get(&node).copied().unwrap_or(Signal::SIGTERM)
    }

    /// Returns a sentence for each op of the system file that was never invoked.
    pub fn missing_ops(&self, was_invoked: &dyn Fn(&str) -> bool) -> Vec<String> {
        let mut sentences = Vec::new();
        for (f, op) in self.ops.iter().filter(|(f, _)| !was_invoked(f)) {
            let sources = op.sources().map(|(source, path)| format!("`{source}` with `{}`", path.join(".")));
            let sources = itertools::join(sources, " and ");
            let needs = if sources.is_empty() { "" } else { "; it needs a result of " };
            sentences.push(format!("the op `{f}` was never invoked{needs}{sources}"));
        }
        sentences
    }

    /// The kinds of nodes.
    pub fn roles(&self) -> &Roles {
        &self.roles
    }

    /// The nodes that clients connect to.
    pub fn client_nodes(&self) -> &Nodes {
        &self.clients
    }

    /// Values for flags of `harness run`, by their names without dashes.
    pub fn defaults(&self) -> &BTreeMap<String, String> {
        &self.defaults
    }

    /// How a run knows which node leads.
    pub fn leader(&self) -> LeaderSource {
        self.leader
    }

    /// How long a failover may take, if the system says so.
    pub fn failover_timeout(&self) -> Option<Duration> {
        self.timeouts.failover
    }

    /// Whether there is a node that could take over, and a run would notice it.
    pub fn can_show_failover(&self) -> bool {
        self.leader == LeaderSource::Observed && self.roles.default_role().nodes().len() > 1
    }
}

/// The ports of a node in a private network, where all nodes have the same.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Ports {
    /// For clients.
    pub client: u16,
    /// For the other nodes.
    pub peer: u16,
    /// For metrics and health, or for a second program.
    pub metrics: u16,
}

impl Ports {
    /// This port for clients, and the next two.
    pub(crate) const fn starting_at(client: u16) -> Ports {
        Ports { client, peer: client + 1, metrics: client + 2 }
    }
}
