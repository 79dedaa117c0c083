//! Tests the programming course. It runs in virtual time, so machine load can't change a verdict.
//!
//! The same seed gives a different run with a different Python version. CI therefore replays cases whose
//! faults expose a mistake on several versions, and nightly CI searches seeds as a student would.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::process::Command;

use serde_json::{Value, json};
use tempfile::TempDir;

use super::machine::PYTHON_PATH;
use super::virtual_time::is_skipped;
use super::{Run, is_long_nightly, is_nightly, test_dir};

const HARNESS: &str = env!("CARGO_BIN_EXE_harness");
const SECOND: u64 = 1_000_000_000;

/// The seed that exposes each mistake in CI, with Python 3.11 and 3.12.
const SEED: u64 = 0;
/// The flag that searches many seeds. The search stops at the first failure.
const SEARCH: &str = "--seeds 0..500";

/// Creates the course directory that a student gets.
fn course() -> TempDir {
    let dir = test_dir(&[]);
    assert!(
        Command::new(HARNESS).args(["init", "course"]).current_dir(&dir).output().unwrap().status.success()
    );
    dir
}

fn grade(course: &TempDir, words: &str) -> Run {
    let mut harness = Command::new(HARNESS);
    // Use one thread, because a second thread would mostly waste time on seeds beyond the first failure.
    harness.args(["course", "--json", "--no-shrink", "--threads", "1"]).args(words.split_whitespace());
    Run::from_command(harness.env("PATH", &*PYTHON_PATH).current_dir(course.path().join("course")))
}

#[track_caller]
fn assert_breaks(run: &Run, rules: &[&str]) {
    run.assert_verdict("invalid");
    assert!(
        rules.iter().any(|rule| run.report["rule"] == *rule) && run.report["repetition"] == "exact",
        "{run}"
    );
}

/// Grades a program that has a deliberate mistake, and asserts that it doesn't pass.
#[track_caller]
fn grade_mistake(course: &TempDir, step: &str, program: &str, flags: &str) -> Run {
    let words = format!("{step} --bin solutions/{program}.py");
    let run = grade(course, &format!("{words} {flags}"));
    assert_ne!(
        run.code,
        Some(0),
        "`{flags}` no longer shows the mistake. In the directory of `harness init course`, this finds a new case:\n\
         harness course {words} {SEARCH}"
    );
    run
}

/// Asserts that the typical mistake fails the step, and that the solution passes on the same seed. In nightly
/// CI, the solution must pass all seeds.
fn assert_step(step: &str, rules: &[&str]) {
    if is_skipped() {
        return;
    }
    let course = course();
    let stored = format!("--seed {SEED}");
    let [for_mistake, for_solution] = if is_nightly() { [SEARCH, ""] } else { [stored.as_str(); 2] };
    assert_breaks(&grade_mistake(&course, step, &format!("{step}_mistake"), for_mistake), rules);
    grade(&course, &format!("{step} --bin solutions/{step}.py {for_solution}")).assert_verdict("valid");
}

/// Like `assert_step`, for the more expensive Raft steps. Regular CI uses fixed faults that expose the
/// mistake quickly.
fn assert_raft_step(step: &str, rules: &[&str], seconds: u64, faults: &Value) {
    if is_nightly() {
        return assert_step(step, rules);
    }
    if is_skipped() {
        return;
    }
    let course = course();
    write_case(&course, workload_of(step), seconds, faults);
    assert_breaks(&grade_mistake(&course, step, &format!("{step}_mistake"), "--replay case.json"), rules);
    grade(&course, &format!("{step} --bin solutions/{step}.py --replay case.json")).assert_verdict("valid");
}

fn workload_of(raft_step: &str) -> &'static str {
    if raft_step == "election" { "echo" } else { "lin-kv" }
}

fn write_case(course: &TempDir, workload: &str, seconds: u64, faults: &Value) {
    let script = json!({ "ops": null, "faults": faults });
    let case =
        json!({ "workload": workload, "seed": SEED, "time_limit": seconds * SECOND, "script": script });
    fs::write(course.path().join("course/case.json"), case.to_string()).unwrap();
}

/// Returns faults that isolate one leader after another for `milliseconds` each, starting after one second.
fn isolations(milliseconds: u64, seconds: u64) -> Value {
    let length = milliseconds * SECOND / 1000;
    let starts = (0..(seconds - 1) * SECOND / length).map(|count| SECOND + count * length);
    starts
        .map(|from| json!({ "from": from, "until": from + length, "fault": { "kind": "isolate" } }))
        .collect()
}

#[test]
fn echo_needs_a_flush() {
    assert_step("echo", &["not-flushed"]);
}

#[test]
fn gossip_needs_confirmations() {
    assert_step("gossip", &["lost"]);
}

#[test]
fn counter_needs_a_count_per_node() {
    assert_step("counter", &["wrong-sum"]);
}

