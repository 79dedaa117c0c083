//! Tests of custom faults, which a system file defines as commands.

use std::fs;
use std::process::{Child, Command, Stdio};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use tempfile::TempDir;

use super::attempts::repeat_until;
use super::processes::becomes_true;
use super::running::heal;
use super::{check_again, command, decide, has_namespaces, is_installed, run, survives, test_dir};

/// Custom faults. `mark` creates a file named after the node, and can't be healed while the file `stuck`
/// exists. The other two have no effect.
const FAULTS: &str = r#"
[fault.mark]
begin = ["touch", "{node}"]
heal = ["sh", "-c", "[ ! -e stuck ] && rm -f {node}"]
effect = ["ls", "{node}"]
[fault.nothing]
begin = ["true"]
heal = ["true"]
[fault.pretend]
begin = ["true"]
heal = ["true"]
effect = ["true"]
"#;
const NODE: &str = r#"protocol = "redis"
nodes = 1
start = ["redis-server", "--bind", "{host}", "--port", "{port}", "--dir", "{data}"]
defaults = { rate = 100 }
timeouts = { op = "20s" }"#;

/// Creates the test system's directory, or returns `None` if this machine can't run the system.
fn system(files: &[&str], step: &str) -> Option<TempDir> {
    let system = format!("{NODE}{FAULTS}");
    let step = format!("[[step]]\nafter = 30\n{step}\n");
    let mut all = vec![("system.toml", system.as_str()), ("schedule.toml", &step)];
    all.extend(files.iter().map(|name| (*name, "")));
    is_installed("redis-server").then(|| test_dir(&all))
}

const WITH_SCHEDULE: &str = "--system system.toml --schedule schedule.toml";

fn is_marked(dir: &TempDir) -> bool {
    dir.path().join("n1").exists()
}

/// Starts a long run and waits until its fault is active.
fn begin(dir: &TempDir) -> Child {
    let mut harness = command(dir.path(), &format!("{WITH_SCHEDULE} --time-limit 30"));
    let harness = harness.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    assert!(becomes_true(|| is_marked(dir)));
    harness
}

/// Signals the harness and waits for it to exit. Returns the exit code and the last line of standard error.
fn end(harness: Child, signal: Signal) -> (Option<i32>, String) {
    kill(Pid::from_raw(harness.id().cast_signed()), signal).unwrap();
    let output = harness.wait_with_output().unwrap();
    (
        output.status.code(),
        String::from_utf8_lossy(&output.stderr).lines().last().unwrap_or_default().to_owned(),
    )
}

#[test]
fn fault_counts_only_with_evidence() {
    let Some(dir) = system(&[], "") else { return };
    let flags = "--system system.toml --nemesis mark,pretend --interval 0.5,0.5 --time-limit 4.5";
    let run =
        repeat_until(&mut command(dir.path(), flags), |run| run.ineffective_faults(&["mark"]).is_empty());
    run.assert_verdict("unknown");
    assert!(run.reason().contains("the fault `pretend` had no effect"), "{run}");
    let strings: Vec<&str> = run.faults().iter().map(|fault| fault["text"].as_str().unwrap()).collect();
    assert!(strings.iter().any(|text| text.ends_with("mark n1; took effect: `effect` says: n1")), "{run}");
    assert_eq!(run.report["untested"][0]["fault"], "pretend", "{run}");
    assert!(!run.to_string().contains("transfer") && !is_marked(&dir), "{run}");
    assert!(!dir.path().join("latest/cleanup.json").exists());
    assert!(check_again(&dir, 2).contains("The history alone is valid"));
}

#[test]
#[ignore = "night: real run"]
fn fault_is_repeated_by_name() {
    let Some(dir) = system(&[], "") else { return };
    survives(&dir, "--system system.toml --nemesis mark --interval 0.5,0.5 --time-limit 3", &["mark"]);
    fs::copy(dir.path().join("latest/schedule.toml"), dir.path().join("schedule.toml")).unwrap();
    survives(&dir, &format!("{WITH_SCHEDULE} --time-limit 3"), &["mark"]);
}

#[test]
#[ignore = "night: real run"]
fn faults_that_do_nothing_make_the_run_unknown() {
    let Some(dir) = system(&[], "") else { return };
    let idle = run(&dir, "--system system.toml --nemesis pretend,nothing --interval 0.5,0.5 --time-limit 4");
    idle.assert_verdict("unknown");
    assert!(idle.faults().len() >= 2 && idle.reason().contains("none had an effect"), "{idle}");
}

