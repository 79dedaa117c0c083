//! Tests that run the cache in the simulator under faults, with and without planted bugs.

use std::sync::atomic::AtomicBool;
use std::time::Duration;

use nemesis::Kind;
use sim::{OptionError, Plan, ReplayFile, RunOptions, System, sweep};
use workload::registry;

fn plan(workload: &str, nodes: u16) -> Plan {
    Plan {
        system: System::Cache,
        workload: registry::get(workload),
        nodes,
        concurrency: 6,
        rate: 60.0,
        time_limit: Duration::from_secs(20),
        kinds: Kind::SIMULATED.to_vec(),
        ..Plan::default()
    }
}

#[test]
fn cache_is_valid_under_all_faults() {
    let seeds = crate::simulator::seeds(32);
    let mut untested = vec![Kind::Partition, Kind::Kill, Kind::Pause, Kind::Restart, Kind::Membership];
    for (turn, (workload, nodes)) in (0..).zip([("register", 3), ("cas-register", 5), ("counter", 3)]) {
        let own_seeds = turn * seeds..(turn + 1) * seeds;
        let swept = sweep(&plan(workload, nodes), own_seeds, &mut |_| {}, &AtomicBool::new(false));
        if let Some((seed, run)) = &swept.failed {
            panic!("{workload}, seed {seed}: {}", run.outcome);
        }
        assert!(swept.without_verdict == 0, "{:?}", swept.no_verdicts);
        assert!(swept.conclusive >= seeds * 9 / 10, "{:?}", swept.unproven);
        assert!(swept.counts.ok > 300 * seeds, "{:?}", swept.counts);
        untested.retain(|kind| swept.table.faults.get(kind).is_none_or(|(runs, ..)| *runs == 0));
    }
    assert_eq!(untested, []);
}

fn queue_plan(workload: &str, bugs: &[String]) -> Plan {
    Plan { bugs: System::Cache.bugs(bugs).expect("the bugs exist"), ..plan(workload, 3) }
}

#[test]
fn lists_and_sets_are_valid_under_all_faults() {
    let seeds = crate::simulator::seeds(16);
    for workload in ["list-queue", "set-queue"] {
        let plan = queue_plan(workload, &[]);
        let mut swept = sim::SweepResult::default();
        let _ =
            (0..seeds).try_for_each(|seed| swept.add(seed, plan.run_until(seed, &AtomicBool::new(false))));
        if let Some((seed, run)) = &swept.failed {
            panic!("{workload}, seed {seed}: {}", run.outcome);
        }
        assert!(swept.without_verdict == 0, "{:?}", swept.no_verdicts);
        assert!(swept.conclusive >= seeds * 9 / 10, "{:?}", swept.unproven);
    }
}

#[test]
fn bugs_of_lists_and_sets_are_detected() {
    for (workload, bug) in [("list-queue", "unblock-early"), ("set-queue", "repeat-spop")] {
        let outcome = queue_plan(workload, &[bug.to_owned()]).run_until(0, &AtomicBool::new(false)).outcome;
        assert!(outcome.is_failure(), "{bug}: {outcome}");
    }
}

fn with_option(mut plan: Plan, name: &str, value: &str) -> Plan {
    plan.set_option(name, value).expect("the cache has this option");
    plan
}

#[test]
fn ring_is_valid_under_partitions_kills_and_membership_changes() {
    let kinds = vec![Kind::Partition, Kind::Kill, Kind::Membership];
    let plan = with_option(Plan { kinds, ..plan("cas-register", 5) }, "placement", "ring");
    assert_survives(&plan, crate::simulator::seeds(24), Kind::Membership);
}

#[test]
fn unsharded_cache_is_valid_under_partitions_kills_and_pauses() {
    let kinds = vec![Kind::Partition, Kind::Kill, Kind::Pause];
    let plan = with_option(Plan { kinds, ..plan("register", 3) }, "unsharded", "true");
    assert_survives(&plan, crate::simulator::seeds(12), Kind::Kill);
}