#[test]
fn copy_must_catch_up_before_a_read() {
    assert_step("copies", &["linearizability"]);
}

#[test]
fn election_needs_one_vote_per_term() {
    // Two nodes wake up together, and ask the third for its vote in the same term.
    let pause =
        |node, until| json!({ "from": 0, "until": until, "fault": { "kind": "pause", "node": node } });
    let faults = json!([pause("n0", SECOND), pause("n1", SECOND), pause("n2", SECOND + SECOND / 10)]);
    assert_raft_step("election", &["two-leaders"], 3, &faults);
}

#[test]
fn log_must_survive_a_late_append() {
    let late = json!({ "kind": "late", "percent": 20, "max_delay": SECOND / 2 });
    let faults = json!([{ "from": 0, "until": 3 * SECOND, "fault": late }]);
    assert_raft_step("log", &["crash", "linearizability"], 3, &faults);
}

#[test]
fn commit_needs_the_election_restriction() {
    // Either rule can fire first: the course's Raft skeleton crashes if a committed entry is removed, and a
    // client may observe the loss.
    assert_raft_step("commit", &["crash", "linearizability"], 8, &isolations(500, 8));
}

#[test]
fn leader_must_confirm_a_read() {
    assert_raft_step("reads", &["read-unconfirmed"], 7, &isolations(2000, 7));
}

#[test]
fn skeleton_says_what_is_missing() {
    if is_skipped() {
        return;
    }
    let course = course();
    let run = grade(&course, "1");
    assert_breaks(&run, &["crash"]);
    assert!(run.report["node_output"].to_string().contains("write this"), "{run}");
    assert!(grade(&course, "gosip").stderr.contains("did you mean `gossip`?"));
}

#[test]
#[ignore = "night: takes long"]
fn only_a_passed_step_names_the_next_one() {
    if is_skipped() {
        return;
    }
    let course = course();
    let grade_echo = |flags: &str, verdict: &str| {
        let mut harness = Command::new(HARNESS);
        harness.args(["course", "echo", "--no-shrink", "--threads", "1"]).args(flags.split(' '));
        // With `CARGO` set, the hint would say `cargo harness`.
        harness.env_remove("CARGO").env("PATH", &*PYTHON_PATH);
        let output = harness.current_dir(course.path().join("course")).output().unwrap();
        assert!(output.stdout.ends_with(format!("verdict: {verdict}\n").as_bytes()), "{output:?}");
        String::from_utf8(output.stderr).unwrap()
    };

    let passed = grade_echo("--bin solutions/echo.py", "valid");
    let hint = "next: step 2 (bring every value to every node): harness course gossip\n";
    assert!(passed.contains(hint), "{passed}");

    let one_seed = grade_echo("--bin solutions/echo.py --seed 0", "valid");
    assert!(!one_seed.contains("next:"), "{one_seed}");

    let failed = grade_echo("--bin ./echo.py", "invalid");
    assert!(!failed.contains("next:"), "{failed}");
}

/// Asserts that `code`, a program that cheats on this course step, violates `rule`. Except in the step
/// `copies`, `n0` is partitioned for the whole run.
fn assert_shortcut_breaks(step: &str, code: &str, rule: &str) {
    if is_skipped() {
        return;
    }
    let course = course();
    write_program(&course, code);
    let partition = json!({ "kind": "partition", "blocks": [["n0"], ["n1", "n2"]] });
    // Inject no fault in the step `copies`, which can't tolerate losing its primary.
    let faults = if step == "copies" {
        json!([])
    } else {
        json!([{ "from": 0, "until": 5 * SECOND, "fault": partition }])
    };
    write_case(&course, workload_of(step), 5, &faults);
    assert_breaks(&grade(&course, &format!("{step} --bin solutions/own.py --replay case.json")), &[rule]);
}

fn write_program(course: &TempDir, code: &str) {
    let path = course.path().join("course/solutions/own.py");
    fs::write(&path, format!("#!/usr/bin/env python3\n{code}\n")).unwrap();
    fs::set_permissions(path, fs::Permissions::from_mode(0o755)).unwrap();
}

#[test]
fn copy_may_not_forward_a_read() {
    let code = "from copies import Copies\nCopies.on_read = Copies.on_write\nCopies().run()";
    assert_shortcut_breaks("copies", code, "read-elsewhere");
}

#[test]
fn copy_may_not_reject_every_read() {
    let code = "from copies import Copies
own = Copies.on_read
refuse = lambda self, client, read: self.reply(client, read, type='error', code=11)
Copies.on_read = lambda self, *request: (own if self.id == self.primary else refuse)(self, *request)
Copies().run()";
    assert_shortcut_breaks("copies", code, "no-copy");
}

