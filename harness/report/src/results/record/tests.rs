use std::ffi::OsStr;
use std::fs;
use std::os::unix::ffi::OsStrExt as _;

use nemesis::{Link, Time};
use serde_json::json;

use super::*;
use crate::Kind;

fn read(text: &str) -> Result<RunRecord, RecordError> {
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("results.json"), text).unwrap();
    RunRecord::read(directory.path())
}

fn failed_run() -> RunRecord {
    let mut record = RunRecord::new(SavedEngine::Run, u64::MAX, Verdict::Invalid);
    record.case = json!({ "nodes": 3 });
    record.add_role("api", [NodeId(1)]);
    record.add_role("db", [NodeId(2), NodeId(3)]);
    let mut fault = RecordedFault::new("kill", Time::seconds(1), Time::seconds(2), "kill n3".to_owned());
    fault.targets.nodes.insert(NodeId(3));
    record.faults.push(fault);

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
    let directory = tempfile::tempdir().unwrap();
    let folder = Folder::open(directory.path()).unwrap();
    let written = RunRecord { folder: Some(folder.path().to_owned()), ..failed_run() };
    written.save(&folder).unwrap();

    let read = RunRecord::read(folder.path()).unwrap();
    assert_eq!(format!("{read:?}"), format!("{written:?}"));
    assert_eq!(read.nodes[2], RecordedNode { name: NodeId(3), role: "db".to_owned(), index: 2, label: None });
}

#[test]
fn record_is_serialized_even_if_its_path_is_not_utf8() {
    let record = RunRecord { folder: Some(OsStr::from_bytes(b"runs\xff").into()), ..failed_run() };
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
    assert_eq!((partition.effective, partition.took_effect), (Time::seconds(2), Some(true)));
    assert_eq!((&custom.targets.nodes, custom.took_effect), (&[NodeId(2)].into(), Some(false)));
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
