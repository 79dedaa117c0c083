//! The ops and faults of a run as data, which can be recorded, edited and played again.
//!
//! Times count from the moment at which all nodes are initialized.

use std::fmt;

use history::{Key, NodeId};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::driver::MILLISECOND;

/// The ops and faults of a run. [`Script::draw`] generates a script from the seed.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Script {
    /// The ops before the final reads, in time order. `None` if the workload generates them.
    pub(crate) ops: Option<Vec<PlannedOp>>,
    /// The faults. They may overlap, and any that are still active at the time limit are healed.
    pub(crate) faults: Vec<PlannedFault>,
}

/// A scheduled invocation. If its client is busy at that time, the op is invoked as soon as the client is
/// idle.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct PlannedOp {
    /// The scheduled invocation time, in nanoseconds since all nodes were initialized.
    pub(crate) time: u64,
    /// The client, counted from 0.
    pub(crate) client: usize,
    /// The key, in the workload `lin-kv`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) key: Option<Key>,
    /// The name of the op.
    pub(crate) f: String,
    /// Its argument.
    #[serde(default, skip_serializing_if = "Value::is_null")]
    pub(crate) value: Value,
}

/// A fault, and how long it lasts.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct PlannedFault {
    /// When it begins.
    pub(crate) from: u64,
    /// When it is healed.
    pub(crate) until: u64,
    /// The fault to inject.
    pub(crate) fault: Fault,
}

impl PlannedFault {
    /// Schedules a fault for the given interval.
    pub(crate) fn new(from: u64, until: u64, fault: Fault) -> PlannedFault {
        PlannedFault { from, until, fault }
    }
}

/// A network or process fault that affects nodes. Clients and Maelstrom's built-in services are never
/// targeted.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, strum::IntoStaticStr)]
#[serde(tag = "kind", rename_all = "kebab-case", deny_unknown_fields)]
#[strum(serialize_all = "kebab-case")]
pub(crate) enum Fault {
    /// Messages between different blocks are dropped.
    Partition {
        /// The groups of nodes.
        blocks: Vec<Vec<NodeId>>,
    },
    /// Messages on some links are dropped.
    Cut {
        /// The directed links, as `(from, to)` pairs.
        links: Vec<(NodeId, NodeId)>,
    },
    /// The node that has lately sent the most messages is cut off. It is recorded as the resulting partition.
    Isolate,
    /// One leader after another is cut off, often in the middle of an election. It is recorded as the
    /// resulting partitions.
    Chase {
        /// The typical time between two partitions, unless a message triggers the next one earlier.
        interval: u64,
    },
    /// Messages between nodes are held back. Each is treated as a reply, and may be released when its
    /// receiver sends the same type of request again after a quiet period. For example, a vote then arrives
    /// during a later election.
    Hold {
        /// The percentage of messages to hold. Role-change messages, such as votes, may be held more often.
        percent: u32,
    },
    /// Messages are lost.
    Loss {
        /// The percentage of messages to drop.
        percent: u32,
    },
    /// Messages are delayed.
    Late {
        /// The percentage of messages to delay.
        percent: u32,
        /// The longest delay.
        max_delay: u64,
    },
    /// Messages arrive a second time.
    Duplicates {
        /// The percentage of messages to duplicate.
        percent: u32,
        /// The longest time between the two copies.
        max_delay: u64,
    },
    /// A node is paused, and resumes when the fault is healed.
    Pause {
        /// The node to pause.
        node: NodeId,
    },
    /// A node is killed. It is restarted and initialized when the fault is healed.
    Kill {
        /// The node to kill.
        node: NodeId,
    },
}

impl Fault {
    /// Returns the name of this kind of fault, such as `partition`.
    pub(crate) fn name(&self) -> &'static str {
        self.into()
    }

    /// True if this fault is a partition or cut that blocks messages from `from` to `to`.
    pub(crate) fn cuts(&self, from: NodeId, to: NodeId) -> bool {
        match self {
            Fault::Partition { blocks } => {
                let block_of = |node| blocks.iter().position(|block| block.contains(&node));
                block_of(from) != block_of(to)
            }
            Fault::Cut { links } => links.contains(&(from, to)),
            _ => false,
        }
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())?;
        match self {
            Fault::Partition { blocks } => {
                for (number, block) in blocks.iter().enumerate() {
                    f.write_str(if number == 0 { "" } else { " |" })?;
                    block.iter().try_for_each(|node| write!(f, " {node}"))?;
                }
                Ok(())
            }
            Fault::Cut { links } => links.iter().try_for_each(|(from, to)| write!(f, " {from}→{to}")),
            Fault::Isolate => f.write_str(" the busiest node"),
            Fault::Chase { .. } => f.write_str(" the leader"),
            Fault::Hold { percent } => {
                write!(f, " {percent}% of the messages, until their receivers ask again")
            }
            Fault::Loss { percent } => write!(f, " {percent}%"),
            Fault::Late { percent, max_delay } | Fault::Duplicates { percent, max_delay } => {
                write!(f, " {percent}%, delayed by up to {} ms", max_delay / MILLISECOND)
            }
            Fault::Pause { node } | Fault::Kill { node } => write!(f, " {node}"),
        }
    }
}