#[test]
fn unsharded_option_rejects_the_ring_and_unknown_values() {
    let mut plan = with_option(plan("register", 3), "unsharded", "true");
    assert_eq!(plan.set_option("placement", "ring"), Err(OptionError::UnshardedRing));
    assert_eq!(plan.set_option("unsharded", "maybe"), Err(OptionError::NotBoolean));
}

/// Asserts that seeds `0..seeds` are valid, and that a fault of this kind occurred.
fn assert_survives(plan: &Plan, seeds: u64, kind: Kind) {
    let mut swept = sim::SweepResult::default();
    let _ = (0..seeds).try_for_each(|seed| swept.add(seed, plan.run_until(seed, &AtomicBool::new(false))));
    if let Some((seed, run)) = &swept.failed {
        panic!("seed {seed}: {}", run.outcome);
    }
    assert!(swept.without_verdict == 0, "{:?}", swept.no_verdicts);
    assert!(swept.conclusive >= seeds * 9 / 10, "{:?}", swept.unproven);
    assert!(swept.table.faults.get(&kind).is_some_and(|(runs, ..)| *runs > 0));
}

#[test]
fn reduced_failure_keeps_its_options() {
    assert!(reduced_trace("placement", "ring").contains("the placement is ring"));
    assert!(reduced_trace("unsharded", "true").contains("the cluster is unsharded"));
}

/// Reduces a failure of the cache with this option, and returns the trace of its replay.
#[expect(clippy::unwrap_used, reason = "a test fails by panicking")]
fn reduced_trace(name: &str, value: &str) -> String {
    let bugs = System::Cache.bugs(&["answer-writes-at-once".to_owned()]).unwrap();
    let plan =
        with_option(Plan { bugs, time_limit: Duration::from_secs(1), ..plan("register", 3) }, name, value);
    let reduced = plan.shrink(0, &mut |_, _, _| {}, &AtomicBool::new(false)).unwrap();
    let file = ReplayFile::parse(&reduced.file.to_json()).unwrap();
    let replayed = file.run(RunOptions::traced()).unwrap().result;
    assert!(replayed.outcome.is_failure() && file.simulated() == Some(System::Cache));
    replayed.trace.unwrap()
}

/// A regression test. With seed 191, the Raft log is slow, so a replaced primary takes a long time to report
/// its lost writes. The random shard map changes that the simulator proposes must not flood the log and delay
/// that report further.
#[test]
fn random_proposals_do_not_flood_a_slow_log() {
    let plan = Plan {
        concurrency: 10,
        rate: 100.0,
        time_limit: Duration::from_secs(1),
        kinds: Vec::new(),
        ..plan("async-set", 5)
    };
    let outcome = plan.run(191).outcome;
    assert!(!outcome.is_failure(), "{outcome}");
}

#[test]
fn run_of_the_cache_is_identical_when_repeated() {
    let plan = plan("set", 3);
    let (first, again) = (plan.record(3, RunOptions::traced()), plan.record(3, RunOptions::traced()));
    assert!(first.result.trace.as_ref().is_some_and(|trace| trace.contains("takeover after record")));
    assert_eq!((first.result.trace, first.result.digest), (again.result.trace, again.result.digest));
    assert_eq!(first.history, again.history);
}

/// A reduced cache failure names its system, and can be replayed from its file.
#[test]
fn cache_failure_is_reduced() {
    let bugs = System::Cache.bugs(&["answer-writes-at-once".to_owned()]).unwrap();
    let plan = Plan { bugs, time_limit: Duration::from_secs(5), ..plan("register", 3) };
    let shrunk = plan.shrink(0, &mut |_, _, _| {}, &AtomicBool::new(false)).unwrap();
    assert!(shrunk.ops <= 2 && shrunk.faults == 0, "{} ops, {} faults", shrunk.ops, shrunk.faults);
    let file = ReplayFile::parse(&shrunk.file.to_json()).unwrap();
    assert_eq!((&file.system[..], &file.bugs[..]), ("cache", &["answer-writes-at-once".to_owned()][..]));
    let again = file.run(RunOptions::none()).unwrap().result.outcome;
    assert_eq!(again, shrunk.recorded.result.outcome);
}
