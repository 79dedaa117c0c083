//! Tests that a node that catches up slowly isn't reported as stuck.

use std::time::Duration;

use nemesis::{NodeId, Nodes, Schedule};
use sim::{Plan, RunOptions, SimSettings};

/// n3 is cut off for a minute, and then gets one entry at a time, each with a slow sync.
#[test]
fn slow_catch_up_is_not_a_failure() {
    let nodes: Nodes = [1, 2, 3].map(NodeId).into_iter().collect();
    let cut = "[[step]]\nat = \"0s\"\nuntil = \"60s\"\nfault = \"partition\"\nblocks = [[\"n1\", \"n2\"], [\"n3\"]]\n";
    let schedule = Some(Schedule::parse_simulated(cut, &nodes).unwrap());
    let plan = Plan { nodes: 3, rate: 30.0, time_limit: Duration::from_mins(1), schedule, ..Plan::default() };
    let mut config = plan.config(1);
    config.settings = SimSettings { append: 1, window: 1, sync: 50_000_000, ..SimSettings::plain() };
    let run = plan.run_with(&config, RunOptions::none());
    assert!(!run.outcome.is_failure(), "{}", run.outcome);
    assert!(run.lasted > 85_000_000_000, "n3 was too fast to show anything: {} ns", run.lasted);
}

/// n3 is partitioned for a minute, and then catches up slowly. Meanwhile, disk corruption takes n2 down, and
/// n1 loses its commit index in a power cut. Nothing can be committed or applied until n3 has the whole log.
#[test]
fn slow_catch_up_before_any_commit_is_not_a_failure() {
    let nodes: Nodes = [1, 2, 3].map(NodeId).into_iter().collect();
    let cut = "[[step]]\nat = \"0s\"\nuntil = \"60s\"\nfault = \"partition\"\nblocks = [[\"n1\", \"n2\"], [\"n3\"]]\n";
    let bit_flips = "[[step]]\nat = \"59s\"\nuntil = \"60s\"\nfault = \"bit-flip\"\nnodes = [\"n2\"]\n";
    let power = "[[step]]\nat = \"59s\"\nuntil = \"60s\"\nfault = \"power\"\nnodes = [\"n1\"]\n";
    let schedule = Some(Schedule::parse_simulated(&format!("{cut}{bit_flips}{power}"), &nodes).unwrap());
    let plan = Plan { nodes: 3, rate: 30.0, time_limit: Duration::from_mins(1), schedule, ..Plan::default() };
    let runs = (0..6).map(|seed| {
        let mut config = plan.config(seed);
        config.settings = SimSettings { append: 1, window: 1, sync: 50_000_000, ..SimSettings::plain() };
        plan.run_with(&config, RunOptions::none())
    });
    let mut waited = 0;
    for run in runs {
        assert!(!run.outcome.is_failure(), "{}", run.outcome);
        waited += u32::from(run.coverage.startup_errors > 0 && run.lasted > 85_000_000_000);
    }
    assert!(waited > 0, "n2 started every time, so the case did not occur");
}
