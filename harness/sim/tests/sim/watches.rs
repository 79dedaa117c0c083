//! The watches and leases of `raft-node` in the simulator.

use kv::bug::Bug;
use raft::Bugs;
use workload::Name;

use crate::events::{is_valid, swept};

#[test]
fn watches_and_leases_are_valid_under_all_faults() {
    for workload in [Name::Watch, Name::Lock] {
        is_valid(&swept(workload, Bugs::none(), 0..20), 20);
    }
}

#[test]
fn bugs_of_watches_and_leases_are_found() {
    for bug in Bug::ALL {
        let (workload, expected) = match bug {
            Bug::SkipEventsAtFailover | Bug::StartWatchLate => (Name::Watch, "but not revision"),
            Bug::IgnoreFutureStart => (Name::Watch, "twice, or out of order"),
            Bug::ExpireAtFailover => (Name::Lock, "still held lock"),
            Bug::ForgetLeasedKeys => (Name::Lock, "outlived its lease"),
        };
        let found = swept(workload, kv::bug::named([bug.name()]).unwrap(), 0..200).failed;
        let outcome = found.unwrap_or_else(|| panic!("{bug} is not found")).1.outcome.to_string();
        assert!(outcome.contains(expected), "{bug}: {outcome}");
    }
}
