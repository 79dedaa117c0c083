//! Discounts the disk faults on nodes that don't keep their data on the faulty disk.
//!
//! A server that only has its log in `{data}` loses a few lines in a power failure, and survives it however
//! carelessly it stores its data. The harness can't tell data from other files by their contents, so it looks
//! at how the nodes of each role use their disks:
//!
//! - A node reads its data back after a restart, but it only appends to a log.
//! - If all nodes of a role lose power together and no write is lost, they must have synced something. If
//!   only some of them lose power, the others can restore the data.
//!
//! These rules only apply to a run without findings. A missing sync that loses a write is a bug, and the
//! power failure that exposed it has clearly had an effect.

use std::collections::BTreeMap;

use itertools::Itertools as _;
use nemesis::{Capability, Effect, Fault, Kind, NodeId, Nodes, Role, Roles};
use report::InjectedFault;

use super::outcome::RunState;
use super::record::{Observed, RealRun};
use crate::cluster::disks::DiskUse;

/// The evidence that a role keeps no data on the faulty disk.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Bypass {
    NeverSynced,
    NeverReadBack,
}

impl Bypass {
    fn new(role: &Role, uses: &BTreeMap<NodeId, DiskUse>, faults: &[InjectedFault]) -> Option<Bypass> {
        let uses = role.nodes().iter().filter_map(|node| uses.get(node)).collect_vec();
        let has_had_blackout = faults.iter().any(
            |injected| matches!(&injected.fault, Fault::Power { nodes } if role.nodes().is_subset(nodes)),
        );
        if has_had_blackout && !uses.iter().any(|disk| disk.has_synced) {
            return Some(Bypass::NeverSynced);
        }
        let has_read_back = uses.iter().filter_map(|disk| disk.has_read_back).max();
        (has_read_back == Some(false)).then_some(Bypass::NeverReadBack)
    }

    fn describe(self, nodes: &Nodes) -> String {
        let nodes = nodes.iter().join(" ");
        match self {
            Bypass::NeverSynced => format!("{nodes} never synced anything in {{data}}"),
            Bypass::NeverReadBack => format!("{nodes} read nothing back from {{data}} after restarting"),
        }
    }
}

/// Marks the disk faults that hit no data as ineffective, and removes them from the run's coverage.
pub(crate) fn discount_bypassed_disks(state: &mut RunState, record: &mut RealRun, roles: &Roles) {
    let RunState { played, disk_uses, .. } = state;
    let Observed { coverage_notes, nodes_without_data, .. } = &mut record.details;
    let coverage = &mut record.coverage;
    let mut reasons = Vec::new();
    for role in roles.as_slice() {
        if let Some(bypass) = Bypass::new(role, disk_uses, &played.faults) {
            nodes_without_data.extend(role.nodes());
            reasons.push((role, bypass.describe(role.nodes())));
        }
    }

    // A stateless role is normal, and an error in writing its log is a fair test. So the disk faults other
    // than power failures count unless no role has data.
    let has_any_data = *nodes_without_data != roles.nodes();
    let needs_data = |kind: Kind| kind == Kind::Power || (kind.needs(Capability::Disks) && !has_any_data);
    let has_lost_power = played.faults.iter().any(|injected| injected.fault.kind() == Kind::Power);
    for (role, reason) in &reasons {
        for kind in Kind::GENERIC.into_iter().filter(|kind| needs_data(*kind)) {
            coverage.clear_role_faults(role.name(), kind.name());
        }
        if has_any_data && has_lost_power {
            coverage_notes
                .push(format!("not tested: a power failure of `{}`, because {reason}", role.name()));
        }
    }

    for injected in &mut played.faults {
        let kind = injected.fault.kind();
        let nodes = injected.fault.nodes();
        if !needs_data(kind) || !nodes.is_subset(nodes_without_data) {
            continue;
        }
        played.bypassed_kinds.insert(kind.name());
        if injected.took_effect() {
            let relevant = reasons.iter().filter(|(role, _)| !role.nodes().is_disjoint(&nodes));
            let why = relevant.map(|(_, reason)| reason).join(", and ");
            injected.effect = Some(Effect::NotObserved(format!(
                "{why}, so the data may be elsewhere; {}",
                injected.reason()
            )));
            coverage.remove_fault(kind.name());
        }
    }
}

#[cfg(test)]
mod tests {
    use nemesis::cluster;

    use super::*;
    use crate::testing::{injected, raft_plan};

    const DATABASE: DiskUse = DiskUse { has_synced: true, has_read_back: Some(true) };
    const LOG: DiskUse = DiskUse { has_synced: false, has_read_back: Some(false) };

    /// Returns whether each of the effective `faults` still counts. The role `db` has the nodes n1 and n2,
    /// which use their disks as `db` says. The role `api` has the node n3, which only writes a log.
    fn counted(db: DiskUse, faults: &[Fault]) -> Vec<bool> {
        let role = |name, nodes| Role::new(name, nodes, &[Kind::Power], false);
        let roles = Roles::new(vec![role("db", cluster(2)), role("api", [NodeId(3)].into())], 0);
        let disk_uses = cluster(3).into_iter().zip([db, db, LOG]).collect();
        let mut state = RunState { disk_uses, ..RunState::default() };
        let mut record = Observed::default().into_record(&raft_plan().layout, 0, report::RunVerdict::Unknown);
        for fault in faults {
            record.coverage.add_faults(fault.kind().name(), 1);
            state.played.faults.push(injected(fault.clone(), true, ""));
        }
        discount_bypassed_disks(&mut state, &mut record, &roles);
        let effects = state.played.faults.iter().map(InjectedFault::took_effect).collect_vec();
        let covered: u64 = record.coverage.faults().map(|(_, times)| times).sum();
        assert_eq!(covered, effects.iter().copied().map(u64::from).sum::<u64>());
        effects
    }

    fn power(nodes: u16) -> Fault {
        Fault::Power { nodes: cluster(nodes) }
    }

    #[test]
    fn power_failure_needs_a_sync_or_a_surviving_replica() {
        assert_eq!(counted(DATABASE, &[power(2)]), [true]);
        for has_read_back in [None, Some(true)] {
            let unsynced = DiskUse { has_synced: false, has_read_back };
            assert_eq!(counted(unsynced, &[power(1)]), [true]);
            assert_eq!(counted(unsynced, &[power(2), power(1)]), [false, false]);
        }
    }

    #[test]
    fn disk_faults_do_not_count_if_nothing_is_read_back() {
        let synced_log = DiskUse { has_synced: true, ..LOG };
        let faults = [power(1), Fault::FullDisk { nodes: cluster(1) }, Fault::Kill { nodes: cluster(1) }];
        assert_eq!(counted(synced_log, &faults), [false, false, true]);
    }

    #[test]
    fn stateless_role_does_not_discount_the_other_roles() {
        let of_api = Fault::Power { nodes: [NodeId(3)].into() };
        let full_log = Fault::FullDisk { nodes: [NodeId(3)].into() };
        assert_eq!(counted(DATABASE, &[of_api, power(3), full_log]), [false, true, true]);
    }
}
