//! Roles that run as Compose services: their containers, their probes, and the faults and flags that they
//! don't support.

use std::collections::BTreeMap;
use std::sync::Arc;

use nemesis::{Capability, Kind, NodeId};

use super::roster::{Role, Roster};
use super::{FileDefinedSystem, client, invariants};
use crate::cluster::addresses::Endpoints;
use crate::cluster::interface::protocol::Probe;
use crate::cluster::plan::Plan;
use crate::error::Error;
use crate::settings::layout::Layout;
use crate::systems::compose::roles::Services;

const NO_DISK: &str = "the container engine mounts the volumes, so the harness can't replace them with its faulty disk; to \
     test disk faults, describe the nodes with `start` commands instead of a Compose file";
const NO_CLOCK: &str = "containers share the machine's clock, and the harness doesn't change their programs; to test clock \
     faults, describe the nodes with `start` commands instead of a Compose file";

/// Adds the containers to a layout. The services of one role can have different ports and restart policies.
pub(super) fn add_containers(
    layout: &mut Layout,
    services: &Services,
    roster: &Roster,
    known_images: BTreeMap<String, String>,
) {
    let roles = roster.roles.iter().map(|role| (&role.spec, &role.nodes));
    let deployment = services.deployment(roles, &layout.clients, known_images);
    for (node, (service, _)) in &deployment.nodes {
        if let Some((ports, port)) = layout.ports.get_mut(node).zip(services.port(service)) {
            ports.client = port;
        }
        if services.project.services[service].is_supervised() {
            layout.supervised.insert(*node);
        }
    }
    layout.containers = Some(Arc::new(deployment));
}

/// Returns a more lenient probe for a Compose service, or `None` to use the protocol's default probe. For
/// example, an SQL database that the run never queries doesn't have to accept the login.
pub(super) fn probe(
    system: &FileDefinedSystem,
    role: &Role,
    is_client_role: bool,
    node: NodeId,
    endpoints: &Endpoints,
) -> Option<Arc<dyn Probe>> {
    if role.spec.services().is_empty() {
        return None;
    }
    let file = &system.file;
    let (client, account) = match file.protocol.built_in() {
        Some(name) if is_client_role => (client(name), &file.login),
        _ => (client(role.spec.protocol?), &role.spec.login),
    };
    let account = account.clone().or(client.default_account()).unwrap_or_default();
    let is_used = is_client_role || invariants::may_query(file, &role.spec.name);
    match client.for_sql {
        Some(sql) if !is_used => Some((sql.probe_unused)(account.into(), node, endpoints.client)),
        _ => client.compose_probe.map(|create| create(account.into(), node, endpoints)),
    }
}

/// Returns the reason why this kind of fault is not supported with containers, or `None` if it is supported.
pub(super) fn obstacle(fault: Kind) -> Option<&'static str> {
    match fault {
        Kind::Clock => Some(NO_CLOCK),
        _ if fault.needs(Capability::Disks) => Some(NO_DISK),
        _ => None,
    }
}

/// Rejects the flags that need control of the nodes' processes.
pub(super) fn check(roster: &Roster, plan: &Plan) -> Result<(), Error> {
    const IN_FILE: &str = "the Compose file decides what the nodes run; change it, or add an override file";
    let mut nodes = roster.roles.iter().flat_map(|role| &role.nodes);
    let flags = [
        ("--virtual-time", plan.capabilities.has_own_machine(), "the tracer must start the nodes itself"),
        ("--disk faulty", plan.disks.always_mounts, NO_DISK),
        ("--bin", roster.roles.iter().any(|role| role.program.is_some()), IN_FILE),
        ("--upgrade-to", plan.nodes.upgrade_to.is_some(), IN_FILE),
        ("--set", nodes.any(|node| !roster.settings_of(*node, &plan.nodes.settings).1.is_empty()), IN_FILE),
    ];
    match flags.iter().find(|(_, is_given, _)| *is_given) {
        Some((flag, _, why)) => Err(Error::Plan(format!("{flag} is not supported with containers: {why}"))),
        None => Ok(()),
    }
}