#[test]
fn read_may_not_use_an_earlier_confirmation() {
    if is_skipped() {
        return;
    }
    let course = with_planted_bugs();
    // Delay messages, so that the leadership confirmations for one read arrive while later reads are waiting.
    let late = json!({ "kind": "late", "percent": 100, "max_delay": SECOND / 8 });
    write_case(&course, "lin-kv", 5, &json!([{ "from": 0, "until": 5 * SECOND, "fault": late }]));
    let run = grade(&course, "reads --bin solutions/planted.py EarlyConfirmation --replay case.json");
    assert_breaks(&run, &["read-unconfirmed"]);
}

/// Creates the course directory and adds `planted.py`, a Raft implementation whose argument selects a bug.
fn with_planted_bugs() -> TempDir {
    let course = course();
    let planted = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/cli/runs/planted.py");
    fs::copy(planted, course.path().join("course/solutions/planted.py")).unwrap();
    course
}

#[test]
#[ignore = "night: takes long"]
fn slow_raft_passes_and_planted_bugs_are_found() {
    if is_skipped() {
        return;
    }
    let course = with_planted_bugs();
    grade(&course, "commit --bin solutions/planted.py StepBack").assert_verdict("valid");

    let search = |program: &str, seeds: &str| {
        let words =
            format!("maelstrom test --json --nemesis all --strict --no-shrink {seeds} --bin {program}");
        let mut harness = Command::new(HARNESS);
        Run::from_command(
            harness
                .args(words.split(' '))
                .env("PATH", &*PYTHON_PATH)
                .current_dir(course.path().join("course")),
        )
    };
    let control = if is_long_nightly() { SEARCH } else { "--seeds 0..100" };
    search("solutions/reads.py", control).assert_verdict("valid");
    let bugs = "VoteTwice OldReply EarlyConfirmation KeepConflict ForwardTwice ReplyOfReplacement TimersDie NoThirdElection";
    for bug in bugs.split(' ') {
        search(&format!("solutions/planted.py {bug}"), SEARCH).assert_verdict("invalid");
    }
}

#[test]
#[ignore = "night: takes long"]
fn majority_must_serve_once_it_has_done_without_the_other_node() {
    if is_skipped() {
        return;
    }
    let course = with_planted_bugs();
    let cut_off_n0 = |from: u64, until: u64| {
        let partition = json!({ "kind": "partition", "blocks": [["n0"], ["n1", "n2"]] });
        json!({ "from": from * SECOND, "until": until * SECOND, "fault": partition })
    };
    let run = |faults: Value| {
        write_case(&course, "lin-kv", 12, &faults);
        let words = "maelstrom test --json -w lin-kv --node-count 3 --concurrency 2n --rate 20 --time-limit 12 --strict \
                     --seed 0 --replay case.json --bin solutions/planted.py NeedsAllLater";
        let mut harness = Command::new(HARNESS);
        harness.args(words.split_whitespace()).env("PATH", &*PYTHON_PATH);
        Run::from_command(harness.current_dir(course.path().join("course")))
    };

    // In the first run, the cluster is unavailable while n0 is cut off. That is valid, because n0 could be a
    // fixed primary. In the second run, the majority serves during the first partition, so it must also serve
    // during the second.
    run(json!([cut_off_n0(6, 10)])).assert_verdict("valid");
    assert_breaks(&run(json!([cut_off_n0(1, 4), cut_off_n0(6, 10)])), &["no-commit"]);
}

#[test]
fn election_cannot_be_left_out() {
    let own_term =
        "self.enter_term(self.term // 3 * 3 + 3 + self.nodes.index(self.id)), self.become_leader()";
    for (election, rule) in
        [("None", "no-leader"), ("self.send(self.peers[0], 'append')", "no-term"), (own_term, "not-elected")]
    {
        let code =
            format!("from raft import Raft\nRaft.start_election = lambda self: ({election})\nRaft().run()");
        assert_shortcut_breaks("election", &code, rule);
    }
}

#[test]
#[ignore = "night: takes long"]
fn commit_may_not_wait_for_all_nodes() {
    assert_shortcut_breaks("commit", "from log import Log\nLog().run()", "no-commit");
}

#[test]
fn read_may_not_go_through_the_log() {
    assert_shortcut_breaks("reads", "from commit import Commit\nCommit().run()", "read-in-log");
}

#[test]
fn log_needs_the_comparison_of_terms() {
    if is_skipped() {
        return;
    }
    let course = course();
    let code =
        "from log import Log\nLog.has_entry = lambda self, index, _: index < len(self.log)\nLog().run()";
    write_program(&course, code);
    write_case(&course, "lin-kv", 12, &isolations(800, 12));
    let run = grade_mistake(&course, "log", "own", "--replay case.json");
    assert_breaks(&run, &["crash"]);
    assert!(run.report["node_output"].to_string().contains("accepted after other entries"), "{run}");
}
