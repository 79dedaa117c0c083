//! Probes the readiness and role of a SQL node. Every node that accepts writes counts as a leader.

use std::net::SocketAddr;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use nemesis::NodeId;

use super::dialect::Dialect;
use super::open;
use super::postgres::Connection;
use super::session::{Session, StatementError};
use super::setup::within;
use crate::cluster::interface::protocol::{self, NodeStatus};
use crate::connection::Login;

/// The query for a primary's timeline ID, in hexadecimal. Promoting a replica starts a new timeline.
const TIMELINE: &str = "SELECT CASE WHEN pg_is_in_recovery() THEN 'replica' ELSE left(pg_walfile_name(pg_current_wal_lsn()), 8) END";

/// The error codes of a server that is starting, stopping or outside its cluster.
const UNAVAILABLE: [&str; 4] = ["57P01", "57P03", "1047", "1053"];

/// Checks the status and readiness of one SQL node.
pub(super) struct Probe {
    pub(super) node: NodeId,
    pub(super) dialect: Dialect,
    pub(super) address: SocketAddr,
    pub(super) login: Login,
    /// If false, a server that rejects the login counts as serving, but never as the leader.
    pub(super) needs_login: bool,
}

impl Probe {
    /// Returns the node's status, or the reason why it can't serve clients.
    async fn ask(&self) -> Result<NodeStatus, StatementError> {
        let (version, term) =
            match within(self.login.transport.probe_timeout(), self.version_and_term()).await {
                Err(StatementError::Rejected { code, .. })
                    if !self.needs_login && !UNAVAILABLE.contains(&code.as_str()) =>
                {
                    (String::new(), None)
                }
                response => response?,
            };
        let member = self.node.0.into();
        Ok(NodeStatus { member, term: term.unwrap_or(0), leader: term.map_or(0, |_| member), version })
    }

    /// Returns the server's version and term. The term is the timeline ID for PostgreSQL, 0 for other
    /// databases, and `None` for a replica.
    pub(super) async fn version_and_term(&self) -> Result<(String, Option<u64>), StatementError> {
        if self.dialect == Dialect::Postgres {
            let mut connection = Connection::open(self.address, &self.login).await?;
            let timeline = value(&mut connection, TIMELINE).await?;
            return Ok((
                connection.version,
                timeline.map_or(Some(0), |text| u64::from_str_radix(&text, 16).ok()),
            ));
        }
        let session = &mut *open(self.dialect, self.address, &self.login).await?;
        // Check Galera's sync state, because a node accepts logins before it has caught up.
        if let Some(state) = value(session, "SHOW STATUS LIKE 'wsrep_local_state_comment'").await?
            && state != "Synced"
        {
            return Err(StatementError::Lost(format!("the state of Galera is {state}")));
        }
        let is_replica = matches!(value(session, "SELECT @@read_only").await?.as_deref(), Some("1" | "ON"));
        Ok((value(session, "SELECT VERSION()").await?.unwrap_or_default(), (!is_replica).then_some(0)))
    }
}

/// Runs a query and returns its last non-null value. Returns `None` if the server rejects the statement, as a
/// compatible database might.
pub(super) async fn value(session: &mut dyn Session, sql: &str) -> Result<Option<String>, StatementError> {
    match session.run(sql).await {
        Err(StatementError::Rejected { .. }) => Ok(None),
        response => Ok(response?.rows.into_iter().flatten().flatten().next_back()),
    }
}

impl protocol::Probe for Probe {
    fn status(&self) -> BoxFuture<'_, Option<NodeStatus>> {
        self.ask().map(Result::ok).boxed()
    }

    fn serves(&self) -> BoxFuture<'_, bool> {
        self.ask().map(|status| status.is_ok()).boxed()
    }

    fn rejection(&self) -> BoxFuture<'_, Option<String>> {
        self.ask().map(|status| status.err().map(StatementError::why)).boxed()
    }
}
