//! Tests operations that run a command, such as a test suite.

use std::fs;

use tempfile::TempDir;

use super::{decided, has_namespaces, run, test_dir};

const SYSTEM: &str = r#"
connect-to = "store"
defaults = { rate = 20 }
role.store = { nodes = 1, start = ["python3", "-m", "http.server", "--bind", "{host}", "{port}"] }
op.order = { run = ["sh", "order.sh"], arguments.id = "uuid", environment.ORDERS = "DIRECTORY/orders" }
op.list = { run = ["sh", "-c", 'echo "[$(paste -sd, DIRECTORY/orders)]"'], final = true }
invariant = [{ name = "orders are stored", acknowledged = "order.id", appears-in.op = "list" }]
"#;

const STORE_ORDER: &str = r#"echo "\"$HARNESS_ID\"" >>"$ORDERS""#;
const FLAGS: &str = "--system system.toml --nemesis none --time-limit 3";

/// Creates a system whose op `order` runs this script. The script can read its attempt's number from `$n`.
fn system(script: &str) -> TempDir {
    let script = format!("echo >>\"$ORDERS.count\"; n=$(wc -l <\"$ORDERS.count\")\n{script}");
    let dir = test_dir(&[("order.sh", &script), ("orders", "")]);
    let system = SYSTEM.replace("DIRECTORY", dir.path().to_str().unwrap());
    fs::write(dir.path().join("system.toml"), system).unwrap();
    dir
}

#[test]
#[ignore = "night: real run"]
fn failed_command_is_counted_but_not_acknowledged() {
    if !has_namespaces() {
        return;
    }
    let dir = system(&format!("if [ $n = 3 ]; then echo 'no stock'; exit 1; fi; {STORE_ORDER}"));
    let run = decided(&dir, FLAGS);
    run.assert_verdict("valid");
    assert_eq!(run.report["coverage"]["commands"]["order"]["failed"], 1, "{run}");
    assert!(fs::read_to_string(dir.path().join("latest/failed-commands.log")).unwrap().contains("no stock"));
}

#[test]
#[ignore = "night: real run"]
fn order_that_a_successful_command_drops_is_lost() {
    if !has_namespaces() {
        return;
    }
    decided(&system(&format!("[ $n = 3 ] || {STORE_ORDER}")), FLAGS).assert_verdict("invalid");
}

#[test]
#[ignore = "night: real run"]
fn command_that_keeps_failing_makes_the_run_unknown() {
    if !has_namespaces() {
        return;
    }
    let run = run(&system(&format!("[ $n -le 5 ] && {STORE_ORDER}")), FLAGS);
    run.assert_verdict("unknown");
    assert!(run.reason().contains("no write succeeded after"), "{run}");
}
