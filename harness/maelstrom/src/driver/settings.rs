//! The settings of a run, with Maelstrom's defaults.

use history::NodeId;
use serde::{Deserialize, Serialize};
use transactions::{Isolation, Level};

use crate::driver::SECOND;
use crate::driver::variation::Choice;
use crate::driver::workloads::{Topology, Workload};

/// The parameters that determine a run, apart from the program under test. Times are in nanoseconds.
#[derive(Clone, PartialEq, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "each is a setting of its own")]
pub(crate) struct DriverSettings {
    /// The seed for all random choices.
    pub(crate) seed: u64,
    /// The workload, which defines the ops and how their results are checked.
    pub(crate) workload: Workload,
    /// The nodes; at least one.
    pub(crate) nodes: Vec<NodeId>,
    /// How many clients there are; at least one. Client i talks to node i mod n.
    pub(crate) concurrency: usize,
    /// How long clients invoke ops, from the moment at which all nodes are initialized.
    pub(crate) time_limit: u64,
    /// How long the nodes get to converge after the faults and ops end, before the final reads.
    pub(crate) settle: u64,
    /// Ops per second, of all clients together.
    pub(crate) rate: f64,
    /// The mean latency of a message between two servers.
    pub(crate) latency: u64,
    /// How latencies vary around their mean.
    pub(crate) distribution: Distribution,
    /// The kinds of faults that [`Script::draw`](crate::driver::Script::draw) may use.
    pub(crate) nemesis: Vec<FaultKind>,
    /// The mean duration of a fault, and of the quiet period after it.
    pub(crate) nemesis_interval: u64,
    /// The neighbours that the workload `broadcast` suggests.
    pub(crate) topology: Topology,
    /// The share of ops that must succeed.
    pub(crate) availability: Option<f64>,
    /// The isolation levels that transactions must have.
    pub(crate) levels: Vec<Level>,
    /// The number of keys that the transaction and `kafka` workloads use concurrently.
    pub(crate) key_count: usize,
    /// The maximum number of steps in a transaction.
    pub(crate) max_txn_length: usize,
    /// The number of writes after which the transaction and log workloads retire a key.
    pub(crate) max_writes_per_key: u64,
    /// The message limit at which the run stops. The default depends on the number of ops.
    pub(crate) max_messages: Option<u64>,
    /// True if malformed messages, dead threads and unanswered final reads make the run invalid (`--strict`).
    pub(crate) strict: bool,
    /// False if the violations of safety that Maelstrom misses are ignored (`--maelstrom-rules`).
    pub(crate) needs_safety: bool,
    /// Whether each kind of op must succeed once.
    pub(crate) needs_successes: bool,
    /// True if each kind of op must still be served at the end of the run. Clients continue past the time
    /// limit to wait for that.
    pub(crate) needs_progress: bool,
    /// True if clients continue after the time limit until the cluster has recovered from its faults.
    pub(crate) awaits_recovery: bool,
    /// The settings that [`DriverSettings::varied`] randomizes.
    pub(crate) choices: Vec<Choice>,
    /// True if `lin-kv` writes only unique values, and reads its keys back after faults to expose lost
    /// writes.
    pub(crate) reads_back: bool,
    /// The minimum client timeout.
    pub(crate) min_timeout: u64,
    /// The delay between starting the last node and sending its first `init`.
    pub(crate) init_delay: u64,
}

impl DriverSettings {
    /// The defaults for this workload on the nodes `n0`, `n1` and so on.
    pub(crate) fn new(workload: Workload, node_count: u16) -> DriverSettings {
        DriverSettings {
            seed: 0,
            workload,
            nodes: (0..node_count).map(NodeId).collect(),
            concurrency: node_count.into(),
            time_limit: 60 * SECOND,
            settle: 10 * SECOND,
            rate: 5.0,
            latency: 0,
            distribution: Distribution::Constant,
            nemesis: Vec::new(),
            nemesis_interval: 10 * SECOND,
            topology: Topology::Grid,
            availability: None,
            levels: vec![Isolation::StrictSerializable.into()],
            key_count: 10,
            max_txn_length: 4,
            max_writes_per_key: 16,
            max_messages: None,
            strict: false,
            needs_safety: true,
            needs_successes: true,
            needs_progress: false,
            awaits_recovery: true,
            choices: Vec::new(),
            reads_back: false,
            min_timeout: 0,
            init_delay: 0,
        }
    }
}

/// The distribution of message latencies.
#[derive(
    Clone,
    Copy,
    PartialEq,
    Eq,
    Debug,
    Serialize,
    Deserialize,
    strum::Display,
    strum::EnumString,
    strum::VariantNames,
)]
#[serde(rename_all = "kebab-case")]
#[strum(serialize_all = "kebab-case")]
pub(crate) enum Distribution {
    /// All latencies are equal, so messages stay in order.
    Constant,
    /// From 0 to twice the mean.
    Uniform,
    /// Most are short, and a few are very long.
    Exponential,
}

/// A kind of fault, as `--nemesis` names it.
#[derive(
    Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, strum::Display, strum::EnumString, strum::VariantNames,
)]
#[strum(serialize_all = "kebab-case")]
pub(crate) enum FaultKind {
    /// The network is partitioned, in one of the four shapes that Maelstrom uses. `Script::draw_mixed` may
    /// also isolate every node.
    Partition,
    /// The node that sends the most messages is cut off.
    Isolate,
    /// Some messages between nodes are lost.
    Loss,
    /// Some messages are delayed, and arrive out of order.
    Late,
    /// Some messages arrive twice.
    Duplicates,
    /// A node is stopped, and continues later.
    Pause,
    /// A node is killed, and started again.
    Kill,
}

impl FaultKind {
    /// The faults that `all` selects. Every correct solution tolerates them.
    pub(crate) const ALL: &[FaultKind] =
        &[FaultKind::Partition, FaultKind::Isolate, FaultKind::Loss, FaultKind::Late, FaultKind::Pause];
}
