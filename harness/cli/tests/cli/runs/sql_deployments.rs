//! Tests against realistic SQL deployments: databases with existing tables, unusual settings, restricted
//! users, replicas or a connection pooler.

use std::fs;
use std::process::Command;

use tempfile::TempDir;

use super::{Run, has_namespaces, has_postgres, is_installed, is_nightly, run, test_dir};

/// Runs `init.sql` once, and then starts PostgreSQL in the directory `$1` with the other arguments as flags.
const POSTGRES: &str = r#"set -e
for folder in /usr/lib/postgresql/*/bin; do PATH=$folder:$PATH; done
export PGDATA="$1"
shift
initdb --no-sync --username postgres --auth trust
printf 'host %s all samenet trust\n' all replication >>"$PGDATA/pg_hba.conf"
[ ! -e init.sql ] || postgres --single -c exit_on_error=on -c fsync=off postgres <init.sql
exec postgres -h 0.0.0.0 -k /tmp -c deadlock_timeout=10ms -c fsync=off "$@"
"#;

/// Starts PgBouncer in pool mode `$1` in front of PostgreSQL, whose data is outside the run directory.
/// Connections are reset after each transaction, so no session setting survives by chance.
const POOLER: &str = r#"set -e
sh postgres.sh /dev/shm/db -p 5544 -c statement_timeout=900ms -c log_statement=ddl &
cd /tmp
echo '"postgres" ""' >users
printf '%s\n' '[databases]' 'postgres = host=127.0.0.1 port=5544' '[pgbouncer]' 'listen_addr = *' 'listen_port = 5432' \
    'auth_type = trust' 'auth_file = users' "pool_mode = $1" 'server_reset_query_always = 1' >pooler.ini
until pg_isready --quiet --host 127.0.0.1 --port 5544; do sleep 0.1; done
exec /usr/sbin/pgbouncer pooler.ini
"#;

/// Starts MariaDB in the directory `$1` with the other arguments as flags. At each start, it runs `init.sql`
/// and the node's `/tmp/own.sql`.
const MARIADB: &str = r#"set -e
PATH=/usr/sbin:$PATH
set -- --no-defaults --innodb-log-file-size=8M --skip-name-resolve --datadir="$@"
touch /tmp/own.sql
printf '%s\n' 'SET sql_log_bin = 0;' 'CREATE DATABASE IF NOT EXISTS test;' 'CREATE USER IF NOT EXISTS root;' \
    'GRANT ALL ON *.* TO root;' | cat - init.sql /tmp/own.sql >/tmp/init.sql
[ -e /tmp/installed ] || mariadb-install-db "$1" "$2" "$3" "$4" --skip-test-db
touch /tmp/installed
exec mariadbd "$@" --socket=/tmp/socket --init-file=/tmp/init.sql --innodb-lock-wait-timeout=1
"#;

const SHORT_RUN: &str = "--system system.toml --time-limit 2 --rate 200";
/// A short run with timeouts that only a hang reaches.
const RUN_WITH_LONG_TIMEOUTS: &str =
    "--system system.toml --time-limit 1 --rate 200 --start-timeout 600 --op-timeout 60";

/// Creates a directory with the scripts above, an `init.sql`, and a `system.toml` with these keys. Returns
/// `None` if this machine can't run the database.
fn deployment(protocol: &str, keys: &str, init: &str) -> Option<TempDir> {
    let is_available =
        if protocol == "postgres" { has_postgres() } else { is_installed("/usr/sbin/mariadbd") };
    if !is_available {
        return None;
    }
    let system = format!("protocol = \"{protocol}\"\nnetwork = \"private\"\n{keys}\n");
    let scripts = [("postgres.sh", POSTGRES), ("pooler.sh", POOLER), ("mariadb.sh", MARIADB)];
    let files = [&scripts[..], &[("system.toml", &system), ("init.sql", init)]].concat();
    has_namespaces().then(|| test_dir(&files))
}

fn read(dir: &TempDir, file: &str) -> String {
    fs::read_to_string(dir.path().join(file)).unwrap()
}

#[track_caller]
fn assert_rejected(run: &Run, cause: &str) {
    assert!(run.code == Some(254) && run.stderr.contains(cause), "{run}");
}

#[test]
#[ignore = "night: real run"]
fn level_holds_behind_a_pooler() {
    // Creating one of the tables takes longer than the server's statement timeout.
    let slow_table = "CREATE FUNCTION slow() RETURNS event_trigger LANGUAGE plpgsql AS $$ BEGIN \
         IF current_query() LIKE '%lists (%' THEN PERFORM pg_sleep(1); END IF; END $$\n\
         CREATE EVENT TRIGGER slow ON ddl_command_start EXECUTE FUNCTION slow()\n";
    let start = r#"start = ["sh", "pooler.sh", "transaction"]"#;
    let Some(dir) = deployment("postgres", start, slow_table) else { return };
    if !is_installed("/usr/sbin/pgbouncer") {
        return;
    }
    let run = run(&dir, &format!("{SHORT_RUN} --isolation repeatable-read"));
    run.assert_verdict("valid");
    assert!(read(&dir, "latest/nodes/n1/stderr").contains("DROP TABLE"), "{run}");
    assert!(!run.report["notes"].to_string().contains("could not be dropped"), "{run}");
}

#[test]
#[ignore = "night: real run"]
fn pooler_without_transactions_is_rejected() {
    let Some(dir) = deployment("postgres", r#"start = ["sh", "pooler.sh", "statement"]"#, "") else {
        return;
    };
    if !is_installed("/usr/sbin/pgbouncer") {
        return;
    }
    let run = run(&dir, SHORT_RUN);
    assert_rejected(&run, "n1 does not allow transactions");
    assert_rejected(&run, "statement pooling mode");
}

#[test]
#[ignore = "night: real run"]
fn database_that_rejects_every_write_is_unknown() {
    let reader = "CREATE USER reader\nGRANT CREATE ON SCHEMA public TO reader\n\
         ALTER DEFAULT PRIVILEGES FOR ROLE reader REVOKE INSERT, UPDATE ON TABLES FROM reader\n";
    let keys = "user = \"reader\"\nstart = [\"sh\", \"postgres.sh\", \"{data}\"]";
    let Some(dir) = deployment("postgres", keys, reader) else { return };
    let run = run(&dir, SHORT_RUN);
    run.assert_verdict("unknown");
    assert!(run.report["figures"]["ops"]["ok"].as_u64() > Some(0), "reads succeed: {run}");

    let mut check = Command::new(env!("CARGO_BIN_EXE_harness"));
    check.args("run --system system.toml --rate 200 --out . --check".split(' ')).current_dir(dir.path());
    let output = check.output().unwrap();
    let printed = String::from_utf8_lossy(&output.stdout);
    assert!(printed.contains("txn: does not work; n1 responded: 42501 "), "{printed}");
    assert_eq!(output.status.code(), Some(254), "{printed}");
}

#[test]
#[ignore = "night: real run"]
fn tables_are_created_at_the_primary_and_awaited() {
    let keys = r#"nodes = 2
start = ["sh", "-c", """
    [ {node} = n1 ] || exec sh postgres.sh "$0"
    until pg_isready --quiet --host n2; do sleep 0.1; done
    pg_basebackup --host n2 --username postgres --pgdata "$0" --write-recovery-conf --checkpoint fast --no-sync
    for folder in /usr/lib/postgresql/*/bin; do PATH=$folder:$PATH; done
    exec postgres -D "$0" -h 0.0.0.0 -k /tmp -c recovery_min_apply_delay=1s
