//! The course in which learners write. Its runs are in virtual time, so a busy machine changes no verdict.
//!
//! Under another interpreter, a seed is another run. So a mistake is searched for in far more seeds than it needs.

use std::os::unix::fs::PermissionsExt as _;
use std::process::Command;
use std::sync::LazyLock;
use std::{env, fs};

use tempfile::TempDir;

use super::virtual_time::is_skipped;
use super::{Run, folder, is_night, share_machine};

const HARNESS: &str = env!("CARGO_BIN_EXE_harness");
/// One node is cut off for the whole of a short run.
const PARTITION: &str =
    r#"{"from": 0, "until": 5000000000, "fault": {"kind": "partition", "blocks": [["n0"], ["n1", "n2"]]}}"#;

/// `PATH` with the interpreter's own folder first. A wrapper such as pyenv's would run at each start of each node.
static PATH: LazyLock<String> = LazyLock::new(|| {
    let script = "import os, sys; print(os.path.dirname(sys.executable))";
    let folder = Command::new("python3").args(["-c", script]).output().unwrap().stdout;
    format!("{}:{}", String::from_utf8(folder).unwrap().trim(), env::var("PATH").unwrap())
});

/// The seeds in which a mistake is searched for. The search ends at the first that fails.
const SEEDS: &str = "--seeds 0..500";

/// The folder that a learner gets.
fn course() -> TempDir {
    let folder = folder(&[]);
    assert!(
        Command::new(HARNESS)
            .args(["init", "course"])
            .current_dir(&folder)
            .output()
            .unwrap()
            .status
            .success()
    );
    folder
}

fn grade(course: &TempDir, words: &str) -> Run {
    let _machine = share_machine();
    let mut harness = Command::new(HARNESS);
    // A second thread would only run seeds beyond the first failure.
    harness.args(["course", "--json", "--no-shrink", "--threads", "1"]).args(words.split_whitespace());
    Run::of(harness.env("PATH", &*PATH).current_dir(course.path().join("course")))
}

#[track_caller]
fn assert_breaks(run: &Run, rules: &[&str]) {
    run.assert_verdict("invalid");
    assert!(
        rules.iter().any(|rule| run.report["rule"] == *rule) && run.report["repetition"] == "exact",
        "{run}"
    );
}

/// The usual mistake fails the step, and the solution passes the seed that shows it. At night, it passes all seeds.
fn assert_step(step: &str, rules: &[&str]) {
    if is_skipped() {
        return;
    }
    let course = course();
    let mistake = grade(&course, &format!("{step} --bin solutions/{step}_mistake.py {SEEDS}"));
    assert_breaks(&mistake, rules);

    let seed = if is_night() { String::new() } else { format!("--seed {}", mistake.report["seed"]) };
    let solution = grade(&course, &format!("{step} --bin solutions/{step}.py {seed}"));
    // The faults of a single seed may leave even the solution no chance.
    if !solution.reason().contains("never succeeded under the faults") {
        solution.assert_verdict("valid");
    }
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
    assert_step("election", &["two-leaders"]);
}

#[test]
fn log_must_survive_a_late_append() {
    assert_step("log", &["crash", "linearizability"]);
}

#[test]
fn commit_needs_the_election_restriction() {
    // The skeleton asserts that no committed entry is removed, unless a client notices first.
    assert_step("commit", &["crash", "linearizability"]);
}

#[test]
fn leader_must_confirm_a_read() {
    assert_step("reads", &["linearizability"]);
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

/// Grades a program that builds on the solutions, in one run with these faults.
fn assert_shortcut_breaks(step: &str, code: &str, faults: &str, rule: &str) {
    if is_skipped() {
        return;
    }
    let course = course();
    write_program(&course, code);
    let workload = if step == "election" { "echo" } else { "lin-kv" };
    let case = format!(
        r#"{{"workload": "{workload}", "seed": 0, "time_limit": 5000000000,
            "script": {{"ops": null, "faults": [{faults}]}}}}"#
    );
    fs::write(course.path().join("course/case.json"), case).unwrap();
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
    assert_shortcut_breaks("copies", code, "", "read-elsewhere");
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
        assert_shortcut_breaks("election", &code, PARTITION, rule);
    }
}

#[test]
fn commit_may_not_wait_for_all_nodes() {
    assert_shortcut_breaks("commit", "from log import Log\nLog().run()", PARTITION, "no-commit");
}

#[test]
fn read_may_not_go_through_the_log() {
    assert_shortcut_breaks("reads", "from commit import Commit\nCommit().run()", "", "read-in-log");
}

#[test]
fn log_needs_the_comparison_of_terms() {
    if is_skipped() {
        return;
    }
    let course = course();
    write_program(
        &course,
        "from log import Log\nLog.has_entry = lambda self, index, _: index < len(self.log)\nLog().run()",
    );
    assert_breaks(&grade(&course, &format!("log --bin solutions/own.py {SEEDS}")), &["crash"]);
}
