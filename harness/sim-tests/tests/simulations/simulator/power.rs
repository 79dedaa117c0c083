//! Recovery from a power cut during a disk call.
//!
//! A run of two seconds, with an election and some writes, makes a few hundred calls to each disk. The run is
//! repeated once per tested call, and that node loses power during the call. A random part of the unsynced
//! data survives. The node restarts a moment later. Invariants, the clients' history and the final states
//! show whether it has forgotten anything.

use std::time::Duration;

use nemesis::Kind;
use raft::Bugs;
use sim::{Plan, PowerCut, RunOptions, RunResult, SimOutcome, SimSettings};

fn plan() -> Plan {
    Plan { nodes: 3, concurrency: 3, rate: 40.0, time_limit: Duration::from_secs(2), ..Plan::default() }
}

/// Runs a simulation in which `node` loses power after `calls` disk calls.
fn cut(plan: &Plan, settings: &SimSettings, seed: u64, node: u16, calls: u64) -> RunResult {
    let mut config = plan.config(seed);
    config.settings = settings.clone();
    config.power_cut = Some(PowerCut { node, calls });
    plan.run_with(&config, RunOptions::none())
}

/// Returns settings with small log segments, so that a short run fills several of them.
fn settings(zeros_ahead: u64) -> SimSettings {
    SimSettings { segment_size: 1024, zeros_ahead, ..SimSettings::plain() }
}

/// CI cuts the power at every third disk call of each node, with one seed. Nightly CI cuts it at every call,
/// with four seeds.
#[test]
fn power_cut_during_disk_call_is_survived() {
    let plan = plan();
    // Vary the seed, because it determines how much unsynced data survives a power cut.
    for (seed, zeros_ahead) in (7..7 + crate::simulator::seeds(4)).flat_map(|seed| [(seed, 0), (seed, 512)]) {
        let settings = settings(zeros_ahead);
        let mut config = plan.config(seed);
        config.settings = settings.clone();
        let whole = plan.run_with(&config, RunOptions::none());
        assert_eq!(whole.outcome, SimOutcome::Passed);
        assert!(whole.coverage.elections > 0 && whole.counts.ok > 20, "{:?}", whole.counts);
        for (node, calls) in (1..).zip(&whole.disk_calls) {
            assert!(*calls > 100, "n{node} made only {calls} calls");
            for call in
                (0..*calls).filter(|call| crate::simulator::is_nightly() || call % 3 == u64::from(node) % 3)
            {
                let run = cut(&plan, &settings, seed, node, call);
                assert_eq!(
                    run.outcome,
                    SimOutcome::Passed,
                    "seed {seed}, n{node} without power at call {call} of {calls}"
                );
                assert_eq!(run.coverage.restarts, 1, "n{node} at call {call}");
            }
        }
    }
}

/// A node must survive a second power cut while it is recovering from the first.
#[test]
fn power_cut_during_recovery_is_survived() {
    let plan = Plan { kinds: vec![Kind::Power, Kind::SlowDisk], nodes: 3, ..Plan::default() };
    let seeds = crate::simulator::seeds(16);
    let runs = (0..seeds).map(|seed| {
        let mut config = plan.config(seed);
        config.settings.power_cut_again = 60;
        let run = plan.run_with(&config, RunOptions::none());
        assert_eq!(run.outcome, SimOutcome::Passed, "seed {seed}");
        run.coverage
    });
    let coverage: Vec<_> = runs.collect();
    let repeated_power_cuts: u64 = coverage.iter().map(|met| met.repeated_power_cuts).sum();
    assert!(repeated_power_cuts > seeds, "{coverage:?}");
}

/// Checks that the power-cut tests can fail, by enabling bugs that lose acknowledged data.
#[test]
fn power_cuts_detect_bugs_of_the_log() {
    use raft::Bug;

    for bug in [Bug::AckBeforeSync, Bug::ForgetVote, Bug::SkipFolderSync] {
        let plan = Plan { bugs: Bugs::of([bug]), ..plan() };
        // The stored "seed" encodes the node and the disk call at which to cut the power.
        crate::simulator::stored_seeds::replay(&format!("power cut, {bug}"), |number| {
            let node = u16::try_from(number % 3).ok()? + 1;
            cut(&plan, &settings(0), 7, node, number / 3).outcome.is_failure().then_some(())
        });
    }
}
