//! Runs user-defined SQL: transactions as ops, and invariant queries that must return no rows.

use std::fmt::Write as _;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use history::{Completion, Invocation};
use nemesis::NodeId;
use serde_json::Value;
use system_file::fill_arguments;
use workload::application::{self, text_of};

use super::dialect::Dialect;
use super::session::{QueryResponse, Session, StatementError};
use super::setup::within;
use super::transaction::Transaction;
use super::{Client, Sql, open};
use crate::cluster::addresses::Endpoints;
use crate::cluster::interface::client_entry::Statements;
use crate::cluster::interface::invariant::{Query, QueryError, QuerySession, Row};
use crate::cluster::interface::protocol::{self, Protocol};
use crate::cluster::interface::protocol_spec::ProtocolSpec;
use crate::connection::Login;
use crate::settings::options::Reads;

/// Creates the protocol for a database with user-defined tables and ops.
pub(super) fn protocol(dialect: Dialect, login: Login, statements: Statements) -> Box<dyn Protocol> {
    Box::new(CustomOps { sql: Sql::new(dialect, login), statements })
}

struct CustomOps {
    sql: Sql,
    statements: Statements,
}

impl Protocol for CustomOps {
    fn spec(&self) -> ProtocolSpec {
        let ProtocolSpec { ports, missing_feature, .. } = self.sql.spec();
        ProtocolSpec {
            reads_locally: false,
            missing_feature,
            ..ProtocolSpec::new(ports, |workload| workload.name() == application::NAME)
        }
    }

    fn client(&self, _: NodeId, endpoints: &Endpoints, _: Reads) -> Box<dyn protocol::Client> {
        Box::new(Client { statements: Some(Arc::clone(&self.statements)), ..self.sql.client_of(endpoints) })
    }

    fn probe(&self, node: NodeId, endpoints: &Endpoints) -> Arc<dyn protocol::Probe> {
        self.sql.probe(node, endpoints)
    }
}

/// Runs the statements as one transaction. The op's result is the rows from the last statement that returns a
/// result set.
pub(super) async fn execute(
    transaction: &mut Transaction<'_>,
    statements: &[String],
    invocation: Invocation,
) -> Result<Completion, StatementError> {
    let dialect = transaction.dialect;
    let mut result = None;
    transaction.begin_at_default_level().await?;
    for statement in statements {
        let response = transaction
            .run(&fill_arguments(statement, &invocation.value, |value| literal(dialect, value)))
            .await?;
        if !response.columns.is_empty() {
            result = Some(rows_of(response).into_iter().map(Value::from_iter).collect());
        }
    }
    transaction.commit().await?;
    Ok(Completion { value: invocation.value, result })
}

/// Formats a value as a SQL literal that doesn't depend on the server's backslash escape settings.
fn literal(dialect: Dialect, value: &Value) -> String {
    match (value, dialect) {
        (Value::Null, _) => "NULL".to_owned(),
        // Without parentheses, a negative number after a minus sign would form `--` and start a comment.
        (Value::Number(number), _) if number.to_string().starts_with('-') => format!("({number})"),
        (Value::Number(_) | Value::Bool(_), _) => value.to_string(),
        (_, Dialect::Postgres) => format!("E'{}'", text_of(value).replace('\\', r"\\").replace('\'', "''")),
        (_, Dialect::MySql) => {
            let mut hex = String::new();
            for byte in text_of(value).bytes() {
                let _ = write!(hex, "{byte:02x}");
            }
            format!("_utf8mb4 X'{hex}'")
        }
    }
}

fn rows_of(QueryResponse { columns, rows, .. }: QueryResponse) -> Vec<Row> {
    rows.into_iter().map(|row| columns.iter().cloned().zip(row).collect()).collect()
}

