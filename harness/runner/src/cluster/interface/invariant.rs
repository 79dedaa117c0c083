//! The invariants of an application, bound to the nodes of a cluster.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::net::SocketAddr;
use std::time::Duration;

use futures_util::future::BoxFuture;
use nemesis::NodeId;
use nemesis_net::Launch;
use system_file::Scope;

/// An invariant of one cluster.
#[derive(Debug)]
pub(crate) struct Invariant {
    pub(crate) name: String,
    pub(crate) subject: Subject,
    /// How long after the last op it may take to become true.
    pub(crate) eventually: Option<Duration>,
}

/// What is asked, and where.
#[derive(Debug)]
pub(crate) enum Subject {
    Query { query: Box<dyn Query>, nodes: BTreeMap<NodeId, SocketAddr>, every: Option<Duration> },
    Program(Launch),
    Model { launch: Launch, scope: Scope },
}

/// A query returns at most so many rows.
pub(crate) const MAX_ROWS: usize = 200;

/// The name and the text of each column.
pub(crate) type Row = Vec<(String, Option<String>)>;

/// A query that changes nothing.
pub(crate) trait Query: Debug + Send + Sync {
    /// The query at this address. It connects when it runs.
    fn at(&self, address: SocketAddr) -> Box<dyn QuerySession + '_>;
}

/// A query with a connection of its own.
pub(crate) trait QuerySession: Send {
    /// Runs it once.
    fn rows(&mut self, limit: Duration) -> BoxFuture<'_, Result<Vec<Row>, QueryError>>;
}

/// Why a query has no rows.
#[derive(Debug, thiserror::Error)]
pub(crate) enum QueryError {
    /// A fault can explain it.
    #[error("{0}")]
    Unavailable(String),
    /// The query or the data is wrong.
    #[error("{0}")]
    Refused(String),
}
