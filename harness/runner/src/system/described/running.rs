//! What a run cannot do to nodes that already run.

use std::collections::BTreeSet;

use nemesis::{Aim, Fault, Kind, Link, NodeId, Nodes};

use super::roster::Roster;
use crate::overrides::Overrides;
use crate::plan::Plan;

/// The faults that the proxy for clients can cause.
pub(super) const LINK_FAULTS: [Kind; 2] = [Kind::Partition, Kind::Packets];

/// Why there is no other built-in fault.
pub(super) const NOT_OURS: &str =
    "the harness did not start these nodes; a table [fault.NAME] in a system file can run your own commands";

/// Refuses flags and faults that need control of such nodes.
pub(super) fn check(roster: &Roster, plan: &Plan, overrides: &Overrides) -> Result<(), String> {
    let roles = || roster.roles.iter().filter(|role| role.running().is_some());
    let Some(first) = roles().next() else { return Ok(()) };
    let nodes: Nodes = roles().flat_map(|role| role.nodes.iter().copied()).collect();
    let has_clients = roster.roles[roster.client_role].running().is_some();

    let flags = [
        ("--bin", roles().any(|role| role.program.is_some())),
        ("--set", nodes.iter().any(|node| !roster.settings_of(*node, &plan.settings).1.is_empty())),
        ("--upgrade-to", has_clients && overrides.upgrade_to.is_some()),
        ("--disk faulty", overrides.mounts_disks),
        ("--network private", plan.is_private()),
        ("--capture", plan.capture),
        ("--toxiproxy", plan.toxiproxy.is_some()),
        ("--link-delay", !plan.link_delay.is_zero()),
    ];
    if let Some((flag, _)) = flags.iter().find(|(_, is_given)| *is_given) {
        return Err(format!("{flag} is not possible with nodes that already run"));
    }

    let is_proxied =
        |link: &Link| link.has_clients() && (nodes.contains(&link.from) || nodes.contains(&link.to));
    let (kinds, _) = overrides.targets.split(&plan.faults());
    for kind in kinds.as_slice() {
        if !LINK_FAULTS.contains(kind) {
            if let Some(node) = named_nodes(*kind, plan, overrides).intersection(&nodes).next() {
                return Err(format!("fault `{kind}` is not supported on {node}: {NOT_OURS}"));
            }
        } else if !links(*kind, plan, overrides).is_some_and(|links| links.iter().all(is_proxied)) {
            let role = &first.spec.name;
            return Err(format!(
                "fault `{kind}` is possible only between the clients and nodes that already run, as in --nemesis \
                 '{kind}:clients->{role}'; for links between nodes, a table [fault.NAME] can run your own commands"
            ));
        }
    }
    Ok(())
}

/// All links that faults of this kind act on. None if some are chosen during the run.
fn links(kind: Kind, plan: &Plan, overrides: &Overrides) -> Option<BTreeSet<Link>> {
    let Some(schedule) = &plan.schedule else { return overrides.targets.links(kind) };
    if schedule.random.as_ref().is_some_and(|random| random.kinds.as_slice().contains(&kind)) {
        return None;
    }
    let mut all = BTreeSet::new();
    for step in schedule.steps.iter().filter(|step| step.aim.kind() == kind) {
        match &step.aim {
            Aim::Exactly(Fault::Partition { grudge, .. }) => all.extend(grudge.links()),
            Aim::Exactly(Fault::Packets { links, .. }) => all.extend(links),
            _ => return None,
        }
    }
    Some(all)
}

/// The nodes that a schedule lists for faults of this kind, or for their moments.
fn named_nodes(kind: Kind, plan: &Plan, overrides: &Overrides) -> BTreeSet<NodeId> {
    let steps = plan.schedule.iter().flat_map(|schedule| &schedule.steps);
    let listed = steps.flat_map(|step| match &step.aim {
        Aim::Exactly(fault) if fault.kind() == kind => fault.nodes(),
        _ => Nodes::new(),
    });
    listed.chain(overrides.targets.moments().filter_map(|moment| moment.node)).collect()
}
