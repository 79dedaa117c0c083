//! Each workload detects the kind of bug that it targets, from the history alone.

use std::time::Duration;

use nemesis::Kind;
use sim::{Plan, RunOptions, SimOutcome, System};
use workload::registry;

use crate::simulator::stored_seeds::replay;

/// Asserts that the stored seed for `bug` produces an invalid client history.
fn assert_detected(system: System, workload: &str, bug: &str, faults: &[Kind]) {
    let plan = Plan {
        system,
        workload: registry::get(workload),
        bugs: system.bugs(&[bug.to_owned()]).expect("the system has this bug"),
        kinds: faults.to_vec(),
        rate: 100.0,
        time_limit: Duration::from_secs(20),
        ..Plan::default()
    };
    // Accept only an invalid history. Other failures, such as a halted node, don't show that the workload's
    // checker works.
    let outcome = |seed| plan.run_with(&plan.config(seed), RunOptions::none().black_box()).outcome;
    let is_detected = |seed| matches!(outcome(seed), SimOutcome::Invalid(_)).then_some(());
    replay(&format!("clients of {workload}, {bug}"), is_detected);
}

#[test]
fn lost_writes_are_detected() {
    for workload in ["register", "set", "unique-ids"] {
        assert_detected(System::Raft, workload, "ack-before-quorum", &[Kind::Partition]);
    }
}

#[test]
fn stale_reads_are_detected() {
    for workload in ["register", "bank"] {
        assert_detected(System::Raft, workload, "skip-read-quorum", &[Kind::Partition]);
    }
}

/// Register writes and set additions are idempotent, so this test uses a counter to detect duplicate
/// execution.
#[test]
fn repeated_execution_is_detected_in_a_counter() {
    assert_detected(System::Raft, "counter", "execute-twice", &[Kind::Kill]);
}

#[test]
fn too_old_losses_are_detected_in_an_async_set() {
    assert_detected(System::Cache, "async-set", "ignore-window", &[Kind::Partition]);
}
