//! A user's own application: its ops, how they are sent, and its invariants.
//!
//! The generator and the checker are in [`workload::application`]. `docs/testing/applications.md` is the guide.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use http::{HeaderName, Method};
use serde_json::Value;
use workload::application::Ops;

use crate::files::CommandLine;
use crate::placeholders::Placeholders;

/// The name of the protocol in which each op is one [`HttpRequest`].
pub const HTTP: &str = "http";

/// The tables `[op.NAME]` and `[[invariant]]` of a system file.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Application {
    /// Empty if the file is not about an application.
    pub ops: Arc<Ops>,
    /// The request of each op, for the protocol `http`.
    pub requests: Arc<BTreeMap<String, HttpRequest>>,
    /// The statements of each op, for a SQL protocol.
    pub statements: Arc<BTreeMap<String, Vec<String>>>,
    /// In the order of the file.
    pub invariants: Vec<InvariantSpec>,
}

/// The request of one kind of op. Its texts have placeholders for arguments.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct HttpRequest {
    /// Such as `POST`.
    pub method: Method,
    /// The path, with the query.
    pub path: String,
    /// The name and the value of each header.
    pub headers: Vec<(HeaderName, String)>,
    /// It is sent as JSON.
    pub body: Option<Value>,
    /// The statuses that mean `ok`.
    pub ok: Vec<u16>,
    /// The statuses that mean `fail`.
    pub fail: Vec<u16>,
}

/// An invariant as the file has it.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct InvariantSpec {
    /// Its name in reports.
    pub name: String,
    /// What decides whether it holds.
    pub rule: Rule,
}

/// What decides whether an invariant holds.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Rule {
    /// A query that must return no row.
    Query {
        /// Its text.
        sql: String,
        /// The role whose nodes run it.
        on: Option<String>,
        /// Its interval during the run.
        every: Option<Duration>,
    },
    /// A program that reads the history.
    Program(CommandLine),
    /// A program that decides single steps.
    Model {
        /// Starts the program.
        command: CommandLine,
        /// The ops that it checks.
        scope: Scope,
    },
}

/// What a model checks.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Scope {
    /// The names of the ops.
    pub ops: Vec<String>,
    /// Ops with different values of this argument are independent.
    pub key: Option<String>,
}

impl Rule {
    /// The key of the file that has a command, and that command.
    pub fn command(&self) -> Option<(&'static str, &CommandLine)> {
        match self {
            Rule::Query { .. } => None,
            Rule::Program(command) => Some(("command", command)),
            Rule::Model { command, .. } => Some(("model", command)),
        }
    }
}

/// The text with each `{name}` of an argument replaced by its value, encoded for that place.
pub fn fill_arguments(text: &str, arguments: &Value, encode: impl Fn(&Value) -> String) -> String {
    let mut values = Placeholders::default();
    for (name, value) in arguments.as_object().into_iter().flatten() {
        values.set(name, encode(value));
    }
    values.fill(text)
}
