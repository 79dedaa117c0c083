//! The watches and leases of `raft-node` in the simulator.

use std::sync::atomic::AtomicBool;
use std::time::Duration;

use kv::bug::Bug;
use nemesis::{Kind, Kinds};
use raft::Bugs;
use sim::Plan;
use sim::bug_search::{Visibility, search};
use workload::Name;

use crate::events::swept;

#[test]
fn watches_and_leases_are_valid_under_all_faults() {
    for workload in [Name::Watch, Name::Lock] {
        let swept = swept(workload, Bugs::none(), 0..20);
        assert!(swept.failed.is_none(), "{:?}", swept.failed.map(|(seed, run)| (seed, run.outcome)));
        assert!(swept.conclusive > 17 && swept.counts.ok > 5000, "{:?} {:?}", swept.unproven, swept.counts);
    }
}

#[test]
fn clients_detect_the_bugs_of_watches_and_leases() {
    for bug in Bug::ALL {
        let (workload, expected) = match bug {
            Bug::SkipEventsAtFailover | Bug::StartWatchLate => (Name::Watch, "but not revision"),
            Bug::IgnoreFutureStart => (Name::Watch, "twice, or out of order"),
            Bug::ExpireAtFailover => (Name::Lock, "still held lock"),
            Bug::ForgetLeasedKeys => (Name::Lock, "outlived its lease"),
        };
        let plans = [Plan { workload, kinds: Kinds::of(Kind::SIMULATED), ..Plan::default() }];
        let (bugs, stop) = (kv::bug::named([bug.name()]).unwrap(), AtomicBool::new(false));
        let found =
            search(bugs, &plans, Visibility::BlackBox, Duration::from_hours(1), &mut |_| {}, &stop).found;
        let outcome = found.unwrap_or_else(|| panic!("{bug} is not found")).sentence;
        assert!(outcome.contains(expected), "{bug}: {outcome}");
    }
}
