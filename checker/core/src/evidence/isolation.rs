//! A structured description of an isolation anomaly: its label, and the dependencies that form its cycle.
//!
//! The crate `transactions` finds the anomaly and describes it in the sentence of a [`Witness`]. It also
//! returns an [`IsolationAnomaly`], from which the diagnosis takes its name and the HTML report draws its
//! graph.

use std::sync::LazyLock;

use history::Key;

use crate::verdict::{By, Witness, WitnessOp};

/// An anomaly that violates an isolation level. The accompanying [`Witness`] lists the transactions involved.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct IsolationAnomaly {
    /// The name that Adya and Elle use, such as `G-single`.
    pub label: String,
    /// The isolation level that was checked, such as `serializable`.
    pub level: Option<String>,
    /// True if this kind of anomaly is defined as a cycle of dependencies, as `G-single` is. A lost update is
    /// not, although it is drawn as one.
    pub is_cycle: bool,
    /// The cycle to draw, if any, or one cycle for each case of a proof by cases.
    pub cycles: Vec<Vec<Dependency>>,
    /// For a proof by cases, the statement that one of the cases must hold. Each case assumes the first
    /// dependency of its cycle.
    pub premise: Option<String>,
    /// True if a lost write or a stale read can cause this kind of anomaly. This is false for a garbage read,
    /// for example.
    pub can_follow_from_missed_write: bool,
    /// True if the checked level requires a read to see every commit that was acknowledged before it began.
    pub forbids_stale_reads: bool,
}

/// An edge of a cycle: one transaction must come before another.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Dependency {
    /// The index of the line that invokes the earlier transaction.
    pub from: u64,
    /// The index of the line that invokes the later transaction.
    pub to: u64,
    /// The reason for this order.
    pub kind: DependencyKind,
}

/// The reason why one transaction must come before another.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum DependencyKind {
    /// The later transaction overwrote what the earlier one wrote to this key.
    WriteWrite(Key),
    /// The later transaction read what the earlier one wrote to this key.
    WriteRead(Key),
    /// The later transaction overwrote what the earlier one read from this key.
    ReadWrite(Key),
    /// The same process ran both transactions, in this order.
    Session,
    /// The earlier transaction ended before the later one began.
    RealTime,
    /// A path of this many dependencies, which is left out to keep a long cycle readable.
    Omitted(usize),
}

impl Witness {
    /// Returns the name of a transaction in the witness's explanation: `T1`, `T2` and so on, in invocation
    /// order. Returns `None` if the witness doesn't come from the transaction checker.
    pub fn name_of(&self, op: &WitnessOp) -> Option<&str> {
        if self.by.engine != By::TRANSACTIONS {
            return None;
        }
        let position = self.ops.iter().position(|known| known.invoked == op.invoked)?;
        NAMES.get(position).map(String::as_str)
    }
}

/// The number of transaction names to generate, which is more than any explanation uses.
const MAX_NAMED: usize = 512;

/// The names of transactions. They are static because [`Witness::name_of`] returns a borrowed string.
static NAMES: LazyLock<Vec<String>> =
    LazyLock::new(|| (1..=MAX_NAMED).map(|number| format!("T{number}")).collect());
