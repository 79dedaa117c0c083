//! `harness search` and `harness reduce`.

use std::fs;
use std::process::{Command, Stdio};

use tempfile::TempDir;

use super::outcome::Run;
use super::{run, test_dir};
use crate::commands::json_keys::assert_keys;

/// A system whose node crashes if the option `mode` is `brittle`.
const SYSTEM: &str = r#"
protocol = "command"
nodes = 1
start = ["sh", "node.sh", "{host}", "{port}", "{mode}"]
client = ["sh", "-c", "while read op; do echo '{\"type\":\"ok\"}'; done"]
defaults = { concurrency = 1, rate = 50 }
faults = ["pause"]
options.mode = { default = "sound", about = "whether the node ends" }
options.token = { default = "", about = "has no effect" }
op.book.arguments.seat = "unique"
invariant = [{ name = "holds", command = ["echo", '{"verdict":"valid"}'] }]
timeouts = { start = "5s" }
"#;

const NODE: &str = r#"
[ "$3" = sound ] && exec python3 -m http.server --bind "$1" "$2"
python3 -m http.server --bind "$1" "$2" & server=$!
while ! [ -s "$(echo "$HARNESS_DATA"/../../../history.jsonl)" ]; do sleep 0.1; done
kill $server; echo "FATAL: entry $$ is missing in $PWD/log" >&2; exit 3
"#;

fn system() -> TempDir {
    test_dir(&[("system.toml", SYSTEM), ("node.sh", NODE)])
}

pub(super) fn harness(dir: &TempDir, words: &str) -> Run {
    Run::from_command(&mut command(dir, words))
}

fn command(dir: &TempDir, words: &str) -> Command {
    let mut harness = Command::new(env!("CARGO_BIN_EXE_harness"));
    harness.args(words.split_whitespace()).arg("--json").current_dir(dir).stdin(Stdio::null());
    harness
}

const SHORT: &str = "search --system system.toml --nemesis none --time-limit 1 --out .";

#[test]
fn one_valid_run_is_too_few() {
    let search = harness(&system(), &format!("{SHORT} --seeds 0..1"));
    search.assert_verdict("unknown");
    assert_eq!(search.report["series"]["runs"], 1, "{search}");
    assert!(search.report["series"]["doubts"][0].to_string().contains("too few valid runs"), "{search}");
}

#[test]
#[ignore = "night: real run"]
fn listed_workload_that_does_not_work_makes_the_search_unknown() {
    let system = r#"protocol = "command"
start = ["sh", "-c", '[ $HARNESS_WORKLOAD != set ] && exec python3 examples/own-system/server.py {port} {data}/values.json']
client = ["python3", "examples/own-system/client.py", "{host}", "{port}"]
nodes = 1
vary = [{ workload = "set" }]
"#;
    let search = harness(&test_dir(&[("system.toml", system)]), &format!("{SHORT} --seeds 0..6 --rate 100"));
    search.assert_verdict("unknown");
    assert!(search.report.to_string().contains("the workload set fails even without faults"), "{search}");
}

#[test]
fn wrong_input_is_rejected_before_any_run() {
    let dir =
        test_dir(&[("system.toml", &format!("vary = [{{ nodes = [1, 99] }}]{SYSTEM}")), ("node.sh", NODE)]);
    for (words, why) in [
        ("search --system system.toml", "`vary`: --nodes 99"),
        ("search --nemesis wipe", "wipe"),
        ("search --for 0", "--for"),
        ("search --threads 0", "--threads"),
        ("run --chain 3", "--chain needs faults"),
        ("reduce .", "expected the directory of a run"),
    ] {
        let rejected = harness(&dir, words);
        assert!(rejected.code == Some(254) && rejected.stderr.contains(why), "{words}: {rejected}");
    }
}

#[test]
#[ignore = "night: real run"]
fn parts_have_the_verdict_of_all_their_runs() {
    let dir = system();
    for part in ["1/2", "2/2"] {
        harness(&dir, &format!("{SHORT} --seeds 0..6 --part {part}")).assert_verdict("valid");
    }
    let merged = harness(&dir, "merge .");
    merged.assert_verdict("valid");
    assert_eq!(merged.report["runs"], 6, "{merged}");
}

