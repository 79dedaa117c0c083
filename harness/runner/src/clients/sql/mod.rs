//! A client for PostgreSQL, MySQL and compatible databases.
//!
//! An op is usually one transaction. The built-in workloads set the run's isolation level explicitly, and
//! user-defined ops use the server's default. Statements are sent as text, one at a time, and are never
//! retried. Any failure before the client sends `COMMIT` is definite. After that, only a [fixed
//! list](dialect::Dialect::is_definite) of errors proves that nothing changed.
//!
//! Some transactions stay open until many others have committed. This tests whether the database discards its
//! state about old transactions too early.

mod application;
mod channel_binding;
mod copies;
mod dialect;
mod identity;
mod isolation;
mod lists;
#[cfg(feature = "mysql")]
mod mysql;
mod ops;
mod postgres;
mod probe;
mod session;
mod setup;
mod shared;
mod survey;
mod tables;
mod transaction;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, try_join_all};
use nemesis::NodeId;
use tokio::time::{Instant, timeout_at};
use workload::Isolation;
use workload::registry::Via;

use self::dialect::Dialect;
use self::postgres::Connection;
use self::probe::Probe;
use self::session::{Session, StatementError};
use self::setup::{Server, within};
use self::shared::Shared;
use self::tables::Tables;
use self::transaction::{Stop, Transaction};
use crate::cluster::addresses::Endpoints;
use crate::cluster::interface::client_entry::{ClientEntry, ForRunning, ForSql, Statements};
use crate::cluster::interface::pending_op::PendingOp;
use crate::cluster::interface::protocol::{self, ClientError, NoAgreement, Protocol, Transactions};
use crate::cluster::interface::protocol_spec::ProtocolSpec;
use crate::cluster::plan::Plan;
use crate::connection::Login;
use crate::settings::layout::Ports;
use crate::settings::options::Reads;

/// How long a node may take to read all of its rows.
const READ_ALL: Duration = Duration::from_secs(10);

const REGISTER_REQUESTS: &str = "write: INSERT that updates the row if it exists\n\
    read: SELECT value FROM … WHERE id = key\ncas: UPDATE … SET value = new WHERE id = key AND value = old";

const REQUESTS: &[(&str, &str)] = &[
    ("register", REGISTER_REQUESTS),
    ("cas-register", REGISTER_REQUESTS),
    ("set", "add: INSERT INTO … VALUES (key, element)\nread: SELECT element FROM … WHERE id = key"),
    ("counter", "add: INSERT that adds to the row if it exists\nread: SELECT value FROM … WHERE id = key"),
    ("bank", "transfer: BEGIN, SELECT of the balances, an upsert of each account, COMMIT\nread: one SELECT"),
    (
        "list-append",
        "txn: BEGIN, its steps, COMMIT; a single step has no BEGIN\n\
         append: an upsert or UPDATE that concatenates the element to the row's value\n\
         r: SELECT of the row; some use FOR UPDATE, a scan, or an INSERT that changes nothing",
    ),
];

/// The protocol of a SQL database, with the tables of one run.
pub(crate) struct Sql {
    dialect: Dialect,
    login: Login,
    shared: Arc<Shared>,
    server: Mutex<Option<Server>>,
    /// True for an external database, which the harness didn't start.
    is_foreign: bool,
}

impl Sql {
    fn new(dialect: Dialect, login: Login) -> Sql {
        Sql { dialect, login, shared: Arc::default(), server: Mutex::default(), is_foreign: false }
    }

    fn for_running(dialect: Dialect, login: Login, prefix: &str) -> Sql {
        let shared = Arc::new(Shared::with(Tables::with_prefix(prefix.to_owned())));
        Sql { shared, is_foreign: true, ..Sql::new(dialect, login) }
    }

    fn client_of(&self, endpoints: &Endpoints) -> Client {
        Client {
            dialect: self.dialect,
            address: endpoints.client,
            login: self.login.clone(),
            shared: Arc::clone(&self.shared),
            session: None,
            statements: None,
        }
    }

    fn probe_of(&self, node: NodeId, address: SocketAddr) -> Probe {
        Probe { node, dialect: self.dialect, address, login: self.login.clone(), needs_login: true }
    }
}

