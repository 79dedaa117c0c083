//! Runs of the workloads `queue` and `topic`.

use super::{check_again, decided, record, survives, test_dir};

/// A client program that is its own broker, in memory. It drops each message whose number ends with
/// `$HARNESS_DROP`.
const BROKER: &str = r#"
import json, os, sys
queue = []
for line in sys.stdin:
    op, outcome = json.loads(line), {"type": "ok"}
    if op["f"] == "enqueue" and not str(op["value"]).endswith(os.environ["HARNESS_DROP"]):
        queue.append(op["value"])
    elif op["f"] == "dequeue":
        outcome.update(value=queue.pop(0) if queue else None, redelivered=False)
    elif op["f"] == "ack":
        outcome["confirmed"] = True
    print(json.dumps(outcome), flush=True)
"#;

const SYSTEM: &str = r#"
protocol = "command"
nodes = 1
start = ["python3", "-m", "http.server", "--bind", "{host}", "{port}"]
client = ["python3", "broker.py"]
timeouts = { op = "60s" }
defaults = { workload = "queue", concurrency = 1, rate = 200, redelivery = 0, expect = "fifo" }
options.drop = { default = "none" }
"#;

#[test]
#[ignore = "night: real run"]
fn queue_without_losses_is_valid() {
    let dir = test_dir(&[("system.toml", SYSTEM), ("broker.py", BROKER)]);
    decided(&dir, "--system system.toml --time-limit 1 --expect exactly-once").assert_verdict("valid");
    check_again(&dir, 0);
}

#[test]
fn queue_is_drained_and_its_losses_are_counted() {
    let dir = test_dir(&[("system.toml", SYSTEM), ("broker.py", BROKER)]);
    let run =
        decided(&dir, "--system system.toml --time-limit 1 --expect exactly-once --seed 1 --set drop=1");
    run.assert_verdict("invalid");
    let flags = record(&dir, "run.json")["workload_flags"].to_string();
    assert_eq!(flags, r#"["fifo","redelivery=0","exactly-once"]"#);
    let writes = &run.report["writes"];
    assert_eq!(writes["lost"].as_u64(), writes["acknowledged"].as_u64().map(|all| all.div_ceil(10)), "{run}");
    assert!(check_again(&dir, 1).contains("lost: "));
}

#[test]
fn event_store_keeps_its_topics_under_faults() {
    let flags = "--system event-store --workload topic --nemesis partition,kill --interval 2,1 --time-limit 8 --rate 100 --seed 1";
    survives(&test_dir(&[]), flags, &["partition", "kill"]);
}

#[test]
fn event_store_keeps_its_queue_under_faults() {
    let flags = "--system event-store --workload queue --nemesis partition,kill --interval 2,1 --time-limit 8 --rate 100 --seed 1";
    survives(&test_dir(&[]), flags, &["partition", "kill"]);
}
