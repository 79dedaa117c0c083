//! SQL databases, where they are installed.

use std::sync::{Mutex, PoisonError};

use serde_json::Value;

use super::{EXAMPLES, has_namespaces};

/// One database at a time: they would slow down the other tests.
static MACHINE: Mutex<()> = Mutex::new(());

/// The results of a run with these flags, and the text that it printed. None if the database is not installed.
#[expect(clippy::print_stdout, reason = "a test that is skipped says why")]
fn run(flags: &str) -> Option<Value> {
    let _machine = MACHINE.lock().unwrap_or_else(PoisonError::into_inner);
    let out = tempfile::tempdir().unwrap();
    let (code, results, said) = super::run(out.path(), &flags.split(' ').collect::<Vec<_>>());
    if said.contains("is not installed") {
        println!("skipped: {said}");
        return None;
    }
    assert!(matches!(code, Some(0 | 1)), "{flags}: {code:?}: {said}\n{results:#}");
    Some(results)
}

#[test]
fn postgres_keeps_its_weak_levels_and_no_stronger_one() {
    for level in ["read-committed", "repeatable-read"] {
        let flags = format!("--system postgres --isolation {level}");
        let Some(results) = run(&format!("{flags} --rate 500 --time-limit 3")) else { return };
        assert_eq!(results["verdict"], "valid", "{level}: {results:#}");
        let results = run(&format!("{flags} --expect serializable --fail-fast")).unwrap();
        assert_eq!(results["verdict"], "invalid", "{level}: {results:#}");
        let remarks = results["checks"][0]["remarks"].to_string();
        assert!(remarks.contains("anomalies: "), "{remarks}");
        let sent = results["sent"].to_string();
        assert!(sent.contains("SELECT value FROM lists") || sent.contains("ON CONFLICT"), "{sent}");
    }
}

#[test]
fn killed_postgres_loses_no_transaction() {
    let flags = "--system postgres --isolation read-committed --nemesis kill,pause --interval 1,2 --time-limit 12 --rate 300";
    let Some(results) = run(flags) else { return };
    assert_eq!(results["verdict"], "valid", "{results:#}");
    let effective = results["faults"].as_array().unwrap().iter().filter(|fault| fault["took_effect"] == true);
    assert!(effective.count() >= 2, "{results:#}");
}

#[test]
fn mariadb_loses_updates_at_repeatable_read() {
    let Some(results) = run("--system mariadb --isolation repeatable-read --fail-fast") else { return };
    assert_eq!(results["verdict"], "invalid", "{results:#}");
    let remarks = results["checks"][0]["remarks"].to_string();
    assert!(remarks.contains("snapshot") || remarks.contains("read-committed"), "{remarks}");
    let results = run("--system mariadb --time-limit 3 --rate 300").unwrap();
    assert_eq!(results["verdict"], "valid", "{results:#}");
}

/// It does not keep this level even without faults.
#[test]
fn galera_recovers_from_a_kill_of_all() {
    let flags = format!(
        "--system galera --isolation repeatable-read --schedule {EXAMPLES}/kill-all.toml --time-limit 10"
    );
    let Some(results) = has_namespaces().then(|| run(&format!("{flags} --rate 300"))).flatten() else {
        return;
    };
    assert_eq!(results["verdict"], "invalid", "{results:#}");
    assert_eq!(results["faults"][0]["took_effect"], true, "{results:#}");
    assert_eq!(results["failings"]["stuck"], serde_json::json!([]), "{results:#}");
}

#[test]
fn postgres_replicas_catch_up_with_their_isolated_primary() {
    if !has_namespaces() || !std::path::Path::new("/usr/lib/postgresql").exists() {
        return;
    }
    let flags = "--isolation repeatable-read --nemesis partition --interval 3,1 --time-limit 5 --rate 200";
    let results = run(&format!("--system {EXAMPLES}/postgres-replicas/system.toml {flags}")).unwrap();
    assert_eq!(results["verdict"], "valid", "{results:#}");
    assert_eq!(results["faults"][0]["blocks"][0][0], "n1", "{results:#}");
}

/// At this level, no anomaly need follow from it.
#[test]
fn commit_that_was_not_written_is_lost() {
    let flags = "--set synchronous_commit=off --set wal_writer_delay=10s --nemesis kill --interval 1,2 --time-limit 7";
    let Some(results) = run(&format!("--system postgres --isolation read-committed {flags} --rate 200"))
    else {
        return;
    };
    assert!(results["checks"].to_string().contains("lost commit: "), "{results:#}");
    assert_eq!(results["verdict"], "invalid");
}

#[test]
fn other_workloads_work_with_sql() {
    for system in ["postgres", "mariadb"] {
        for workload in ["cas-register", "set", "counter", "unique-ids", "bank", "lock"] {
            let flags = format!("--system {system} --workload {workload} --time-limit 1 --rate 300");
            let Some(results) = run(&flags) else { break };
            assert_eq!(results["verdict"], "valid", "{flags}: {results:#}");
        }
    }
}

/// Any database with one of the protocols can be described by a file.
#[test]
fn system_file_can_name_a_sql_database() {
    if !super::is_installed("mariadbd") {
        return;
    }
    let file = format!("{EXAMPLES}/own-system/mariadb.toml");
    let results = run(&format!("--system {file} --workload register --time-limit 2")).unwrap();
    assert_eq!(results["verdict"], "valid", "{results:#}");
}
