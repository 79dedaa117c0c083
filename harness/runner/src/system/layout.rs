//! What a run must know about the cluster of a system: its roles, its time limits, and the steps that start it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use nemesis::{NodeId, Nodes, Roles, ids};
use nemesis_net::Launch;
use nix::sys::signal::Signal;
use serde::Serialize;
use workload::PATIENCE;
use workload::application::Ops;

use super::addresses::Ports;
use super::interface::System;
use crate::application::Invariant;
use crate::cluster::own_faults::OwnFault;
use crate::running::Running;

/// How long a cluster may take to start, unless its system or the user says otherwise.
pub(crate) const START_TIMEOUT: Duration = Duration::from_secs(30);
/// How much longer the first op of a client program may take: it has to start and to connect.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(10);

/// Time limits. Each one that is not given has a default.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct Timeouts {
    /// Until the nodes of a role serve clients: at the start, and again after the last fault.
    pub start: Option<Duration>,
    /// For each command that prepares or sets up nodes. By default, the same as `start`.
    pub setup: Option<Duration>,
    /// For each op.
    pub op: Option<Duration>,
    /// For the start of a client program.
    pub client: Option<Duration>,
    /// Until another node has replaced the leader. If it is given, a run waits for a failover.
    pub failover: Option<Duration>,
}

impl Timeouts {
    /// These limits, and for the missing ones those of `defaults`.
    pub(crate) fn or(self, defaults: Timeouts) -> Timeouts {
        Timeouts {
            start: self.start.or(defaults.start),
            setup: self.setup.or(defaults.setup),
            op: self.op.or(defaults.op),
            client: self.client.or(defaults.client),
            failover: self.failover.or(defaults.failover),
        }
    }

    pub(crate) fn for_start(self) -> Duration {
        self.start.unwrap_or(START_TIMEOUT)
    }

    pub(crate) fn for_setup(self) -> Duration {
        self.setup.unwrap_or(self.for_start())
    }

    /// A node that recovers has more to do than one that starts empty, so a short `start` does not apply.
    pub(crate) fn for_recovery(self) -> Duration {
        self.for_start().max(START_TIMEOUT)
    }

    pub(crate) fn for_op(self) -> Duration {
        self.op.unwrap_or(PATIENCE)
    }

    pub(crate) fn for_client(self) -> Duration {
        self.client.unwrap_or(CLIENT_TIMEOUT)
    }
}

/// How a run knows which node leads.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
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
pub struct Layout {
    pub(crate) roles: Roles,
    /// The nodes that clients connect to. They have the first numbers.
    pub(crate) clients: Nodes,
    /// Whether clients connect only to the leader of these nodes.
    pub(crate) follows_leader: bool,
    pub(crate) leader: LeaderSource,
    /// Whether the system file says how to find the leader. Then a run does not begin without one.
    pub(crate) needs_leader: bool,
    /// The ports of each node in a private network.
    pub(crate) ports: BTreeMap<NodeId, Ports>,
    /// The nodes that need another signal than SIGTERM for an orderly shutdown.
    pub(crate) stop_signals: BTreeMap<NodeId, Signal>,
    pub(crate) timeouts: Timeouts,
    /// Values for flags of `harness run` that the user has not given.
    pub(crate) defaults: BTreeMap<String, String>,
    /// What is probably a mistake in the system file.
    pub(crate) warnings: Vec<String>,
    /// The ops that it defines.
    pub(crate) ops: Arc<Ops>,
    /// The roles whose nodes the harness does not start.
    pub(crate) running: Vec<(Nodes, Running)>,
}

impl Layout {
    /// A cluster whose nodes are all alike.
    pub(crate) fn of_one_role(system: &(impl System + ?Sized), count: u16) -> Layout {
        let nodes = ids::cluster(count);
        let ports = ports_of(system);
        Layout {
            roles: Roles::single(nodes.clone()),
            ports: nodes.iter().map(|node| (*node, ports)).collect(),
            stop_signals: BTreeMap::new(),
            clients: nodes,
            follows_leader: false,
            leader: LeaderSource::Observed,
            needs_leader: false,
            timeouts: Timeouts { start: Some(system.start_time()), ..Timeouts::default() },
            defaults: BTreeMap::new(),
            warnings: Vec::new(),
            ops: Arc::default(),
            running: Vec::new(),
        }
    }

    /// How this node is reached, if it already runs.
    pub(crate) fn running_at(&self, node: NodeId) -> Option<&Running> {
        self.running.iter().find(|(nodes, _)| nodes.contains(&node)).map(|(_, running)| running)
    }

    /// Whether some nodes already run, so that the harness does not start them.
    pub fn has_running_nodes(&self) -> bool {
        !self.running.is_empty()
    }

    pub(crate) fn stop_signal(&self, node: NodeId) -> Signal {
        self.stop_signals.get(&node).copied().unwrap_or(Signal::SIGTERM)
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

/// The ports of a system's nodes in a private network.
pub(crate) fn ports_of(system: &(impl System + ?Sized)) -> Ports {
    let ports = system.ports();
    if system.one_port() { Ports { peer: ports.client, ..ports } } else { ports }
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
