//! Converts the faults of a run into the list for `results.json`.

use report::{RecordedFault, Targets};
use serde_json::json;

use crate::execution::findings::FaultReport;
use crate::execution::play::Played;

/// Returns all faults ordered by start time, each with a short description such as `kill n1`. A fault's ID is
/// its index in this list.
pub(super) fn recorded(played: &Played) -> Vec<(String, RecordedFault)> {
    let mut faults = Vec::new();
    for report in &played.faults {
        let description = report.fault.to_string();
        let mut fault = convert(report);
        // The documented key `bite` repeats `took_effect` and `because`.
        if report.fault.kind().is_generic() {
            let bite = json!({ "bit": report.took_effect, "because": report.because });
            fault.details.insert("bite".to_owned(), bite);
        }
        fault.effective = *played.confirmed.get(&(fault.began, description.clone())).unwrap_or(&fault.began);
        if let Some(request) = played.requests.injected.get(&fault.began) {
            fault.details.insert("request".to_owned(), request.clone());
        }
        faults.push((description, fault));
    }
    faults.sort_by_key(|(_, fault)| fault.began);
    faults
}

/// Converts a fault report to a `RecordedFault`. Going through JSON puts the keys that are specific to the
/// fault into `details`.
fn convert(report: &FaultReport) -> RecordedFault {
    let mut keys = json!(report);
    keys["targets"] = json!(Targets::from(&report.fault));
    keys["effective"] = keys["began"].clone();
    keys["text"] = json!(report.to_string());
    serde_json::from_value(keys).expect("a report has the remaining keys of a recorded fault")
}
