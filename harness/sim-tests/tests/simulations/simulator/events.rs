//! Tests that run the event store in the simulator under faults, with and without planted bugs.

use std::sync::atomic::AtomicBool;
use std::time::Duration;

use nemesis::Kind;
use raft::{Bug, Bugs};
use sim::{Plan, RunResult, SweepResult, System, sweep};
use workload::registry;

use crate::simulator::stored_seeds::replay;

fn plan(system: System, workload: &str, bugs: Bugs) -> Plan {
    Plan {
        system,
        workload: registry::get(workload),
        nodes: 3,
        concurrency: 6,
        rate: 60.0,
        time_limit: Duration::from_secs(20),
        kinds: Kind::SIMULATED.to_vec(),
        bugs,
        ..Plan::default()
    }
}

pub(crate) fn swept(system: System, workload: &str, bugs: Bugs, seeds: std::ops::Range<u64>) -> SweepResult {
    sweep(&plan(system, workload, bugs), seeds, &mut |_| {}, &AtomicBool::new(false))
}

fn run_queue(bugs: Bugs, seed: u64) -> RunResult {
    plan(System::EventStore, "queue", bugs).run(seed)
}

#[test]
fn queue_is_valid_under_all_faults() {
    let mut swept = SweepResult::default();
    let seeds = crate::simulator::seeds(16);
    let _ = (0..seeds).try_for_each(|seed| swept.add(seed, run_queue(Bugs::none(), seed)));
    is_valid(&swept, seeds);
}

#[test]
fn queue_detects_the_bugs_of_groups_and_appends() {
    for (name, expected) in [
        ("checkpoint-at-last-ack", "lost"),
        ("checkpoint-before-parking", "lost"),
        ("entry-per-stream", "of the same append is missing"),
        ("park-on-disconnect", "timed out often enough"),
    ] {
        let bugs = System::EventStore.bugs(&[name.to_owned()]).expect("the event store has this bug");
        let shows = |seed| run_queue(bugs, seed).outcome.to_string().contains(expected).then_some(());
        replay(&format!("queue, {name}"), shows);
    }
}

#[test]
fn event_store_is_valid_under_all_faults() {
    let seeds = crate::simulator::seeds(64);
    for workload in ["events", "subscription", "projection"] {
        is_valid(&swept(System::EventStore, workload, Bugs::none(), 0..seeds), seeds);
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
        let failure = |seed| swept(System::EventStore, "events", Bugs::of([bug]), seed..seed + 1).failed;
        replay(&format!("events, {bug}"), failure);
    }
}
