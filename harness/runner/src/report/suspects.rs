//! Keeps a report from blaming a fault for a finding, and also saying that the fault was not tried.
//!
//! A fault counts only with direct evidence of its effect. For example, a power failure must lose data. But
//! one that loses nothing still kills its node, and that may be what causes a finding.

use engine::{Coverage, Finding};
use itertools::Itertools as _;
use nemesis::{Effect, Nodes, Roles, Time};

use super::findings::CheckFinding;
use crate::execution::findings::Untested;
use crate::execution::play::Played;

/// Counts each fault as tested that a finding names as a possible cause, or that an interruption has cut
/// short.
pub(super) fn count_as_tried(
    findings: &[CheckFinding],
    roles: &Roles,
    played: &mut Played,
    coverage: &mut Coverage,
    untested: &mut Vec<Untested>,
) {
    let is_suspect = |description: &String, began: Time| {
        let began = began.since(Time::default()).as_millis();
        let follows = |finding: &&Finding| finding.at_millis.is_some_and(|at| u128::from(at) >= began);
        findings
            .iter()
            .map(|(finding, _)| finding)
            .filter(follows)
            .any(|finding| finding.faults.contains(description))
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

    // The evidence of an effect is collected during the heal, which these faults never got.
    for fault in played.unhealed_faults() {
        count(fault.kind().name(), &fault.nodes());
    }
    for report in played.faults.iter_mut().filter(|report| !report.took_effect) {
        if !is_suspect(&report.fault.to_string(), report.began) {
            continue;
        }
        count(report.fault.kind().name(), &report.fault.nodes());
        // Only a restart is an effect for certain. Any other fault may have had nothing to do with the
        // finding.
        if report.fault.restarts_nodes() {
            let because = format!("a finding followed the restart, although {}", report.because);
            report.set_effect(Effect::Observed(because));
        }
    }
    for report in played.own.reports.iter().filter(|report| !report.took_effect) {
        if is_suspect(&format!("{} {}", report.fault, report.nodes.iter().join(" ")), report.began) {
            count(&report.fault, &report.nodes);
        }
    }
}
