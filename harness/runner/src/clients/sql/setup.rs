//! Creates the tables of a run, finds out whether the database can be tested, and drops the tables again.
//!
//! These statements aren't recorded in the history, and have longer timeouts than ops.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::PoisonError;
use std::time::Duration;

use futures_util::future::{join_all, try_join_all};
use itertools::Itertools as _;
use nemesis::NodeId;
use tokio::time::{Instant, sleep, timeout};

use super::dialect::Dialect;
use super::probe::value;
use super::session::{Session, StatementError};
use super::{Sql, open};
use crate::cluster::plan::Plan;

/// The timeout for a single setup query.
pub(super) const QUERY_TIMEOUT: Duration = Duration::from_secs(10);
/// How long to wait for a node to accept writes, and then for the tables to appear on all nodes.
const CLUSTER_TIMEOUT: Duration = Duration::from_secs(30);
/// The polling interval while waiting for the cluster.
const POLL: Duration = Duration::from_millis(50);
const UNRELATED_HINT: &str = "\n  hint: the servers must form one cluster; to test a single server, set `nodes = 1` \
    or list only its host";

type Nodes = BTreeMap<NodeId, SocketAddr>;

/// The settings of the server on which the tables were created.
#[derive(Clone, Debug)]
pub(super) struct Server {
    /// The data directory, if the user has permission to query it.
    pub(super) data_directory: Option<PathBuf>,
    /// The value of MariaDB's `innodb_snapshot_isolation`, or `None` if the server has no such setting.
    pub(super) snapshot_isolation: Option<bool>,
}

impl Sql {
    /// Creates the tables on a primary, and waits until they are visible on all nodes.
    pub(super) async fn create_tables(&self, nodes: &Nodes) -> Result<(), String> {
        // Wait for a primary, because a cluster may serve reads before it has elected one.
        let (node, address) = until_ok(|| self.primary(nodes)).await?;
        self.create_tables_at(address).await.map_err(|failure| format!("{node}: {}", failure.why()))?;

        // Wait for the tables to replicate, or the first ops on a replica would fail.
        let shown = nodes.iter().map(async |(node, address)| {
            let shows = until_ok(|| within(QUERY_TIMEOUT, self.find_tables(*address))).await;
            shows.map_err(|failure| {
                let hint = if self.dialect.is_missing_table(&failure) { UNRELATED_HINT } else { "" };
                format!("{node} does not show them after {CLUSTER_TIMEOUT:?}: {}{hint}", failure.why())
            })
        });
        try_join_all(shown).await.map(drop)
    }

    async fn create_tables_at(&self, address: SocketAddr) -> Result<(), StatementError> {
        let session = &mut *self.open(address).await?;
        let data_directory = value(session, self.dialect.data_directory()).await?.map(PathBuf::from);
        let snapshot_isolation = match self.dialect {
            Dialect::Postgres => None,
            Dialect::MySql => value(session, "SELECT @@innodb_snapshot_isolation").await?,
        };
        let snapshot_isolation = snapshot_isolation.map(|setting| matches!(&*setting, "1" | "ON"));
        *self.server.lock().unwrap_or_else(PoisonError::into_inner) =
            Some(Server { data_directory, snapshot_isolation });

        for table in self.shared.tables.definitions(self.dialect) {
            let create = format!("CREATE TABLE IF NOT EXISTS {} ({})", table.name, table.columns);
            session.run(&self.dialect.with_long_timeout(&create)).await?;
        }
        Ok(())
    }

    /// Fails unless the node at `address` has all of the run's tables.
    async fn find_tables(&self, address: SocketAddr) -> Result<(), StatementError> {
        let session = &mut *self.open(address).await?;
        for table in self.shared.tables.definitions(self.dialect) {
            session.run(&format!("SELECT id FROM {} WHERE 1 = 0", table.name)).await?;
        }
        Ok(())
    }

    /// Finds the node that accepts writes. If there are several, picks the most recently promoted one, and
    /// breaks ties by the lowest node ID.
    async fn primary(&self, nodes: &Nodes) -> Result<(NodeId, SocketAddr), String> {
        let terms = self.terms(nodes).await;
        let writable = terms.iter().filter_map(|(node, term)| Some((*node, (*term.as_ref().ok()?)?)));
        if let Some((node, _)) = writable.rev().max_by_key(|(_, term)| *term) {
            return Ok((node, nodes[&node]));
        }
        let mut states = terms.into_iter().map(|(node, term)| match term {
            Ok(_) => format!("{node} is read-only"),
            Err(failure) => format!("{node}: {}", failure.why()),
        });
        Err(format!("no node accepts writes ({})", states.join("; ")))
    }

    /// Queries each node's term: the timeline ID for a PostgreSQL primary, 0 for other primaries, and `None`
    /// for a replica.
    async fn terms(&self, nodes: &Nodes) -> Vec<(NodeId, Result<Option<u64>, StatementError>)> {
        let terms = nodes.iter().map(async |(node, address)| {
            let status = within(QUERY_TIMEOUT, self.probe_of(*node, *address).version_and_term()).await;
            (*node, status.map(|(_, term)| term))
        });
        join_all(terms).await
    }

