//! Faults: what is broken, where, and how to heal it.
//!
//! The [table](kind) describes each kind of fault. A generic [`Fault`] can inject and heal itself on a
//! [`Target`], an interface to real processes and proxies, or to a simulated cluster. The runner executes the
//! faults that run commands or intercept requests.
//!
//! Faults can overlap, so healing one must not undo another. For example, healing a kill must not start a
//! node that has no power. Each fault therefore [claims](Fault::claims) the resources that it acts on. The
//! code that parses, generates and executes schedules ensures that concurrent faults never share a claim.
//!
//! Faults with different claims may hit the same node. A node that is partitioned, has a slow disk and then
//! loses power is a good test of recovery.

pub(crate) mod at_request;
pub(crate) mod claim;
pub(crate) mod conditions;
pub(crate) mod effect;
pub mod evidence;
pub(crate) mod grudge;
pub(crate) mod kind;
pub(crate) mod names;
pub(crate) mod node_fault;
pub(crate) mod properties;
pub(crate) mod quorum;
pub(crate) mod target;
mod weaker;

use std::collections::BTreeSet;
use std::fmt;
use std::io;

use serde::{Deserialize, Serialize};

use crate::fault::at_request::RequestFault;
use crate::fault::evidence::Evidence;
use crate::fault::kind::Kind;
use crate::fault::properties::Outage;
use crate::ids::{Link, NodeId, Nodes, list};

pub(crate) use claim::Claim;
pub use conditions::LinkConditions;
pub use grudge::{Grudge, Sever};
pub use node_fault::{NodeFault, Pace, Skew};
pub(crate) use quorum::leave_quorums;
pub use target::{DiskFault, Target};

/// A fault with resolved targets. Injecting it again affects the same nodes and links.
///
/// The JSON form holds the fault's [name](Fault::name) under the key `fault`. Only generic faults can be
/// deserialized, because the JSON of the others is incomplete.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
#[serde(tag = "fault", rename_all = "kebab-case")]
pub enum Fault {
    /// Some nodes can't reach some other nodes.
    Partition {
        /// The links that are cut.
        #[serde(flatten)]
        grudge: Grudge,
        /// Whether blocked traffic is held or rejected.
        sever: Sever,
    },
    /// The processes of these nodes are killed, and restarted by the heal. Everything that they wrote is
    /// kept, synced or not: the page cache survives a process.
    Kill {
        /// The nodes to kill.
        nodes: Nodes,
    },
    /// The processes of these nodes are suspended at an arbitrary point, and resumed by the heal. Their view
    /// of leadership and leases may then be stale, and only their clocks show that time has passed.
    Pause {
        /// The nodes to pause.
        nodes: Nodes,
    },
    /// These nodes lose power. They stop immediately, and some or all of their unsynced data is lost. The
    /// heal restarts them. Exposes nodes that acknowledge a write before they sync it.
    Power {
        /// The nodes that lose power.
        nodes: Nodes,
    },
    /// Messages on these links are delayed, lost, duplicated, or reordered.
    Packets {
        /// The one-way links to degrade.
        links: BTreeSet<Link>,
        /// The conditions to apply to the links.
        #[serde(rename = "weather")]
        conditions: LinkConditions,
    },
    /// The clocks of these nodes are wrong. Reveals nodes that rely on clocks to decide whether a lease has
    /// expired.
    Clock {
        /// The nodes whose clocks are skewed.
        nodes: Nodes,
        /// The clock skew.
        skew: Skew,
    },
    /// The disks of these nodes are slow.
    SlowDisk {
        /// The nodes whose disks are slow.
        nodes: Nodes,
        /// How much longer each sync takes, or whether the disk hangs.
        pace: Pace,
    },
    /// The disks of these nodes are full. A node that can't write must halt. The heal frees space, and
    /// restarts the nodes that exited.
    FullDisk {
        /// The nodes whose disks are full.
        nodes: Nodes,
    },
    /// The next sync of each of these nodes fails, and the data that it should have made durable is lost. A
    /// node must halt, instead of retrying and trusting the second result. The heal restarts the nodes that
    /// exited.
    FailedSync {
        /// The nodes whose next sync fails.
        nodes: Nodes,
    },
    /// These nodes are killed, one bit on the disk of each is flipped, and the heal restarts them. A node
    /// that detects the damage must exit during startup, and stays down for the rest of the run.
    BitFlip {
        /// The nodes whose disks are corrupted.
        nodes: Nodes,
    },
    /// These nodes are killed, and restarted with empty disks. A protocol that persists its votes can't
    /// tolerate this, because a node can then vote twice. `all` therefore omits this fault, and it must be
    /// requested by name.
    Wipe {
        /// The nodes whose disks are erased.
        nodes: Nodes,
    },
    /// These nodes shut down gracefully, and the heal restarts them. Tests the shutdown code, and the
    /// assumptions that a node makes after a clean shutdown.
    Restart {
        /// The nodes to shut down and restart.
        nodes: Nodes,
    },
    /// One member is replaced. The other members are asked to remove it, then its process ends and its disk
    /// is emptied. The heal adds a new member with an empty disk at the same address: first as a learner, if
    /// the system has learners, then as a voter. Reveals nodes that count votes of former members.
    Membership {
        /// The node whose member is replaced.
        node: NodeId,
    },
    /// Any leader among these nodes is asked to transfer its leadership, as an operator would do before
    /// maintenance. There is nothing to heal. Exposes delayed transfer messages that still take effect, and
    /// two nodes that both believe they are the leader.
    Transfer {
        /// The nodes that are asked to give up leadership, if they have it.
        nodes: Nodes,
    },
    /// These nodes run one of the system's maintenance commands, such as a compaction. Other faults may
    /// interrupt the command.
    #[serde(skip_deserializing)]
    Maintenance {
        /// The nodes that run the command.
        nodes: Nodes,
        /// The command's name. The [`Nemesis`](crate::Nemesis) chooses one if the step doesn't.
        #[serde(skip)]
        command: Option<String>,
    },
    /// One request or its response is lost or delayed. A kill at a request is an ordinary [`Fault::Kill`].
    #[serde(untagged, skip_deserializing)]
    Request {
        /// What happens to the request.
        #[serde(rename = "fault")]
        kind: RequestFault,
        /// The node that sends the request.
        nodes: Nodes,
        /// The ID of the [intercepted request](crate::RequestHit), once there is one. A node can have several
        /// of these faults at the same time.
        #[serde(skip)]
        hit: Option<u64>,
    },
    /// A fault that the commands of a system file inject and heal, such as a switchover or a firewall rule.
    #[serde(untagged, skip_deserializing)]
    Custom {
        /// The fault's name in the system file.
        #[serde(rename = "fault")]
        name: String,
        /// The nodes that the commands act on.
        nodes: Nodes,
    },
}

