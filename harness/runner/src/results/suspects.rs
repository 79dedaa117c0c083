//! Counts suspected faults as tested, so that a report never blames a fault and also lists it as untested.
//!
//! Normally, a fault counts as tested only with direct evidence of its effect. For example, a power failure
//! must lose data. But a power failure that loses nothing still kills its node, which may cause a finding.

use nemesis::{Effect, Nodes, Roles, Time};
use report::Finding;

use super::{Observed, RealRun};
use crate::execution::play::Played;

/// Counts a fault as tested if a finding lists it as a possible cause, or if the run was interrupted before
/// the fault was healed.
pub(super) fn count_as_tried(record: &mut RealRun, roles: &Roles, played: &mut Played) {
    let RealRun { findings, coverage, details: Observed { untested, .. }, .. } = record;
    let is_suspect = |description: &String, began: Time| {
        let began = began.since(Time::default()).as_millis();
        let follows = |finding: &&Finding| finding.at_millis.is_some_and(|at| u128::from(at) >= began);
        findings.iter().filter(follows).any(|finding| finding.faults.contains(description))
    };
    let mut count = |kind: &str, nodes: &Nodes| {
        coverage.add_faults(kind, 1);
        if let roles @ [_, _, ..] = roles.as_slice() {
            for role in roles.iter().filter(|role| !role.nodes().is_disjoint(nodes)) {
                coverage.add_role_faults(role.name(), kind, 1);
            }
        }
        untested.retain(|untested| untested.fault != kind);
    };

    // Count every unhealed fault as tested. Evidence of a fault's effect is only collected when it is healed,
    // so these faults can't have any.
    for fault in played.unhealed_faults() {
        count(fault.name(), &fault.nodes());
    }
    for injected in played.faults.iter_mut().filter(|injected| !injected.took_effect()) {
        if !is_suspect(&injected.fault.to_string(), injected.began) {
            continue;
        }
        count(injected.fault.name(), &injected.fault.nodes());
        // Mark the fault as effective only if it restarted a node, which is a definite effect. Other faults
        // may be unrelated to the finding.
        if injected.fault.restarts_nodes() {
            let because = format!("a finding followed the restart, although {}", injected.reason());
            injected.effect = Some(Effect::Observed(because));
        }
    }
}
