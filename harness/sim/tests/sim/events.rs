//! The event store in the simulator.

use std::sync::atomic::AtomicBool;
use std::time::Duration;

use nemesis::{Kind, Kinds};
use raft::{Bug, Bugs};
use sim::bug_search::{self, Visibility};
use sim::{Plan, SweepResult, sweep};
use workload::Name;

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
    let seeds = crate::seeds(12);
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
        let swept = swept(Name::Events, sim::bugs_of(&[bug]), 0..200);
        assert!(swept.failed.is_some(), "{}", bug.name());
    }
}

#[test]
fn event_store_bugs_are_found_without_false_alarms() {
    let (plans, stop) = (bug_search::event_store_plans(), AtomicBool::new(false));
    // The last two concern writing and fetching event files, which tests of the store alone do not do.
    let stored = ["retry-appends-twice", "resume-skips-one", "snapshot-before-files", "install-before-files"];
    // One of them takes about a hundred runs. `harness suite bugs-event-store` searches for all.
    let is_rare = |bug: &events::Bug| *bug == events::Bug::StateFileBeforeEmitted;
    let of_projections = events::Bug::ALL
        .into_iter()
        .filter(|bug| bug.is_of_projections() && !is_rare(bug))
        .map(events::Bug::name);
    for bug in stored.into_iter().chain(of_projections) {
        let bugs = sim::bugs_named("event-store", &[bug.to_owned()]).unwrap();
        let budget = Duration::from_mins(10);
        let found = bug_search::search(bugs, &plans, Visibility::WhiteBox, budget, &mut |_| {}, &stop).found;
        let found = found.unwrap_or_else(|| panic!("{bug} is not found"));
        assert_eq!(found.plan.run(found.seed).outcome.to_string(), found.sentence, "{bug} is found again");
    }
    let control = bug_search::control_by(&plans, 1_000_000, Duration::from_mins(3), &mut |_| {}, &stop);
    let false_alarm = bug_search::false_alarm_in(&control, &plans);
    assert!(
        false_alarm.is_none() && control.without_verdict == 0,
        "{false_alarm:?} {:?}",
        control.no_verdicts
    );
}
