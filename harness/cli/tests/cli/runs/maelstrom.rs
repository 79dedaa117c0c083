//! Tests `harness maelstrom` with real node programs. Most tests use virtual time, so machine load can't
//! affect them, and a few cover process I/O in real time. Faults and timeouts are tested in
//! `maelstrom::driver`.

use std::fs;
use std::io::{BufRead as _, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};

use super::attempts::repeat_until;
use super::machine::PYTHON_PATH;
use super::{Run, is_nightly, test_dir};
use crate::commands::json_keys::assert_keys;
use crate::http_client::Request;

const HARNESS: &str = env!("CARGO_BIN_EXE_harness");
const NODE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../maelstrom/tests/node.py");
const SHORT: &str =
    "--node-count 2 --concurrency 2n --rate 100 --time-limit 1 --settle 0.01 --seed 1 --no-shrink";

/// Returns a `harness maelstrom test` command for `node.py`. `node` is a workload and an optional bug, such
/// as `echo shouts`.
fn command(dir: &Path, node: &str, flags: &str) -> Command {
    let workload = node.split(' ').next().unwrap();
    let words = format!("maelstrom test --json -w {workload} {SHORT} {flags} {node}");
    let mut harness = Command::new(HARNESS);
    harness.args(words.split_whitespace()).args(["--bin", NODE]).current_dir(dir).env("PATH", &*PYTHON_PATH);
    harness
}

fn test_in(dir: &Path, node: &str, flags: &str) -> Run {
    Run::from_command(&mut command(dir, node, flags))
}

fn test(node: &str, flags: &str) -> Run {
    test_in(test_dir(&[]).path(), node, flags)
}

/// Runs the test node, and returns the harness's text output and exit code.
fn printed(node: &str, flags: &str) -> (String, Option<i32>) {
    let dir = test_dir(&[]);
    let workload = node.split(' ').next().unwrap();
    let words = format!("maelstrom test -w {workload} {flags} --bin");
    let mut command = Command::new(HARNESS);
    command.args(words.split_whitespace()).arg(NODE).args(node.split(' ')).current_dir(&dir);
    let output = command.env("PATH", &*PYTHON_PATH).output().unwrap();
    (String::from_utf8(output.stdout).unwrap(), output.status.code())
}

#[track_caller]
fn assert_reason(run: &Run, rule: &str, words: &str) {
    run.assert_verdict("invalid");
    assert!(
        run.report["rule"] == rule && run.report["reason"].as_str().unwrap().contains(words),
        "{}",
        run.report
    );
}

#[test]
fn correct_node_passes_every_workload() {
    let seeds = if is_nightly() { 3 } else { 1 };
    let workloads =
        "echo unique-ids broadcast g-set g-counter pn-counter lin-kv kafka txn-list-append txn-rw-register";
    for workload in workloads.split(' ') {
        let dir = test_dir(&[]);
        for seed in 1..=seeds {
            test_in(dir.path(), workload, &format!("--strict --seed {seed}")).assert_verdict("valid");
        }
        if workload != "echo" {
            let checked = Run::from_command(
                Command::new(HARNESS).args(["check", "--json", "store/latest"]).current_dir(&dir),
            );
            checked.assert_verdict("valid");
        }
    }
}

#[test]
fn each_checker_finds_its_planted_bug() {
    let cases = [
        ("echo shouts", "mismatch"),
        ("unique-ids local", "duplicate-id"),
        ("broadcast local", "lost"),
        ("g-set local", "lost"),
        ("g-counter local", "wrong-sum"),
        ("pn-counter local", "wrong-sum"),
        ("lin-kv local", "linearizability"),
        ("kafka skips", "logs"),
        ("txn-list-append local", "isolation"),
        ("txn-rw-register local", "isolation"),
    ];
    for (node, rule) in cases {
        assert_reason(&test(node, ""), rule, "");
    }
}

