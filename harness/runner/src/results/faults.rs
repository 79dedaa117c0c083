//! Merges the built-in and custom faults of a run into one list for `results.json`.

use std::fmt::Display;

use itertools::Itertools as _;
use report::{RecordedFault, Targets};
use serde::Serialize;
use serde_json::json;

use crate::execution::play::Played;

/// Returns all faults ordered by start time, each with a short description such as `kill n1`. A fault's ID is
/// its index in this list.
pub(super) fn recorded(played: &Played) -> Vec<(String, RecordedFault)> {
    let mut faults = Vec::new();
    for report in &played.faults {
        let mut fault = convert(report, &Targets::from(&report.fault));
        // The documented key `bite` repeats `took_effect` and `because`.
        let bite = json!({ "bit": report.took_effect, "because": report.because });
        fault.details.insert("bite".to_owned(), bite);
        faults.push((report.fault.to_string(), fault));
    }
    for report in &played.own.reports {
        let targets = Targets { nodes: report.nodes.clone(), ..Targets::default() };
        let description = format!("{} {}", report.fault, report.nodes.iter().join(" "));
        faults.push((description, convert(report, &targets)));
    }
    for (description, fault) in &mut faults {
        fault.effective = *played.confirmed.get(&(fault.began, description.clone())).unwrap_or(&fault.began);
        if let Some(request) = played.requests.injected.get(&fault.began) {
            fault.details.insert("request".to_owned(), request.clone());
        }
    }
    faults.sort_by_key(|(_, fault)| fault.began);
    faults
}

/// Converts a fault report to a `RecordedFault`. Going through JSON puts the keys that are specific to the
/// fault into `details`.
fn convert(report: &(impl Serialize + Display), targets: &Targets) -> RecordedFault {
    let mut keys = json!(report);
    keys["targets"] = json!(targets);
    keys["effective"] = keys["began"].clone();
    keys["text"] = json!(report.to_string());
    serde_json::from_value(keys).expect("a report has the remaining keys of a recorded fault")
}
