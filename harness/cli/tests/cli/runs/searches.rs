//! Tests that expect to find a timing-dependent bug, either planted in our servers or present in a
//! third-party database. Only `.ci/nightly` runs them, one at a time, and it retries a search that has missed
//! its bug.
//!
//! To rule out false alarms, a run that detects a planted bug must also be valid without that bug.

use super::manual::{Example, assert_examples};
use super::outcome::BAD_LUCK;
use super::raft_node::{ISOLATE_LEADER, KILL_ALL};
use super::search::harness;
use super::{Run, check_again, has_namespaces, is_installed, survives, test_dir, test_dir_with_step};

/// Flags that leave many clients on the isolated leader, since each client stalls at its first op that needs
/// a quorum. The rate is low, so that a read notices a lost write before it is overwritten.
const MANY_CLIENTS: &str = "--concurrency 96 --rate 400 --time-limit 4";
/// Flags with fewer clients, for workloads whose check is slow if many ops get no response.
const SOME_CLIENTS: &str = "--concurrency 24 --rate 400 --time-limit 4";

/// Asserts that the workload detects the bug under this fault, and is valid without the bug.
fn assert_detected(workload: &str, bug: &str, step: &str, flags: &str) {
    let dir = test_dir_with_step(step);
    let flags = format!("--workload {workload} --schedule schedule.toml {flags}");

    let run = super::run(&dir, &format!("{flags} --bug {bug} --fail-fast"));
    run.assert_invalid_with_luck();
    assert_eq!(run.report["checks"][0]["verdict"], "invalid", "{run}");
    check_again(&dir, 1);

    let control = super::run(&dir, &flags);
    control.assert_harmless();
    control.assert_verdict("valid");
}

/// Asserts that a run of a third-party system is invalid. Returns `None` if the system is not installed.
fn finding(flags: &str) -> Option<Run> {
    let run = super::run(&test_dir(&[]), flags);
    if run.is_skipped() {
        return None;
    }
    run.assert_invalid_with_luck();
    Some(run)
}

#[test]
#[ignore = "night: needs luck"]
fn lost_write_is_detected_in_a_register() {
    assert_detected("register", "ack-before-quorum", ISOLATE_LEADER, MANY_CLIENTS);
}

#[test]
#[ignore = "night: needs luck"]
fn lost_add_is_detected_in_a_set() {
    assert_detected("set", "ack-before-quorum", ISOLATE_LEADER, MANY_CLIENTS);
}

/// The checker could attribute an extra increment to any op that got no response. With one client and one
/// node, there is at most one such op per kill. Snapshots are frequent, so that the node restarts from a new
/// snapshot each time.
#[test]
#[ignore = "night: needs luck"]
fn repeated_execution_is_detected_in_a_counter() {
    let one_client = "--nodes 1 --concurrency 1 --rate 200 --time-limit 10";
    let flags = format!("{one_client} --set snapshot-count=5 --set snapshot-catchup-entries=2");
    assert_detected("counter", "execute-twice", KILL_ALL, &flags);
}

#[test]
#[ignore = "night: needs luck"]
fn skipped_event_is_detected_by_a_watch() {
    assert_detected("watch", "start-watch-late", ISOLATE_LEADER, SOME_CLIENTS);
}

#[test]
#[ignore = "night: needs luck"]
fn key_deleted_with_its_old_lease_is_detected() {
    assert_detected(
        "lease",
        "keep-key-in-old-lease",
        ISOLATE_LEADER,
        "--concurrency 24 --rate 400 --time-limit 15",
    );
}

#[test]
#[ignore = "night: needs luck"]
fn etcd_loses_the_deletion_at_a_compaction() {
    let flags = "--system etcd --workload watch --no-progress-requests --time-limit 15";
    let Some(run) = finding(flags) else { return };
    assert!(run.reason().contains("without a deletion"), "{run}");
    super::run(&test_dir(&[]), &format!("{flags} --no-compaction-at-deletions")).assert_verdict("valid");
}

#[test]
#[ignore = "night: needs luck"]
fn revision_of_two_leaders_is_detected_as_a_repeated_id() {
    assert_detected("unique-ids", "ack-before-quorum", ISOLATE_LEADER, MANY_CLIENTS);
}

#[test]
#[ignore = "night: needs luck"]
fn stale_balances_are_detected_in_a_bank() {
    assert_detected("bank", "skip-read-quorum", ISOLATE_LEADER, SOME_CLIENTS);
}

/// With the `ignore-window` bug, an isolated primary keeps acknowledging writes, which are all lost.
#[test]
#[ignore = "night: needs luck"]
fn too_old_losses_are_detected_in_an_async_set() {
    let flags = "--system cache --concurrency 6 --rate 400 --time-limit 5";
    assert_detected("async-set", "ignore-window", ISOLATE_LEADER, flags);
}

