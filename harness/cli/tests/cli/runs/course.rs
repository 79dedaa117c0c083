//! The course in which learners write. Its runs are in virtual time, so a busy machine changes no verdict.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::process::Command;

use tempfile::TempDir;

use super::{Run, folder, is_night, share_machine};

const HARNESS: &str = env!("CARGO_BIN_EXE_harness");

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
    Run::of(harness.current_dir(course.path().join("course")))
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
    let course = course();
    let mistake = grade(&course, &format!("{step} --bin solutions/{step}_mistake.py"));
    assert_breaks(&mistake, rules);

    let seed = if is_night() { String::new() } else { format!("--seed {}", mistake.report["seed"]) };
    grade(&course, &format!("{step} --bin solutions/{step}.py {seed}")).assert_verdict("valid");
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
    assert_step("log", &["crash"]);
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
    let course = course();
    let run = grade(&course, "1");
    assert_breaks(&run, &["crash"]);
    assert!(run.report["node_output"].to_string().contains("write this"), "{run}");
    assert!(grade(&course, "gosip").stderr.contains("did you mean `gossip`?"));
}

/// Each of these programs gives its clients no wrong answer.
#[test]
#[ignore = "night: takes long"]
fn step_cannot_be_passed_by_leaving_its_idea_out() {
    let course = course();
    let write = |name: &str, code: &str| {
        let path = course.path().join("course/solutions").join(name);
        fs::write(&path, format!("#!/usr/bin/env python3\n{code}\n")).unwrap();
        fs::set_permissions(path, fs::Permissions::from_mode(0o755)).unwrap();
    };
    write("idle.py", "from raft import Raft\nRaft.start_election = lambda self: None\nRaft().run()");
    write("forward.py", "from copies import Copies\nCopies.on_read = Copies.on_write\nCopies().run()");
    for (step, program, rule) in [
        ("copies", "forward", "read-elsewhere"),
        ("election", "idle", "no-leader"),
        ("commit", "log", "no-commit"),
        ("reads", "commit", "read-in-log"),
    ] {
        assert_breaks(&grade(&course, &format!("{step} --bin solutions/{program}.py")), &[rule]);
    }
}