/// A fault whose `effect` command succeeds only if the file `ready` exists. Its heal creates that file, so
/// the first injection has no effect.
const LATE_FAULT: &str = r#"
[fault.late]
begin = ["touch", "active"]
heal = ["sh", "-c", "rm -f active; touch ready"]
effect = ["ls", "active", "ready"]
"#;

#[test]
#[ignore = "night: real run"]
fn fault_without_effect_is_retried_and_the_retry_is_replayed() {
    let Some(dir) = system(&[], "") else { return };
    fs::write(dir.path().join("system.toml"), format!("{NODE}{LATE_FAULT}")).unwrap();
    // The default time limit has room for only one fault of this length.
    let retried = run(&dir, "--system system.toml --nemesis late --interval 15,1");
    retried.assert_verdict("valid");
    assert_eq!(retried.faults().len(), 2, "{retried}");

    // The first fault of the replay has an effect, because `ready` exists now.
    let replay = run(&dir, "--replay latest/case.json");
    replay.assert_verdict("valid");
    assert_eq!(replay.faults().len(), 2, "{replay}");
}

const ENDLESS_MARK: &str = "lasting = '500s'\nfault = 'mark'";

#[test]
fn last_line_says_what_could_not_be_healed() {
    let Some(dir) = system(&["stuck"], ENDLESS_MARK) else { return };
    let (code, last) = end(begin(&dir), Signal::SIGTERM);
    assert!(code == Some(255) && last.contains("could not heal or remove: the fault `mark n1`"), "{last}");
    assert!(last.contains(" heal /"), "{last}");

    assert_eq!(heal(&dir.path().join("latest"), "").code, Some(255));
    fs::remove_file(dir.path().join("stuck")).unwrap();
    assert_eq!((heal(&dir.path().join("latest"), "").code, is_marked(&dir)), (Some(0), false));
}

#[test]
fn fault_that_cannot_work_is_rejected() {
    for (table, why) in [
        ("[fault.kill]\nbegin = ['true']\nheal = ['true']", "line 6: the name `kill` is reserved"),
        ("[fault.cut]\nbegin = ['true']", "missing field `heal`"),
        ("[fault.cut]\nbegin = ['true']\nheal = ['./missing']", "`heal`: "),
        ("[fault.cut]\nbegin = ['true']\nheal = ['true']\nnodes = 'db.one'", "line 6: unknown role `db`"),
        ("[fault.other]\nbegin = ['true']\nheal = ['true']", "the system file adds other"),
    ] {
        let text = format!("{}\n{table}", NODE.replace("redis-server", "true"));
        let run = run(&test_dir(&[("system.toml", &text)]), "--system system.toml --nemesis cut");
        assert!(run.code == Some(254) && run.stderr.contains(why), "{table}: {run}");
    }
}

/// A script that interrupts a run while the primary is isolated, and prints any leftover routes and keys. It
/// then executes a complete run.
const IN_CLUSTER: &str = r#"set -e
run() { exec "$HARNESS" run --json --out . --system examples/running-redis/system.toml --nemesis isolate "$@"; }
routes() { for node in n1 n2 n3; do ip -n $node route; done | grep blackhole; }
(run --time-limit 600 >/dev/null) &
until routes >/dev/null; do kill -0 $!; sleep 0.05; done
kill -s INT $!
wait $! || [ $? = 2 ]
echo "left: $(routes)$(for number in 1 2 3; do redis-cli -h 10.77.0.$number role | grep -q master && redis-cli -h 10.77.0.$number keys '*'; done)." >&2
run --fail-fast --time-limit 60
"#;

#[test]
#[ignore = "night: real run"]
fn redis_in_namespaces_is_healed_and_loses_writes() {
    if !is_installed("redis-server") || !has_namespaces() {
        return;
    }
    let dir = test_dir(&[("test.sh", IN_CLUSTER)]);
    let mut cluster = Command::new("sh");
    cluster.args(["examples/running-redis/cluster.sh", "sh", "test.sh"]).current_dir(&dir);
    let run = decide(cluster.env("HARNESS", env!("CARGO_BIN_EXE_harness")));
    assert!(run.stderr.contains("\nleft: .\n"), "{run}");
    run.assert_invalid_with_luck();
}
