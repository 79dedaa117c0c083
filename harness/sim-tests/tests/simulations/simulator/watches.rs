//! Tests the watches and leases of `raft-node` in the simulator, with and without planted bugs.

use std::time::Duration;

use kv::Bug;
use nemesis::Kind;
use raft::Bugs;
use sim::bug_search::Visibility;
use sim::{Plan, RunOptions, SimOutcome, System};
use workload::registry;

use crate::simulator::events::swept;
use crate::simulator::stored_seeds::replay;

#[test]
fn watches_and_leases_are_valid_under_all_faults() {
    // The lock workload needs more seeds, because a lease renewal rarely wins a race with the lease's expiry.
    for (workload, seeds, own_situations) in [("watch", 32, 5), ("lock", 160, 6)] {
        let seeds = crate::simulator::seeds(seeds);
        let swept = swept(System::Raft, workload, Bugs::none(), 0..seeds);
        assert!(swept.failed.is_none(), "{:?}", swept.failed.map(|(seed, run)| (seed, run.outcome)));
        assert!(swept.conclusive >= seeds * 9 / 10, "{:?}", swept.unproven);
        assert!(swept.counts.ok > 250 * seeds, "{:?}", swept.counts);
        let own = swept.table.situations.iter().filter(|(name, _)| !sim::SITUATIONS.contains(name));
        let occurred = own.filter(|(_, (runs, _))| *runs > 0).count();
        assert_eq!(occurred, own_situations, "{:?}", swept.table.situations);
    }
}

#[test]
fn bugs_of_watches_and_leases_are_detected() {
    use Visibility::{BlackBox, WhiteBox};

    for bug in Bug::ALL {
        let (workload, visibility, expected) = match bug {
            Bug::SkipEventsAtFailover | Bug::StartWatchLate => ("watch", BlackBox, "but not revision"),
            Bug::IgnoreFutureStart => ("watch", BlackBox, "and then got a progress note"),
            Bug::ExpireAtFailover => ("lock", BlackBox, "still held lock"),
            Bug::ForgetLeasedKeys => ("lock", BlackBox, "outlived its lease"),
            Bug::ExpireRenewedLease => ("lock", WhiteBox, "after its last grant or renewal"),
            Bug::IgnoreRenewal | Bug::KeepKeyInOldLease => ("lock", WhiteBox, "still held lock"),
            Bug::ExpireInLaterTerm => ("lock", WhiteBox, "after the start of term"),
            Bug::SkipInheritedLeases => ("lock", WhiteBox, "does not expire"),
            Bug::WatchRangeAsPrefix | Bug::SkipChangeOfOneKey => ("watch", WhiteBox, "but not revision"),
            Bug::WatchRangeEnd => ("watch", WhiteBox, "which is not watched"),
            Bug::EarlyPeriodicProgress => ("watch", WhiteBox, "got a progress note"),
            Bug::DropCompactedDeletion => ("watch", WhiteBox, "without a deletion"),
        };
        assert_found(bug, workload, visibility, expected);
    }
}

/// Asserts that the stored seed for `bug` fails with a message that contains `expected`.
fn assert_found(bug: Bug, workload: &str, visibility: Visibility, expected: &str) {
    let kinds = Kind::SIMULATED.to_vec();
    let time_limit = Duration::from_secs(30);
    let bugs = Bugs::of([bug]);
    let workload = registry::get(workload);
    let plan = Plan { workload, nodes: 3, concurrency: 6, kinds, time_limit, bugs, ..Plan::default() };
    let outcome = replay(&format!("bug of kv, {bug}"), |seed| {
        let options = RunOptions::none();
        let options = if visibility == Visibility::BlackBox { options.black_box() } else { options };
        Some(plan.run_with(&plan.config(seed), options).outcome).filter(SimOutcome::is_failure)
    });
    assert!(outcome.to_string().contains(expected), "{bug}: {outcome}");
}
