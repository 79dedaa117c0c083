//! Runs against etcd, which must be valid under faults that demonstrably take effect.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::Command;

use super::links::Toxiproxy;
use super::{decided, evidence, is_installed, is_nightly, record, survives, test_dir, test_dir_with_step};

/// A short run with frequent faults.
const FAULTS: &str = "--interval 2,1 --time-limit 8 --rate 200 --seed 1";

#[test]
#[ignore = "night: real run"]
fn etcd_survives_kills_and_pauses() {
    if is_installed("etcd") {
        survives(&test_dir(&[]), &format!("{FAULTS} --system etcd --nemesis kill,pause"), &["kill", "pause"]);
    }
}

/// The clock fault must work on Go programs such as etcd, whose clock reads bypass `LD_PRELOAD` libraries.
#[test]
fn etcd_logs_the_time_of_its_wrong_clock() {
    if cfg!(not(target_arch = "x86_64")) || !is_installed("etcd") {
        return;
    }
    // The node restarts during the jump, so it has something to log.
    let jump = "at = '0.5s'\nlasting = '3s'\nfault = 'clock'\nnodes = ['n1']\nskew = { jump = '+86400s' }";
    let kill = "at = '1s'\nlasting = '0.5s'\nfault = 'kill'\nnodes = ['n1']";
    let dir = test_dir_with_step(&format!("{jump}\n[[step]]\n{kill}"));
    let flags = "--system etcd --nodes 1 --schedule schedule.toml --time-limit 4 --rate 100";
    survives(&dir, flags, &["clock", "kill"]);

    let reading = &evidence(&dir, "heal-clock")[0]["clocks"]["n1"];
    assert!(reading["stamps"].as_u64() > Some(0), "{reading:#}");
    let log = fs::read_to_string(dir.path().join("latest/nodes/n1/stderr")).unwrap();
    let dates: BTreeSet<&str> =
        log.lines().filter_map(|line| line.split_once(r#""ts":""#)?.1.get(.."2000-01-01".len())).collect();
    assert!(dates.len() > 1, "{log}");

    let record = record(&dir, "run.json");
    assert!(record["versions"]["n1"].as_str().is_some_and(|version| version.starts_with("3.")), "{record:#}");
    assert_eq!(record["settings"]["election-timeout"], "300");
    let restarted = &evidence(&dir, "heal-kill")[0]["births"][0];
    for pid in [&record["nodes"]["n1"]["pid"], &restarted["pid"]] {
        assert!(pid.is_u64() && !Path::new(&format!("/proc/{pid}")).exists(), "process {pid} is still there");
    }
}

/// These workloads rely on key versions, modification revisions, and revision comparisons in transactions.
#[test]
#[ignore = "night: real run"]
fn workloads_that_use_revisions_work_with_etcd() {
    if !is_installed("etcd") {
        return;
    }
    for workload in ["counter", "unique-ids"] {
        let run = decided(
            &test_dir(&[]),
            &format!("--system etcd --workload {workload} --time-limit 2 --rate 200"),
        );
        run.assert_verdict("valid");
        assert_eq!(run.report["checks"][0]["name"], workload);
    }
    survives(&test_dir(&[]), &format!("{FAULTS} --system etcd --workload bank --nemesis kill"), &["kill"]);
}

#[test]
#[ignore = "night: real run"]
fn replaced_etcd_member_is_a_voter() {
    if !is_installed("etcd") {
        return;
    }
    let dir = test_dir(&[]);
    survives(&dir, &format!("{FAULTS} --system etcd --nemesis membership"), &["membership"]);
    let removals = evidence(&dir, "membership");
    let (node, removal) = removals[0]["removals"].as_object().unwrap().iter().next().unwrap();
    let joining = &evidence(&dir, "heal-membership")[0]["joinings"][node];
    assert_ne!(removal["member"], joining["member"]);
    assert_eq!(removal["led"], true, "the first replacement aims at the leader: {removal:#}");
    assert_eq!(joining["votes"], true, "{joining:#}");
}

#[test]
#[ignore = "night: real run"]
fn own_proxies_cut_only_links_of_the_isolated_leader() {
    assert_isolates_the_leader("");
}

#[test]
fn toxiproxy_cuts_only_links_of_the_isolated_leader() {
    let server = Toxiproxy::start();
    assert_isolates_the_leader(&format!("--toxiproxy {}", server.url));
}

/// Asserts that isolating the leader cuts only the leader's links. All peers reach an etcd member at the same
/// address, so the harness must identify the source of each connection.
fn assert_isolates_the_leader(flags: &str) {
    if !is_installed("etcd") {
        return;
    }
    let isolate = "after = 50\nlasting = '2s'\nfault = 'partition'\nshape = 'isolate-leader'";
    let delay =
        "at = '4s'\nlasting = '1s'\nfault = 'packets'\nlinks = 'all'\nconditions = { delay = '20ms' }";
    let dir = test_dir_with_step(&format!("{isolate}\n[[step]]\n{delay}"));
    let plan = "--system etcd --workload cas-register --schedule schedule.toml --time-limit 6 --rate 100";
    let run = survives(&dir, &format!("{plan} {flags}"), &["partition", "packets"]);
    let partition = run.faults().iter().find(|fault| fault["fault"] == "partition").unwrap();
    let [leader, others] = partition["blocks"].as_array().unwrap().as_slice() else {
        panic!("the first partition isolates the leader: {partition:#}")
    };
    assert_eq!((leader.as_array().unwrap().len(), others.as_array().unwrap().len()), (1, 2));
    let leader = leader[0].as_str().unwrap();

    // Expect both directions of each link between the leader and a follower.
    let mut expected = BTreeSet::new();
    for other in others.as_array().unwrap() {
        let other = other.as_str().unwrap();
        expected.extend([format!("{leader}→{other}"), format!("{other}→{leader}")]);
    }
    let evidence = &evidence(&dir, "heal-partition")[0];
    let links = evidence["links"].as_object().unwrap();
    assert_eq!(links.keys().cloned().collect::<BTreeSet<_>>(), expected);
    if is_nightly() {
        assert!(links.values().all(|link| link["held"].as_u64() > Some(0)), "{evidence:#}");
        assert!(links.values().any(|link| link["bytes"].as_u64() > Some(0)), "{evidence:#}");
        assert!(run.report["figures"]["leader_changes"].as_u64() > Some(0), "{run}");
    }
}

/// etcd derives its cluster ID from the member addresses, so every node must be given the same addresses.
#[test]
#[ignore = "night: real run"]
fn system_file_can_give_all_nodes_the_same_addresses() {
    if is_installed("etcd") {
        let flags = format!("{FAULTS} --system examples/own-system/etcd.toml --nemesis partition");
        survives(&test_dir(&[]), &flags, &["partition"]);
    }
}

#[test]
fn etcd_has_no_bugs_to_enable() {
    let output = Command::new(env!("CARGO_BIN_EXE_harness"))
        .args(["run", "--system", "etcd", "--bug", "skip-read-quorum", "--bin", "/bin/false"])
        .output()
        .unwrap();
    assert_eq!(output.status.code(), Some(254));
    assert!(String::from_utf8_lossy(&output.stderr).contains("etcd has no bugs to enable"));
}

#[test]
fn missing_etcd_is_reported_with_how_to_install_it() {
    let output = Command::new(env!("CARGO_BIN_EXE_harness"))
        .args(["run", "--system", "etcd"])
        .env("PATH", "/nowhere")
        .output()
        .unwrap();
    assert_eq!(output.status.code(), Some(254));
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(said.contains("etcd is not installed: apt-get install etcd-server"), "{said}");
}
