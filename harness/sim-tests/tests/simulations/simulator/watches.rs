//! Tests the watches and leases of `raft-node` in the simulator, with and without planted bugs.

use std::time::Duration;

use kv::bug::{AddedBug, Bug};
use nemesis::Kind;
use raft::Bugs;
use sim::bug_search::Visibility;
use sim::{Plan, RunOptions, RunOutcome};
use workload::Name;

use crate::simulator::events::swept;
use crate::simulator::stored_seeds::replay;

#[test]
fn watches_and_leases_are_valid_under_all_faults() {
    // The lock workload needs more seeds, because a lease renewal rarely wins a race with the lease's expiry.
    for (workload, seeds, own_situations) in [(Name::Watch, 32, 5), (Name::Lock, 160, 6)] {
        let seeds = crate::simulator::seeds(seeds);
        let swept = swept(workload, Bugs::none(), 0..seeds);
        assert!(swept.failed.is_none(), "{:?}", swept.failed.map(|(seed, run)| (seed, run.outcome)));
        assert!(swept.conclusive >= seeds * 9 / 10, "{:?}", swept.unproven);
        assert!(swept.counts.ok > 250 * seeds, "{:?}", swept.counts);
        let own = swept.table.situations.iter().filter(|(name, _)| !sim::SITUATIONS.contains(name));
        let occurred = own.filter(|(_, (runs, _))| *runs > 0).count();
        assert_eq!(occurred, own_situations, "{:?}", swept.table.situations);
    }
}

#[test]
fn clients_detect_the_bugs_of_watches_and_leases() {
    for bug in Bug::ALL {
        let (workload, expected) = match bug {
            Bug::SkipEventsAtFailover | Bug::StartWatchLate => (Name::Watch, "but not revision"),
            Bug::IgnoreFutureStart => (Name::Watch, "and then got a progress note"),
            Bug::ExpireAtFailover => (Name::Lock, "still held lock"),
            Bug::ForgetLeasedKeys => (Name::Lock, "outlived its lease"),
        };
        assert_found(bug.name(), workload, Visibility::BlackBox, expected);
    }
}

#[test]
fn each_situation_shows_its_bug() {
    for &bug in AddedBug::ALL {
        let (workload, expected) = match bug {
            AddedBug::ExpireRenewedLease => (Name::Lock, "after its last grant or renewal"),
            AddedBug::IgnoreRenewal | AddedBug::KeepKeyInOldLease => (Name::Lock, "still held lock"),
            AddedBug::ExpireInLaterTerm => (Name::Lock, "after the start of term"),
            AddedBug::SkipInheritedLeases => (Name::Lock, "does not expire"),
            AddedBug::WatchRangeAsPrefix | AddedBug::SkipChangeOfOneKey => (Name::Watch, "but not revision"),
            AddedBug::WatchRangeEnd => (Name::Watch, "which is not watched"),
            AddedBug::EarlyPeriodicProgress => (Name::Watch, "got a progress note"),
            AddedBug::DropCompactedDeletion => (Name::Watch, "without a deletion"),
        };
        assert_found(bug.name(), workload, Visibility::WhiteBox, expected);
    }
}

/// Asserts that the stored seed for `bug` fails with a message that contains `expected`.
fn assert_found(bug: &str, workload: Name, visibility: Visibility, expected: &str) {
    let kinds = Kind::SIMULATED.to_vec();
    let time_limit = Duration::from_secs(30);
    let bugs = kv::bug::named([bug]).expect("the bug is known");
    let plan = Plan { workload, nodes: 3, concurrency: 6, kinds, time_limit, bugs, ..Plan::default() };
    let outcome = replay(&format!("bug of kv, {bug}"), |seed| {
        let options = RunOptions::none();
        let options = if visibility == Visibility::BlackBox { options.black_box() } else { options };
        Some(plan.run_with(&plan.config(seed), options).outcome).filter(RunOutcome::is_failure)
    });
    assert!(outcome.to_string().contains(expected), "{bug}: {outcome}");
}
