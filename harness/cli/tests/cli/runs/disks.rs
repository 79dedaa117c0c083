//! Real nodes whose disks are stuck, full, or fail a sync.

use serde_json::Value;

use super::{evidence, is_nightly, survives, test_dir};

/// Stalls the leader's disk, then fills the next leader's disk, and then fails a sync.
const SCHEDULE: &str = r#"
[[step]]
at = "1s"
until = "3s"
fault = "slow-disk"
nodes = "leader"
pace = "stuck"

[[step]]
at = "4s"
until = "6s"
fault = "full-disk"
nodes = "leader"

[[step]]
at = "8s"
until = "10s"
fault = "failed-sync"
nodes = "leader"
"#;

/// Asserts that the system is valid under the disk faults of [`SCHEDULE`], and that the history records the
/// effect of each fault.
fn survives_disk_faults(system: &str, flags: &str) {
    let dir = test_dir(&[("schedule.toml", SCHEDULE)]);
    let plan = "--schedule schedule.toml --time-limit 12 --rate 100";
    survives(&dir, &format!("--system {system} {plan} {flags}"), &["slow-disk", "full-disk", "failed-sync"]);

    let evidence = |heal: &str| evidence(&dir, heal).swap_remove(0);
    let only = |evidence: &Value| evidence["disks"].as_object().unwrap().values().next().unwrap().clone();
    let stuck = evidence("heal-slow-disk");
    assert!(only(&stuck)["slowed"].as_u64() > Some(0) && stuck["births"].is_null(), "{stuck}");
    for heal in ["heal-full-disk", "heal-failed-sync"] {
        let halted = evidence(heal);
        assert!(only(&halted)["errors"].as_u64() > Some(0), "{halted}");
        // Only nightly CI asserts the restart, because a slow node may not have exited yet when its disk is
        // healed.
        if is_nightly() {
            assert_eq!(halted["births"].as_array().map(Vec::len), Some(1), "the node had halted: {halted}");
        }
    }
    if flags.contains("lossy") {
        let failed = evidence("heal-failed-sync");
        assert!(only(&failed)["lost"].as_u64() > Some(0), "{failed}");
    }
}

#[test]
fn raft_node_survives_disk_faults() {
    survives_disk_faults("raft", "--workload lease --disk lossy");
}

#[test]
#[ignore = "night: real run"]
fn event_store_survives_disk_faults() {
    survives_disk_faults("event-store", "");
}

/// The cache keeps its data in memory and logs only its consensus state, so a node restarts empty.
#[test]
#[ignore = "night: real run"]
fn cache_server_survives_disk_faults() {
    survives_disk_faults("cache", "");
}
