//! The op definitions from a system file.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use serde_json::Value;

/// The ops of an application, by name.
pub type Ops = BTreeMap<String, OpSpec>;

/// One kind of op.
#[derive(Clone, Debug, Default)]
pub struct OpSpec {
    /// The op's relative frequency. An op with weight 0 is never chosen at random.
    pub weight: u32,
    /// True if the op is invoked once more after all faults are healed.
    pub is_final: bool,
    /// True if each client invokes the op first, and again whenever its session ends.
    pub is_login: bool,
    /// True if the op is read-only.
    pub only_reads: bool,
    /// The op's arguments, by name.
    pub arguments: BTreeMap<String, Argument>,
    /// The offset added to unique arguments, which otherwise count from 1. It is the same for all ops in a
    /// run.
    pub unique_offset: u64,
    /// The scope in which the op is idempotent, or `None` if clients must not retry it.
    pub idempotency: Option<Idempotency>,
}

/// The scope in which a service recognizes a repeated operation.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Idempotency {
    /// All clients that logged in with the same arguments, or all clients if there is no login.
    User,
    /// One client, until its session ends.
    Session,
}

/// Where the value of an argument comes from.
#[derive(Clone, Debug)]
pub enum Argument {
    /// A number that is unique within the run.
    Unique,
    /// A random UUID.
    Uuid,
    /// A template in which `{name}` is replaced by another argument. That argument can't be a template
    /// itself.
    Text(String),
    /// A random number from a non-empty range.
    Range(RangeInclusive<i64>),
    /// A random element of a non-empty list.
    OneOf(Vec<Value>),
    /// A value from the result of an earlier successful op, falling back to that op's arguments.
    Earlier {
        /// The name of the op that supplies the value.
        op: String,
        /// The path to the value, as field names and list indexes.
        path: Vec<String>,
    },
    /// Like `Earlier`, but uses the same client's latest successful call of the op.
    Last {
        /// The name of the op that supplies the value.
        op: String,
        /// The path to the value, as field names and list indexes.
        path: Vec<String>,
    },
}

impl Argument {
    /// Returns the source op and path, if the argument comes from another op.
    pub fn source(&self) -> Option<(&str, &[String])> {
        match self {
            Argument::Earlier { op, path } | Argument::Last { op, path } => Some((op, path)),
            _ => None,
        }
    }
}

/// Looks up a nested value by a path of field names and list indexes.
pub fn part_of(whole: &Value, path: impl IntoIterator<Item: AsRef<str>>) -> Option<&Value> {
    path.into_iter().try_fold(whole, |value, step| match value {
        Value::Array(elements) => elements.get(step.as_ref().parse::<usize>().ok()?),
        _ => value.get(step.as_ref()),
    })
}

impl OpSpec {
    /// Returns the source op and path of each `Earlier` or `Last` argument.
    pub fn sources(&self) -> impl Iterator<Item = (&str, &[String])> {
        self.arguments.values().filter_map(Argument::source)
    }

    /// Returns the name, source op and path of each `Earlier` argument.
    pub(crate) fn earlier(&self) -> impl Iterator<Item = (&str, &str, &[String])> {
        self.arguments.iter().filter_map(|(name, argument)| match argument {
            Argument::Earlier { op, path } => Some((name.as_str(), op.as_str(), path.as_slice())),
            _ => None,
        })
    }
}