    /// Returns the reason, if any, why this plan can't give a meaningful result on this database.
    pub(super) async fn find_obstacle(&self, nodes: &Nodes, plan: &Plan) -> Option<String> {
        let has_transactions = matches!(plan.workload.name(), "list-append" | "bank" | "lock");
        for (node, term) in self.terms(nodes).await {
            match term {
                Ok(Some(_)) if has_transactions => {
                    // Reject a server that doesn't allow transactions. Single statements would still succeed,
                    // so the run could pass without testing any transaction.
                    if let Some(rejection) = self.rejection_of_transaction(nodes[&node], plan).await {
                        let level = plan.load.isolation;
                        let workload = plan.workload.entry();
                        return Some(format!(
                            "{node} does not allow transactions at {level}, which the workload {workload} \
                             needs: {rejection}"
                        ));
                    }
                }
                Ok(None) if self.can_write_to_replica(nodes[&node]).await => {
                    let user = &self.login.user;
                    return Some(format!(
                        "{node} is read-only, but the user `{user}` may write to it, so the nodes would \
                         diverge: set `user` in the system file to a user without the privileges SUPER and \
                         READ_ONLY ADMIN"
                    ));
                }
                _ => {}
            }
        }
        None
    }

    /// Tries a transaction that changes nothing, and returns the error if the node rejects it.
    async fn rejection_of_transaction(&self, address: SocketAddr, plan: &Plan) -> Option<String> {
        let attempt = async {
            let mut session = self.open(address).await.ok()?;
            for sql in [&self.dialect.begin(plan.load.isolation), "SELECT 1", "COMMIT"] {
                // Any failure counts, because a pooler closes the connection instead of rejecting the
                // statement.
                if let Err(failure) = session.run(sql).await {
                    return Some(failure.why());
                }
            }
            None
        };
        timeout(QUERY_TIMEOUT, attempt).await.ok()?
    }

    /// True if the user can write despite `read_only`, as MySQL and MariaDB administrators can.
    async fn can_write_to_replica(&self, address: SocketAddr) -> bool {
        // The statement matches no row and is rolled back, so not even the replica's binary log changes.
        let delete = format!("DELETE FROM {} WHERE 1 = 0", self.shared.tables.ids);
        let attempt = async {
            let session = &mut *self.open(address).await?;
            for sql in ["START TRANSACTION", &delete, "ROLLBACK"] {
                session.run(sql).await?;
            }
            Ok(())
        };
        self.dialect == Dialect::MySql && within(QUERY_TIMEOUT, attempt).await.is_ok()
    }

    /// Describes a table that the primary has lost. Replicas aren't checked, because they may just be
    /// lagging.
    pub(super) async fn lost_table(&self, nodes: &Nodes) -> Option<String> {
        let (node, address) = self.primary(nodes).await.ok()?;
        let failure = within(QUERY_TIMEOUT, self.find_tables(address)).await.err()?;
        self.dialect.is_missing_table(&failure).then(|| {
            format!(
                "lost table: all nodes had it before the first op, and now {node} answers: {}",
                failure.why()
            )
        })
    }

    /// Drops the run's tables. Keeps them if the database's files are inside the run directory, so that the
    /// user can inspect them later.
    pub(super) async fn drop_tables(&self, nodes: &Nodes, run_directory: &Path) -> Result<(), String> {
        if self.is_foreign {
            return self.drop_tables_at_primary(nodes).await;
        }
        let Some(server) = self.server() else { return Ok(()) };
        let data_directory = server.data_directory.filter(|directory| directory.is_absolute());
        let data_directory = data_directory.and_then(|directory| directory.canonicalize().ok());
        if data_directory.is_some_and(|directory| directory.starts_with(run_directory)) {
            return Ok(());
        }
        let dropped = self.drop_tables_at_primary(nodes).await;
        dropped
            .map_err(|why| format!("the tables {}* could not be dropped: {why}", self.shared.tables.prefix))
    }

    async fn drop_tables_at_primary(&self, nodes: &Nodes) -> Result<(), String> {
        let (node, address) = self.primary(nodes).await?;
        let names = self.shared.tables.definitions(self.dialect).map(|table| table.name).join(", ");
        let sql = self.dialect.with_long_timeout(&format!("DROP TABLE IF EXISTS {names}"));
        let dropped = within(CLUSTER_TIMEOUT, async { self.open(address).await?.run(&sql).await }).await;
        dropped.map(drop).map_err(|failure| format!("{node}: {}", failure.why()))
    }

    /// Returns the server's settings. They are recorded before the first table is created, so `None` means
    /// that there are no tables yet.
    pub(super) fn server(&self) -> Option<Server> {
        self.server.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    pub(super) async fn open(&self, address: SocketAddr) -> Result<Box<dyn Session>, StatementError> {
        open(self.dialect, address, &self.login).await
    }
}

/// Runs `work` with a timeout, which is reported as [`StatementError::Lost`].
pub(super) async fn within<T>(
    limit: Duration,
    work: impl Future<Output = Result<T, StatementError>>,
) -> Result<T, StatementError> {
    timeout(limit, work)
        .await
        .unwrap_or_else(|_| Err(StatementError::Lost(format!("no response within {limit:?}"))))
}

/// Repeats a check until it succeeds. After [`CLUSTER_TIMEOUT`], returns its last error.
async fn until_ok<T, E, F: Future<Output = Result<T, E>>>(check: impl Fn() -> F) -> Result<T, E> {
    let deadline = Instant::now() + CLUSTER_TIMEOUT;
    loop {
        let result = check().await;
        if result.is_ok() || Instant::now() >= deadline {
            return result;
        }
        sleep(POLL).await;
    }
}
