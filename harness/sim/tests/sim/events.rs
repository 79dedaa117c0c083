//! The event store in the simulator.

use std::sync::atomic::AtomicBool;
use std::time::Duration;

use nemesis::{Kind, Kinds};
use raft::{Bug, Bugs};
use sim::{Plan, SweepResult, sweep};
use workload::Name;

use crate::stored_seeds::replay;

pub(crate) fn swept(workload: Name, bugs: Bugs, seeds: std::ops::Range<u64>) -> SweepResult {
    let plan = Plan {
        workload,
        nodes: 3,
        concurrency: 6,
        rate: 60.0,
        time_limit: Duration::from_secs(20),
        kinds: Kinds::of(Kind::SIMULATED),
        bugs,
        ..Plan::default()
    };
    sweep(&plan, seeds, &mut |_| {}, &AtomicBool::new(false))
}

#[test]
fn event_store_is_valid_under_all_faults() {
    let seeds = crate::seeds(8);
    for workload in [Name::Events, Name::Subscription, Name::Projection] {
        is_valid(&swept(workload, Bugs::none(), 0..seeds), seeds);
    }
}

fn is_valid(swept: &SweepResult, seeds: u64) {
    if let Some((seed, run)) = &swept.failed {
        panic!("seed {seed}: {}", run.outcome);
    }
    assert!(swept.without_verdict == 0, "{:?}", swept.no_verdicts);
    assert!(swept.conclusive >= seeds * 9 / 10, "{:?}", swept.unproven);
    assert!(swept.counts.ok > 500 * seeds, "{:?}", swept.counts);
}

#[test]
fn clients_detect_lost_events_and_stale_reads() {
    for bug in [Bug::AckBeforeQuorum, Bug::SkipReadQuorum] {
        let failure = |seed| swept(Name::Events, sim::bugs_of(&[bug]), seed..seed + 1).failed;
        replay(&format!("events, {bug}"), failure);
    }
}
