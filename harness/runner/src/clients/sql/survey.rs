//! Checks whether it is safe to create test tables in an external database. The risks are publications,
//! change data capture and triggers that would pick up the tables.

use super::dialect::Dialect;
use super::open;
use super::session::{QueryResponse, Session, StatementError};
use super::setup::{QUERY_TIMEOUT, within};
use crate::cluster::interface::client_entry::{Survey, Surveyed};
use crate::connection::Login;

/// A kind of PostgreSQL object that makes a test unsafe. `query` lists such objects from a system catalog
/// that every user may read.
struct Hazard {
    what: &'static str,
    query: &'static str,
    effect: &'static str,
}

const IN_POSTGRES: [Hazard; 4] = [
    Hazard {
        what: "publication",
        query: "SELECT pubname FROM pg_catalog.pg_publication WHERE puballtables",
        effect: "includes all tables, and its subscribers would fail on the test tables; use another database",
    },
    Hazard {
        what: "publication",
        query: "SELECT pubname FROM pg_catalog.pg_publication p \
            JOIN pg_catalog.pg_publication_namespace m ON m.pnpubid = p.oid \
            JOIN pg_catalog.pg_namespace n ON n.oid = m.pnnspid WHERE n.nspname = current_schema()",
        effect: "includes all tables of this schema, and its subscribers would fail on the test tables; use \
             another database, or another schema with ?options=-csearch_path%3DNAME",
    },
    // Slots that use `pgoutput` send only published tables, which the checks above cover. Other plugins can
    // send any table.
    Hazard {
        what: "replication slot",
        query: "SELECT slot_name FROM pg_catalog.pg_replication_slots \
            WHERE slot_type = 'logical' AND plugin <> 'pgoutput' AND database = current_database()",
        effect: "would send the test rows to its consumer; use another database",
    },
    Hazard {
        what: "event trigger",
        query: "SELECT evtname FROM pg_catalog.pg_event_trigger \
            WHERE evtenabled <> 'D' AND evtevent IN ('ddl_command_start', 'ddl_command_end', 'sql_drop') \
            AND (evttags IS NULL OR evttags && ARRAY['CREATE TABLE', 'DROP TABLE'])",
        effect: "would act on the test tables; use another database",
    },
];

pub(super) async fn survey(dialect: Dialect, login: &Login, node: Surveyed) -> Result<Survey, String> {
    let work = async {
        let session = &mut *open(dialect, node.address, login).await?;
        match dialect {
            Dialect::Postgres => of_postgres(session).await,
            Dialect::MySql => of_mysql(session, node.listed).await,
        }
    };
    within(QUERY_TIMEOUT, work).await.map_err(StatementError::why)
}

async fn of_postgres(session: &mut dyn Session) -> Result<Survey, StatementError> {
    let mut survey = Survey::default();
    for Hazard { what, query, effect } in IN_POSTGRES {
        match session.run(query).await {
            Ok(response) => {
                let names = response.rows.into_iter().flatten().flatten();
                survey.hazards.extend(names.map(|name| format!("the {what} `{name}` {effect}")));
            }
            // Skip this check if the catalog table is missing, as in older PostgreSQL versions and some
            // compatible databases.
            Err(failure) if Dialect::Postgres.is_missing_table(&failure) => {}
            // Only warn if a feature or privilege is missing. Any other error, such as a timeout, fails the
            // check because it may hide a hazard.
            Err(StatementError::Rejected { code, message }) if is_permanent(&code) => {
                survey
                    .doubts
                    .push(format!("cannot check for any {what} that would affect the run: {message}"));
            }
            Err(failure) => return Err(failure),
        }
    }
    Ok(survey)
}

/// True if this PostgreSQL error code means that a feature or a privilege is missing.
fn is_permanent(code: &str) -> bool {
    code.starts_with("42") || code.starts_with("0A")
}

/// Checks a MySQL server for two hazards: it is a writable replica, or something other than a replica reads
/// its binary log. `listed` is the number of nodes that the user named.
async fn of_mysql(session: &mut dyn Session, listed: usize) -> Result<Survey, StatementError> {
    let mut survey = Survey::default();
    if listed == 1 && is_replica(session).await? && !is_on(session, "SELECT @@read_only").await? {
        survey.hazards.push(
            "it is a replica that accepts writes, and transactions that are missing on its source can stop \
             replication; list the source too"
                .to_owned(),
        );
    }
    if !is_on(session, "SELECT @@log_bin").await? {
        return Ok(survey);
    }

    // Compare the binary log's readers with the registered replicas. Any extra reader is a change data
    // capture tool, such as Debezium.
    let readers = "SELECT CONCAT(user, '@', host) FROM information_schema.processlist WHERE command LIKE 'Binlog Dump%'";
    let readers = first_allowed(session, &[readers]).await?;
    let replicas = first_allowed(session, &["SHOW REPLICAS", "SHOW SLAVE HOSTS"]).await?;
    // Test for the `PROCESS` privilege, which this statement needs. Without it, the process list shows only
    // the user's own connections.
    let sees_all = first_allowed(session, &["SHOW ENGINE INNODB MUTEX"]).await?.is_some();
    match readers.zip(replicas) {
        Some((readers, replicas)) if readers.rows.len() > replicas.rows.len() => {
            let names = itertools::join(readers.rows.into_iter().flatten().flatten(), ", ");
            survey.hazards.push(format!(
                "not every reader of its binary log ({names}) is a replica, so the test rows would reach \
                 other systems; use another server"
            ));
        }
        Some(_) if sees_all => {}
        _ => survey
            .doubts
            .push("its binary log would contain the test rows, and this user cannot see who reads it".into()),
    }
    Ok(survey)
}

pub(super) async fn is_replica(session: &mut dyn Session) -> Result<bool, StatementError> {
    let status = ["SHOW ALL SLAVES STATUS", "SHOW REPLICA STATUS", "SHOW SLAVE STATUS"];
    match first_allowed(session, &status).await? {
        Some(sources) => Ok(!sources.rows.is_empty()),
        // Fall back to a status variable that MariaDB shows even to unprivileged users.
        None => is_on(session, "SHOW STATUS LIKE 'Slave_running'").await,
    }
}

pub(super) async fn is_on(session: &mut dyn Session, query: &str) -> Result<bool, StatementError> {
    Ok(matches!(super::probe::value(session, query).await?.as_deref(), Some("1" | "ON")))
}

/// Tries the statements in order, and returns the result of the first one that the server accepts.
async fn first_allowed(
    session: &mut dyn Session,
    statements: &[&str],
) -> Result<Option<QueryResponse>, StatementError> {
    for statement in statements {
        match session.run(statement).await {
            Err(StatementError::Rejected { .. }) => {}
            response => return response.map(Some),
        }
    }
    Ok(None)
}
