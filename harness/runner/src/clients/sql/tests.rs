//! Tests the statements that transactions send, and how responses, errors and lost connections map to op
//! outcomes.

use std::collections::VecDeque;
use std::sync::Mutex;

use checker::register::{Op, Ret};
use history::{Completion, Invocation, Outcome};
use serde_json::{Value, json};
use workload::sql::{Table, Terms};
use workload::{OP_TIMEOUT, Registers};

use super::session::QueryResponse;
use super::*;
use crate::execution::open_op as execution;

type Script = VecDeque<Result<QueryResponse, StatementError>>;

/// A mock session that returns scripted responses and records the statements.
struct Scripted {
    answers: Script,
    statements: Arc<Mutex<Vec<String>>>,
}

impl Session for Scripted {
    fn run<'a>(&'a mut self, sql: &'a str) -> BoxFuture<'a, Result<QueryResponse, StatementError>> {
        self.statements.lock().unwrap().push(sql.to_owned());
        let response = self.answers.pop_front().unwrap_or_else(|| Ok(QueryResponse::default()));
        async { response }.boxed()
    }
}

fn rejected(code: &str) -> Result<QueryResponse, StatementError> {
    Err(StatementError::Rejected { code: code.to_owned(), message: "why".to_owned() })
}

fn lost() -> Result<QueryResponse, StatementError> {
    Err(StatementError::Lost("the connection is gone".to_owned()))
}

/// Creates a client with a scripted session. Also returns the log of its statements.
fn client(dialect: Dialect, responses: impl Into<Script>) -> (Client, Arc<Mutex<Vec<String>>>) {
    let statements = Arc::default();
    let session = Scripted { answers: responses.into(), statements: Arc::clone(&statements) };
    let address = ([127, 0, 0, 1], 9).into();
    let login = POSTGRES.default_account().unwrap().into();
    (
        Client {
            statements: None,
            dialect,
            address,
            login,
            shared: Arc::default(),
            session: Some(Box::new(session)),
        },
        statements,
    )
}

#[tokio::test]
async fn change_failed_only_if_the_server_says_so() {
    let cas = Op::Cas { from: 1, to: 2 };
    for (op, response, expected, session_stays) in [
        (Op::Write(1), rejected("40001"), "fail", true),
        (Op::Write(1), rejected("57014"), "info", true), // cancelled: perhaps while it waited for a replica
        (Op::Write(1), rejected("0A000"), "fail", true), // a replica was asked for the level serializable
        (Op::Write(1), rejected("42501"), "fail", true),
        (Op::Write(1), lost(), "info", false),
        (
            Op::Write(1),
            Ok(QueryResponse { warning: Some("not replicated".to_owned()), ..QueryResponse::default() }),
            "info",
            false,
        ),
        (cas, Ok(QueryResponse { changed: 1, ..QueryResponse::default() }), "ok", true),
        (Op::Read, lost(), "fail", false),
        (Op::Read, rejected("57014"), "fail", true),
    ] {
        let (mut client, _) = client(Dialect::Postgres, [response.clone()]);
        let outcome = execution::perform(&mut client, &Registers::cas_register(), None, &op).await.unwrap();
        let word = match outcome {
            Outcome::Ok(_) => "ok",
            Outcome::Fail(_) => "fail",
            Outcome::Info(_) => "info",
        };
        assert_eq!((word, client.session.is_some()), (expected, session_stays), "{op:?}: {response:?}");
    }
}

#[tokio::test]
async fn value_that_no_client_wrote_is_a_violation() {
    let row = |text: &str| {
        Ok(QueryResponse { rows: vec![vec![Some(text.to_owned())]], ..QueryResponse::default() })
    };
    let (mut client, _) = client(Dialect::Postgres, [row("7"), row("seven")]);
    let mut ask = async || execution::perform(&mut client, &Registers::register(), None, &Op::Read).await;
    assert_eq!(ask().await, Ok(Outcome::Ok(Ret::Value(Some(7)))));
    assert!(matches!(ask().await, Err(ClientError::InvalidResponse(_))));
}

/// Executes a transaction with these steps. An error comes with a flag that is true if the outcome is
/// unknown.
async fn transaction(client: &mut Client, steps: Value) -> Result<Completion, (StatementError, bool)> {
    let (session, level) = (client.session.as_deref_mut().unwrap(), Isolation::Serializable);
    let mut transaction =
        Transaction::new(session, client.dialect, level, Instant::now() + OP_TIMEOUT, OP_TIMEOUT);
    let terms = Terms { table: Table::Lists, isolation: level, stays_open: 0 };
    let invocation = Invocation { f: "txn".to_owned(), value: steps };
    let done = ops::execute(&mut transaction, &terms, "", &invocation, &client.shared).await;
    done.map_err(|stop| match stop {
        Stop::Failure(failure) => (failure.clone(), transaction.is_in_doubt(&failure)),
        Stop::Invalid(response) => panic!("{response:?}"),
    })
}

#[tokio::test]
async fn transaction_is_in_doubt_only_from_its_commit_on() {
    let fine = || Ok(QueryResponse::default());
    let rolled_back = Ok(QueryResponse { is_rollback: true, ..QueryResponse::default() });
    for (responses, in_doubt) in [
        (vec![lost()], false),
        (vec![fine(), lost()], false),
        (vec![fine(), fine(), lost()], false),
        (vec![fine(), fine(), fine(), lost()], true),
        (vec![fine(), fine(), fine(), rejected("40001")], false),
        (vec![fine(), fine(), fine(), rejected("XX000")], true),
        (vec![fine(), fine(), fine(), rolled_back], false),
    ] {
        let (mut client, _) = client(Dialect::Postgres, responses.clone());
        let done = transaction(&mut client, json!([["r", "x", null], ["append", "y", 4]])).await;
        assert_eq!(done.unwrap_err().1, in_doubt, "{responses:?}");
    }
}

