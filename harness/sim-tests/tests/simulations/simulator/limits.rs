//! Tests the limits on sessions and uncommitted data, with values low enough for a run to reach them.

use std::time::Duration;

use nemesis::Kind;
use sim::{Limits, Plan, RunOptions};

/// Runs six seeds with these limits, and counts the trace lines that contain `text`. Panics if a run fails.
fn outcomes(limits: Option<Limits>, text: &str) -> usize {
    let plan = Plan {
        kinds: vec![Kind::Kill, Kind::Partition],
        time_limit: Duration::from_secs(20),
        ..Plan::default()
    };
    let outcomes = (0..6).map(|seed| {
        let mut config = plan.config(seed);
        (config.settings.limits, config.settings.sessions) = (limits, false);
        let run = plan.run_with(&config, RunOptions::traced());
        assert!(!run.outcome.is_failure(), "seed {seed}: {}", run.outcome);
        run.trace.iter().flat_map(|trace| trace.lines()).filter(|line| line.contains(text)).count()
    });
    outcomes.sum()
}

const LOW: Limits = Limits { sessions: 3, uncommitted: 300, value: 3_000 };

#[test]
fn writes_are_rejected_above_the_uncommitted_limit() {
    assert_eq!(outcomes(None, "too many requests"), 0);
    assert!(outcomes(Some(LOW), "too many requests") > 10);
}

#[test]
fn sessions_are_displaced_by_restarted_nodes() {
    assert_eq!(outcomes(None, "the session does not remember it"), 0);
    assert!(outcomes(Some(LOW), "the session does not remember it") > 10);
}
