//! Tests system file features: leaders, failovers, roles, options and time limits.
//!
//! The systems are shell commands whose nodes share one directory, which makes them correct and fast.

use std::fs;
use std::process::Command;

use serde_json::json;
use tempfile::TempDir;

use super::attempts::repeat_until;
use super::{Run, command, decided, has_namespaces, is_installed, record, run, survives, test_dir};

/// A client that stores each register in a file. Writes use an atomic rename, so the registers are
/// linearizable.
const CLIENT: &str = r#"
import json, os, pathlib, sys, time
time.sleep(float(os.environ.get("HARNESS_DELAY", 0)))
for line in sys.stdin:
    op = json.loads(line)
    file, new = pathlib.Path(op["key"]), pathlib.Path(f"new-{os.getpid()}")
    if op["f"] == "write":
        new.write_text(json.dumps(op["value"]))
        new.rename(file)
        outcome = {"type": "ok"}
    elif op["f"] == "read":
        outcome = {"type": "ok", "value": json.loads(file.read_text()) if file.exists() else None}
    else:
        outcome = {"type": "fail", "error": "not supported"}
    print(json.dumps(outcome), flush=True)
"#;

const HEAD: &str = r#"
protocol = "command"
client = ["python3", "client.py"]
defaults = { rate = 50, concurrency = 2 }
"#;

/// System file keys for a toy leader election: the node that holds a file lock is the leader. Each later
/// leader waits for `takeover` seconds before it announces itself.
const ELECTION: &str = r#"
start = ["flock", "lock", "sh", "-c", '''
    [ ! -e leader ] || sleep {takeover}
    echo {node} >leader
    exec sleep 1000''']
ready = ["true"]
leader = ["grep", "-qx", "{node}", "leader"]
connect-to = "leader"
timeouts = { failover = "1m", op = "1m", client = "1m" }
options.takeover = { default = 1 }
"#;

const ONE_NODE: &str = "nodes = 1\nstart = ['sleep', '1000']\nready = ['true']\n";

/// Creates a directory whose system file is [`HEAD`] followed by `text`. Returns `None` if Python is missing.
fn system(text: &str) -> Option<TempDir> {
    let file = format!("{HEAD}{text}");
    is_installed("python3").then(|| test_dir(&[("system.toml", &file), ("client.py", CLIENT)]))
}

fn seconds(time: &serde_json::Value) -> f64 {
    time.as_str().unwrap().trim_end_matches('s').parse().unwrap()
}

#[test]
fn fault_lasts_until_another_node_takes_writes() {
    let Some(dir) = system(ELECTION) else { return };
    // The takeover needs six seconds, so the fault must be extended beyond its default of five.
    let run =
        survives(&dir, "--system system.toml --nemesis kill --set takeover=6 --time-limit 10", &["kill"]);

    assert_eq!(run.report["leader"], json!({ "source": "observed" }));
    let kill = &run.faults()[0];
    let change = &run.report["leaders"][0];
    assert_ne!(kill["nodes"][0], change["leader"], "{run}");
    assert!(change["seconds"].as_f64().unwrap() < seconds(&kill["heal_requested"]), "{run}");
    let history = fs::read_to_string(dir.path().join("latest/history.jsonl")).unwrap();
    assert!(history.contains(&format!("\"node\":{}", change["leader"])), "clients follow the leader");
}

/// System file keys for a node that never becomes ready on its second start. It recovers only if it is killed
/// and started a third time.
const HANGS_ONCE: &str = r#"
nodes = 1
start = ["sh", "-c", 'echo $$ >>starts; echo replaying; exec sleep 1000']
ready = ["sh", "-c", 'kill -0 $(sed 2d starts | tail -n 1)']
maintenance = { works = ["true"], broken = ["sh", "-c", "echo no such table; exit 1"] }
timeouts = { op = "1m", client = "1m" }
"#;

const KILL_DURING_RECOVERY: &str = r#"step = [
    { when = "serving", lasting = "50ms", fault = "maintenance", command = "works" },
    { when = "previous-healed", lasting = "50ms", fault = "maintenance", command = "broken" },
    { when = "serving", lasting = "50ms", fault = "kill", nodes = "all" },
    { when = "previous-healed", on.output = "replaying", lasting = "50ms", fault = "kill", nodes = "all" },
]"#;

