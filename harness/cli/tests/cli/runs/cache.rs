//! Runs with `cache-server`.

use super::raft_node::{ISOLATE_LEADER, assert_no_false_alarm};
use super::{survives, test_dir};

#[test]
#[ignore = "night: real run"]
fn async_set_survives_an_isolated_primary() {
    assert_no_false_alarm("async-set", ISOLATE_LEADER, "--system cache");
}

#[test]
#[ignore = "night: real run"]
fn cached_reads_survive_an_isolated_primary() {
    assert_no_false_alarm("cached-reads", ISOLATE_LEADER, "--system cache --concurrency 12");
}

#[test]
fn transfers_survive_faults() {
    let faults = "--nemesis partition,kill --interval 1,1 --time-limit 10 --rate 150 --seed 1";
    let flags = format!("--system cache --workload cache-transactions {faults}");
    survives(&test_dir(&[]), &flags, &["partition", "kill"]);
}

#[test]
#[ignore = "night: real run"]
fn lists_and_sets_survive_faults() {
    let faults = "--nemesis partition,kill --interval 1,1 --time-limit 10 --rate 150 --seed 1";
    for workload in ["set", "list-append", "list-queue", "set-queue"] {
        survives(
            &test_dir(&[]),
            &format!("--system cache --workload {workload} {faults}"),
            &["partition", "kill"],
        );
    }
}

#[test]
#[ignore = "night: real run"]
fn lock_with_fencing_survives_pauses() {
    let faults = "--nemesis pause --interval 1,1 --time-limit 5 --seed 1";
    survives(&test_dir(&[]), &format!("--system cache --workload lock --fencing {faults}"), &["pause"]);
}

#[test]
#[ignore = "night: real run"]
fn unsharded_cache_survives_an_isolated_primary() {
    assert_no_false_alarm("set", ISOLATE_LEADER, "--system cache --set unsharded=true");
}