/// Creates an invariant's query, limited to `max_rows` rows.
pub(super) fn query(dialect: Dialect, login: Login, sql: &str, max_rows: usize) -> Box<dyn Query> {
    // The newline before `)` ends any trailing comment in the user's SQL.
    let inner = sql.trim_end().trim_end_matches(';');
    let sql = format!("SELECT * FROM ({inner}\n) AS violations LIMIT {max_rows}");
    Box::new(SqlQuery { dialect, login, sql })
}

#[derive(Debug)]
struct SqlQuery {
    dialect: Dialect,
    login: Login,
    sql: String,
}

impl Query for SqlQuery {
    fn at(&self, address: SocketAddr) -> Box<dyn QuerySession + '_> {
        Box::new(QueryAtNode { query: self, address, session: None })
    }
}

struct QueryAtNode<'a> {
    query: &'a SqlQuery,
    address: SocketAddr,
    session: Option<Box<dyn Session>>,
}

impl QuerySession for QueryAtNode<'_> {
    fn rows(&mut self, limit: Duration) -> BoxFuture<'_, Result<Vec<Row>, QueryError>> {
        Box::pin(async move {
            match within(limit, self.run()).await {
                Ok(Ok(rows)) => Ok(rows),
                Ok(Err(failure)) if is_about_query(self.query.dialect, &failure) => {
                    Err(QueryError::Rejected(failure.why()))
                }
                Ok(Err(failure)) | Err(failure) => Err(QueryError::Unavailable(failure.why())),
            }
        })
    }
}

impl QueryAtNode<'_> {
    /// Runs the query. The outer error comes from connecting or starting the transaction, and the inner error
    /// from the query itself.
    async fn run(&mut self) -> Result<Result<Vec<Row>, StatementError>, StatementError> {
        let SqlQuery { dialect, login, sql } = self.query;
        let mut session = match self.session.take() {
            Some(session) => session,
            None => open(*dialect, self.address, login).await?,
        };
        begin_query(&mut *session, *dialect).await?;
        let response = session.run(sql).await;
        if response.is_ok() && session.run("ROLLBACK").await.is_ok() {
            self.session = Some(session);
        }
        Ok(response.map(rows_of))
    }
}

/// Begins a read-only transaction in which row-level security can't silently hide rows.
async fn begin_query(session: &mut dyn Session, dialect: Dialect) -> Result<(), StatementError> {
    const BEGIN: &str = "START TRANSACTION READ ONLY";
    session.run(BEGIN).await?;
    if dialect != Dialect::Postgres {
        return Ok(());
    }
    // Turning `row_security` off doesn't bypass any policy. It makes the server report an error instead of
    // hiding rows.
    match session.run("SET LOCAL row_security = off").await {
        // A PostgreSQL-compatible database may lack this setting. The error aborts the transaction, so begin
        // again without the setting.
        Err(StatementError::Rejected { code, .. }) if ["42704", "0A000"].contains(&code.as_str()) => {
            session.run("ROLLBACK").await?;
            session.run(BEGIN).await.map(drop)
        }
        set => set.map(drop),
    }
}

/// True if the server rejected the query itself. False for connection errors, conflicts, exhausted resources
/// and shutdowns.
fn is_about_query(dialect: Dialect, failure: &StatementError) -> bool {
    let StatementError::Rejected { code, .. } = failure else { return false };
    match dialect {
        Dialect::Postgres => !["08", "40", "53", "57", "58"].iter().any(|class| code.starts_with(class)),
        Dialect::MySql => !["1047", "1053", "1205", "1213", "1317", "1927"].contains(&code.as_str()),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn literals_are_escaped() {
        let of = |dialect| {
            [json!(-5), json!(2.5), json!(null), json!("a'\\"), json!([1])]
                .map(|value| literal(dialect, &value))
        };
        assert_eq!(of(Dialect::Postgres), ["(-5)", "2.5", "NULL", r"E'a''\\'", "E'[1]'"]);
        assert_eq!(of(Dialect::MySql)[3], "_utf8mb4 X'61275c'");
    }
}
