//! External roles, whose nodes the harness doesn't start. Defines how clients reach them, and which faults
//! and flags they support.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use nemesis::{Capability, Kind, Link, NodeId, Nodes};
use system_file::url::Host;
use system_file::{Description, RoleSpec};
use workload::application::Ops;

use super::error::ConfigError;
use super::roster::{Role, Roster};
use crate::cluster::foreign_data::{ForeignData, new_prefix};
use crate::cluster::interface::protocol::Protocol;
use crate::cluster::plan::Plan;
use crate::connection::{Login, Remote};
use crate::error::Error;
use crate::registry;

/// The explanation for a built-in fault that external nodes don't support.
const EXTERNAL_FAULT_HINT: &str = "the harness did not start these nodes; to inject faults with your own commands, add a [fault.NAME] \
     table to a system file";

/// The external roles, by name. Only the top-level file can define them, not an included file.
pub(super) struct ExternalRoles(BTreeMap<String, ExternalRole>);

struct ExternalRole {
    remote: Remote,
    /// The test data that the built-in client creates in the external cluster. `None` if the protocol has no
    /// built-in client.
    data: Option<ForeignData>,
}

impl ExternalRoles {
    pub(super) fn from_description(file: &Description) -> ExternalRoles {
        let mut roles = BTreeMap::new();
        for role in &file.roles {
            let Some(resolved) = role.running() else { continue };
            let remote = Remote::new(resolved.clone());
            let client = registry::client(remote.url.protocol());
            let data = client.and_then(|client| ForeignData::new(remote.clone(), new_prefix(), client));
            roles.insert(role.name.clone(), ExternalRole { remote, data });
        }
        ExternalRoles(roles)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Removes network faults from `--nemesis all` if there are external roles. They must be requested by
    /// name, because only the links from clients to external nodes have proxies.
    pub(super) fn restrict(&self, faults: &mut Vec<Kind>, faults_by_name: &mut Vec<Kind>) {
        if !self.is_empty() {
            faults.retain(|kind| !kind.needs(Capability::Links));
            faults_by_name.extend(Kind::needing(Capability::Links));
        }
    }

    /// Returns the explanation for an unsupported fault, if there are external roles.
    pub(super) fn obstacle(&self) -> Option<String> {
        (!self.is_empty()).then(|| EXTERNAL_FAULT_HINT.to_owned())
    }

    /// Returns the login for this role, if it is external.
    pub(super) fn login(&self, role: &str) -> Option<&Login> {
        Some(&self.0.get(role)?.remote.login)
    }

    /// Creates a client for each external role whose protocol has a built-in client, keyed by role name.
    pub(super) fn clients(&self) -> BTreeMap<String, Box<dyn Protocol>> {
        self.0
            .iter()
            .filter_map(|(name, role)| Some((name.clone(), role.data.as_ref()?.protocol())))
            .collect()
    }

    /// Returns the nodes and connection settings of each external role, in startup order.
    pub(super) fn nodes(&self, roster: &Roster) -> Vec<(Nodes, Remote)> {
        let roles = roster.roles.iter();
        roles
            .filter_map(|role| Some((role.nodes.clone(), self.0.get(&role.spec.name)?.remote.clone())))
            .collect()
    }

    /// Returns the test data that the built-in client creates in the external cluster. `None` for custom ops
    /// and client programs, which use the user's own data.
    pub(super) fn foreign_data(&self, file: &Description) -> Option<ForeignData> {
        if file.protocol.built_in().is_none() || !file.application.ops.is_empty() {
            return None;
        }
        self.0.get(&file.default_client_role().name)?.data.clone()
    }

    /// Returns the system file's custom ops. If any role is external, their `unique` arguments start at a
    /// time-based offset, to avoid values that earlier runs left in the cluster.
    pub(super) fn ops(&self, file: &Description) -> Arc<Ops> {
        let mut ops = Arc::clone(&file.application.ops);
        if !self.is_empty() {
            let offset = unique_offset(SystemTime::now());
            for op in Arc::make_mut(&mut ops).values_mut() {
                op.unique_offset = offset;
            }
        }
        ops
    }

    /// Returns a Cargo feature that an external role needs, but that is disabled in this build.
    pub(super) fn missing_feature(&self) -> Option<&'static str> {
        self.0.values().find_map(|role| {
            let of_client = role.data.as_ref().and_then(|data| data.protocol().spec().missing_feature);
            of_client.or(role.remote.lacks_tls().then_some("tls"))
        })
    }
}

