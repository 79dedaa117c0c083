//! Real nodes whose disks are stuck, full, or fail a sync.

use serde_json::Value;

use super::{evidence, folder, is_night, survives};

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

/// The system must keep its guarantees, and the evidence must show what each fault did.
fn survives_sick_disks(system: &str, flags: &str) {
    let folder = folder(&[("schedule.toml", SCHEDULE)]);
    let plan = "--schedule schedule.toml --time-limit 12 --rate 100";
    survives(
        &folder,
        &format!("--system {system} {plan} {flags}"),
        &["slow-disk", "full-disk", "failed-sync"],
    );

    let evidence = |heal: &str| evidence(&folder, heal).swap_remove(0);
    let only = |evidence: &Value| evidence["disks"].as_object().unwrap().values().next().unwrap().clone();
    let stuck = evidence("heal-slow-disk");
    assert!(only(&stuck)["slowed"].as_u64() > Some(0) && stuck["births"].is_null(), "{stuck}");
    for heal in ["heal-full-disk", "heal-failed-sync"] {
        let halted = evidence(heal);
        assert!(only(&halted)["errors"].as_u64() > Some(0), "{halted}");
        // A slow node may not have exited yet when the disk is healed.
        if is_night() {
            assert_eq!(halted["births"].as_array().map(Vec::len), Some(1), "the node had halted: {halted}");
        }
    }
    if flags.contains("lossy") {
        let failed = evidence("heal-failed-sync");
        assert!(only(&failed)["lost"].as_u64() > Some(0), "{failed}");
    }
}

#[test]
fn raft_node_survives_sick_disks() {
    survives_sick_disks("raft", "--workload lease --disk lossy");
}

#[test]
#[ignore = "night: real run"]
fn event_store_survives_sick_disks() {
    survives_sick_disks("event-store", "");
}

/// The cache keeps its data in memory and logs only its consensus state, so a node restarts empty.
#[test]
#[ignore = "night: real run"]
fn cache_server_survives_sick_disks() {
    survives_sick_disks("cache", "");
}
