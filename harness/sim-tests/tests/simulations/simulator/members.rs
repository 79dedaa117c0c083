//! Tests Raft membership changes and leadership transfers in the simulator, combined with other faults.

use std::time::Duration;

use nemesis::{Kind, Span};
use sim::{Coverage, Plan, RunOptions, RunResult, SimOutcome, SimSettings};

fn run(plan: &Plan, seed: u64, adjust: impl FnOnce(&mut SimSettings)) -> RunResult {
    let mut config = plan.config(seed);
    adjust(&mut config.settings);
    plan.run_with(&config, RunOptions::none())
}

fn often(settings: &mut SimSettings) {
    settings.operator_interval = Some(Span::millis(1_500));
    settings.snapshots = Some((25, 5, 20, 2_000));
}

#[test]
fn membership_changes_are_safe_under_all_faults() {
    let seeds = crate::simulator::seeds(24);
    let mut met = Coverage::default();
    let mut replaced = 0;
    for nodes in [3, 5] {
        let plan = Plan { kinds: Kind::SIMULATED.to_vec(), nodes, ..Plan::default() };
        for seed in 0..seeds {
            let run = run(&plan, seed, often);
            assert!(!run.outcome.is_failure(), "{nodes} nodes, seed {seed}: {}", run.outcome);
            let Coverage { removed, added, promoted, joint, transfers, joined_by_snapshot, .. } =
                run.coverage;
            met.removed += removed;
            met.added += added;
            met.promoted += promoted;
            met.joint += joint;
            met.transfers += transfers;
            met.joined_by_snapshot += joined_by_snapshot;
            replaced += run.coverage.faults.get(&Kind::Membership).map_or(0, |(_, effective)| *effective);
        }
    }
    let frequent = [met.removed, met.added, met.promoted, met.transfers];
    assert!(frequent.iter().all(|count| *count > 5 * seeds), "{met:?}");
    assert!(met.joint > seeds && met.joined_by_snapshot > seeds, "{met:?}");
    assert!(replaced > 2 * seeds, "{replaced} of the replacements had an effect");
}

/// A node with a corrupt disk can't start, so the simulated operator must remove it and add it back as a new
/// member.
#[test]
fn node_with_damaged_disk_returns_as_new_member() {
    let plan = Plan { kinds: vec![Kind::BitFlip], nodes: 3, ..Plan::default() };
    let seeds = crate::simulator::seeds(40);
    let damaged = (0..seeds).filter(|seed| {
        let calm = |settings: &mut SimSettings| settings.operator_interval = Some(Span::seconds(1_000));
        let run = run(&plan, *seed, calm);
        assert!(!run.outcome.is_failure(), "seed {seed}: {}", run.outcome);
        if run.coverage.startup_errors == 0 {
            return false;
        }
        assert!(run.coverage.removed > 0 && run.coverage.added > 0, "seed {seed}: {:?}", run.coverage);
        true
    });
    assert!(damaged.count() as u64 > seeds / 4);
}

#[test]
fn orderly_restart_loses_nothing() {
    let plan = Plan { kinds: vec![Kind::Restart], time_limit: Duration::from_secs(30), ..Plan::default() };
    let seeds = crate::simulator::seeds(16);
    let mut restarts = 0;
    for seed in 0..seeds {
        let run = run(&plan, seed, |settings| settings.operator_interval = None);
        assert_eq!(run.outcome, SimOutcome::Passed, "seed {seed}");
        // A clean restart can't tear a write. Allow torn tails only after a log truncation, because truncated
        // entries that were partly overwritten look like a torn write.
        let met = &run.coverage;
        assert!(met.torn_tails == 0 || met.truncations > 0, "seed {seed}: {met:?}");
        restarts += run.coverage.faults.get(&Kind::Restart).map_or(0, |(_, effective)| *effective);
    }
    assert!(restarts > 2 * seeds, "{restarts}");
}

#[test]
fn members_and_leaders_change_only_on_request() {
    let seeds = crate::simulator::seeds(12);
    let met = |kind| {
        let plan = Plan { kinds: vec![kind], nodes: 3, ..Plan::default() };
        let mut met = (0, 0);
        for seed in 0..seeds {
            let run = plan.run(seed);
            assert!(!run.outcome.is_failure(), "{kind}, seed {seed}: {}", run.outcome);
            met.0 += run.coverage.added + run.coverage.removed;
            met.1 += run.coverage.transfers;
        }
        met
    };
    assert_eq!(met(Kind::Partition), (0, 0));
    let (members, leaders) = met(Kind::Membership);
    assert!(members > 4 * seeds && leaders == 0, "{members} {leaders}");
    let (members, leaders) = met(Kind::Transfer);
    assert!(members == 0 && leaders > 4 * seeds, "{members} {leaders}");
}
