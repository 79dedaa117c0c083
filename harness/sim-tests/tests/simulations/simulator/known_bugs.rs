//! Checks that each planted bug makes a stored seed fail, and that the seed passes without the bug.
//!
//! Most runs use the same plans as `harness suite`, which searches for all bugs in nightly CI. Watch and
//! lease bugs are tested in [`watches`](crate::simulator::watches).

use std::collections::BTreeSet;
use std::time::Duration;

use nemesis::Schedule;
use raft::Bugs;
use sim::bug_search::{self, Visibility, plan_of};
use sim::{Plan, System};

use crate::simulator::stored_seeds::replay;

/// The Raft bugs that the simulator doesn't find. The model checker's tests cover them instead.
const NOT_FOUND_IN_RAFT: [&str; 4] =
    ["trust-clocks", "reuse-read-round", "change-before-own-commit", "skip-quorum-check"];

/// The cache bugs that have no stored seed for the suite's plans, and are tested elsewhere:
///
/// - The first three are covered by the model checker's tests.
/// - `require-after-proposal` is covered by a run with the schedule [`FAILOVER_AFTER_COPY`].
/// - `split-transaction` is covered by a recorded history.
/// - `repeat-script` is covered by a run with real processes.
/// - `report-again` is covered by a test of the cluster map.
/// - `repeat-spop` and `unblock-early` are covered by runs of the queue workloads.
const NOT_FOUND_IN_CACHE: [&str; 9] = [
    "ignore-since",
    "skip-takeover",
    "reuse-copy",
    "require-after-proposal",
    "split-transaction",
    "repeat-script",
    "report-again",
    "repeat-spop",
    "unblock-early",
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
    // The tests of the `queue` workload cover the bugs that need it.
    let bugs = events::Bug::ALL.into_iter().filter(|bug| !events::Bug::QUEUE.contains(bug));
    let names = bugs.map(events::Bug::name);
    assert_detected(System::EventStore, &bug_search::event_store_plans(), names);
}

#[test]
fn bugs_of_the_cache_are_detected() {
    let names = cache::Bug::ALL.into_iter().map(cache::Bug::name);
    let names = names.filter(|name| !NOT_FOUND_IN_CACHE.contains(name));
    assert_detected(System::Cache, &bug_search::cache_plans(), names);
}

/// Replaces a primary just after it has added a member that it can no longer reach. Random schedules almost
/// never do this, because a new member normally receives the last writes long before a failover.
const FAILOVER_AFTER_COPY: &str = r#"
# n3 is removed from its shards, and needs new copies.
[[step]]
at = "0s"
until = "1500ms"
fault = "pause"
nodes = ["n3"]

# Slow acknowledgments leave time for writes between the last piece of a copy and the proposal.
[[step]]
at = "1500ms"
until = "2220ms"
fault = "packets"
links = ["n3->n1"]
conditions = { delay = "200ms" }

# n3 has the last piece and becomes a member, but misses those writes.
[[step]]
at = "1920ms"
until = "3500ms"
fault = "partition"
links = ["n1->n3"]

# The primary is replaced before it can remove n3 again.
[[step]]
at = "2220ms"
until = "3500ms"
fault = "pause"
nodes = ["n1"]
"#;

#[test]
fn write_that_a_new_cache_member_missed_is_detected() {
    let schedule = Schedule::parse_simulated(FAILOVER_AFTER_COPY, &nemesis::cluster(3)).unwrap();
    let plan = Plan {
        system: System::Cache,
        nodes: 3,
        concurrency: 20,
        rate: 200.0,
        time_limit: Duration::from_secs(4),
        kinds: schedule.kinds(),
        schedule: Some(schedule),
        ..Plan::default()
    };
    assert_detected(System::Cache, &[plan], std::iter::once("require-after-proposal"));
}