impl Fault {
    /// The kind of this fault.
    pub fn kind(&self) -> Kind {
        match self {
            Fault::Partition { .. } => Kind::Partition,
            Fault::Packets { .. } => Kind::Packets,
            Fault::Membership { .. } => Kind::Membership,
            _ => self.node_fault().expect("every other fault harms nodes").0.kind(),
        }
    }

    /// Returns the fault's name in `--nemesis` and schedules, which is also its op name (`f`) in histories.
    pub fn name(&self) -> &str {
        if let Fault::Custom { name, .. } = self { name } else { self.kind().name() }
    }

    /// Returns the op name (`f`) that histories use for healing this fault, such as `heal-kill`.
    pub fn heal_name(&self) -> String {
        format!("heal-{}", self.name())
    }

    /// Returns the name of the command that a `maintenance` fault runs.
    pub fn command(&self) -> Option<&str> {
        if let Fault::Maintenance { command, .. } = self { command.as_deref() } else { None }
    }

    /// True if the fault always stops the processes of its nodes, and its heal starts new ones.
    pub fn restarts_nodes(&self) -> bool {
        self.kind().properties().outage == Outage::Restarted
    }

    /// Returns the node that the fault stops or isolates without damaging it, if there is exactly one.
    pub fn victim(&self) -> Option<NodeId> {
        let nodes = match self {
            Fault::Partition { grudge: Grudge::Blocks(blocks), .. } => blocks.first()?.clone(),
            _ if self.node_fault()?.0.kind().only_stops_nodes() => self.nodes(),
            _ => return None,
        };
        if nodes.len() == 1 { nodes.first().copied() } else { None }
    }

    /// Returns all nodes that the fault involves.
    pub fn nodes(&self) -> Nodes {
        match self {
            Fault::Partition { grudge, .. } => grudge.nodes(),
            Fault::Packets { links, .. } => links.iter().flat_map(|link| [link.from, link.to]).collect(),
            Fault::Membership { node } => [*node].into(),
            _ => self.node_fault().map_or_default(|(_, nodes)| nodes.clone()),
        }
    }

