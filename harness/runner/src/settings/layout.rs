//! The layout of a system's cluster: its roles, ports and timeouts.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use checker::Names;
use nemesis::{NodeId, Nodes, Roles, ids};
use nix::sys::signal::Signal;
use serde::{Deserialize, Serialize};
use system_file::{Files, OutputPatterns, Timeouts};
use workload::application::Ops;

use crate::capture::Capture;
use crate::connection::Remote;
use crate::containers::Deployment;
use crate::settings::secrets::Secrets;

/// The method by which a run identifies the leader.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(tag = "source", content = "node", rename_all = "kebab-case")]
pub enum LeaderSource {
    /// The harness queries the nodes.
    Observed,
    /// The leader is not known. Faults that are aimed at it hit this node.
    Assumed(NodeId),
}

/// The nodes of a cluster, and how a run uses them.
#[derive(Clone, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent properties of a system")]
pub struct Layout {
    pub(crate) roles: Roles,
    /// The nodes that clients connect to. They have the lowest node IDs.
    pub(crate) clients: Nodes,
    /// The nodes that the system file allows to serve no clients.
    pub(crate) standbys: Nodes,
    /// True if clients connect only to the current leader among the `clients` nodes.
    pub(crate) follows_leader: bool,
    pub(crate) leader: LeaderSource,
    /// True if the system file has a `leader` check, or clients follow the leader. The run then doesn't begin
    /// without a leader.
    pub(crate) needs_leader: bool,
    /// True if seeing several leaders while no fault is active suggests a mistake in the system file.
    pub(crate) expects_one_leader: bool,
    /// True if a node loses its data when its process exits. To avoid destroying the last copy of the data,
    /// the nemesis then stops only one node at a time, and waits until all nodes are serving before it stops
    /// the next.
    pub loses_data: bool,
    /// The ports of each node in a private network.
    pub(crate) ports: BTreeMap<NodeId, Ports>,
    /// The signal for a graceful shutdown of each node that doesn't use the default, SIGTERM.
    pub(crate) stop_signals: BTreeMap<NodeId, Signal>,
    /// The log patterns that produce findings or notes, for each node whose role defines any.
    pub(crate) output_patterns: BTreeMap<NodeId, OutputPatterns>,
    pub(crate) timeouts: Timeouts,
    /// Values for flags of `harness run` that the user has not given.
    pub(crate) defaults: BTreeMap<String, String>,
    /// Warnings about likely mistakes in the system file.
    pub(crate) warnings: Vec<String>,
    /// The custom ops that the system file defines.
    pub(crate) ops: Arc<Ops>,
    /// The names of the `ops` that run a command.
    pub(crate) command_ops: BTreeSet<String>,
    /// The secret values that must not be recorded.
    pub(crate) secrets: Arc<Secrets>,
    /// The output of the nodes and commands.
    pub(crate) output: Capture,
    /// False if the system file defines write ops, but has no invariant that can detect the loss of an
    /// acknowledged write.
    pub(crate) can_check_durability: bool,
    pub(crate) has_deadlines: bool,
    /// A description of each invariant in the system file, keyed by the invariant's name.
    pub(crate) requirements: BTreeMap<String, String>,
    /// For each node, the location of the scripts that come with its system file.
    pub(crate) start_files: BTreeMap<NodeId, Files>,
    /// The program that the user has chosen for a role, by the role's name.
    pub(crate) role_programs: BTreeMap<String, PathBuf>,
    /// The nodes that accept no connections.
    pub(crate) without_port: Nodes,
    /// The nodes that are restarted when they exit unexpectedly.
    pub(crate) supervised: Nodes,
    /// The nodes and connection settings of each external role. The harness doesn't start these nodes.
    pub(crate) running: Vec<(Nodes, Remote)>,
    /// The containers, if the nodes are the services of a Compose file.
    pub(crate) containers: Option<Arc<Deployment>>,
}

impl Layout {
    /// True if clients may retry the application's operation with this name.
    pub fn is_idempotent(&self, op: &str) -> bool {
        self.ops.get(op).is_some_and(|spec| spec.idempotency.is_some())
    }

    /// Returns the ops that run a command throughout the run, as opposed to only at its end.
    pub(crate) fn repeated_commands(&self) -> impl Iterator<Item = &String> {
        self.command_ops.iter().filter(|name| self.ops[*name].weight > 0)
    }

    /// True if clients keep running commands, such as a test suite, which can be slow.
    pub fn repeats_commands(&self) -> bool {
        self.repeated_commands().next().is_some()
    }

    /// True if an invariant has `eventually`, and so limits the time that background work may take.
    pub fn has_deadlines(&self) -> bool {
        self.has_deadlines
    }

