//! Runs with frequent snapshots under faults, and with power cuts during disk calls.

use std::time::Duration;

use nemesis::Kind;
use sim::{Coverage, Plan, PowerCut, RunOptions, RunResult, SimOutcome, SimSettings};

use crate::simulator::stored_seeds::replay;

/// Settings for frequent snapshots and a short log, so that a node needs a snapshot after even a brief
/// outage. See `SimSettings::snapshots` for the fields.
const OFTEN: Option<(u64, u64, u64, usize)> = Some((25, 5, 20, 400));

fn run(plan: &Plan, seed: u64, adjust: impl FnOnce(&mut SimSettings), cut: Option<PowerCut>) -> RunResult {
    let mut config = plan.config(seed);
    config.settings.snapshots = OFTEN;
    adjust(&mut config.settings);
    config.power_cut = cut;
    plan.run_with(&config, RunOptions::none())
}

/// The faults that can affect a node while it takes, sends or fetches a snapshot.
const KINDS: [Kind; 8] = [
    Kind::Kill,
    Kind::Power,
    Kind::Partition,
    Kind::Pause,
    Kind::SlowDisk,
    Kind::FullDisk,
    Kind::FailedSync,
    Kind::BitFlip,
];

#[test]
fn snapshots_are_safe_under_faults() {
    let seeds = crate::simulator::seeds(16);
    let mut met = Coverage::default();
    for nodes in [3, 5] {
        let plan = Plan { kinds: KINDS.to_vec(), nodes, ..Plan::default() };
        for seed in 0..seeds {
            let run = run(&plan, seed, |_| {}, None);
            assert!(!run.outcome.is_failure(), "{nodes} nodes, seed {seed}: {}", run.outcome);
            met.snapshots += run.coverage.snapshots;
            met.installs += run.coverage.installs;
            met.compactions += run.coverage.compactions;
        }
    }
    assert!(met.snapshots > 16 * seeds && met.compactions > 8 * seeds && met.installs > seeds / 2, "{met:?}");
}

/// While n5 is fetching a snapshot from n2, disk corruption takes n2 down permanently. The next leader, n4,
/// only has an older snapshot. n5 must accept the older snapshot instead of waiting for n2 forever.
#[test]
fn older_snapshot_replaces_fetch_from_lost_node() {
    let plan = Plan { kinds: KINDS.to_vec(), ..Plan::default() };
    assert_eq!(run(&plan, 115, |_| {}, None).outcome, SimOutcome::Passed);
}

/// Cuts the power at every third disk call of each node, while the nodes take frequent snapshots.
#[test]
fn power_cut_during_disk_call_is_survived_with_snapshots() {
    let plan =
        Plan { nodes: 3, concurrency: 3, rate: 60.0, time_limit: Duration::from_secs(2), ..Plan::default() };
    let plain = |settings: &mut SimSettings| {
        *settings = SimSettings { segment_size: 1024, snapshots: OFTEN, ..SimSettings::plain() };
    };
    let whole = run(&plan, 7, plain, None);
    assert_eq!(whole.outcome, SimOutcome::Passed);
    assert!(whole.coverage.snapshots >= 6 && whole.coverage.compactions >= 6, "{:?}", whole.coverage);
    for (node, calls) in (1..).zip(&whole.disk_calls) {
        for call in (0..*calls).filter(|call| call % 3 == u64::from(node) % 3) {
            let run = run(&plan, 7, plain, Some(PowerCut { node, calls: call }));
            assert_eq!(run.outcome, SimOutcome::Passed, "n{node} without power at call {call} of {calls}");
        }
    }
}

#[test]
fn trace_says_why_fetched_snapshot_is_discarded() {
    let plan = Plan { kinds: KINDS.to_vec(), ..Plan::default() };
    replay("a fetched snapshot is discarded", |seed| {
        let mut config = plan.config(seed);
        config.settings.snapshots = OFTEN;
        let trace = plan.run_with(&config, RunOptions::traced()).trace.unwrap_or_default();
        let says_why = trace.contains(" discards the snapshot of ") && trace.contains(" that it fetched: ");
        says_why.then_some(())
    });
}
