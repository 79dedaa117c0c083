//! Asks a SQL server which cluster it belongs to.

use std::io;
use std::net::SocketAddr;

use super::dialect::Dialect;
use super::open;
use super::probe::value;
use super::session::{Session, StatementError};
use super::setup::{QUERY_TIMEOUT, within};
use super::survey::{is_on, is_replica};
use crate::cluster::interface::client_entry::Identity;
use crate::connection::Login;

/// A label for a cluster or server ID, and the query that returns the ID. Queries that a server rejects are
/// skipped.
type IdQuery = (&'static str, &'static str);

const POSTGRES_CLUSTER: [IdQuery; 2] = [
    // Exclude YugabyteDB, whose nodes have different system identifiers even within one cluster.
    (
        "system identifier",
        "SELECT system_identifier FROM pg_control_system() WHERE version() NOT LIKE '%-YB-%'",
    ),
    ("cluster ID", "SELECT crdb_internal.cluster_id()"),
];
const MYSQL_CLUSTER: [IdQuery; 3] = [
    ("Galera cluster", "SHOW STATUS LIKE 'wsrep_cluster_state_uuid'"),
    ("replication group", "SELECT @@group_replication_group_name"),
    ("lowest TiDB server ID", "SELECT MIN(ddl_id) FROM information_schema.tidb_servers_info"),
];
/// The queries that identify a single MySQL server. They detect several addresses, such as proxies, that lead
/// to the same server.
const MYSQL_SERVER: [IdQuery; 2] = [
    ("server UUID", "SELECT @@server_uuid"),
    ("location", "SELECT CONCAT(@@hostname, ':', @@port, @@datadir)"),
];

pub(super) async fn identify(dialect: Dialect, login: &Login, address: SocketAddr) -> io::Result<Identity> {
    let work = async {
        let session = &mut *open(dialect, address, login).await?;
        match dialect {
            Dialect::Postgres => first_id(session, &POSTGRES_CLUSTER).await,
            Dialect::MySql => identify_mysql(session).await,
        }
    };
    within(QUERY_TIMEOUT, work).await.map_err(|failure| io::Error::other(failure.why()))
}

async fn identify_mysql(session: &mut dyn Session) -> Result<Identity, StatementError> {
    let identity = first_id(session, &MYSQL_CLUSTER).await?;
    if identity != Identity::Unknown {
        return Ok(identity);
    }
    // Check `read_only` too, because the user may lack the privilege to see the replication status.
    if is_replica(session).await? || is_on(session, "SELECT @@read_only").await? {
        return Ok(Identity::Replica);
    }
    first_id(session, &MYSQL_SERVER).await
}

async fn first_id(session: &mut dyn Session, queries: &[IdQuery]) -> Result<Identity, StatementError> {
    for (name, query) in queries {
        let id = value(session, query).await?.unwrap_or_default();
        // Skip an empty ID or the nil UUID, which means that this kind of clustering is turned off.
        if !id.trim_matches(['0', '-']).is_empty() {
            return Ok(Identity::Cluster(format!("the {name} {id}")));
        }
    }
    Ok(Identity::Unknown)
}
