//! A rolling upgrade: the first `restart` of each node that clients use starts another program on the same data.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use nemesis::{Kind, NodeId, Nodes};
use nemesis_net::Launch;

use super::Cluster;
use crate::cluster::addresses::ClusterMap;
use crate::cluster::interface::system::System;
use crate::paths::{find_program_of, is_program};
use crate::settings::plan::Plan;

/// How far an upgrade has come.
#[derive(Default)]
pub(super) struct Upgrade {
    /// The new command of each node that still runs the old program.
    pending: BTreeMap<NodeId, Launch>,
    /// The old and the new program of the others.
    done: BTreeMap<NodeId, [PathBuf; 2]>,
}

impl Upgrade {
    pub(super) fn new(
        system: &dyn System,
        plan: &Plan,
        map: &ClusterMap,
        nodes: &Nodes,
        to: &Path,
    ) -> Upgrade {
        let upgraded = upgraded(plan, to);
        let pending = nodes.iter().map(|node| (*node, system.launch(*node, map, &upgraded))).collect();
        Upgrade { pending, done: BTreeMap::new() }
    }
}

fn upgraded(plan: &Plan, to: &Path) -> Plan {
    Plan { bin: Some(to.to_owned()), ..plan.clone() }
}

/// Why a run of this plan cannot upgrade to this program.
pub(crate) fn obstacle(plan: &Plan, system: &dyn System, to: &Path) -> Option<String> {
    let faults = plan.faults();
    if !faults.as_slice().contains(&Kind::Restart) {
        return Some(
            "--upgrade-to needs the fault `upgrade`, or a schedule that restarts each node".to_owned(),
        );
    }
    // The way to a wrong clock depends on the program.
    if faults.as_slice().contains(&Kind::Clock) && !system.reads_fault_dir() {
        return Some(format!("--upgrade-to: {} cannot have wrong clocks during an upgrade", system.name()));
    }
    // Our own servers look for their program only when they start.
    if system.is_bundled() && !is_program(&find_program_of(to)) {
        return Some(format!("--upgrade-to {}: there is no such program", to.display()));
    }
    // An error that the old program has, too, is reported as usual.
    system.check(plan).ok()?;
    let error = system.check(&upgraded(plan, to)).err()?;
    Some(error.to_string().replace("--bin", "--upgrade-to"))
}

impl Cluster {
    /// From now on, this node starts with the new program, if there is one.
    pub(super) fn upgrade(&mut self, node: NodeId) {
        let Some(new) = self.upgrade.pending.remove(&node) else { return };
        let Some(member) = self.members.get_mut(&node) else { return };
        self.upgrade.done.insert(node, [&member.launch, &new].map(|launch| self.system.program(launch)));
        member.launch =
            Launch { stdout: member.launch.stdout.clone(), stderr: member.launch.stderr.clone(), ..new };
        member.joining = self.system.joining(member.launch.clone());
    }

    /// Why the upgrade is not complete.
    pub(super) fn missed_upgrades(&self) -> Option<String> {
        let nodes = itertools::join(self.upgrade.pending.keys(), " ");
        (!nodes.is_empty()).then(|| format!("the run ended before the upgrade of {nodes}"))
    }

    /// A line for each node that was upgraded. `before` has the versions that the nodes reported at the start.
    pub(crate) async fn upgrades(&self, before: &BTreeMap<NodeId, String>) -> Vec<String> {
        if self.upgrade.done.is_empty() {
            return Vec::new();
        }
        let statuses = self.probes.statuses().await;
        let after: BTreeMap<NodeId, String> =
            statuses.into_iter().map(|(node, status)| (node, status.version)).collect();
        let named = |version: Option<&String>, program: &Path| match version
            .filter(|version| !version.is_empty() && self.system.reports_own_version())
        {
            Some(version) => format!("{version} ({})", program.display()),
            None => program.display().to_string(),
        };
        let line = |(node, [old, new]): (&NodeId, &[PathBuf; 2])| {
            format!(
                "{node} was upgraded from {} to {}",
                named(before.get(node), old),
                named(after.get(node), new)
            )
        };
        self.upgrade.done.iter().map(line).collect()
    }
}
