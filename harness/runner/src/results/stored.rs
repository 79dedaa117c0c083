//! The names under which stored cases and findings know an anomaly.

use checker::Diagnosis;

/// Returns the signatures that earlier releases gave an anomaly that this checker found.
pub(super) fn former_signatures(diagnosis: &Diagnosis, anomaly: &str, checker: &str) -> Vec<String> {
    let mut signatures = Vec::new();
    signatures.extend(diagnosis.former_name(anomaly).map(|former| format!("history: {former}")));
    if anomaly != checker && was_unnamed(anomaly, checker) {
        signatures.push(format!("history: {checker}"));
    }
    signatures
}

/// True if earlier releases had no specific name for this anomaly, and reported it under the checker's name,
/// as in `history: counter`.
fn was_unnamed(anomaly: &str, checker: &str) -> bool {
    match checker {
        "counter" => true,
        "watch" | "topic" | "queue" | "lock" | "lease" => anomaly != "lost write",
        "register" | "cas-register" => false,
        _ => anomaly == "aborted read",
    }
}
