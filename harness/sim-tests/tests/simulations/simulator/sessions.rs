//! Clients with sessions repeat requests with an unknown outcome, and every request takes effect once.

use std::time::Duration;

use nemesis::Kind;
use raft::{Bug, Bugs};
use sim::{Plan, RunOptions, RunResult};
use workload::registry;

/// Runs the counter workload under all simulated faults, with or without client sessions.
fn run(seed: u64, sessions: bool, bugs: Bugs) -> RunResult {
    let plan = Plan {
        workload: registry::get("counter"),
        kinds: Kind::SIMULATED.to_vec(),
        time_limit: Duration::from_secs(20),
        bugs,
        ..Plan::default()
    };
    let mut config = plan.config(seed);
    config.settings.sessions = sessions;
    plan.run_with(&config, RunOptions::none())
}

const RUNS: u64 = 8;

#[test]
fn repeated_write_takes_effect_once() {
    let mut answered = 0;
    for seed in 0..RUNS {
        let run = run(seed, true, Bugs::none());
        assert!(!run.outcome.is_failure(), "seed {seed}: {}", run.outcome);
        answered += run.coverage.answered_again;
    }
    assert!(answered > 10 * RUNS, "too few to show anything: {answered}");
}

#[test]
fn clients_without_sessions_do_not_repeat_writes() {
    for seed in 0..4 {
        assert_eq!(run(seed, false, Bugs::none()).coverage.answered_again, 0);
    }
}

/// Client retries should expose `Bug::IgnoreSessions` in most runs. Without client sessions, only duplicated
/// network messages expose it, which is rare.
#[test]
fn sessions_detect_requests_that_are_executed_twice() {
    let bad = |sessions| {
        let bugs = Bugs::of([Bug::IgnoreSessions]);
        (0..RUNS).filter(|seed| run(*seed, sessions, bugs).outcome.is_failure()).count() as u64
    };
    let (with, without) = (bad(true), bad(false));
    println!("of {RUNS} runs, {with} fail with sessions and {without} without");
    assert!(2 * with > RUNS && with > 2 * without, "{with} and {without} of {RUNS}");
}
