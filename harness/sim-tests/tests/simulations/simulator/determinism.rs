//! Tests that simulated runs are deterministic: the same seed gives the same trace, history and digest.

use std::time::Duration;

use nemesis::Kind;
use sim::{Plan, ReplayFile, RunOptions};
use workload::registry;

/// All simulated faults, on five nodes, for this many virtual seconds.
fn plan(workload: &str, seconds: u64) -> Plan {
    Plan {
        workload: registry::get(workload),
        kinds: Kind::SIMULATED.to_vec(),
        time_limit: Duration::from_secs(seconds),
        ..Plan::default()
    }
}

/// Running a seed twice must give the same trace, history and digest, for every workload.
#[test]
fn run_is_identical_when_repeated() {
    for (seed, workload) in
        (0..).zip(["register", "cas-register", "set", "counter", "unique-ids", "bank", "list-append"])
    {
        let plan = plan(workload, 8);
        let (first, again) =
            (plan.record(seed, RunOptions::traced()), plan.record(seed, RunOptions::traced()));
        assert!(first.result.trace.as_ref().is_some_and(|trace| trace.lines().count() > 1000), "{workload}");
        assert_eq!(first.result.trace, again.result.trace, "{workload}");
        assert_eq!(first.history, again.history, "{workload}");
        assert_eq!(first.result.digest, again.result.digest);
        let untraced = plan.run(seed).digest;
        assert_eq!(first.result.digest, untraced, "tracing changes nothing");
    }
}

#[test]
fn digest_differs_between_seeds() {
    let plan = plan("counter", 2);
    let mut digests: Vec<u64> = (0..20).map(|seed| plan.run(seed).digest).collect();
    digests.sort_unstable();
    digests.dedup();
    assert_eq!(digests.len(), 20);
}

/// Run digests must be the same in every build, optimized or not, and on every machine. Update `digests.txt`
/// when you change the simulator's random choices or a system's behavior.
#[test]
fn digest_is_same_in_every_build() {
    let digest = |seed| format!("{:016x}\n", plan("bank", 5).run(seed).digest);
    let digests: String = (0..4).map(digest).collect();
    assert_eq!(digests, include_str!("../../digests.txt"));
}

/// Reading and writing a replay file changes nothing, and its run can be repeated.
#[test]
fn replay_file_repeats_its_run() {
    let text = include_str!("../../../../sim/tests/replay.json");
    let file = ReplayFile::parse(text).unwrap();
    assert_eq!(file.to_json(), text);
    let (first, again) = (file.run(RunOptions::traced()).unwrap(), file.run(RunOptions::traced()).unwrap());
    assert_eq!(first.result.trace, again.result.trace);
    assert_eq!(first.history, again.history);
}

/// Replaying the recorded ops must reproduce a run exactly. Reduction starts from this replay, and would
/// otherwise lose rare failures.
#[test]
fn recorded_ops_repeat_the_same_run() {
    let plan = plan("register", 10);
    for seed in 0..crate::simulator::seeds(40) {
        let again = plan.replay_file(seed).run(RunOptions::none()).unwrap();
        assert_eq!(again.result.digest, plan.run(seed).digest, "seed {seed}");
    }
}
