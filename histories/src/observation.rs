//! The lines of a history.

use serde_json::Value;

use crate::names::{Key, NodeId, Process};

/// A client line: the invocation or completion of an op.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Observation<Op, Ret> {
    /// The line's index. This crate's writer numbers lines consecutively from 0.
    pub index: u64,
    /// Nanoseconds since the start of the run.
    pub time: u64,
    /// The client.
    pub process: Process,
    /// The node that the client sent the request to.
    pub node: Option<NodeId>,
    /// The key, in workloads that have keys.
    pub key: Option<Key>,
    /// Whether the op began or ended, and how.
    pub kind: Kind<Op, Ret>,
}

/// The type of a client's line.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Kind<Op, Ret> {
    /// The op begins. Written *before* the client sends the request.
    Invoke(Op),
    /// The op took effect between its invocation and this line, and returned this result.
    Ok(Ret),
    /// The op definitely did not take effect and never will.
    Fail(String),
    /// The outcome is unknown. The op may take effect at any time after its invocation, or never.
    Info(String),
}

/// How an op ended, as reported by a client.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Outcome<Ret> {
    /// The op took effect and returned this result.
    Ok(Ret),
    /// The op definitely did not take effect and never will. When in doubt, use [`Outcome::Info`]. An
    /// unnecessary `Info` slows the check down, but an incorrect `Fail` can produce a wrong verdict.
    Fail(String),
    /// The op may or may not take effect.
    Info(String),
}

impl<Ret> Outcome<Ret> {
    /// Converts the result of an `Ok` outcome.
    pub fn map<T>(&self, convert: impl FnOnce(&Ret) -> T) -> Outcome<T> {
        match self {
            Outcome::Ok(ret) => Outcome::Ok(convert(ret)),
            Outcome::Fail(why) => Outcome::Fail(why.clone()),
            Outcome::Info(why) => Outcome::Info(why.clone()),
        }
    }
}

impl<Op, Ret> From<Outcome<Ret>> for Kind<Op, Ret> {
    fn from(outcome: Outcome<Ret>) -> Kind<Op, Ret> {
        match outcome {
            Outcome::Ok(ret) => Kind::Ok(ret),
            Outcome::Fail(why) => Kind::Fail(why),
            Outcome::Info(why) => Kind::Info(why),
        }
    }
}

/// A nemesis line. Injecting or healing a fault writes two lines: one before the action, and one after it
/// with evidence of its effect. The `nemesis` crate defines the JSON in `value`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NemesisOp {
    /// The line's index. This crate's writer numbers lines consecutively from 0.
    pub index: u64,
    /// Nanoseconds since the start of the run.
    pub time: u64,
    /// The name of the fault.
    pub f: String,
    /// The fault's targets and parameters. The line written after the action holds the observed effect and
    /// its evidence.
    pub value: Value,
    /// The error, if the action failed.
    pub error: Option<String>,
}

/// A line of a history.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Line<Op, Ret> {
    /// A client's invocation or completion.
    Client(Observation<Op, Ret>),
    /// A nemesis action.
    Nemesis(NemesisOp),
}
