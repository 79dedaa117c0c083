//! The conditions of a finding in real processes: which faults hit which roles.
//!
//! `recheck` counts a pass only if the conditions occurred again, and `search --known` matches only if they hold.
//! A *target* is a role such as `db`, or a link between roles such as `api->db`.

use std::collections::BTreeSet;

use engine::{Fact, RecordedFault, RunRecord, Targets};
use frontend::recheck::{SavedEngine, SavedFinding};
use itertools::Itertools as _;
use nemesis::{Kind, Link, NodeId};
use runner::RealRun;

/// Describes the finding with this name in a failed run.
pub(crate) fn finding_of(name: &str, run: &RealRun) -> SavedFinding {
    let mut saved = SavedFinding::new(SavedEngine::Run, name, &run.coverage);
    for fault in run.faults.iter().filter(|fault| counts(fault, &saved)).collect_vec() {
        let targets = saved.targets.entry(fault.kind.clone()).or_default();
        // In a cluster of equal nodes, the kind says everything.
        if run.nodes.iter().any(|node| node.role != RunRecord::DEFAULT_ROLE) {
            targets.extend(target_names(&fault.targets, run));
        }
    }
    saved
}

/// A fault must take effect if its kind did so in the failed run. A power failure needn't lose any data, because
/// that is what a fix looks like.
fn counts(fault: &RecordedFault, saved: &SavedFinding) -> bool {
    fault.took_effect == Some(true) || fault.kind == Kind::Power.name() || !saved.faults.contains(&fault.kind)
}

/// Describes a fault that the finding needs, and that a run lacks.
pub(crate) fn missing_fault(saved: &SavedFinding, run: &RealRun) -> Option<String> {
    saved.targets.iter().find_map(|(kind, needed)| {
        if run.faults.iter().all(|fault| fault.kind != *kind) {
            return Some(format!("the fault {kind} was not injected"));
        }
        let faults = run.faults.iter().filter(|fault| fault.kind == *kind && counts(fault, saved));
        let hit = faults.flat_map(|fault| target_names(&fault.targets, run)).collect();
        needed.difference(&hit).next().map(|target| format!("the fault {kind} had no effect on {target}"))
    })
}

/// True if a run survived its power failures without syncing or replicating, so its data must be outside the
/// faulty disk.
pub(crate) fn bypasses_faulty_disk(saved: &SavedFinding, run: &RealRun) -> bool {
    let power = Kind::Power.name();
    if run.coverage.count(Fact::SYNC_BEFORE_POWER_FAILURE) != Some(0) {
        return false;
    }
    // A node that lost nothing in the failed run either may be stateless, with its data on another node.
    if !saved.faults.iter().any(|kind| kind == power) {
        return run.nodes.len() == 1;
    }
    let was_restored_by_replica = |fault: &RecordedFault| {
        let roles = target_names(&fault.targets, run);
        let mut survivors = run.nodes.iter().filter(|node| !fault.targets.nodes.contains(&node.name));
        fault.took_effect == Some(true) && survivors.any(|node| roles.contains(&node.role))
    };
    !run.faults.iter().filter(|fault| fault.kind == power).any(was_restored_by_replica)
}

/// True if the finding needs this kind of fault on this target. Without recorded targets, any target matches.
pub(crate) fn needs(saved: &SavedFinding, kind: &str, target: &str) -> bool {
    match saved.targets.get(kind) {
        Some(targets) => targets.is_empty() || targets.contains(target),
        None => saved.faults.iter().any(|needed| needed == kind),
    }
}

pub(crate) fn target_names(targets: &Targets, run: &RealRun) -> BTreeSet<String> {
    let nodes = targets.nodes.iter().map(|node| node_target(*node, run));
    nodes.chain(targets.links.iter().map(|link| link_target(*link, run))).collect()
}

pub(crate) fn node_target(node: NodeId, run: &RealRun) -> String {
    let recorded = run.nodes.iter().find(|recorded| recorded.name == node);
    // The clients have no role.
    recorded.map_or_else(|| node.to_string(), |recorded| recorded.role.clone())
}

pub(crate) fn link_target(link: Link, run: &RealRun) -> String {
    format!("{}->{}", node_target(link.from, run), node_target(link.to, run))
}

#[cfg(test)]
pub(crate) mod tests {
    use engine::Verdict;

    use super::*;

    /// Returns a run whose nodes have these roles. Each fault has a kind and a node, and takes effect.
    pub(crate) fn run(roles: &[&str], faults: &[(&str, u16)]) -> RealRun {
        let mut run =
            RunRecord::new(SavedEngine::Run, 0, Verdict::Invalid).with_details(runner::Observed::default());
        for (role, nodes) in roles.iter().zip((1..).map(NodeId)).into_group_map() {
            run.add_role(role, nodes);
        }
        for (kind, node) in faults {
            let mut fault = RecordedFault::default();
            fault.kind = (*kind).to_owned();
            fault.targets.nodes.insert(NodeId(*node));
            fault.took_effect = Some(true);
            run.faults.push(fault);
            run.coverage.add_faults(kind, 1);
        }
        run
    }

    #[test]
    fn fault_must_take_effect_on_the_same_role() {
        let saved = finding_of("lost write", &run(&["api", "db"], &[("pause", 2)]));
        let mut scaled = run(&["api", "api", "db"], &[("pause", 2), ("pause", 3)]);
        assert_eq!(missing_fault(&saved, &scaled), None);
        scaled.faults[1].took_effect = Some(false);
        assert_eq!(missing_fault(&saved, &scaled).unwrap(), "the fault pause had no effect on db");
    }

    #[test]
    fn surviving_a_power_failure_needs_a_sync_or_a_replica() {
        let bypasses = |roles, syncs| {
            let mut run = run(roles, &[("power", 1)]);
            run.coverage.add(Fact::SYNC_BEFORE_POWER_FAILURE, syncs);
            bypasses_faulty_disk(&finding_of("lost write", &run), &run)
        };
        assert!(bypasses(&["db", "api"], 0));
        assert!(!bypasses(&["db", "api"], 5));
        assert!(!bypasses(&["db", "db"], 0));
    }
}