#[test]
fn kill_hits_a_recovery_and_broken_maintenance_is_reported() {
    let Some(dir) = system(HANGS_ONCE) else { return };
    fs::write(dir.path().join("steps.toml"), KILL_DURING_RECOVERY).unwrap();

    let run = survives(&dir, "--system system.toml --schedule steps.toml --time-limit 8", &["kill"]);

    let coverage = &run.report["coverage"];
    assert_eq!(coverage["facts"]["crash_during_recovery"], 1, "{run}");
    assert_eq!(coverage["maintenance"], json!({ "broken": 0, "works": 1 }), "{run}");
    assert!(run.report["notes"].to_string().contains("exit 1: no such table"), "{run}");
}

#[test]
fn run_without_the_promised_failover_is_unknown() {
    let Some(dir) = system(ELECTION) else { return };
    let flags = "--system system.toml --nemesis kill --set takeover=1000 --failover-timeout 1 --time-limit 7";
    let run =
        repeat_until(&mut command(dir.path(), flags), |run| run.ineffective_faults(&["kill"]).is_empty());

    assert_eq!(run.ineffective_faults(&["kill"]), [""; 0], "{run}");
    run.assert_verdict("unknown");
    assert!(run.reason().contains("no other node took over from"), "{run}");
}

#[test]
#[ignore = "night: real run"]
fn several_leaders_are_reported_before_the_run() {
    let Some(dir) = system(&ELECTION.replace(r#"["grep", "-qx", "{node}", "leader"]"#, r#"["true"]"#)) else {
        return;
    };
    let run = run(&dir, "--system system.toml --time-limit 1");

    let before_the_run = run.stderr.split("running").next().unwrap();
    assert!(before_the_run.contains("warning: n1 n2 n3 all seem to be the leader"), "{run}");
}

#[test]
#[ignore = "night: real run"]
fn leader_that_is_not_observed_is_called_assumed() {
    let Some(dir) = system(&format!("{ONE_NODE}version = ['echo', 'db v1.2.3 (test)']")) else { return };
    let run = run(&dir, "--system system.toml --time-limit 1 --op-timeout 60");

    assert_eq!(run.report["leader"], json!({ "source": "assumed", "node": "n1" }), "{run}");
    assert_eq!(run.report["program"]["version"], "1.2.3");
    assert!(run.report["writes"]["longest_outage_s"].is_number(), "{run}");
    assert_eq!(record(&dir, "run.json")["op_timeout_s"], 60.0);
    assert_eq!(record(&dir, "run.json")["rate"], 50.0, "the default of the file");
}

#[test]
#[ignore = "night: real run"]
fn clock_starts_when_the_clients_have_answered() {
    let Some(dir) = system(&format!("{ONE_NODE}options.delay.default = 2\ntimeouts.client = '1m'")) else {
        return;
    };
    let run = run(&dir, "--system system.toml --time-limit 1 --rate 0");

    // Each of the two clients has one op pending during its slow startup. Any further op shows that startup
    // didn't use up the time limit.
    assert!(run.report["figures"]["ops"]["ok"].as_u64().unwrap() > 2, "{run}");
    assert!(run.report["figures"]["seconds"].as_f64().unwrap() >= 3.0, "{run}");
}

#[test]
#[ignore = "night: real run"]
fn unresponsive_client_ends_the_run_early() {
    let Some(dir) = system(&format!("{ONE_NODE}options.delay.default = 1000\ntimeouts.client = '100ms'"))
    else {
        return;
    };
    let run = run(&dir, "--system system.toml --time-limit 1000");

    run.assert_verdict("unknown");
    assert!(run.reason().contains("no client program responded to its first op"), "{run}");
}

#[test]
#[ignore = "night: real run"]
fn final_reads_wait_for_the_command_agree() {
    // The `agree` command succeeds at startup, fails once before the final reads, and then succeeds again.
    let agree = "agree = ['sh', '-c', 'echo >>asked; [ $(wc -l <asked) != 2 ]']";
    let Some(dir) = system(&format!("{ONE_NODE}{agree}")) else { return };
    run(&dir, "--system system.toml --time-limit 1");

    assert_eq!(fs::read_to_string(dir.path().join("asked")).unwrap().lines().count(), 3);
}

const ROLES: &str = r#"
connect-to = "app"
options.greeting = { default = "hello" }

[role.app]
nodes = 1
after = "store"
templates = ["app.conf"]
prepare = ["sh", "-c", '[ -e started-2 ] && echo "$HARNESS_NODE" >>prepared']
start = ["sleep", "1000"]
ready = ["true"]

[role.store]
nodes = 3
start = ["sh", "-c", "touch started-{index}; exec sleep 1000"]
ready = ["test", "-e", "started-{index}"]
"#;

#[test]
fn roles_start_in_order_and_take_separate_faults() {
    let Some(dir) = system(ROLES) else { return };
    if !has_namespaces() {
        return;
    }
    fs::write(dir.path().join("app.conf"), "{greeting} {workload}\nstore {store.each.node}\n").unwrap();
    let faults = "--nemesis kill:store.all --interval 1,1 --time-limit 4";
    let flags = format!("--system system.toml --nodes store=2 --set greeting=hi {faults}");
    let run = survives(&dir, &flags, &["kill"]);

    assert_eq!(run.report["roles"], json!({ "app": ["n1"], "store": ["n2", "n3"] }));
    assert!(run.faults().iter().all(|fault| fault["nodes"] == json!(["n2", "n3"])), "{run}");
    let read = |path: &str| fs::read_to_string(dir.path().join(path)).unwrap();
    assert_eq!(read("latest/nodes/n1/config/app.conf"), "hi register\nstore n2\nstore n3\n");
    assert_eq!(read("prepared"), "n1\n");
    assert!(run.report["commands"]["same_faults"].as_str().unwrap().contains("--nodes store=2"), "{run}");
}

#[test]
#[ignore = "night: real run"]
fn built_in_system_can_be_a_role() {
    let file = "protocol = 'etcd'\nconnect-to = 'store'\n[role.other]\nsystem = 'raft'\nnodes = 2\n[role.store]\nsystem = 'raft'\nnodes = 1";
    if has_namespaces() {
        let run = decided(
            &test_dir(&[("system.toml", file)]),
            "--system system.toml --time-limit 1 --rate 50 --op-timeout 60",
        );
        run.assert_verdict("valid");
        assert_eq!(run.report["roles"]["other"], json!(["n2", "n3"]));
    }
}

const WITHOUT_READY: &str = "nodes = 1\nstart = ['sleep', '1000']\n";

#[track_caller]
fn assert_rejected(text: &str, flags: &str, expected: &str) {
    let Some(dir) = system(text) else { return };
    let run = run(&dir, &format!("--system system.toml {flags}"));
    assert!(run.code == Some(254) && run.stderr.contains(expected), "{text}: {run}");
}

#[test]
fn mistake_in_the_file_or_flags_gets_one_sentence() {
    for (keys, flags, expected) in [
        ("needs.no-such-db = 'apt-get install it'", "", "no-such-db is not installed: apt-get install it"),
        ("timeouts.failover = '1m'", "", "`timeouts.failover` needs the key `leader`"),
        ("", "--nodes etcd=1", "there is no role `etcd`"),
        ("", "--nemesis kill:db.leader", "--nemesis: unknown role `db`"),
    ] {
        assert_rejected(&format!("{WITHOUT_READY}{keys}"), flags, expected);
    }
}

#[test]
#[ignore = "night: real run"]
fn node_that_does_not_come_up_gets_one_sentence() {
    let prepare = format!("{WITHOUT_READY}prepare = ['sh', '-c', 'echo no licence; exit 7']");
    assert_rejected(&prepare, "", "`prepare` failed on n1 (exit 7); its output:\n  no licence");
    assert_rejected("start = ['sh', '-c', 'echo only on stdout; exit 3']", "", "only on stdout");
    assert_rejected(WITHOUT_READY, "--start-timeout 1", "within 1 s: n1");
    let without_leader = format!("{ONE_NODE}leader = ['false']");
    assert_rejected(&without_leader, "--start-timeout 5", "none of n1 reports that it is the leader");
}

#[test]
fn init_copies_a_system_that_can_be_tested() {
    let dir = test_dir(&[]);
    let harness = |words: &str| {
        Run::from_command(
            Command::new(env!("CARGO_BIN_EXE_harness")).args(words.split(' ')).current_dir(&dir),
        )
    };
    assert_eq!(harness("init").code, Some(0));
    assert_eq!(harness("init").code, Some(254), "files are never overwritten");

    if is_installed("python3") {
        let trial =
            harness("run --system example --workload cas-register --check --rate 50 --op-timeout 60 --out .");
        assert_eq!(trial.code, Some(0), "{trial}");
        for line in ["cas: works\n", "read: works\n", "write: works\n", "can be tested with cas-register\n"] {
            assert!(trial.stdout.contains(line), "{trial}");
        }
    }
}
