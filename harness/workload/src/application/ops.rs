//! What a system file says about its ops.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use serde_json::Value;

/// The ops of an application, by name.
pub type Ops = BTreeMap<String, OpSpec>;

/// One kind of op.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct OpSpec {
    /// How often clients choose it, compared with the others. With 0, they never do.
    pub weight: u32,
    /// Whether it is invoked once more after all faults are healed.
    pub is_final: bool,
    /// Whether it changes nothing.
    pub only_reads: bool,
    /// Its arguments, by name.
    pub arguments: BTreeMap<String, Argument>,
    /// What is added to its unique arguments, which otherwise count from 1. All ops of a run have the same.
    pub unique_offset: u64,
}

/// Where the value of an argument comes from.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Argument {
    /// A number that no other unique argument of the run has.
    Unique,
    /// A random number of a range that is not empty.
    Range(RangeInclusive<i64>),
    /// A random one of at least one value.
    OneOf(Vec<Value>),
    /// A part of the answer to an earlier op that succeeded, or else of its arguments.
    Earlier {
        /// The name of that op.
        op: String,
        /// The fields and list indexes that lead to the part.
        path: Vec<String>,
    },
}

impl OpSpec {
    /// Its arguments that come from earlier ops: the name of each, that op, and the path.
    pub fn earlier(&self) -> impl Iterator<Item = (&str, &str, &[String])> {
        self.arguments.iter().filter_map(|(name, argument)| match argument {
            Argument::Earlier { op, path } => Some((name.as_str(), op.as_str(), path.as_slice())),
            _ => None,
        })
    }
}