#[tokio::test]
async fn reports_show_the_statements_that_were_sent() {
    let list = Ok(QueryResponse { rows: vec![vec![Some(" 1 2".to_owned())]], ..QueryResponse::default() });
    for dialect in [Dialect::Postgres, Dialect::MySql] {
        for steps in [
            json!([["r", "x", null], ["append", "y", 4]]),
            json!([["append", "y", 2], ["r", "x", null]]),
            json!([["r", "x", null]]),
            json!([["append", "y", 4]]),
        ] {
            let (mut client, sent) = client(dialect, vec![list.clone(); 5]);
            let answered = transaction(&mut client, steps).await.unwrap().value;
            let (table, steps) = (&client.shared.tables.lists, answered.as_array().unwrap());
            let shown = lists::statements(dialect, table, Isolation::Serializable, steps, 0);
            let without_comments: Vec<&str> =
                shown.iter().map(|line| line.split(" -- ").next().unwrap()).collect();
            assert_eq!(without_comments, *sent.lock().unwrap());
            assert!(shown[0].contains("ISOLATION LEVEL SERIALIZABLE"), "{shown:?}");
            let mut reads = shown.iter().filter(|line| line.contains("SELECT"));
            assert!(reads.all(|line| line.ends_with("-- 1 2")), "{shown:?}");
        }
    }
}

#[tokio::test]
async fn single_statement_names_its_level_and_rolls_back() {
    for dialect in [Dialect::Postgres, Dialect::MySql] {
        for op in [Op::Read, Op::Write(1), Op::Cas { from: 1, to: 2 }] {
            let (mut client, sent) = client(dialect, [rejected("40001")]);
            execution::perform(&mut client, &Registers::cas_register(), None, &op).await.unwrap();
            let sent = sent.lock().unwrap();
            assert!(sent[0].contains("ISOLATION LEVEL SERIALIZABLE; "), "{sent:?}");
            assert_eq!(sent[1..], ["ROLLBACK"]);
        }
    }
}

#[tokio::test]
async fn rollback_by_the_client_has_no_error_code() {
    // Appending 3 selects a comparing read, which rolls back because no client has seen the list yet.
    let (mut client, _) = client(Dialect::Postgres, []);
    let done = transaction(&mut client, json!([["r", "x", null], ["append", "y", 3]])).await;
    let (failure, is_in_doubt) = done.unwrap_err();
    assert_eq!(failure.why(), "rolled back: the list was not as the client expected");
    assert!(!is_in_doubt);
}

#[test]
fn no_two_runs_share_a_table() {
    let (one, other) = (Tables::default(), Tables::default());
    assert_ne!(one.prefix, other.prefix);
    assert!(one.definitions(Dialect::Postgres).iter().all(|table| table.name.starts_with(&one.prefix)));
}

#[test]
fn repeatable_read_is_snapshot_isolation_only_where_the_server_provides_it() {
    let weaker_level = |dialect, snapshot_isolation, requested| {
        let sql = Sql::new(dialect, Login::default());
        *sql.server.lock().unwrap() = Some(Server { data_directory: None, snapshot_isolation });
        sql.weaker_level(requested).map(|weaker| weaker.level)
    };
    let repeatable = Isolation::RepeatableRead;
    assert_eq!(weaker_level(Dialect::MySql, None, repeatable), Some(Isolation::ReadCommitted));
    assert_eq!(weaker_level(Dialect::MySql, Some(false), repeatable), Some(Isolation::ReadCommitted));
    assert_eq!(weaker_level(Dialect::MySql, Some(true), repeatable), None);
    assert_eq!(weaker_level(Dialect::MySql, None, Isolation::Serializable), None);
    assert_eq!(weaker_level(Dialect::Postgres, None, repeatable), None);
}

#[test]
fn caveat_says_what_the_server_promises() {
    let caveat = |dialect, snapshot_isolation, isolation, expect| {
        let sql = Sql::new(dialect, Login::default());
        *sql.server.lock().unwrap() = Some(Server { data_directory: None, snapshot_isolation });
        sql.caveat(isolation, expect)
    };
    let (repeatable, serializable) = (Isolation::RepeatableRead, Isolation::Serializable);
    let of_mysql = caveat(Dialect::MySql, None, repeatable, repeatable).unwrap();
    assert!(of_mysql.contains("MySQL's REPEATABLE READ is not snapshot isolation"), "{of_mysql}");
    let of_mariadb = caveat(Dialect::MySql, Some(false), repeatable, Isolation::SnapshotIsolation).unwrap();
    assert!(of_mariadb.contains("only with innodb_snapshot_isolation=ON"), "{of_mariadb}");

    // These servers guarantee the checked level, so an anomaly needs no caveat.
    assert_eq!(caveat(Dialect::MySql, Some(true), repeatable, repeatable), None);
    assert_eq!(caveat(Dialect::MySql, None, serializable, repeatable), None);
    assert_eq!(caveat(Dialect::MySql, None, repeatable, Isolation::ReadCommitted), None);
    assert_eq!(caveat(Dialect::Postgres, None, repeatable, repeatable), None);
}
