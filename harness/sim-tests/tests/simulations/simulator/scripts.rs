//! Reduced failures can be exported as scripts that run only the Raft cores.

use std::sync::atomic::AtomicBool;
use std::time::Duration;

use nemesis::Kind;
use raft::script::play;
use raft::{Bug, Bugs};
use sim::{Breach, NoScript, Plan, Shrunk, SimOutcome};

use crate::simulator::stored_seeds::replay;

/// Finds failures with this bug, and reduces them.
fn reduced(bug: Bug, kinds: Vec<Kind>) -> impl Iterator<Item = Shrunk> {
    let time_limit = Duration::from_secs(10);
    let plan = Plan { nodes: 3, kinds, time_limit, bugs: Bugs::of([bug]), ..Plan::default() };
    (0..500).filter_map(move |seed| {
        let bad = plan.run(seed).outcome.is_failure();
        bad.then(|| plan.shrink(seed, &mut |_, _, _| {}, &AtomicBool::new(false)).expect("it can be reduced"))
    })
}

#[test]
fn stored_failure_is_reproduced_by_script() {
    let bugs = Bugs::of([Bug::AckBeforeQuorum]);
    let plan = Plan { nodes: 3, time_limit: Duration::from_secs(2), bugs, ..Plan::default() };
    let seed =
        replay("script, ack-before-quorum", |seed| plan.run(seed).outcome.is_failure().then_some(seed));
    let never = AtomicBool::new(false);
    let small = plan.shrink(seed, &mut |_, _, _| {}, &never).unwrap();
    let SimOutcome::Broken(Breach::Invariant(violation)) = &small.recorded.result.outcome else {
        panic!("{}", small.recorded.result.outcome);
    };
    let played = play(&small.script(&never).unwrap()).unwrap();
    assert_eq!(played.violation.map(|broken| broken.property()), Some(violation.property()));
}

/// Only two of the three failures per bug must be reproduced, because a failure may depend on a restarted
/// node's disk contents, which scripts can't express.
#[test]
#[ignore = "night: a search"]
fn bugs_of_the_core_are_reproduced_by_scripts() {
    for (bug, kind) in [
        (Bug::ForgetVote, Kind::Kill),
        (Bug::AckBeforeQuorum, Kind::Partition),
        (Bug::SkipPreVote, Kind::Partition),
        (Bug::KeepConflict, Kind::Partition),
    ] {
        let mut found = 0;
        for small in reduced(bug, vec![kind, Kind::Kill]).take(3) {
            let SimOutcome::Broken(Breach::Invariant(violation)) = &small.recorded.result.outcome else {
                panic!("{bug}: {}", small.recorded.result.outcome);
            };
            let script = match small.script(&AtomicBool::new(false)) {
                Ok(script) => script,
                Err(NoScript::NothingBroken) if small.recorded.result.coverage.restarts > 0 => continue,
                Err(why) => panic!("{bug}: {why}"),
            };
            let broken = play(&script).unwrap().violation.map(|broken| broken.property());
            assert_eq!(broken, Some(violation.property()), "{bug}");
            assert!(script.lines().count() < 100, "{bug}: the script is too long\n{script}");
            found += 1;
        }
        assert!(found >= 2, "{bug}: {found} of three");
    }
}

/// This bug treats a failed sync as successful, which a script can't express.
#[test]
#[ignore = "night: a search"]
fn failure_of_a_disk_has_no_script() {
    let mut runs = reduced(Bug::IgnoreFailedSync, vec![Kind::FailedSync, Kind::Kill]);
    let small = runs.next().expect("some run fails");
    let script = small.script(&AtomicBool::new(false));
    assert!(matches!(script, Err(NoScript::NothingBroken | NoScript::NotInCore)), "{script:?}");
}
