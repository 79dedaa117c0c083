//! Runs, sweeps and reductions can be stopped, and then return partial results.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use sim::{Plan, SimOutcome, sweep};

/// Returns a plan for a year-long run, which in practice only ends when it is stopped.
fn long() -> Plan {
    Plan { time_limit: Duration::from_hours(24 * 365), ..Plan::default() }
}

#[test]
fn run_and_sweep_end_when_stopped_before() {
    let stop = AtomicBool::new(true);
    assert_eq!(long().run_until(1, &stop).outcome, SimOutcome::Stopped);
    let swept = sweep(&long(), 0..4, &mut |_| {}, &stop);
    assert!(swept.stopped && swept.table.runs == 0 && swept.failed.is_none());
}

#[test]
fn run_in_progress_is_stopped() {
    let stop = AtomicBool::new(false);
    let run = std::thread::scope(|scope| {
        let running = scope.spawn(|| long().run_until(1, &stop));
        stop.store(true, Ordering::Relaxed);
        running.join().unwrap()
    });
    assert_eq!(run.outcome, SimOutcome::Stopped);
    assert!(Duration::from_nanos(run.lasted) < Duration::from_hours(24 * 365));
}

#[test]
#[ignore = "night: takes long"]
fn stopped_shrink_returns_smallest_case_so_far() {
    use nemesis::Kind;
    use sim::{NotShrunk, RunOptions};

    let plan = Plan {
        kinds: vec![Kind::Kill, Kind::FailedSync],
        time_limit: Duration::from_secs(10),
        bugs: raft::Bugs::of([raft::Bug::IgnoreFailedSync]),
        ..Plan::default()
    };
    let fails = |seed| plan.run(seed).outcome.is_failure().then_some(seed);
    let seed = crate::simulator::stored_seeds::replay("minimizing is stopped", fails);
    let never = AtomicBool::new(false);
    let whole = plan.shrink(seed, &mut |_, _, _| {}, &never).unwrap();
    assert!(!whole.stopped);

    let stop = AtomicBool::new(false);
    let mut cases = 0;
    let mut impatient = |_, _, _| {
        cases += 1;
        stop.store(cases == 3, Ordering::Relaxed);
    };
    let part = plan.shrink(seed, &mut impatient, &stop).unwrap();
    assert_eq!(cases, 3, "nothing is tried after the stop");
    assert!(part.stopped && part.ops + part.faults > whole.ops + whole.faults);
    let again = part.file.run(RunOptions::none()).unwrap().result;
    assert_eq!(again.outcome.kind(), whole.recorded.result.outcome.kind(), "the case fails in the same way");

    let raised = AtomicBool::new(true);
    assert_eq!(plan.shrink(seed, &mut |_, _, _| {}, &raised).unwrap_err(), NotShrunk::Stopped);
}
