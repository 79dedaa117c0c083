//! A connection to MySQL, MariaDB or a compatible database, using the `mysql_async` crate.

use std::net::SocketAddr;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use mysql_async::prelude::Queryable as _;
use mysql_async::{Conn, Error, IoError, OptsBuilder, Row, Value};

use super::session::{QueryResponse, Session, StatementError};
use crate::connection::Login;

impl Session for Conn {
    fn run<'a>(&'a mut self, sql: &'a str) -> BoxFuture<'a, Result<QueryResponse, StatementError>> {
        async move {
            let mut results = self.query_iter(sql).await?;
            let mut rows: Vec<Row> = Vec::new();
            let mut columns = Vec::new();
            while !results.is_empty() {
                columns = results.columns_ref().iter().map(|column| column.name_str().into_owned()).collect();
                rows = results.collect().await?;
            }
            // Drain the results, because the driver reports an error in a later statement of the request only
            // through this call.
            results.drop_result().await?;
            let rows = rows.into_iter().map(|row| row.unwrap().into_iter().map(text).collect()).collect();
            Ok(QueryResponse {
                columns,
                rows,
                changed: self.affected_rows(),
                generated_id: self.last_insert_id(),
                ..QueryResponse::default()
            })
        }
        .boxed()
    }
}

/// Connects to the server and logs in.
pub(super) async fn open(address: SocketAddr, login: &Login) -> Result<Conn, StatementError> {
    let destination = login.transport.destination(address);
    let options = OptsBuilder::default()
        .ip_or_hostname(destination.name)
        .tcp_port(destination.port)
        .socket(destination.socket.map(|path| path.to_string_lossy().into_owned()))
        .ssl_opts(login.transport.for_mysql(address))
        .user(Some(&login.user))
        .pass(Some(login.password.expose()).filter(|password| !password.is_empty()))
        .db_name(Some(&login.database).filter(|database| !database.is_empty()))
        .prefer_socket(false)
        // Count matched rows, including those whose value an update doesn't change.
        .client_found_rows(true)
        // Setting these two values saves the driver from querying the server for them.
        .max_allowed_packet(Some(64 << 20))
        .wait_timeout(Some(3600));
    Ok(Conn::new(options).await?)
}

fn text(value: Value) -> Option<String> {
    match value {
        Value::NULL => None,
        Value::Bytes(bytes) => Some(String::from_utf8_lossy(&bytes).into_owned()),
        other => Some(other.as_sql(true)),
    }
}

impl From<Error> for StatementError {
    fn from(error: Error) -> StatementError {
        match error {
            Error::Server(error) => {
                StatementError::Rejected { code: error.code.to_string(), message: error.message }
            }
            Error::Io(IoError::Io(error)) => error.into(),
            other => StatementError::Lost(other.to_string()),
        }
    }
}
