//! Tests at which point during startup a role's `setup` command runs.

use super::{has_postgres, is_installed, run, test_dir};

const SHORT_RUN: &str = "--system system.toml --time-limit 1";
const DELAYED_SETUP: &str = "so `setup` runs anyway";

#[test]
#[ignore = "night: real run"]
fn setup_that_creates_the_user_is_not_delayed() {
    const SYSTEM: &str = r#"
        protocol = "postgres"
        user = "clerk"
        op.open.sql = "SELECT 1"
        [role.db]
        system = "postgres"
        setup = ["psql", "-h", "{host}", "-p", "{port}", "-U", "postgres", "-c", "CREATE USER clerk"]
    "#;
    if has_postgres() {
        let run = run(&test_dir(&[("system.toml", SYSTEM)]), SHORT_RUN);
        assert!(run.report["figures"]["ops"]["ok"].as_u64() > Some(0), "{run}");
        assert!(!run.stderr.contains(DELAYED_SETUP), "{run}");
    }
}

#[test]
#[ignore = "night: real run"]
fn setup_runs_with_a_warning_if_the_nodes_need_it_to_serve() {
    const SYSTEM: &str = r#"
        protocol = "redis"
        [role.db]
        system = "redis"
        nodes = 1
        setup = ["redis-cli", "-h", "{host}", "-p", "{port}", "-a", "locked", "CONFIG", "SET", "requirepass", ""]
    "#;
    if is_installed("redis-server") {
        let flags = format!("{SHORT_RUN} --set requirepass=locked --start-timeout 5");
        let run = run(&test_dir(&[("system.toml", SYSTEM)]), &flags);
        assert!(run.report["figures"]["ops"]["ok"].as_u64() > Some(0), "{run}");
        assert!(run.stderr.contains(DELAYED_SETUP), "{run}");
    }
}

#[test]
#[ignore = "night: waits for the start timeout"]
fn independent_servers_are_rejected_instead_of_blamed() {
    const SYSTEM: &str = r#"
        protocol = "redis"
        start = ["redis-server", "--bind", "{host}", "--port", "{port}", "--dir", "{data}", "--protected-mode", "no"]
    "#;
    if is_installed("redis-server") {
        let run = run(&test_dir(&[("system.toml", SYSTEM)]), SHORT_RUN);
        assert_eq!(run.code, Some(254), "{run}");
        assert!(run.stderr.contains("a key that was written at n1 never reached n2"), "{run}");
    }
}
