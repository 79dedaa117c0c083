//! A user's own application: its ops, how they are sent, and its invariants.
//!
//! The generator and the checker are in [`workload::application`]. `docs/testing/applications.md` is the
//! reference.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use serde_json::Value;
use workload::application::Ops;

use crate::files::CommandLine;
use crate::http::HttpApi;
use crate::placeholders::Placeholders;

/// The name of the protocol in which each op consists of one or more [`HttpRequest`](crate::HttpRequest)s.
pub const HTTP: &str = "http";

/// The tables `[op.NAME]` and `[[invariant]]` of a system file.
#[derive(Clone, Debug, Default)]
pub struct Application {
    /// The custom ops. Empty if the file defines none.
    pub ops: Arc<Ops>,
    /// The requests of the ops, for the protocol `http`.
    pub http: Arc<HttpApi>,
    /// The names of the fields, arguments and options whose values are secret.
    pub secrets: BTreeSet<String>,
    /// The statements of each op, for a SQL protocol.
    pub statements: Arc<BTreeMap<String, Vec<String>>>,
    /// The commands of the ops that have the key `run`. These ops don't use the file's protocol.
    pub commands: BTreeMap<String, OpCommand>,
    /// The invariants, in file order.
    pub invariants: Vec<InvariantSpec>,
}

/// A command that is started for each invocation of an op, such as a test suite.
#[derive(Clone, Debug)]
pub struct OpCommand {
    /// The program and its arguments. Their placeholders include the op's arguments.
    pub line: CommandLine,
    /// The file's top-level `environment` and the op's own, with placeholders.
    pub environment: BTreeMap<String, String>,
}

/// An invariant as the system file defines it.
#[derive(Clone, Debug)]
pub struct InvariantSpec {
    /// The name used in reports.
    pub name: String,
    /// The check that decides whether the invariant holds.
    pub rule: Rule,
    /// The time after the last op within which the invariant must become true.
    pub eventually: Option<Duration>,
}

/// The check that decides whether an invariant holds.
#[derive(Clone, Debug)]
pub enum Rule {
    /// A query that must return no row.
    Query {
        /// The text of the query.
        sql: String,
        /// The role whose nodes run the query.
        on: Option<String>,
        /// The interval at which the query is repeated during the run.
        every: Option<Duration>,
    },
    /// A program that reads the history.
    Program(CommandLine),
    /// A program that models the application, and validates one step at a time.
    Model {
        /// The command that starts the model program.
        command: CommandLine,
        /// The ops that the model checks.
        scope: Scope,
    },
    /// A check that every acknowledged write is still present at the end of the run.
    Durability(Durability),
}

/// A durability check: each acknowledged write must appear in a listing at the end of the run. For example,
/// the ID of every confirmed booking must be in the final list of bookings.
#[derive(Clone, Debug)]
pub struct Durability {
    /// The op argument or result field whose value identifies a write, such as `book.id`.
    pub acknowledged: OpField,
    /// The query or op that lists the stored values at the end of the run.
    pub listing: Listing,
    /// The op fields that name deliberately deleted values, which may be missing from the listing.
    pub unless: Vec<OpField>,
    /// True if a value that appears twice in the listing is a violation.
    pub exactly_once: bool,
}

/// The source of the final list of stored values, for a durability check.
#[derive(Clone, Debug)]
pub enum Listing {
    /// The rows of a query.
    Query {
        /// The text of the query.
        sql: String,
        /// The role whose nodes run the query.
        on: Option<String>,
    },
    /// The result of an op with `final = true`, which runs after all writes.
    FinalOp(OpField),
}

/// A part of an op's arguments or result, such as `book.seat`.
#[derive(Clone, Debug)]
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

/// The ops that a model checks, and how they are partitioned.
#[derive(Clone, Debug, Default)]
pub struct Scope {
    /// The names of the ops.
    pub ops: Vec<String>,
    /// The argument that partitions the history. Ops with different values for it are checked independently.
    pub key: Option<String>,
}

impl Rule {
    /// Returns the rule's command and its key in the system file, if the rule runs a program.
    pub fn command(&self) -> Option<(&'static str, &CommandLine)> {
        match self {
            Rule::Query { .. } | Rule::Durability(_) => None,
            Rule::Program(command) => Some(("command", command)),
            Rule::Model { command, .. } => Some(("model", command)),
        }
    }
}

/// Replaces each `{name}` in `text` with the value of that argument, as formatted by `encode`.
pub fn fill_arguments(text: &str, arguments: &Value, encode: impl Fn(&Value) -> String) -> String {
    let mut values = Placeholders::default();
    for (name, value) in arguments.as_object().into_iter().flatten() {
        values.set(name, encode(value));
    }
    values.fill(text)
}