#[test]
fn wrong_results_pass_only_by_maelstroms_rules() {
    let cases = [
        ("broadcast invents", "eventual-set", "which no op has added"),
        ("g-counter invents", "wrong-sum", "the adds so far give only"),
        ("lin-kv forgets", "linearizability", ""),
        ("txn-rw-register zero", "isolation", ""),
        ("txn-list-append first-step", "mismatch", "does not match"),
    ];
    for (node, rule, words) in cases {
        let flags = "--consistency-models read-committed";
        let lenient = test(node, &format!("{flags} --maelstrom-rules"));
        lenient.assert_verdict("valid");
        assert_eq!(lenient.report["stricter"][0]["rule"], rule);
        assert_reason(&test(node, flags), rule, words);
    }
}

#[test]
fn stall_is_reported_before_a_rare_mistake() {
    let run = test("unique-ids tires", "--strict --node-count 1 --rate 20 --time-limit 3");
    assert_reason(&run, "no-progress", "more ended with");
    assert_eq!(run.report["stricter"][0]["rule"], "malformed-reply", "{run}");
}

#[test]
fn value_that_misses_one_node_is_invalid() {
    // With the bug `blind`, reads on n0 return no values. Maelstrom's rules still pass the run, because the
    // last read goes to n1.
    let series = SHORT.replace("--seed 1", "--seeds 1..3");
    let (text, code) = printed("broadcast blind", &series);
    assert_eq!(code, Some(1), "{text}");
    let (text, code) = printed("broadcast blind", &format!("{series} --maelstrom-rules"));
    assert!(code == Some(0) && text.contains("with --strict"), "{text}");
}

#[test]
fn named_fault_that_never_starts_makes_the_run_unknown() {
    // The first fault lasts until the time limit, which leaves no time for the second.
    let run = test("unique-ids", "--no-mix --nemesis pause,kill --nemesis-interval 1000 --rate 20");
    run.assert_verdict("unknown");
    assert!(run.report["reason"].as_str().unwrap().starts_with("these faults had no effect"), "{run}");
}

#[test]
fn node_that_reports_a_conflict_for_every_write_does_not_pass() {
    // Only conflicts without a concurrent op count, so the result would depend on the load in real time.
    if super::virtual_time::is_skipped() {
        return;
    }
    let run = test("lin-kv conflicts", "--rate 10 --time-limit 20");
    run.assert_verdict("unknown");
    assert!(run.report["reason"].as_str().unwrap().starts_with("no write succeeded at n0"), "{run}");
}

#[test]
fn values_that_never_arrive_have_no_latency() {
    for node in ["broadcast local", "broadcast blind"] {
        let (text, _) = printed(node, &format!("{SHORT} --verbose"));
        assert!(text.contains("never reached every node") && !text.contains("median"), "{text}");
        assert!(text.contains("acknowledged the value "), "{text}");
    }
}

#[test]
fn reply_to_the_wrong_address_is_named() {
    let flags = "--node-count 1 --rate 5";
    assert_reason(&test("echo keeps-init", flags), "misaddressed-reply", "sent `init_ok` to n0, not to c0");
    let run = test("echo keeps-echo", flags);
    assert!(run.report["remarks"].to_string().contains("sent `echo_ok` to n0, not to c"), "{run}");
}

#[test]
fn unrelated_mistakes_are_mentioned_beside_the_reason() {
    let run = test("unique-ids refuses", "--node-count 1 --rate 5");
    assert_reason(&run, "no-success", "no `generate` succeeded");
    assert_eq!(run.report["stricter"][0]["rule"], "unknown-request");
    assert!(run.report["remarks"].to_string().contains("may have died: `KeyError: 7`"), "{run}");
}

