//! Each known bug fails one stored run, which passes without the bug.
//!
//! The plans are those of `harness suite`, which searches for all bugs at night. The bugs of watches and
//! leases are in [`watches`](crate::simulator::watches).

use std::collections::BTreeSet;

use raft::Bugs;
use sim::bug_search::{self, Visibility, plan_of};
use sim::{Plan, System};

use crate::simulator::stored_seeds::replay;

/// The bugs of Raft that the simulator does not find. The model checker's tests replay steps for them.
const NOT_FOUND_IN_RAFT: [&str; 4] =
    ["trust-clocks", "reuse-read-round", "change-before-own-commit", "skip-quorum-check"];

/// The bugs of the cache without a stored seed. The model checker's tests replay steps for the first five. A
/// recorded history shows `split-transaction`, and a real run `repeat-script`. A test of the map shows
/// `report-again`.
const NOT_FOUND_IN_CACHE: [&str; 8] = [
    "ignore-since",
    "skip-takeover",
    "reuse-copy",
    "expire-during-handover",
    "require-after-proposal",
    "split-transaction",
    "repeat-script",
    "report-again",
];

fn assert_detected<'a>(system: System, plans: &[Plan], names: impl Iterator<Item = &'a str>) {
    let mut seeds = BTreeSet::new();
    for name in names {
        let bugs = system.bugs(&[name.to_owned()]).expect("the system has this bug");
        assert_ne!(bugs, Bugs::none(), "{name}");
        let seed = replay(&format!("bug of {}, {name}", system.name()), |seed| {
            let plan = Plan { bugs, ..plan_of(plans, seed).clone() };
            plan.run(seed).outcome.is_failure().then_some(seed)
        });
        seeds.insert(seed);
    }
    for seed in seeds {
        let outcome = plan_of(plans, seed).run(seed).outcome;
        assert!(!outcome.is_failure(), "seed {seed} fails without a bug: {outcome}");
    }
}

#[test]
fn bugs_of_raft_are_detected() {
    let names = raft::Bug::ALL.into_iter().map(raft::Bug::name);
    let names = names.filter(|name| !NOT_FOUND_IN_RAFT.contains(name));
    assert_detected(System::Raft, &bug_search::plans(Visibility::WhiteBox), names);
}

#[test]
fn bugs_of_the_event_store_are_detected() {
    let names = events::Bug::ALL.into_iter().map(events::Bug::name);
    assert_detected(System::EventStore, &bug_search::event_store_plans(), names);
}

#[test]
fn bugs_of_the_cache_are_detected() {
    let names = cache::Bug::ALL.into_iter().map(cache::Bug::name);
    let names = names.filter(|name| !NOT_FOUND_IN_CACHE.contains(name));
    assert_detected(System::Cache, &bug_search::cache_plans(), names);
}