""", "{data}"]"#;
    let Some(dir) = deployment("postgres", keys, "") else { return };
    run(&dir, &format!("{SHORT_RUN} --isolation read-committed")).assert_verdict("valid");
    assert!(!read(&dir, "latest/history.jsonl").contains("42P01"), "a client missed a table");
}

/// The server runs with `autocommit=0` and `completion-type=CHAIN`. Unless clients override both,
/// transactions that they consider committed stay open.
#[test]
fn database_of_the_user_stays_as_it_was() {
    // Use the CSV storage engine, so that the test can read the rows after the server has stopped.
    let own_table = "CREATE TABLE test.lists (id VARCHAR(64) NOT NULL, value TEXT NOT NULL) ENGINE = CSV;\n\
         INSERT INTO test.lists VALUES ('k1', ' 900001');\n";
    let start =
        r#"start = ["sh", "-c", 'exec sh mariadb.sh "$PWD/db" --autocommit=0 --completion-type=CHAIN']"#;
    let Some(dir) = deployment("mysql", start, own_table) else { return };
    let run = run(&dir, &format!("{RUN_WITH_LONG_TIMEOUTS} --isolation read-committed"));
    // Require a valid verdict only in nightly CI, since a busy machine may execute too few operations. Even
    // an inconclusive run creates its tables, so the cleanup is still tested.
    run.assert_harmless();
    if is_nightly() {
        run.assert_verdict("valid");
    }

    assert_eq!(read(&dir, "db/test/lists.CSV"), "\"k1\",\" 900001\"\n");
    let files = fs::read_dir(dir.path().join("db/test")).unwrap();
    let names = files.map(|file| file.unwrap().file_name().into_string().unwrap());
    let others: Vec<String> = names.filter(|name| !name.starts_with("lists.")).collect();
    assert_eq!(others, ["db.opt"]);
}

#[test]
fn user_who_may_write_to_a_replica_is_rejected() {
    let keys = r#"nodes = 2
start = ["sh", "-c", """
    [ {node} = n1 ] && exec sh mariadb.sh "$0" --server-id=1 --log-bin=log
    cp follow.sql /tmp/own.sql
    exec sh mariadb.sh "$0" --server-id=2 --read-only
""", "{data}"]"#;
    let Some(dir) = deployment("mysql", keys, "") else { return };
    let follow = "CHANGE MASTER TO MASTER_HOST = 'n1', MASTER_USER = 'root', MASTER_CONNECT_RETRY = 1;\nSTART SLAVE;\n";
    fs::write(dir.path().join("follow.sql"), follow).unwrap();
    assert_rejected(
        &run(&dir, RUN_WITH_LONG_TIMEOUTS),
        "n2 is read-only, but the user `root` may write to it",
    );
}

#[test]
#[ignore = "night: real run"]
fn table_that_vanishes_is_a_loss() {
    let start = r#"start = ["sh", "mariadb.sh", "{data}"]"#;
    let Some(dir) = deployment("mysql", start, "DROP DATABASE test;\nCREATE DATABASE test;\n") else {
        return;
    };
    let kill = "[[step]]\nat = \"500ms\"\nlasting = \"100ms\"\nfault = \"kill\"\nnodes = \"all\"\n";
    fs::write(dir.path().join("schedule.toml"), kill).unwrap();
    let run = run(&dir, &format!("{SHORT_RUN} --workload counter --schedule schedule.toml"));
    run.assert_verdict("invalid");
    assert!(run.reason().starts_with("lost table: "), "{run}");
}