#[test]
fn mistakes_of_beginners_get_one_sentence() {
    let cases = [
        ("buffers", "not-flushed", "flush standard output after each message"),
        ("anonymous", "no-in-reply-to", r#"expected `"in_reply_to": 1`"#),
        ("prints", "not-json", "n0 wrote `got a request` to standard output"),
        ("stranger", "unknown-address", r#"its `dest` `"n9"` is not an address"#),
        ("extra", "malformed-reply", "must not have the field `extra`"),
    ];
    for (bug, rule, words) in cases {
        assert_reason(&test(&format!("echo {bug}"), "--node-count 1 --rate 5"), rule, words);
    }
}

#[test]
fn crash_is_reported_with_the_end_of_the_log() {
    assert_crash_is_reported("");
}

#[test]
#[ignore = "night: real run"]
fn crash_is_reported_in_real_time() {
    assert_crash_is_reported("--real-time");
}

fn assert_crash_is_reported(flags: &str) {
    let run = test("echo crashes", &format!("--node-count 1 {flags}"));
    assert_reason(&run, "crash", "n0 exited with code 1");
    assert!(run.report["node_output"].to_string().contains("the planted crash"), "{run}");
    assert!(run.report["signature"].as_str().unwrap().starts_with("crash: KeyError in "), "{run}");
    assert_keys(&run.report, "other_findings");
    let flags = "command workload bin arguments strict maelstrom-rules seed log-stderr log-net-send log-net-recv seeds \
                 real-time no-mix replay no-shrink shrink node-count nodes nodes-file concurrency \
                 time-limit rate latency latency-dist nemesis nemesis-interval settle topology availability \
                 consistency-models key-count max-txn-length max-writes-per-key max-messages";
    assert_keys(&run.report["case"], flags);
}

#[test]
#[ignore = "night: real run"]
fn test_count_takes_the_following_seeds() {
    let run = test("echo", "--node-count 1 --time-limit 0.1 --test-count 3 --real-time");
    run.assert_verdict("valid");
    assert_eq!(run.report["seed"], 3);
}

#[test]
fn storm_ends_at_its_limit_and_names_its_type() {
    let run = test("echo storm", "--max-messages 3000 --time-limit 60");
    run.assert_verdict("unknown");
    let reason = run.report["reason"].as_str().unwrap();
    assert!(reason.contains("more than 3000 messages") && reason.contains("`gossip`"), "{reason}");
}

#[test]
fn paused_and_killed_nodes_come_back() {
    let dir = test_dir(&[]);
    // The test node updates its whole state with one compare-and-set per op, so a kill loses nothing.
    let flags = "--nemesis pause,kill --nemesis-interval 0.2 --time-limit 2 --concurrency 20 --settle 2";
    let mut harness = command(dir.path(), "g-set", &format!("{flags} --real-time --no-mix"));
    // Retry if no add succeeded, since kills can interrupt every add on a busy machine.
    repeat_until(&mut harness, |run| run.report["rule"] != "no-success").assert_verdict("valid");
    let log =
        |node| fs::read_to_string(dir.path().join(format!("store/latest/node-logs/{node}.log"))).unwrap();
    assert!((log("n0") + &log("n1")).matches("I am").count() > 2, "a node was initialized again");
}

#[test]
fn maelstrom_alias_writes_compatible_output() {
    let dir = test_dir(&[]);
    let maelstrom = dir.path().join("maelstrom");
    std::os::unix::fs::symlink(HARNESS, &maelstrom).unwrap();
    let mut command = Command::new(&maelstrom);
    command
        .args(["test", "-w", "broadcast", "--bin", NODE, "broadcast"])
        .args(SHORT.split(' '))
        // The first op of this seed is a broadcast, so the run has a verdict however few ops follow.
        .args(["--seed", "2", "--real-time"])
        .current_dir(&dir);
    let printed = String::from_utf8(command.output().unwrap().stdout).unwrap();
    assert!(printed.contains(":msgs-per-op ") && printed.ends_with("Everything looks good!\n"), "{printed}");

    let read = |name: &str| fs::read_to_string(dir.path().join("store/latest").join(name)).unwrap();
    let results = read("results.edn");
    assert!(history::Edn::read_all(&results).is_ok() && results.ends_with(":valid? true}\n"), "{results}");
    assert!(
        [":ok-fraction ", ":stable-latencies {0 0, 0.5 0,"].iter().all(|key| results.contains(key)),
        "{results}"
    );
    assert!(read("history.edn").contains(":f :broadcast"));
    assert_eq!(read("node-logs/n1.log"), "I am </script>n1\n");
    assert!(read("report.html").contains(r"I am \u003c/script>n1"), "a log stays text");

    let files = dir.path().join("store/latest/node-files");
    fs::create_dir(&files).and_then(|()| fs::write(files.join("report.html"), "<script>")).unwrap();
    let mut server = Command::new(&maelstrom)
        .args(["serve", "-p", "0"])
        .current_dir(&dir)
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let announced = BufReader::new(server.stdout.take().unwrap()).lines().next().unwrap().unwrap();
    let get = |path: &str, host: &str| {
        let request = Request::new(announced.split('/').nth(2).unwrap(), &format!("GET {path}"));
        request.header("host", host).send().unwrap().text
    };
    let [index, page, outside] =
        ["/", "/latest/report.html", "/../examples/record.py"].map(|path| get(path, "localhost"));
    let of_node = get("/latest/node-files/report.html", "localhost");
    let foreign = get("/", "other.invalid");
    server.kill().and_then(|()| server.wait()).unwrap();
    assert!(index.contains("broadcast/") && page.contains("No violation in "), "{index}");
    assert!(
        page.contains("text/html") && of_node.contains("text/plain") && of_node.ends_with("<script>"),
        "{of_node}"
    );
    assert!(outside.starts_with("HTTP/1.1 404") && foreign.starts_with("HTTP/1.1 403"));
}

#[test]
fn wrong_arguments_are_rejected_with_a_hint() {
    let dir = test_dir(&[("node.py", "print()")]);
    for (words, fix) in [
        ("maelstrom test -w echo", "--bin is missing"),
        ("maelstrom test --bin node.py", "chmod +x node.py"),
        ("maelstrom test --bin node.py --nemesis partitions", "did you mean `partition`"),
        ("maelstrom test --bin node.py --concurrency 0n", "--concurrency must be"),
        ("maelstrom test --bin node.py --nodes n1,c1", "not a client's name"),
        ("challenge 7 --bin node.py", "known: 1, 2, 3a"),
    ] {
        let run = Run::from_command(Command::new(HARNESS).args(words.split(' ')).current_dir(&dir));
        assert!(run.code == Some(254) && run.stderr.contains(fix), "{words}: {}", run.stderr);
    }
}

#[test]
fn recheck_accepts_a_fixed_node_but_not_one_that_rejects_requests() {
    if super::virtual_time::is_skipped() {
        return;
    }
    let dir = test_dir(&[]);
    test_in(dir.path(), "echo shouts", "--rate 10").assert_verdict("invalid");
    // Pretend that every run failed, so that `recheck` needs only two passing runs to confirm a fix.
    let path = dir.path().join("store/latest/finding.json");
    let mut finding: serde_json::Value = serde_json::from_slice(&fs::read(&path).unwrap()).unwrap();
    finding["rate"] = serde_json::json!({ "failed": 100, "runs": 100 });
    fs::write(path, finding.to_string()).unwrap();

    for (node, status) in [("", "still-fails"), ("-- echo refuses", "other-bug"), ("-- echo", "fixed")] {
        let mut harness = Command::new(HARNESS);
        harness.args(["recheck", "--json", "store/latest"]).args(node.split_whitespace());
        let recheck = Run::from_command(harness.current_dir(&dir).env("PATH", &*PYTHON_PATH));
        assert_eq!(recheck.report["findings"][0]["status"], status, "{recheck}");
    }
}