#[test]
#[ignore = "night: real run"]
fn repeated_crash_is_one_finding_and_can_be_ignored() {
    let flags = format!("{SHORT} --seeds 0..2 --set mode=brittle --no-shrink");
    let search = harness(&system(), &flags);
    search.assert_verdict("invalid");
    let [finding] = &search.report["findings"].as_array().unwrap()[..] else { panic!("{search}") };
    assert_eq!((&finding["kind"], &finding["runs"]), (&"crash".into(), &2.into()), "{search}");
    harness(&system(), &format!("{flags} --ignore missing")).assert_verdict("unknown");
}

#[test]
#[ignore = "night: real run"]
fn reduced_run_has_only_what_it_needs_and_no_local_path() {
    let dir = system();
    run(
        &dir,
        "--system system.toml --set mode=brittle --set token=hunter2 --nemesis pause --interval 1,1 --time-limit 4",
    );
    let reduced = Run::from_command(command(&dir, "reduce latest").env("SECRET_TOKEN", "hunter2"));
    reduced.assert_verdict("invalid");
    assert_eq!(reduced.report["reduction"]["after"]["faults"], 0, "{reduced}");

    let report = fs::read_to_string(dir.path().join("latest/reduced/README.md")).unwrap();
    assert!(report.contains("--set mode=brittle") && report.contains("is missing in ./log"), "{report}");
    assert!(!report.contains("hunter2") && !report.contains(dir.path().to_str().unwrap()), "{report}");
}

#[test]
#[ignore = "night: takes long"]
fn finding_that_never_recurs_gets_a_bug_report() {
    // Only the very first node process crashes, because `mkdir` fails at every later start.
    let node = format!("mkdir has-started && set -- \"$1\" \"$2\" brittle{NODE}");
    let dir = test_dir(&[("system.toml", SYSTEM), ("node.sh", &node)]);
    let search = harness(&dir, &format!("{SHORT} --seeds 0..1 --fail-fast"));
    search.assert_verdict("invalid");
    let reduction = &search.report["findings"][0]["reduction"];
    assert!(reduction["after"].is_null() && reduction["failed_runs"] == 0, "{search}");
    let report = fs::read_to_string(dir.path().join(reduction["report"].as_str().unwrap())).unwrap();
    assert!(report.contains("is missing in ./log") && report.contains("it didn't occur in"), "{report}");
}

/// Runs `harness search` on a two-node system whose standby takes over after `takeover` seconds. `keys` are
/// appended to its system file.
fn search_standby(takeover: &str, keys: &str) -> Run {
    let system = format!(
        r#"
        protocol = "command"
        nodes = 2
        one-port = true
        start = ["python3", "standby.py", "{takeover}"]
        client = ["python3", "standby.py", "--client", "{{host}}", "{{port}}"]
        defaults = {{ workload = "set", concurrency = 2, rate = 20 }}
        {keys}
        "#
    );
    let dir = test_dir(&[("system.toml", &system), ("standby.py", include_str!("standby.py"))]);
    let flags = "--nemesis partition --chain 2 --seeds 0..5 --for 3m --threads 3 --fail-fast --no-shrink";
    harness(&dir, &format!("search --system system.toml {flags} --out ."))
}

const VISIBLE_LEADER: &str = r#"leader = ["test", "-e", "{data}/primary"]"#;

#[test]
#[ignore = "night: real run"]
fn faults_last_until_a_slow_failover() {
    let search = search_standby("8", VISIBLE_LEADER);
    search.assert_verdict("invalid");
    assert!(search.report["calibration"]["failover_s"].as_f64().is_some_and(|time| time > 7.0), "{search}");
    assert_keys(&search.report["calibration"], "startup_s recovery_s");
}

#[test]
#[ignore = "night: real run"]
fn long_fault_causes_a_failover_that_the_harness_cannot_see() {
    let search = search_standby("25", "");
    search.assert_verdict("invalid");
    assert!(search.report["calibration"]["failover_s"].is_null(), "{search}");
}

#[test]
#[ignore = "night: real run"]
fn search_is_unknown_if_a_promised_failover_never_happens() {
    let search = search_standby("inf", &format!("{VISIBLE_LEADER}\ntimeouts.failover = '2s'"));
    search.assert_verdict("unknown");
    assert!(search.report["series"]["doubts"].to_string().contains("leader"), "{search}");
}
