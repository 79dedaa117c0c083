//! Tests that the simulator's invariant checks detect a node that applies an uncommitted entry, or executes a
//! request twice.

use nemesis::Kind;
use raft::{Bug, Bugs, Property};
use sim::{Breach, Plan, SimOutcome};

use crate::simulator::stored_seeds::replay;

/// Replays a stored failing seed with this bug and all fault kinds, and returns the violation.
fn violation(bug: Bug) -> Breach {
    let plan = Plan { kinds: Kind::SIMULATED.to_vec(), bugs: Bugs::of([bug]), ..Plan::default() };
    let failure = |seed| Some(plan.run(seed).outcome).filter(SimOutcome::is_failure);
    match replay(&format!("execution, {bug}"), failure) {
        SimOutcome::Broken(breach) => breach,
        other => panic!("{bug} should be detected as a violation, not as {other:?}"),
    }
}

#[test]
fn entry_executed_before_commit_is_detected() {
    let breach = violation(Bug::ExecuteBeforeCommit);
    let of_execution =
        |violation| matches!(violation, Property::StateMachineSafety | Property::AppliedInOrder);
    assert!(matches!(&breach, Breach::Invariant(broken) if of_execution(broken.property())), "{breach}");
}

#[test]
fn request_executed_twice_is_detected() {
    let breach = violation(Bug::IgnoreSessions);
    assert!(matches!(breach, Breach::ExecutedTwice { .. }), "{breach}");
}