    /// Injects the fault into `target`, and returns evidence of its effect, such as the killed processes.
    /// Fails if the fault is not generic.
    pub fn inject(&self, target: &mut dyn Target) -> io::Result<Evidence> {
        let mut found = Evidence::default();
        match self {
            Fault::Partition { grudge, sever } => target.partition(&grudge.links(), *sever)?,
            Fault::Packets { links, conditions } => target.degrade(links, *conditions)?,
            Fault::Kill { nodes } => found.deaths = target.kill(nodes)?,
            Fault::Pause { nodes } => found.states = target.pause(nodes)?,
            Fault::Power { nodes } => (found.deaths, found.lost) = target.cut_power(nodes)?,
            Fault::Clock { nodes, skew } => found.clocks = target.skew(nodes, *skew)?,
            Fault::SlowDisk { nodes, pace } => target.fail_disk(nodes, DiskFault::Slow(*pace))?,
            Fault::FullDisk { nodes } => target.fail_disk(nodes, DiskFault::Full)?,
            Fault::FailedSync { nodes } => target.fail_disk(nodes, DiskFault::FailedSync)?,
            Fault::BitFlip { nodes } => {
                found.deaths = target.kill(nodes)?;
                found.flipped_bits = target.flip_bit(nodes)?;
            }
            Fault::Wipe { nodes } => {
                found.deaths = target.kill(nodes)?;
                found.lost = target.wipe(nodes)?;
            }
            Fault::Restart { nodes } => found.deaths = target.stop(nodes)?,
            Fault::Transfer { nodes } => target.transfer(nodes)?,
            Fault::Membership { node } => {
                let (removal, deaths) = target.remove(*node)?;
                found.removals = [(*node, removal)].into();
                found.deaths = deaths;
            }
            Fault::Maintenance { .. } | Fault::Request { .. } | Fault::Custom { .. } => {
                return target::unsupported(self.name());
            }
        }
        Ok(found)
    }

    /// Heals the fault, and returns evidence of its effect, such as the traffic that a partition blocked.
    pub fn heal(&self, target: &mut dyn Target) -> io::Result<Evidence> {
        let mut found = Evidence::default();
        match self {
            Fault::Partition { grudge, .. } => found.links = target.heal_partition(&grudge.links())?,
            Fault::Packets { links, .. } => {
                found.packets = target.restore_links(links)?;
                found.connections = target.disturbed(links)?;
            }
            Fault::Pause { nodes } => {
                found.found = target.states(nodes)?; // Record whether the nodes stayed paused.
                found.states = target.resume(nodes)?;
            }
            Fault::Clock { nodes, .. } => found.clocks = target.reset_clock(nodes)?,
            Fault::SlowDisk { nodes, pace } => {
                found.disks = target.restore_disk(nodes, DiskFault::Slow(*pace))?;
            }
            Fault::FullDisk { nodes } => found.disks = target.restore_disk(nodes, DiskFault::Full)?,
            Fault::FailedSync { nodes } => found.disks = target.restore_disk(nodes, DiskFault::FailedSync)?,
            Fault::Membership { node } => {
                let (joining, births) = target.join(*node)?;
                found.joinings = joining.map(|joining| (*node, joining)).into_iter().collect();
                found.births = births;
            }
            Fault::Transfer { nodes } => found.successors = target.successors(nodes)?,
            // The other faults only need the restart below.
            _ => {}
        }
        if self.kind().ends_nodes() {
            let nodes = self.nodes();
            found.births = target.restart(&nodes)?;
            found.startup_errors = target.startup_errors(&nodes)?;
        }
        if let Fault::BitFlip { nodes } = self {
            found.flipped_bits = target.flipped_bits_read(nodes)?;
        }
        Ok(found)
    }
}

impl fmt::Display for Fault {
    /// Formats the fault, as in `partition n1 | n2 n3 (hold)`, `kill n2` or `clock n1 (jump +2.5s)`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = self.name();
        match self {
            Fault::Partition { grudge, sever } => write!(f, "{name} {grudge} ({sever})"),
            Fault::Packets { links, conditions } => write!(f, "{name} {} ({conditions})", list(links)),
            Fault::Membership { node } => write!(f, "{name} {node}"),
            _ => self
                .node_fault()
                .map_or(Ok(()), |(node_fault, nodes)| write!(f, "{name} {}{node_fault}", list(nodes))),
        }
    }
}