impl Role {
    /// Returns the host of an external node. Other nodes get their address from the network environment.
    pub(super) fn host(&self, node: NodeId) -> Option<&Host> {
        let index = self.nodes.range(..node).count();
        Some(&self.spec.running()?.url.hosts[index])
    }
}

/// Disables network faults for all roles if any role is external, because nodes then connect to each other
/// without proxies.
pub(super) fn restrict_others(roster: &mut Roster) -> Result<(), ConfigError> {
    if roster.roles.iter().all(|role| role.spec.running().is_none()) {
        return Ok(());
    }
    if let Some(name) = &roster.needs_private {
        return Err(ConfigError::PrivateBesideRunning { system: name.clone() });
    }
    for RoleSpec { faults, faults_by_name, .. } in roster.roles.iter_mut().map(|role| &mut role.spec) {
        for kinds in faults.iter_mut().chain([faults_by_name]) {
            kinds.retain(|kind| !kind.needs(Capability::Links));
        }
    }
    Ok(())
}

/// Rejects external roles in an included file.
pub(super) fn check_included(roster: &Roster, file: &Description) -> Result<(), ConfigError> {
    if roster.roles.iter().any(|role| role.spec.running().is_some()) {
        return Err(ConfigError::IncludesRunning { system: file.name.clone() });
    }
    Ok(())
}

/// Returns the starting value for the unique arguments of custom ops, so that rows from an earlier run aren't
/// mistaken for this run's writes.
///
/// The value grows by 1,000 per second, which is more than a modest run uses. It wraps after 23 days, to fit
/// a 32-bit column.
fn unique_offset(now: SystemTime) -> u64 {
    let since_epoch = now.duration_since(UNIX_EPOCH).unwrap_or_default();
    (since_epoch.as_millis() % 2_000_000_000) as u64
}

/// Rejects flags and faults that would need control over external nodes.
pub(super) fn check(roster: &Roster, plan: &Plan) -> Result<(), Error> {
    let roles = || roster.roles.iter().filter(|role| role.spec.running().is_some());
    if roles().next().is_none() {
        return Ok(());
    }
    let nodes: Nodes = roles().flat_map(|role| role.nodes.iter().copied()).collect();
    let has_clients = roster.roles[roster.client_role].spec.running().is_some();

    let flags = [
        ("--bin", roles().any(|role| role.program.is_some())),
        ("--set", nodes.iter().any(|node| !roster.settings_of(*node, &plan.nodes.settings).1.is_empty())),
        ("--upgrade-to", has_clients && plan.nodes.upgrade_to.is_some()),
        ("--disk faulty", plan.disks.always_mounts),
        ("--network private", plan.network.is_private()),
        ("--capture", plan.network.capture),
        ("--toxiproxy", plan.network.toxiproxy.is_some()),
        ("--link-delay", !plan.network.link_delay.is_zero()),
    ];
    if let Some((flag, _)) = flags.iter().find(|(_, is_given)| *is_given) {
        return Err(Error::Plan(format!("{flag} is not supported with external nodes")));
    }

    let is_proxied =
        |link: &Link| link.has_clients() && (nodes.contains(&link.from) || nodes.contains(&link.to));
    let faults = &plan.faults;
    for kind in faults.kinds().iter().filter(|kind| kind.is_generic()) {
        if !kind.needs(Capability::Links) {
            if let Some(node) = faults.named_nodes(*kind).intersection(&nodes).next() {
                return Err(Error::Plan(format!(
                    "fault `{kind}` is not supported on {node}: {EXTERNAL_FAULT_HINT}"
                )));
            }
        } else if !faults.links(*kind).is_some_and(|links| links.iter().all(is_proxied)) {
            // Suggest a partition from the clients only if they connect to an external role. Otherwise, it
            // would affect only the probes.
            let role = &roster.roles[roster.client_role].spec.name;
            let possible = if has_clients {
                format!(
                    "is supported only between the clients and external nodes, as in --nemesis \
                     '{kind}:clients->{role}'"
                )
            } else {
                "is not supported together with external nodes".to_owned()
            };
            return Err(Error::Plan(format!(
                "fault `{kind}` {possible}; for links between nodes, add a [fault.NAME] table with your \
                 own commands"
            )));
        }
    }
    Ok(())
}
