//! `harness recheck` on the findings of `harness crash`.

use std::fs;

use serde_json::{Value, json};

use super::{FILE_SURVIVES, Place, WRITE, assert_contains, harness_command, has_fuse};

/// Rechecks the latest run, and returns the result for its finding.
fn recheck(place: &Place, arguments: &[&str]) -> Value {
    let mut harness = harness_command();
    harness.args(["recheck", "--json", "runs/latest"]).args(arguments).current_dir(place.path(""));
    let report: Value = serde_json::from_slice(&harness.output().unwrap().stdout).unwrap();
    report.pointer("/findings/0").unwrap_or(&report).clone()
}

fn edit(place: &Place, file: &str, change: impl FnOnce(&mut Value)) {
    let path = place.path("runs/latest").join(file);
    let mut object = serde_json::from_slice(&fs::read(&path).unwrap()).unwrap();
    change(&mut object);
    fs::write(path, object.to_string()).unwrap();
}

#[test]
fn saved_command_is_used_only_if_the_run_has_no_case() {
    if !has_fuse() {
        return;
    }
    let place = Place::new();
    place.report("invalid", &["--no-shrink", "--sector", "512"], FILE_SURVIVES, WRITE);
    let flags = ["harness", "crash", "--max-states=9", "--junit", "missing/a.xml", "--threads", "1"];
    let words = [&flags[..], &["--check", FILE_SURVIVES, "--", "sh", "-c", WRITE]].concat();
    edit(&place, "finding.json", |finding| finding["command"]["words"] = json!(words));

    let from_case = recheck(&place, &["--bin", "bash"]);
    assert_eq!(from_case["status"], "still-fails", "{from_case}");
    assert_contains(&from_case["repeat"], "--sector 512");
    assert_contains(&from_case["repeat"], "-- bash -c");

    edit(&place, "results.json", |results| results["case"]["program"] = json!([]));
    assert_contains(&recheck(&place, &[]), "`program` is empty");

    edit(&place, "results.json", |results| drop(results.as_object_mut().unwrap().remove("case")));
    let from_command = recheck(&place, &[]);
    assert_eq!(from_command["status"], "still-fails", "{from_command}");
    assert_contains(&from_command["repeat"], "--max-states 9");
}
