//! Runs against PostgreSQL and MariaDB. A test is skipped if its database isn't installed.

use super::{decided, has_namespaces, has_postgres, is_installed, survives, test_dir};

/// Runs `system` without faults, once for each string of flags in `variants`, and asserts that every run is
/// valid.
fn assert_valid(system: &str, variants: &[&str]) {
    for flags in variants {
        let run = decided(&test_dir(&[]), &format!("--system {system} --time-limit 2 --rate 200 {flags}"));
        if run.is_skipped() {
            return;
        }
        run.assert_verdict("valid");
    }
}

const OTHER_WORKLOADS: [&str; 6] = [
    "--workload cas-register",
    "--workload set",
    "--workload counter",
    "--workload unique-ids",
    "--workload bank",
    "--workload lock",
];

#[test]
#[ignore = "night: real run"]
fn postgres_keeps_its_weak_levels() {
    assert_valid("postgres", &["--isolation read-committed", "--isolation repeatable-read"]);
}

#[test]
fn mariadb_is_serializable() {
    assert_valid("mariadb", &["--isolation serializable"]);
}

#[test]
#[ignore = "night: real run"]
fn other_workloads_work_with_postgres() {
    assert_valid("postgres", &OTHER_WORKLOADS);
}

#[test]
#[ignore = "night: real run"]
fn other_workloads_work_with_mariadb() {
    assert_valid("mariadb", &OTHER_WORKLOADS);
}

/// A user's system file can describe any database that speaks the MySQL or PostgreSQL protocol.
#[test]
#[ignore = "night: real run"]
fn system_file_can_name_a_sql_database() {
    if is_installed("mariadbd") {
        assert_valid("examples/own-system/mariadb.toml", &["--workload register"]);
    }
}

#[test]
fn killed_postgres_loses_no_transaction() {
    if has_postgres() {
        let faults = "--nemesis kill,pause,restart --interval 1,1 --time-limit 9 --rate 200 --seed 1";
        let flags = format!("--system postgres --isolation read-committed {faults}");
        survives(&test_dir(&[]), &flags, &["kill", "pause", "restart"]);
    }
}

#[test]
#[ignore = "night: real run"]
fn postgres_replicas_catch_up_with_their_isolated_primary() {
    if !has_postgres() || !has_namespaces() {
        return;
    }
    let flags = "--isolation repeatable-read --nemesis partition --interval 3,1 --time-limit 5 --rate 200";
    let flags = format!("--system examples/postgres-replicas/system.toml {flags}");
    let run = survives(&test_dir(&[]), &flags, &["partition"]);
    assert_eq!(run.faults()[0]["blocks"][0][0], "n1", "{run}");
}
