//! A user's own application: its ops, how they are sent, and its invariants.
//!
//! The generator and the checker are in [`workload::application`]. `docs/testing/applications.md` is the reference.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use serde_json::Value;
use workload::application::Ops;

use crate::files::CommandLine;
use crate::http::HttpApi;
use crate::placeholders::Placeholders;

/// The name of the protocol in which each op is an [`HttpRequest`](crate::HttpRequest), or a few of them.
pub const HTTP: &str = "http";

/// The tables `[op.NAME]` and `[[invariant]]` of a system file.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Application {
    /// Empty if the file is not about an application.
    pub ops: Arc<Ops>,
    /// The requests of the ops, for the protocol `http`.
    pub http: Arc<HttpApi>,
    /// The names of the fields, arguments and options whose values are secret.
    pub secrets: BTreeSet<String>,
    /// The statements of each op, for a SQL protocol.
    pub statements: Arc<BTreeMap<String, Vec<String>>>,
    /// In the order of the file.
    pub invariants: Vec<InvariantSpec>,
}

/// An invariant as the file has it.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct InvariantSpec {
    /// Its name in reports.
    pub name: String,
    /// What decides whether it holds.
    pub rule: Rule,
    /// How long after the last op it may take to become true.
    pub eventually: Option<Duration>,
}

/// What decides whether an invariant holds.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Rule {
    /// A query that must return no row.
    #[non_exhaustive]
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
    #[non_exhaustive]
    Model {
        /// Starts the program.
        command: CommandLine,
        /// The ops that it checks.
        scope: Scope,
    },
    /// Acknowledged writes must survive.
    Durability(Durability),
}

/// The rule that a value of each acknowledged op must appear in a listing at the end of the run.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Durability {
    /// The value that identifies a write.
    pub acknowledged: OpField,
    /// The values that have survived.
    pub listing: Listing,
    /// The values that other ops remove on purpose.
    pub unless: Vec<OpField>,
    /// Whether a value must not appear twice.
    pub exactly_once: bool,
}

/// A list of the values that have survived.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Listing {
    /// The rows of a query.
    #[non_exhaustive]
    Query {
        /// The text of the query.
        sql: String,
        /// The role whose nodes run the query.
        on: Option<String>,
    },
    /// The result of a final op.
    FinalOp(OpField),
}

/// A part of an op's arguments or result, such as `book.seat`.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct OpField {
    /// The name of the op.
    pub op: String,
    /// The fields and list indexes that lead to the part.
    pub path: Vec<String>,
}

impl fmt::Display for OpField {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.op)?;
        self.path.iter().try_for_each(|step| write!(f, ".{step}"))
    }
}

/// What a model checks.
#[derive(Clone, Debug, Default)]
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
            Rule::Query { .. } | Rule::Durability(_) => None,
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
