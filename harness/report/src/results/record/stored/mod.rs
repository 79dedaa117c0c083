//! The stored form of a run record. [`fault`] and [`findings`] define the keys of those entries.
//!
//! This file converts JSON results without a `format` key into a run record. The key is missing from runs
//! saved by release 0.1.5 and earlier, and from the summary of a series of runs.
//!
//! Each release added keys, so a missing key gets its default. A key of the wrong type is still an error.

mod fault;
pub(super) mod findings;

use std::collections::BTreeMap;

use itertools::Itertools as _;
use nemesis::Nodes;
use serde::Deserialize as _;
use serde_json::{Value, json};

use super::{RunRecord, SavedEngine, Targets};
use crate::RunVerdict;

/// Converts the contents of a `results.json` without a `format` key into a run record.
pub(super) fn convert(mut object: Value) -> serde_json::Result<RunRecord> {
    let engine = engine_of(&object);
    object["engine"] = json!(engine);
    if engine.is_none() {
        object["reason"] = json!(describe_series(&object));
    }
    // Clear these keys, because they have different types and meanings in the summary of many runs.
    if matches!(engine, None | Some(SavedEngine::Sim)) {
        for key in ["nodes", "faults", "doubts"] {
            object[key] = json!([]);
        }
    }

    add_missing_keys(&mut object, json!(RunRecord::new(SavedEngine::Run, 0, RunVerdict::Unknown)));
    for entry in object["faults"].as_array_mut().into_iter().flatten() {
        let defaults = fault::defaults(entry);
        add_missing_keys(entry, defaults);
    }
    let roles = Option::<BTreeMap<String, Nodes>>::deserialize(&object["roles"])?;
    let mut record: RunRecord = RunRecord::deserialize(object)?;
    record.is_converted = true;

    // Derive the nodes and the fault targets, which old files store in a different form.
    for (role, nodes) in roles.into_iter().flatten().sorted_by(|one, other| one.1.cmp(&other.1)) {
        record.add_role(&role, nodes);
    }
    for injected in &mut record.faults {
        injected.effective = injected.began;
        injected.targets = Targets::from(&injected.fault);
    }
    Ok(record)
}

/// Infers which engine wrote these results from an engine-specific JSON key. Returns `None` for the summary
/// of many runs.
fn engine_of(object: &Value) -> Option<SavedEngine> {
    let markers = [
        ("search", None),
        ("bad", Some(SavedEngine::Sim)),
        ("maelstrom_workload", Some(SavedEngine::Maelstrom)),
        ("crash_model", Some(SavedEngine::Crash)),
    ];
    let marker = markers.into_iter().find(|(key, _)| object.get(key).is_some());
    marker.map_or(Some(SavedEngine::Run), |(_, engine)| engine)
}

fn add_missing_keys(object: &mut Value, defaults: Value) {
    if let (Value::Object(object), Value::Object(defaults)) = (object, defaults) {
        for (key, default) in defaults {
            object.entry(key).or_insert(default);
        }
    }
}

/// Returns a line such as `9 runs: history: stale read`.
fn describe_series(series: &Value) -> String {
    let runs = history::text::count(series["runs"].as_u64().unwrap_or_default(), "run");
    let problems = match series["failures"].as_object() {
        Some(failures) if !failures.is_empty() => failures.keys().sorted().join("; "),
        _ => series["doubts"].as_array().into_iter().flatten().filter_map(Value::as_str).join("; "),
    };
    if problems.is_empty() { runs } else { format!("{runs}: {problems}") }
}