/// A cached value is outdated only after another node has taken over and replaced it, so the partition is
/// long. It starts after 4 s, when the clients have cached many values.
#[test]
#[ignore = "night: needs luck"]
fn outdated_values_are_detected_in_cached_reads() {
    let step = "at = '4s'\nlasting = '5s'\nfault = 'partition'\nshape = 'isolate-leader'";
    let flags = "--system cache --concurrency 12 --rate 6000 --time-limit 11";
    assert_detected("cached-reads", "ignore-doubt", step, flags);
}

/// The bug only shows if the primary is killed while it is replicating a transaction. `--link-delay` makes
/// that likely.
#[test]
#[ignore = "night: needs luck"]
fn split_transaction_is_detected() {
    let kills = "--nemesis kill --interval 1,1 --link-delay 15 --concurrency 24 --rate 600";
    let flags = format!("--system cache --workload cache-transactions {kills}");
    finding(&format!("{flags} --time-limit 40 --fail-fast --bug split-transaction"));
    survives(&test_dir(&[]), &format!("{flags} --time-limit 10"), &["kill"]);
}

#[test]
#[ignore = "night: needs Redis to lose writes"]
fn redis_without_a_log_loses_writes() {
    let flags = "--system redis --set appendonly=no --nemesis kill --interval 1,1 --fail-fast";
    let Some(run) = finding(flags) else { return };
    assert!(run.reason().contains("read nothing from n1"), "{run}");
}

#[test]
#[ignore = "night: needs Redis to lose writes"]
fn redis_with_sentinels_loses_writes() {
    if has_namespaces() && is_installed("redis-server") {
        let faults = "--nemesis partition --interval 10,2 --time-limit 90";
        finding(&format!("--system examples/redis-sentinel/system.toml --workload set --fail-fast {faults}"));
    }
}

#[test]
#[ignore = "night: needs PostgreSQL to show write skew"]
fn postgres_is_not_serializable_at_repeatable_read() {
    finding("--system postgres --isolation repeatable-read --expect serializable --fail-fast");
}

/// At read committed, a lost commit need not cause an isolation anomaly, so it must be reported in its own
/// right.
#[test]
#[ignore = "night: needs PostgreSQL to lose commits"]
fn commit_that_was_not_written_is_lost() {
    let unsafe_settings = "--set synchronous_commit=off --set wal_writer_delay=10s";
    let kills = "--nemesis kill --interval 1,2 --time-limit 7 --rate 200";
    let flags = format!("--system postgres --isolation read-committed {unsafe_settings} {kills}");
    let Some(run) = finding(&flags) else { return };
    assert!(run.report["checks"].to_string().contains("lost commit: "), "{run}");
}

#[test]
#[ignore = "night: needs MariaDB to lose updates"]
fn mariadb_loses_updates_at_repeatable_read() {
    let flags = "--system mariadb --isolation repeatable-read --expect snapshot-isolation --fail-fast";
    let Some(run) = finding(flags) else { return };
    let remarks = run.report["checks"][0]["remarks"].to_string();
    assert!(remarks.contains("snapshot") || remarks.contains("read-committed"), "{remarks}");
    assert!(remarks.contains("only with innodb_snapshot_isolation=ON"), "{remarks}");
}

/// The run is expected to be invalid, because Galera violates repeatable read even without faults. This test
/// is about recovery.
#[test]
#[ignore = "night: needs Galera to violate its level"]
fn galera_recovers_from_a_kill_of_all() {
    if !has_namespaces() {
        return;
    }
    let kills = "--schedule examples/kill-all.toml --time-limit 10 --rate 300";
    let levels = "--isolation repeatable-read --expect snapshot-isolation";
    let Some(run) = finding(&format!("--system galera {levels} {kills}")) else { return };
    assert_eq!(run.faults()[0]["took_effect"], true, "{run}");
    assert_eq!(run.report["failings"]["stuck"], serde_json::json!([]), "{run}");
}

#[test]
#[ignore = "night: needs luck"]
fn runs_of_the_manual_find_what_it_says() {
    assert_examples(Example::is_real_detection);
}

#[test]
#[ignore = "night: needs luck"]
fn search_finds_and_reduces_a_stale_read() {
    let dir = test_dir(&[]);
    let search = harness(&dir, "search --bug skip-read-quorum --for 3m --fail-fast --out .");
    search.assert_invalid_with_luck();
    let reduction = &search.report["findings"][0]["reduction"];
    // The reducer gives up if its reruns miss the bug.
    let has_given_up = reduction.is_object() && reduction["after"].is_null();
    assert!(!has_given_up, "{BAD_LUCK}the finding did not appear again: {search}");
    let faults = reduction["after"]["faults"].as_u64();
    let is_small = faults.is_some_and(|faults| faults <= 3);
    // If the search finds a rare symptom first, many small cases show the bug but not that symptom.
    let needs_more_time = !is_small && reduction["ran_out_of_time"] == true;
    assert!(!needs_more_time, "{BAD_LUCK}the reducer ran out of time: {search}");
    assert!(is_small, "{search}");

    let path = reduction["report"].as_str().unwrap();
    let report = std::fs::read_to_string(dir.path().join(path)).unwrap();
    assert!(report.contains("\n    raft-node --name n1 "), "{report}");
}
