//! User-defined invariants, together with the queries or programs that check them on a running cluster.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::net::SocketAddr;
use std::time::Duration;

use futures_util::future::{BoxFuture, join_all};
use nemesis::NodeId;
use nemesis_net::Launch;
use system_file::{Durability, OpField, Scope};

use super::pagination::LatestPages;

/// A user-defined invariant, ready to be checked against a running cluster.
#[derive(Debug)]
pub(crate) struct Invariant {
    pub(crate) name: String,
    pub(crate) subject: Subject,
    /// The grace period after the last op, if the invariant only has to hold eventually.
    pub(crate) eventually: Option<Duration>,
}

/// The query or program that evaluates an invariant.
#[derive(Debug)]
pub(crate) enum Subject {
    Query { query: BoundQuery, every: Option<Duration> },
    Program(Launch),
    Model { launch: Launch, scope: Scope },
    Durability { rule: Durability, source: Source },
}

/// The source from which a durability check reads the surviving values.
#[derive(Debug)]
pub(crate) enum Source {
    Query(BoundQuery),
    FinalOp { field: OpField, pages: LatestPages },
}

/// A query, and the nodes that run it.
#[derive(Debug)]
pub(crate) struct BoundQuery {
    pub(crate) query: Box<dyn Query>,
    pub(crate) nodes: BTreeMap<NodeId, SocketAddr>,
}

impl BoundQuery {
    /// Runs the query once at each node.
    pub(crate) async fn run_everywhere(
        &self,
        limit: Duration,
    ) -> Vec<(NodeId, Result<Vec<Row>, QueryError>)> {
        let nodes = self.nodes.iter();
        join_all(nodes.map(async |(node, address)| (*node, self.query.at(*address).rows(limit).await))).await
    }
}

/// The row limit for a query that lists an invariant's violations.
pub(crate) const MAX_ROWS: usize = 200;
/// The row limit for a durability query, which lists the stored values.
pub(crate) const MAX_LISTED_ROWS: usize = 5_000_000;

/// A result row: each column's name and value, with `None` for `NULL`.
pub(crate) type Row = Vec<(String, Option<String>)>;

/// A read-only query.
pub(crate) trait Query: Debug + Send + Sync {
    /// Creates a session for this address. It connects on first use.
    fn at(&self, address: SocketAddr) -> Box<dyn QuerySession + '_>;
}

/// Runs one query, possibly many times, over a dedicated connection.
pub(crate) trait QuerySession: Send {
    /// Runs the query once, with `limit` as the timeout.
    fn rows(&mut self, limit: Duration) -> BoxFuture<'_, Result<Vec<Row>, QueryError>>;
}

/// The reason why a query failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum QueryError {
    /// A transient error that a fault can explain, such as a timeout.
    #[error("{0}")]
    Unavailable(String),
    /// The server rejected the query, for example because of a syntax error or a missing table.
    #[error("{0}")]
    Rejected(String),
}
