//! The SQL of a user: ops that are transactions, and queries that must return no row.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use history::{Answered, Asked};
use nemesis::NodeId;
use serde_json::Value;
use workload::application::{self, text_of};
use workload::registry::Entry;

use super::dialect::Dialect;
use super::session::{Answer, Failure, Session};
use super::setup::within;
use super::transaction::Transaction;
use super::{Client, Sql, open};
use crate::application::fill;
use crate::login::Login;
use crate::plan::Reads;
use crate::protocol::{self, Protocol};
use crate::system::addresses::{Endpoints, Ports};

/// A query returns at most so many rows.
const MAX_ROWS: usize = 20;

/// The name and the text of each column.
pub(crate) type Row = Vec<(String, Option<String>)>;

/// The statements of each op.
pub(super) type Statements = Arc<BTreeMap<String, Vec<String>>>;

fn dialect_of(protocol: &str) -> Option<Dialect> {
    match protocol {
        "postgres" => Some(Dialect::Postgres),
        "mysql" => Some(Dialect::MySql),
        _ => None,
    }
}

/// The protocol of a database whose tables and ops are the user's. None if `protocol` is not that of a SQL database.
pub(crate) fn for_statements(
    protocol: &str,
    login: Login,
    statements: Statements,
) -> Option<Box<dyn Protocol>> {
    Some(Box::new(OwnOps { sql: Sql::new(dialect_of(protocol)?, login), statements }))
}

struct OwnOps {
    sql: Sql,
    statements: Statements,
}

impl Protocol for OwnOps {
    fn client(&self, _: NodeId, endpoints: &Endpoints, _: Reads) -> Box<dyn protocol::Client> {
        Box::new(Client { statements: Some(Arc::clone(&self.statements)), ..self.sql.client_of(endpoints) })
    }

    fn serves(&self, workload: &Entry) -> bool {
        workload.name() == application::NAME
    }

    fn workloads(&self) -> &'static [workload::Name] {
        &[]
    }

    fn ports(&self) -> Ports {
        self.sql.ports()
    }

    fn reads_locally(&self) -> bool {
        false
    }

    fn missing_feature(&self) -> Option<&'static str> {
        self.sql.missing_feature()
    }

    fn probe(&self, node: NodeId, endpoints: &Endpoints) -> Arc<dyn protocol::Probe> {
        self.sql.probe(node, endpoints)
    }
}

/// Runs the statements as one transaction. The result is the rows of the last one that has columns.
pub(super) async fn carry_out(
    transaction: &mut Transaction<'_>,
    statements: &[String],
    asked: Asked,
) -> Result<Answered, Failure> {
    let dialect = transaction.dialect;
    let mut result = None;
    transaction.begin_at_default_level().await?;
    for statement in statements {
        let answer = transaction.run(&fill(statement, &asked.value, |value| literal(dialect, value))).await?;
        if !answer.columns.is_empty() {
            result = Some(rows_of(answer).into_iter().map(Value::from_iter).collect());
        }
    }
    transaction.commit().await?;
    Ok(Answered { value: asked.value, result })
}

/// The literal means the same whatever the server's settings for backslashes are.
fn literal(dialect: Dialect, value: &Value) -> String {
    match (value, dialect) {
        (Value::Null, _) => "NULL".to_owned(),
        // After a minus, a negative number would begin a comment.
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

fn rows_of(Answer { columns, rows, .. }: Answer) -> Vec<Row> {
    rows.into_iter().map(|row| columns.iter().cloned().zip(row).collect()).collect()
}

/// A query that changes nothing.
#[derive(Debug)]
pub(crate) struct Query {
    dialect: Dialect,
    login: Login,
    sql: String,
}

impl Query {
    /// None if `protocol` is not that of a SQL database.
    pub(crate) fn new(protocol: &str, login: Login, sql: &str) -> Option<Query> {
        // The line break ends a comment.
        let inner = sql.trim_end().trim_end_matches(';');
        let sql = format!("SELECT * FROM ({inner}\n) AS violations LIMIT {MAX_ROWS}");
        Some(Query { dialect: dialect_of(protocol)?, login, sql })
    }

    /// The query at this address. It connects when it runs.
    pub(crate) fn at(&self, address: SocketAddr) -> QuerySession<'_> {
        QuerySession { query: self, address, session: None }
    }
}

/// A query with a connection of its own.
pub(crate) struct QuerySession<'a> {
    query: &'a Query,
    address: SocketAddr,
    session: Option<Box<dyn Session>>,
}

impl QuerySession<'_> {
    /// Runs it once.
    pub(crate) async fn rows(&mut self, limit: Duration) -> Result<Vec<Row>, QueryError> {
        match within(limit, self.run()).await {
            Ok(Ok(rows)) => Ok(rows),
            Ok(Err(failure)) if is_about_query(self.query.dialect, &failure) => {
                Err(QueryError::Refused(failure.why()))
            }
            Ok(Err(failure)) | Err(failure) => Err(QueryError::Unavailable(failure.why())),
        }
    }

    /// The inner error is that of the query itself.
    async fn run(&mut self) -> Result<Result<Vec<Row>, Failure>, Failure> {
        let Query { dialect, login, sql } = self.query;
        let mut session = match self.session.take() {
            Some(session) => session,
            None => open(*dialect, self.address, login).await?,
        };
        session.run("START TRANSACTION READ ONLY").await?;
        let answer = session.run(sql).await;
        if answer.is_ok() && session.run("ROLLBACK").await.is_ok() {
            self.session = Some(session);
        }
        Ok(answer.map(rows_of))
    }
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

/// Whether it is another error than one of connections, conflicts, resources or a shutdown.
fn is_about_query(dialect: Dialect, failure: &Failure) -> bool {
    let Failure::Refused { code, .. } = failure else { return false };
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
    fn values_stay_values() {
        let of = |dialect| {
            [json!(-5), json!(2.5), json!(null), json!("a'\\"), json!([1])]
                .map(|value| literal(dialect, &value))
        };
        assert_eq!(of(Dialect::Postgres), ["(-5)", "2.5", "NULL", r"E'a''\\'", "E'[1]'"]);
        assert_eq!(of(Dialect::MySql)[3], "_utf8mb4 X'61275c'");
    }
}
