//! The course in which learners write. Its runs are in virtual time, so a busy machine changes no verdict.
//!
//! Under another interpreter, a seed is another run. So a mistake is searched for in far more seeds than it needs.

use std::os::unix::fs::PermissionsExt as _;
use std::process::Command;
use std::sync::LazyLock;
use std::{env, fs};

use serde_json::{Value, json};
use tempfile::TempDir;

use super::virtual_time::is_skipped;
use super::{Run, folder, is_night, share_machine};

const HARNESS: &str = env!("CARGO_BIN_EXE_harness");
const SECOND: u64 = 1_000_000_000;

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
    assert_passes(&solution);
}

#[track_caller]
fn assert_passes(solution: &Run) {
    // The faults of a single run may leave even the solution no chance.
    if !solution.reason().contains("never succeeded under the faults") {
        solution.assert_verdict("valid");
    }
}

/// The same for a step of Raft, whose runs cost more. By day, it gets faults that mostly show the mistake at once.
fn assert_raft_step(step: &str, rules: &[&str], seconds: u64, faults: &Value) {
    if is_night() {
        return assert_step(step, rules);
    }
    if is_skipped() {
        return;
    }
    let course = course();
    let words = format!("{step} --bin solutions/{step}_mistake.py");
    assert_breaks(&search_with_faults(&course, &words, seconds, faults), rules);
    assert_passes(&grade(&course, &format!("{step} --bin solutions/{step}.py --replay case.json")));
}

/// Tries seeds with these faults, up to the first that is invalid. Its case stays in `case.json`.
fn search_with_faults(course: &TempDir, words: &str, seconds: u64, faults: &Value) -> Run {
    let mut runs = (0..50).map(|seed| {
        write_case(course, "lin-kv", seed, seconds, faults);
        grade(course, &format!("{words} --replay case.json"))
    });
    runs.find(|run| run.code == Some(1)).expect("some seed shows the mistake")
}

fn write_case(course: &TempDir, workload: &str, seed: u64, seconds: u64, faults: &Value) {
    let script = json!({ "ops": null, "faults": faults });
    let case =
        json!({ "workload": workload, "seed": seed, "time_limit": seconds * SECOND, "script": script });
    fs::write(course.path().join("course/case.json"), case.to_string()).unwrap();
}

/// After a calm second, one leader after another is cut off for so many milliseconds.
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
    assert_step("election", &["two-leaders"]);
}

#[test]
fn log_must_survive_a_late_append() {
    let late = json!({ "kind": "late", "percent": 20, "max_delay": SECOND / 2 });
    let faults = json!([{ "from": 0, "until": 3 * SECOND, "fault": late }]);
    assert_raft_step("log", &["crash", "linearizability"], 3, &faults);
}

#[test]
fn commit_needs_the_election_restriction() {
    // The skeleton asserts that no committed entry is removed, unless a client notices first.
    assert_raft_step("commit", &["crash", "linearizability"], 8, &isolations(500, 8));
}

#[test]
fn leader_must_confirm_a_read() {
    assert_raft_step("reads", &["linearizability"], 7, &isolations(2000, 7));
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

/// Grades a program that builds on the solutions, in one run in which `n0` is cut off.
fn assert_shortcut_breaks(step: &str, code: &str, rule: &str) {
    if is_skipped() {
        return;
    }
    let course = course();
    write_program(&course, code);
    let workload = if step == "election" { "echo" } else { "lin-kv" };
    let partition = json!({ "kind": "partition", "blocks": [["n0"], ["n1", "n2"]] });
    // Step 4 has no way to do without its primary.
    let faults = if step == "copies" {
        json!([])
    } else {
        json!([{ "from": 0, "until": 5 * SECOND, "fault": partition }])
    };
    write_case(&course, workload, 0, 5, &faults);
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
    let run = search_with_faults(&course, "log --bin solutions/own.py", 12, &isolations(800, 12));
    assert_breaks(&run, &["crash"]);
    assert!(run.report["node_output"].to_string().contains("accepted after other entries"), "{run}");
}