async fn open(
    dialect: Dialect,
    address: SocketAddr,
    login: &Login,
) -> Result<Box<dyn Session>, StatementError> {
    match dialect {
        Dialect::Postgres => Ok(Box::new(Connection::open(address, login).await?)),
        #[cfg(feature = "mysql")]
        Dialect::MySql => Ok(Box::new(mysql::open(address, login).await?)),
        #[cfg(not(feature = "mysql"))]
        Dialect::MySql => Err(StatementError::Lost("built without the feature `mysql`".to_owned())),
    }
}

pub(crate) const POSTGRES: ClientEntry = ClientEntry {
    name: "postgres",
    description: "PostgreSQL and compatible databases",
    login: Some(("postgres", "postgres")),
    create: |login| Box::new(Sql::new(Dialect::Postgres, login)),
    identify: |login, address| identity::identify(Dialect::Postgres, login, address).boxed(),
    marker: None,
    compose_probe: None,
    for_running: Some(ForRunning {
        create: |login, prefix| Box::new(Sql::for_running(Dialect::Postgres, login, prefix)),
        survey: |login, node| survey::survey(Dialect::Postgres, login, node).boxed(),
    }),
    for_sql: Some(ForSql {
        create: |login, statements| application::protocol(Dialect::Postgres, login, statements),
        query: |login, sql, max_rows| application::query(Dialect::Postgres, login, sql, max_rows),
        probe_unused: |login, node, address| {
            Arc::new(Probe { node, dialect: Dialect::Postgres, address, login, needs_login: false })
        },
    }),
};

pub(crate) const MYSQL: ClientEntry = ClientEntry {
    name: "mysql",
    description: "MySQL, MariaDB and compatible databases",
    login: Some(("root", "test")),
    create: |login| Box::new(Sql::new(Dialect::MySql, login)),
    identify: |login, address| identity::identify(Dialect::MySql, login, address).boxed(),
    marker: None,
    compose_probe: None,
    for_running: Some(ForRunning {
        create: |login, prefix| Box::new(Sql::for_running(Dialect::MySql, login, prefix)),
        survey: |login, node| survey::survey(Dialect::MySql, login, node).boxed(),
    }),
    for_sql: Some(ForSql {
        create: |login, statements| application::protocol(Dialect::MySql, login, statements),
        query: |login, sql, max_rows| application::query(Dialect::MySql, login, sql, max_rows),
        probe_unused: |login, node, address| {
            Arc::new(Probe { node, dialect: Dialect::MySql, address, login, needs_login: false })
        },
    }),
};

impl Protocol for Sql {
    fn spec(&self) -> ProtocolSpec {
        let ports = match self.dialect {
            Dialect::Postgres => Ports::starting_at(5432),
            Dialect::MySql => Ports { peer: 4567, ..Ports::starting_at(3306) },
        };
        let lacks_mysql = self.dialect == Dialect::MySql && !cfg!(feature = "mysql");
        ProtocolSpec {
            preferred_workload: Some("list-append"),
            requests: REQUESTS,
            reads_locally: false,
            missing_feature: lacks_mysql.then_some("mysql"),
            ..ProtocolSpec::new(ports, |workload| workload.offers(Via::Sql))
        }
    }

    fn client(&self, _: NodeId, endpoints: &Endpoints, _: Reads) -> Box<dyn protocol::Client> {
        Box::new(self.client_of(endpoints))
    }

    fn probe(&self, node: NodeId, endpoints: &Endpoints) -> Arc<dyn protocol::Probe> {
        Arc::new(self.probe_of(node, endpoints.client))
    }

    fn transactions(&self) -> Option<&dyn Transactions> {
        Some(self)
    }

