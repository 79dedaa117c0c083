//! Tests that a system can't pass by doing nothing. The `runner` crate tests the individual coverage rules on
//! recorded outcomes.

use tempfile::TempDir;

use super::{decided, has_postgres, run, test_dir};

const SYSTEM: &str = r#"
protocol = "command"
nodes = 1
start = ["python3", "-m", "http.server", "--bind", "{host}", "{port}"]
client = ["sh", "client.sh"]
defaults = { concurrency = 1, rate = 100 }
op.book.arguments.seat = "unique"
invariant = [{ name = "holds", command = ["echo", '{"verdict":"valid"}'] }]
fault.idle = { begin = ["true"], heal = ["true"] }
"#;

/// Creates a system whose first op succeeds. Later ops cycle through the responses in `responses`.
fn answering(responses: &[&str]) -> TempDir {
    let later: Vec<String> = responses.iter().map(|response| format!("echo '{response}'")).collect();
    let first = r#"test -e started || { read op; touch started; echo '{"type":"ok"}'; }"#;
    let client = format!("{first}\nwhile read op; do {}; done\n", later.join("; read op; "));
    test_dir(&[("system.toml", SYSTEM), ("client.sh", &client)])
}

const SHORT_RUN: &str = "--system system.toml --time-limit 1";

#[test]
fn service_that_stops_serving_is_unknown() {
    let run = run(&answering(&[r#"{"type":"fail","error":"token expired"}"#]), SHORT_RUN);
    run.assert_verdict("unknown");
    assert!(run.reason().starts_with("no write succeeded after second"), "{run}");
    assert!(run.reason().contains("token expired"), "{run}");
}

/// Creates a system of two nodes, in which every op fails at n2. `key` is added to its system file.
fn with_failing_node(key: &str) -> TempDir {
    let system = SYSTEM.replace("nodes = 1", "nodes = 2").replace("concurrency = 1", "concurrency = 2");
    let client = r#"
        [ "$HARNESS_NODE" = n1 ] && type=ok || type=fail
        while read op; do echo "{\"type\":\"$type\"}"; done
    "#;
    test_dir(&[("system.toml", &format!("{system}{key}")), ("client.sh", client)])
}

#[test]
fn declared_standby_need_not_serve() {
    decided(&with_failing_node("standbys = ['n2']"), SHORT_RUN).assert_verdict("valid");
}

#[test]
#[ignore = "night: real run"]
fn node_that_fails_the_leader_check_need_not_serve() {
    let dir = with_failing_node("leader = ['test', '{node}', '=', 'n1']");
    decided(&dir, SHORT_RUN).assert_verdict("valid");
}

#[test]
#[ignore = "night: real run"]
fn node_that_never_serves_is_unknown() {
    let run = run(&with_failing_node(""), SHORT_RUN);
    run.assert_verdict("unknown");
    assert!(run.reason().starts_with("no write at n2 ever succeeded"), "{run}");
    assert!(run.reason().ends_with(r#"set `standbys = ["n2"]` in the system file"#), "{run}");
}

#[test]
#[ignore = "night: real run"]
fn service_that_is_sold_out_is_valid() {
    let run = decided(&answering(&[r#"{"type":"fail","refused":true}"#]), SHORT_RUN);
    run.assert_verdict("valid");
    assert_eq!(run.report["coverage"]["facts"]["op"], 1, "{run}");
}

#[test]
#[ignore = "night: real run"]
fn check_in_a_client_decides_the_verdict() {
    for verdict in ["invalid", "unknown"] {
        let response = format!(r#"{{"type":"info","verdict":"{verdict}","error":"overdrawn"}}"#);
        let run = run(&answering(&[r#"{"type":"ok"}"#, &response]), SHORT_RUN);
        run.assert_verdict(verdict);
        assert!(run.reason().ends_with("overdrawn"), "{run}");
    }
}

#[test]
#[ignore = "night: real run"]
fn background_errors_do_not_count_as_fault_effects() {
    let dir = answering(&[r#"{"type":"ok"}"#, r#"{"type":"info"}"#]);
    let run = run(&dir, "--system system.toml --nemesis idle --interval 1,1 --time-limit 4");
    assert!(run.reason().contains("none had an effect"), "{run}");
}

#[test]
#[ignore = "night: real run"]
fn invariant_subject_to_row_level_security_is_rejected() {
    const GUARDED: &str = r#"
        protocol = "postgres"
        user = "clerk"
        op.open.sql = "SELECT 1"
        invariant = [{ name = "no debt", sql = "SELECT * FROM accounts WHERE balance < 0" }]
        [role.db]
        system = "postgres"
        setup = ["psql", "-h", "{host}", "-p", "{port}", "-U", "postgres", "-c", """
            CREATE USER clerk; CREATE TABLE accounts AS SELECT -1 AS balance;
            GRANT SELECT ON accounts TO clerk; ALTER TABLE accounts ENABLE ROW LEVEL SECURITY"""]
    "#;
    if has_postgres() {
        let run = run(&test_dir(&[("system.toml", GUARDED)]), SHORT_RUN);
        assert!(run.code == Some(254) && run.stderr.contains("row-level security"), "{run}");
    }
}