    /// Creates the layout of a cluster with `count` nodes that all have the same role.
    pub(crate) fn of_one_role(count: u16, ports: Ports, start_timeout: Duration) -> Layout {
        let nodes = ids::cluster(count);
        let timeouts = Timeouts { start: Some(start_timeout), ..Timeouts::default() };
        let secrets = Arc::<Secrets>::default();
        Layout {
            roles: Roles::single(nodes.clone()),
            ports: nodes.iter().map(|node| (*node, ports)).collect(),
            stop_signals: BTreeMap::new(),
            output_patterns: BTreeMap::new(),
            clients: nodes,
            standbys: Nodes::new(),
            follows_leader: false,
            leader: LeaderSource::Observed,
            needs_leader: false,
            expects_one_leader: false,
            loses_data: false,
            timeouts,
            defaults: BTreeMap::new(),
            warnings: Vec::new(),
            ops: Arc::default(),
            command_ops: BTreeSet::new(),
            output: Capture::new(secrets.clone(), Duration::ZERO),
            secrets,
            can_check_durability: true,
            has_deadlines: false,
            requirements: BTreeMap::new(),
            start_files: BTreeMap::new(),
            role_programs: BTreeMap::new(),
            without_port: Nodes::new(),
            supervised: Nodes::new(),
            running: Vec::new(),
            containers: None,
        }
    }

    /// Applies the timeouts that the user has set, such as `--start-timeout`. They take precedence over the
    /// system's timeouts.
    #[must_use]
    pub fn with_timeouts(self, chosen: Timeouts) -> Layout {
        Layout { timeouts: chosen.or(self.timeouts), ..self }
    }

    /// Redacts the output of a node for display. A container's output is redacted strictly, because the
    /// secrets of a Compose project can be short.
    pub(crate) fn concealed_log(&self, text: &str) -> String {
        if self.containers.is_some() {
            self.secrets.concealed_output(text)
        } else {
            self.secrets.concealed_log(text)
        }
    }

    /// True if some nodes are external, which means that the harness doesn't start them.
    pub fn has_running_nodes(&self) -> bool {
        !self.running.is_empty()
    }

    /// True if the nodes are containers. The container engine then owns their processes, instead of the
    /// harness.
    pub fn has_containers(&self) -> bool {
        self.containers.is_some()
    }

    /// Returns the files and directories of the Compose project. The bool is true if the path holds secrets
    /// or data.
    pub fn compose_paths(&self) -> Vec<(PathBuf, bool)> {
        self.containers.as_ref().map_or_default(|deployment| deployment.project.paths())
    }

    /// Returns the variables that the Compose project uses.
    pub fn compose_variables(&self) -> crate::containers::ComposeVariables {
        self.containers.as_ref().map_or_default(|deployment| deployment.project.variables.clone())
    }

    /// Returns a description of the system file's invariant with this name, including its query or command.
    pub fn requirement(&self, invariant: &str) -> Option<&str> {
        self.requirements.get(invariant).map(String::as_str)
    }

    /// Returns the directory inside `run` into which the node's embedded scripts were unpacked. Returns
    /// `None` unless the node runs a system from the built-in catalog.
    pub fn unpacked_scripts(&self, node: NodeId, run: &Path) -> Option<PathBuf> {
        let files = self.start_files.get(&node)?;
        matches!(files, Files::BuiltIn { .. }).then(|| files.directory(run))
    }

    /// Returns the display names of the nodes, such as `db (n2)`. The role is omitted if the cluster has only
    /// one role.
    pub(crate) fn node_names(&self) -> Names {
        self.names(0)
    }

    /// Returns the display names of the nodes and clients. `clients` is the number of clients.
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

    /// Returns the roles of the cluster.
    pub fn roles(&self) -> &Roles {
        &self.roles
    }

    /// The nodes that clients connect to.
    pub fn client_nodes(&self) -> &Nodes {
        &self.clients
    }

    /// Returns the number of nodes that clients connect to, as `--nodes` sets it.
    pub fn client_node_count(&self) -> u16 {
        u16::try_from(self.clients.len()).expect("a cluster has few nodes")
    }

    /// Returns the system's defaults for flags of `harness run`, keyed by name without the leading dashes.
    pub fn defaults(&self) -> &BTreeMap<String, String> {
        &self.defaults
    }

    /// Returns the failover timeout, if one is set.
    pub fn failover_timeout(&self) -> Option<Duration> {
        self.timeouts.failover
    }

    /// True if another node could take over as leader, and the run could observe that.
    pub fn can_show_failover(&self) -> bool {
        self.leader == LeaderSource::Observed && self.roles.default_role().nodes().len() > 1
    }
}

/// The ports of a node in a private network. Each node has its own address there, so nodes can use the same
/// ports.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Ports {
    /// The port for clients.
    pub(crate) client: u16,
    /// The port for other nodes.
    pub(crate) peer: u16,
    /// The port for metrics and health checks, or for a second program.
    pub(crate) metrics: u16,
}

impl Ports {
    /// Assigns three consecutive ports, starting with the client port.
    pub(crate) const fn starting_at(client: u16) -> Ports {
        Ports { client, peer: client + 1, metrics: client + 2 }
    }
}