    fn agreement<'a>(
        &'a self,
        nodes: &'a BTreeMap<NodeId, SocketAddr>,
    ) -> BoxFuture<'a, Result<(), NoAgreement>> {
        let all = nodes.iter().map(async |(node, address)| {
            let rows = async {
                copies::rows(&mut *self.open(*address).await?, self.dialect, &self.shared.tables).await
            };
            let rows = within(READ_ALL, rows).await;
            Ok((*node, rows.map_err(|failure| NoAgreement::Unreadable(*node, failure.why()))?))
        });
        try_join_all(all)
            .map(|all| copies::difference(&all?).map(NoAgreement::Difference).map_or(Ok(()), Err))
            .boxed()
    }

    fn disagreement<'a>(&'a self, nodes: &'a BTreeMap<NodeId, SocketAddr>) -> BoxFuture<'a, Option<String>> {
        self.lost_table(nodes).boxed()
    }

    fn prepare<'a>(&'a self, nodes: &'a BTreeMap<NodeId, SocketAddr>) -> BoxFuture<'a, Result<(), String>> {
        self.create_tables(nodes).boxed()
    }

    fn obstacle<'a>(
        &'a self,
        nodes: &'a BTreeMap<NodeId, SocketAddr>,
        plan: &'a Plan,
    ) -> BoxFuture<'a, Option<String>> {
        self.find_obstacle(nodes, plan).boxed()
    }

    fn clean_up<'a>(
        &'a self,
        nodes: &'a BTreeMap<NodeId, SocketAddr>,
        run_directory: &'a Path,
    ) -> BoxFuture<'a, Result<(), String>> {
        self.drop_tables(nodes, run_directory).boxed()
    }
}

struct Client {
    dialect: Dialect,
    address: SocketAddr,
    login: Login,
    shared: Arc<Shared>,
    session: Option<Box<dyn Session>>,
    /// The SQL statements of each op, if the system file defines its own ops.
    statements: Option<Statements>,
}

impl protocol::Client for Client {
    fn perform<'a>(&'a mut self, pending: &'a mut PendingOp) -> BoxFuture<'a, Result<(), ClientError>> {
        self.execute(pending).boxed()
    }
}

impl Client {
    async fn execute(&mut self, pending: &mut PendingOp) -> Result<(), ClientError> {
        let limit = pending.timeout;
        let deadline = Instant::now() + limit;
        let mut session = match self.session.take() {
            Some(session) => session,
            None => match timeout_at(deadline, self.connect()).await {
                Ok(Ok(session)) => session,
                Ok(Err(failure)) => {
                    pending.failed(format!("not connected: {}", failure.why()));
                    return Ok(());
                }
                Err(_elapsed) => {
                    pending.failed(format!("could not connect within {limit:?}"));
                    return Ok(());
                }
            },
        };
        let (key, invocation) = pending.invocation();
        let key = key.map_or_default(ToString::to_string);
        let terms = pending.sql;
        let level = terms.map_or(Isolation::Serializable, |terms| terms.isolation);
        let mut transaction = Transaction::new(&mut *session, self.dialect, level, deadline, limit);
        let outcome = if let Some(statements) = &self.statements {
            application::execute(&mut transaction, &statements[&invocation.f], invocation)
                .await
                .map_err(Stop::from)
        } else {
            let terms = terms.expect("workloads without SQL support are rejected");
            ops::execute(&mut transaction, &terms, &key, &invocation, &self.shared).await
        };
        match outcome {
            Ok(answered) => {
                self.shared.committed();
                self.session = Some(session);
                pending.record_completion(&answered)
            }
            Err(Stop::Invalid(response)) => Err(response.into()),
            Err(Stop::Failure(failure)) => {
                let is_in_doubt = transaction.is_in_doubt(&failure);
                if transaction.clean_up(&failure).await {
                    self.session = Some(session);
                }
                let is_conflict = match &failure {
                    StatementError::Rejected { code, .. } => self.dialect.is_conflict(code),
                    StatementError::RolledBack(_) => true,
                    StatementError::Lost(_) => false,
                };
                let is_about_data = self.dialect.is_about_data(&failure);
                let why = failure.why();
                if is_in_doubt {
                    pending.unknown(why);
                } else if is_conflict {
                    pending.conflicted(why);
                } else if is_about_data {
                    pending.rejected(why);
                } else {
                    pending.failed(why);
                }
                Ok(())
            }
        }
    }

    async fn connect(&self) -> Result<Box<dyn Session>, StatementError> {
        let mut session = open(self.dialect, self.address, &self.login).await?;
        for sql in self.dialect.session_defaults() {
            // `probe::value` ignores a rejected statement, which matters because a compatible database may
            // lack the setting.
            probe::value(&mut *session, sql).await?;
        }
        Ok(session)
    }
}

#[cfg(test)]
mod tests;
