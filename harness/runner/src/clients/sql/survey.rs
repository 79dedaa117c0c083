//! Looks for what would carry the tables of a run elsewhere, or act on them.

use connection::Login;

use super::dialect::Dialect;
use super::open;
use super::session::{Answer, Failure, Session};
use super::setup::{QUERY_TIMEOUT, within};
use crate::cluster::interface::client_entry::{Survey, Surveyed};

/// A query for the names of some objects of PostgreSQL. Every user may read these catalogues.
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
    // Only the plugin `pgoutput` keeps to publications.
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
    within(QUERY_TIMEOUT, work).await.map_err(Failure::why)
}

async fn of_postgres(session: &mut dyn Session) -> Result<Survey, Failure> {
    let mut survey = Survey::default();
    for Hazard { what, query, effect } in IN_POSTGRES {
        match session.run(query).await {
            Ok(answer) => {
                let names = answer.rows.into_iter().flatten().flatten();
                survey.hazards.extend(names.map(|name| format!("the {what} `{name}` {effect}")));
            }
            // An older version, or another database with this protocol, has no such objects.
            Err(failure) if Dialect::Postgres.is_missing_table(&failure) => {}
            // Any other refusal, such as a timeout, may hide a hazard.
            Err(Failure::Refused { code, message }) if is_permanent(&code) => {
                survey
                    .doubts
                    .push(format!("cannot check for any {what} that would affect the run: {message}"));
            }
            Err(failure) => return Err(failure),
        }
    }
    Ok(survey)
}

/// Whether an error of PostgreSQL says that a feature or a privilege is missing.
fn is_permanent(code: &str) -> bool {
    code.starts_with("42") || code.starts_with("0A")
}

/// MySQL has no triggers on new tables, and replicas create them as well. Only the binary log reaches
/// further.
async fn of_mysql(session: &mut dyn Session, listed: usize) -> Result<Survey, Failure> {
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

    // A reader of the binary log that has not registered as a replica captures changes, as Debezium does.
    let readers = "SELECT CONCAT(user, '@', host) FROM information_schema.processlist WHERE command LIKE 'Binlog Dump%'";
    let readers = first_allowed(session, &[readers]).await?;
    let replicas = first_allowed(session, &["SHOW REPLICAS", "SHOW SLAVE HOSTS"]).await?;
    // Without this privilege, the list of connections has only the user's own, and this statement fails.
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

pub(super) async fn is_replica(session: &mut dyn Session) -> Result<bool, Failure> {
    let status = ["SHOW ALL SLAVES STATUS", "SHOW REPLICA STATUS", "SHOW SLAVE STATUS"];
    match first_allowed(session, &status).await? {
        Some(sources) => Ok(!sources.rows.is_empty()),
        // MariaDB tells this to every user.
        None => is_on(session, "SHOW STATUS LIKE 'Slave_running'").await,
    }
}

pub(super) async fn is_on(session: &mut dyn Session, query: &str) -> Result<bool, Failure> {
    Ok(matches!(super::probe::value(session, query).await?.as_deref(), Some("1" | "ON")))
}

/// The answer to the first statement that this version knows and this user may run.
async fn first_allowed(session: &mut dyn Session, statements: &[&str]) -> Result<Option<Answer>, Failure> {
    for statement in statements {
        match session.run(statement).await {
            Err(Failure::Refused { .. }) => {}
            answer => return answer.map(Some),
        }
    }
    Ok(None)
}
