//! Tests that reducing a simulated failure gives a small case, and doesn't depend on the number of threads.

use std::sync::atomic::AtomicBool;
use std::time::Duration;

use nemesis::Kind;
use raft::{Bug, Bugs};
use sim::{Plan, ReplayFile, RunOptions, Shrunk};

use crate::simulator::stored_seeds::replay;

/// Returns a 30-second plan with this bug, and with every fault kind except disk wipes.
fn all_faults(bug: Bug) -> Plan {
    let kinds = Kind::SIMULATED.to_vec();
    let time_limit = Duration::from_secs(30);
    Plan { nodes: 3, concurrency: 6, kinds, time_limit, bugs: Bugs::of([bug]), ..Plan::default() }
}

fn first_failure(plan: &Plan) -> u64 {
    let what = format!("minimizing, {}", plan.bug_names().join(" "));
    replay(&what, |seed| plan.run(seed).outcome.is_failure().then_some(seed))
}

fn shrink(plan: &Plan, seed: u64) -> (Shrunk, Vec<(usize, usize, u64)>) {
    let mut path = Vec::new();
    let mut seen = |ops, faults, spent| path.push((ops, faults, spent));
    let small = plan.shrink(seed, &mut seen, &AtomicBool::new(false)).expect("it can be reduced");
    (small, path)
}

#[test]
fn reduced_case_does_not_depend_on_threads() {
    let plan = Plan { time_limit: Duration::from_secs(5), ..all_faults(Bug::AckBeforeQuorum) };
    let seed = first_failure(&plan);
    let with = |threads| {
        let pool = rayon::ThreadPoolBuilder::new().num_threads(threads).build().unwrap();
        let (small, path) = pool.install(|| shrink(&plan, seed));
        (small.file.to_json(), small.recorded.result.digest, path)
    };
    let alone = with(1);
    assert!(alone.2.len() > 5, "there was something to leave out: {:?}", alone.2);
    assert_eq!(alone, with(3));
}

/// The `CountUnsynced` case also tests that reduction removes the start of the run first. Without that step,
/// four faults would remain.
#[test]
#[ignore = "night: takes long"]
fn reduced_case_has_few_ops_and_faults() {
    for bug in [Bug::AckBeforeSync, Bug::ReadBeforeOwnCommit, Bug::CountUnsynced] {
        let plan = all_faults(bug);
        let (small, _) = shrink(&plan, first_failure(&plan));
        assert!(small.ops <= 12 && small.faults <= 3, "{bug}: {} ops, {} faults", small.ops, small.faults);
        let again = ReplayFile::parse(&small.file.to_json()).unwrap().run(RunOptions::none()).unwrap();
        assert_eq!(
            again.result.outcome, small.recorded.result.outcome,
            "{bug}: the file repeats the failure"
        );
    }
}
