use std::ffi::OsStr;
use std::fs;
use std::os::unix::ffi::OsStrExt as _;

use nemesis::{Effect, Fault, Link, RequestFault, Time};
use serde_json::json;

use super::*;
use crate::Kind;

fn read(text: &str) -> Result<RunRecord, RecordError> {
    let temporary = tempfile::tempdir().unwrap();
    fs::write(temporary.path().join("results.json"), text).unwrap();
    RunRecord::read(temporary.path())
}

fn failed_run() -> RunRecord {
    let mut record = RunRecord::new(SavedEngine::Run, u64::MAX, RunVerdict::Invalid);
    record.case = json!({ "nodes": 3 });
    record.add_role("api", [NodeId(1)]);
    record.add_role("db", [NodeId(2), NodeId(3)]);
    let kill = Fault::Kill { nodes: [NodeId(3)].into() };
    let kill = InjectedFault::new(kill, Time::seconds(1), Time::seconds(2));
    record.faults.push(InjectedFault { description: Some("kill n3".to_owned()), ..kill });

    let mut finding = Finding::new(Kind::Liveness, "no recovery", "n3 is still down");
    finding.at_millis = Some(4_035);
    finding.fault_ids = vec![0];
    finding.evidence = "a log line".to_owned();
    finding.former_signatures = vec!["stuck".to_owned()];
    finding.synopsis = Some(finding.synopsis());
    record.add_finding(finding);
    record.details.insert("startup_s".to_owned(), json!(0.5));
    record
}

#[test]
fn saved_record_is_read_back_unchanged() {
    let temporary = tempfile::tempdir().unwrap();
    let directory = RunDirectory::open(temporary.path()).unwrap();
    let written = RunRecord { directory: Some(directory.path().to_owned()), ..failed_run() };
    written.save(&directory).unwrap();

    let read = RunRecord::read(directory.path()).unwrap();
    assert_eq!(format!("{read:?}"), format!("{written:?}"));
    assert_eq!(read.nodes[2], RecordedNode { name: NodeId(3), role: "db".to_owned(), index: 2, label: None });
}

#[test]
fn record_is_serialized_even_if_its_path_is_not_utf8() {
    let record = RunRecord { directory: Some(OsStr::from_bytes(b"runs\xff").into()), ..failed_run() };
    assert_eq!(json!(record)["folder"], "runs\u{fffd}");
}

#[test]
fn record_is_found_in_the_summary_of_a_sweep() {
    let mut summary = json!({ "verdict": "invalid", "nodes": 3, "doubts": ["few runs"], "bad": {} });
    assert_eq!(read(&summary.to_string()).unwrap().engine, Some(SavedEngine::Sim));

    failed_run().add_to_summary(&mut summary);
    assert_eq!(read(&summary.to_string()).unwrap().findings, failed_run().findings);
}

#[test]
fn earlier_release_gets_nodes_and_targets() {
    let results = json!({
        "verdict": "valid",
        "roles": { "web": ["n1"], "db": ["n2"] },
        "faults": [
            { "fault": "partition", "blocks": [["n1"], ["n2"]], "sever": "hold", "began": "2s", "bite": { "bit": true } },
            { "fault": "unplug", "nodes": ["n2"], "took_effect": false },
        ],
    });
    // An editor on Windows may have added a byte order mark.
    let record = read(&format!("\u{feff}{results}")).unwrap();
    assert_eq!(record.naming(), Naming::Former);

    assert_eq!(
        record.nodes[1],
        RecordedNode { name: NodeId(2), role: "db".to_owned(), index: 1, label: None }
    );
    let [partition, custom] = &record.faults[..] else { panic!("{record:?}") };
    assert!(partition.targets.links.contains(&Link::new(NodeId(2), NodeId(1))));
    assert_eq!((partition.effective, partition.took_effect()), (Time::seconds(2), true));
    assert_eq!(&custom.targets.nodes, &[NodeId(2)].into());
    assert_eq!(custom.effect, Some(Effect::NotObserved(String::new())));
}

#[test]
fn fault_of_a_real_run_keeps_its_keys() {
    let pause = Fault::Pause { nodes: [NodeId(1)].into() };
    let mut injected = InjectedFault::new(pause, Time::seconds(1), Time::seconds(2));
    injected.ops = 3;
    injected.effect = Some(Effect::Observed("n1 stopped".to_owned()));
    let expected = json!({
        "fault": "pause", "targets": { "nodes": ["n1"], "links": [] }, "began": "1s", "effective": "1s",
        "heal_requested": "2s", "heal_effective": "2s", "took_effect": true,
        "text": "1.000 s to 2.000 s: pause n1; took effect: n1 stopped", "nodes": ["n1"], "ops": 3,
        "because": "n1 stopped", "bite": { "bit": true, "because": "n1 stopped" },
    });
    assert_eq!(json!(injected).to_string(), expected.to_string());
}

#[test]
fn every_sort_of_fault_is_read_back_with_its_type() {
    let nodes = || nemesis::cluster(2);
    let faults = [
        Fault::Power { nodes: nodes() },
        Fault::Membership { node: NodeId(1) },
        Fault::Maintenance { nodes: nodes(), command: None },
        Fault::Request { kind: RequestFault::LoseResponse, nodes: nodes(), hit: None },
        Fault::Custom { name: "unplug".to_owned(), nodes: nodes() },
    ];
    for fault in faults {
        let mut written = InjectedFault::new(fault, Time::seconds(1), Time::seconds(2));
        written.effect = Some(Effect::NotObserved("nobody noticed".to_owned()));
        written.request = Some(InterceptedRequest { name: "COMMIT".to_owned(), ..Default::default() });
        written.description = Some(written.to_string());
        assert_eq!(InjectedFault::deserialize(json!(written)).unwrap(), written);
    }
}

#[test]
fn fault_with_unreadable_parameters_keeps_its_name() {
    let results = json!({
        "verdict": "valid",
        "faults": [{ "fault": "clock", "nodes": ["n1"], "skew": "sideways", "ops": "many", "request": 7 }],
    });
    let record = read(&results.to_string()).unwrap();
    assert_eq!(record.faults[0].name(), "clock");
    assert_eq!(record.faults[0].targets.nodes, [NodeId(1)].into());
}

#[test]
fn damage_is_an_error() {
    let complete = json!(failed_run()).to_string();
    let damaged = [
        (complete[..complete.len() / 2].to_owned(), "EOF"),
        (complete.replace("\"findings\"", "\"fyndings\""), "missing field `findings`"),
        (complete.replace("\"format\":1", "\"format\":2"), "needs a newer release"),
        (r#"{"verdict": "invalid", "findings": 3}"#.to_owned(), "invalid type"),
        (r#"{"verdict": "invalid", "faults": [7]}"#.to_owned(), "invalid type"),
        ("[]".to_owned(), "has no verdict"),
    ];
    for (text, expected) in damaged {
        let error = read(&text).unwrap_err().to_string();
        assert!(error.contains("results.json: ") && error.contains(expected), "{error}");
    }
}
