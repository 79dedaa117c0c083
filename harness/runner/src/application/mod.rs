//! A user's own application: how its ops are sent, and how its invariants are evaluated.
//!
//! The generator and the checker are in [`workload::application`]. `docs/testing/applications.md` is the guide.

pub(crate) mod http;
mod invariants;
mod model;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use serde_json::Value;
use workload::application::Ops;

pub(crate) use self::invariants::{Evaluation, Invariant, Subject};
pub use self::model::{ModelError, model_of};
use crate::system::described::{CommandLine, Placeholders};

/// The tables `[op.NAME]` and `[[invariant]]` of a system file.
#[derive(Clone, Debug, Default)]
pub(crate) struct Application {
    /// Empty if the file is not about an application.
    pub(crate) ops: Arc<Ops>,
    /// The request of each op, for the protocol `http`.
    pub(crate) requests: Arc<BTreeMap<String, http::Request>>,
    /// The statements of each op, for a SQL protocol.
    pub(crate) statements: Arc<BTreeMap<String, Vec<String>>>,
    pub(crate) invariants: Vec<InvariantSpec>,
}

/// An invariant as the file has it.
#[derive(Clone, Debug)]
pub(crate) struct InvariantSpec {
    pub(crate) name: String,
    pub(crate) rule: Rule,
}

/// What decides whether an invariant holds.
#[derive(Clone, Debug)]
pub(crate) enum Rule {
    /// A query that must return no row. `on` is a role, and `every` the interval during the run.
    Query { sql: String, on: Option<String>, every: Option<Duration> },
    /// A program that reads the history.
    Program(CommandLine),
    /// A program that decides single steps.
    Model { command: CommandLine, scope: Scope },
}

/// What a model checks.
#[derive(Clone, Debug)]
pub(crate) struct Scope {
    pub(crate) ops: Vec<String>,
    /// Ops with different values of this argument are independent.
    pub(crate) key: Option<String>,
}

impl Rule {
    /// The key of the file that has a command, and that command.
    pub(crate) fn command(&self) -> Option<(&'static str, &CommandLine)> {
        match self {
            Rule::Query { .. } => None,
            Rule::Program(command) => Some(("command", command)),
            Rule::Model { command, .. } => Some(("model", command)),
        }
    }
}

/// The text with each `{name}` of an argument replaced by its value, encoded for that place.
pub(crate) fn fill(text: &str, arguments: &Value, encode: impl Fn(&Value) -> String) -> String {
    let mut values = Placeholders::default();
    for (name, value) in arguments.as_object().into_iter().flatten() {
        values.set(name, encode(value));
    }
    values.fill(text)
}
