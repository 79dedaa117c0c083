//! Maelstrom's ten workloads: the ops that clients invoke, and the requests that implement them. Their rules
//! are in `check`.
//!
//! Ops use the format that `harness check` reads. They are untyped data, so that a recorded op can be
//! replayed.

mod generator;
mod kafka;
mod read_back;
pub(crate) mod rpc;
mod topology;

use history::{Invocation, Key};
use serde_json::Value;

pub(crate) use self::generator::Generator;
pub(crate) use self::kafka::{Ends, Positions};
pub(crate) use self::topology::Topology;

/// The argument that marks a read as final.
pub(crate) const FINAL: &str = "final";

/// A Maelstrom workload.
#[derive(Clone, Copy, PartialEq, Eq, Debug, strum::Display, strum::EnumString, strum::VariantNames)]
#[strum(serialize_all = "kebab-case")]
#[derive(serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Workload {
    /// Nodes echo a string back.
    Echo,
    /// No id is generated twice.
    UniqueIds,
    /// Every message reaches every node.
    Broadcast,
    /// An eventually consistent set that only grows.
    GSet,
    /// An eventually consistent counter that only grows.
    GCounter,
    /// An eventually consistent counter.
    PnCounter,
    /// Linearizable registers.
    LinKv,
    /// Kafka-style append-only logs, which clients poll by offset.
    Kafka,
    /// Transactions on lists.
    TxnListAppend,
    /// Transactions on registers.
    TxnRwRegister,
}

impl Workload {
    /// Returns the equivalent workload name for `harness check --model`, if there is one.
    pub(crate) fn in_registry(self) -> Option<&'static str> {
        match self {
            Workload::Echo => None,
            Workload::UniqueIds => Some("unique-ids"),
            Workload::Broadcast | Workload::GSet => Some("eventual-set"),
            Workload::GCounter | Workload::PnCounter => Some("eventual-counter"),
            Workload::LinKv => Some("cas-register"),
            Workload::Kafka => Some("topic"),
            Workload::TxnListAppend | Workload::TxnRwRegister => Some("list-append"),
        }
    }

    /// Whether every client reads once more, after the nodes have had time to settle.
    pub(crate) fn has_final_reads(self) -> bool {
        use Workload::{Broadcast, GCounter, GSet, Kafka, PnCounter};
        matches!(self, Broadcast | GSet | GCounter | PnCounter | Kafka)
    }

    /// True if a client keeps its address, such as `c3`, after an op with an unknown outcome.
    pub(crate) fn keeps_names(self) -> bool {
        use Workload::{LinKv, TxnListAppend, TxnRwRegister, UniqueIds};
        matches!(self, LinKv | UniqueIds | TxnListAppend | TxnRwRegister)
    }
}

/// An op, as its invocation records it.
#[derive(Clone, Debug)]
pub(crate) struct Op {
    pub(crate) key: Option<Key>,
    pub(crate) asked: Invocation,
}

impl Op {
    pub(crate) fn new(f: &str, value: impl Into<Value>) -> Op {
        Op { key: None, asked: Invocation { f: f.to_owned(), value: value.into() } }
    }
}
