//! The same tests with etcd: it passes, and the faults are real.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::Command;

use tempfile::TempDir;

use super::{Run, evidence, folder, folder_with_step, is_installed, is_night, record, run};

/// A short run with frequent faults.
const FAULTS: &str = "--strict --interval 2,1 --time-limit 8 --rate 200 --seed 1";

/// A run in which etcd was correct. Returns `None` if etcd is not installed.
fn correct_run(folder: &TempDir, flags: &str) -> Option<Run> {
    if !is_installed("etcd") {
        return None;
    }
    let run = run(folder, &format!("{FAULTS} {flags}"));
    run.assert_correct();
    Some(run)
}

#[test]
fn etcd_survives_kills_and_pauses_and_is_cleaned_up() {
    let folder = folder(&[]);
    if correct_run(&folder, "--system etcd --nemesis kill,pause").is_none() {
        return;
    }
    let record = record(&folder, "run.json");
    let mut versions = record["versions"].as_object().unwrap().values();
    assert!(versions.all(|version| version.as_str().unwrap().starts_with("3.")), "{record:#}");
    assert!(record["versions"]["n1"].is_string() || !is_night(), "{record:#}");
    assert_eq!(record["settings"]["election-timeout"], "300");

    let started = record["nodes"].as_object().unwrap().values().map(|node| &node["pid"]);
    let heals = evidence(&folder, "heal-kill");
    let restarted = heals.iter().flat_map(|evidence| evidence["births"].as_array().unwrap());
    for pid in started.chain(restarted.map(|start| &start["pid"])) {
        assert!(!Path::new(&format!("/proc/{pid}")).exists(), "process {pid} is still there");
    }
}

/// etcd is written in Go, so no preloaded library reaches its clock.
#[test]
fn etcd_logs_the_time_of_its_wrong_clock() {
    if cfg!(not(target_arch = "x86_64")) || !is_installed("etcd") {
        return;
    }
    // The node restarts during the jump, so it has something to log.
    let jump = "at = '0.5s'\nlasting = '3s'\nfault = 'clock'\nnodes = ['n1']\nskew = { jump = '+86400s' }";
    let kill = "at = '1s'\nlasting = '0.5s'\nfault = 'kill'\nnodes = ['n1']";
    let folder = folder_with_step(&format!("{jump}\n[[step]]\n{kill}"));
    let run = run(&folder, "--system etcd --nodes 1 --schedule schedule.toml --time-limit 4 --rate 100");
    run.assert_correct();
    if !is_night() && run.faults().len() < 2 {
        return;
    }

    let reading = &evidence(&folder, "heal-clock")[0]["clocks"]["n1"];
    assert!(reading["stamps"].as_u64() > Some(0), "{reading:#}");
    let log = fs::read_to_string(folder.path().join("latest/nodes/n1/stderr")).unwrap();
    let dates: BTreeSet<&str> =
        log.lines().filter_map(|line| line.split_once(r#""ts":""#)?.1.get(.."2000-01-01".len())).collect();
    assert!(dates.len() > 1, "{log}");
}

/// These workloads rest on versions, revisions of changes, and revisions in the conditions of transactions.
#[test]
fn workloads_that_use_revisions_work_with_etcd() {
    if !is_installed("etcd") {
        return;
    }
    for workload in ["counter", "unique-ids"] {
        let run =
            run(&folder(&[]), &format!("--system etcd --workload {workload} --time-limit 2 --rate 200"));
        run.assert_verdict("valid");
        assert_eq!(run.report["checks"][0]["name"], workload);
    }
    correct_run(&folder(&[]), "--system etcd --workload bank --nemesis kill");
}

#[test]
fn replaced_etcd_member_is_a_voter() {
    let folder = folder(&[]);
    let run = correct_run(&folder, "--system etcd --nemesis membership");
    if !run.is_some_and(|run| run.is_valid()) {
        return;
    }
    let removals = evidence(&folder, "membership");
    let (node, removal) = removals[0]["removals"].as_object().unwrap().iter().next().unwrap();
    let joining = &evidence(&folder, "heal-membership")[0]["joinings"][node];
    assert_ne!(removal["member"], joining["member"]);
    if is_night() {
        assert_eq!(removal["led"], true, "the first replacement aims at the leader: {removal:#}");
        assert_eq!(joining["votes"], true, "{joining:#}");
    }
}

#[test]
fn partition_of_etcd_cuts_only_links_of_the_isolated_leader() {
    let folder = folder(&[]);
    let run = correct_run(&folder, "--system etcd --workload cas-register --nemesis partition");
    // Later partitions have other shapes, so the first one must not have been skipped.
    let Some(run) = run.filter(|run| run.report["skipped"].as_array().unwrap().is_empty()) else { return };
    let partition = &run.faults()[0];
    let [leader, others] = partition["blocks"].as_array().unwrap().as_slice() else {
        panic!("the first partition isolates the leader: {partition:#}")
    };
    assert_eq!((leader.as_array().unwrap().len(), others.as_array().unwrap().len()), (1, 2));
    let leader = leader[0].as_str().unwrap();

    // Each of the others connects to the leader, and the leader to each of them.
    let mut expected = BTreeSet::new();
    for other in others.as_array().unwrap() {
        let other = other.as_str().unwrap();
        expected.extend([format!("{leader}→{other}"), format!("{other}→{leader}")]);
    }
    let evidence = &evidence(&folder, "heal-partition")[0];
    let links = evidence["links"].as_object().unwrap();
    assert_eq!(links.keys().cloned().collect::<BTreeSet<_>>(), expected);
    if is_night() {
        assert!(links.values().all(|link| link["held"].as_u64() > Some(0)), "{evidence:#}");
        assert!(links.values().any(|link| link["bytes"].as_u64() > Some(0)), "{evidence:#}");
        assert!(run.report["figures"]["leader_changes"].as_u64() > Some(0), "{run}");
    }
}

/// etcd derives the id of a cluster from the addresses of its members, so all must know the same ones.
#[test]
fn system_file_can_give_all_nodes_the_same_addresses() {
    correct_run(&folder(&[]), "--system examples/own-system/etcd.toml --nemesis partition");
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
