//! Chooses how nodes are connected: through proxies on loopback, or through a private network of Linux
//! namespaces.
//!
//! Proxies work on every machine, and other programs can still reach the nodes. A plan therefore gets the
//! private network only if it needs it, if its faults are more accurate there, or if its nodes must be hidden
//! from other local users.

use std::io::ErrorKind;

use nemesis::{Activity, Kind, Schedule};

use crate::cluster::addresses::Links;
use crate::cluster::plan::Plan;
use crate::error::Error;
use crate::paths::{find_program_of, is_program};
use crate::settings::options::NetworkKind;

/// Names the part of a plan that requires the private network, if any.
fn needs_private(plan: &Plan) -> Option<String> {
    let faults = &plan.faults;
    let mut conditions = faults.schedule().into_iter().flat_map(Schedule::link_conditions);
    if plan.system.spec().has_running_nodes {
        None
    } else if plan.system.spec().needs_private_network() {
        Some(plan.system.spec().name.clone())
    } else if faults.needs_requests() {
        Some("a fault at a request".to_owned())
    } else if plan.network.capture {
        Some("--capture".to_owned())
    } else if faults.names_clients() {
        let flag = if faults.schedule().is_some() { "--schedule" } else { "--nemesis" };
        Some(format!("{flag}: a fault between clients and nodes"))
    } else if let Some(hidden) = conditions.find(|conditions| conditions.is_fine_on_connections()) {
        Some(format!("--schedule: packets ({hidden})"))
    } else {
        plan.network.is_private().then(|| "--network private".to_owned())
    }
}

/// True if the plan works better in the private network, and nothing requires proxies. A system file must opt
/// in, because its programs may rely on loopback.
///
/// - It is always preferred for a server that other local users must not reach, such as a SQL database.
/// - With partitions, it is preferred only if peers would share a proxy, which must then work out which peer
///   connected. One proxy per link finds more bugs, because it can block one direction without dropping TCP
///   acknowledgments.
/// - Without partitions, it is preferred for packet faults, which proxies only approximate.
fn prefers_private(plan: &Plan) -> bool {
    let spec = plan.system.spec();
    let has = |kind| plan.faults.kinds().contains(&kind);
    let is_free = plan.network.kind.is_none() && plan.network.toxiproxy.is_none() && spec.network.is_none();
    let suits_faults =
        if has(Kind::Partition) { spec.links == Links::PerDestination } else { has(Kind::Packets) };
    is_free && (suits_faults || spec.hides_from_local_users)
}

/// Returns an error message if no network supports the plan.
pub(super) fn conflict(plan: &Plan) -> Option<String> {
    if plan.capabilities.has_own_network() {
        return virtual_conflict(plan);
    }
    if plan.system.spec().has_running_nodes && plan.faults.needs_requests() {
        let why = "faults at requests are not supported with external nodes, whose traffic the harness can't see; \
                   let the system file start every role";
        return Some(why.to_owned());
    }
    let flag = match plan.network.kind {
        Some(NetworkKind::Proxy) => "--network proxy",
        _ if plan.network.toxiproxy.is_some() => "--toxiproxy",
        _ => return None,
    };
    Some(format!("{} needs a private network, so it cannot be combined with {flag}", needs_private(plan)?))
}

/// Returns an error message if virtual time doesn't support part of the plan.
fn virtual_conflict(plan: &Plan) -> Option<String> {
    let faults = &plan.faults;
    let why = if faults.needs_requests() {
        "faults at requests: they need the private network, so run without --virtual-time".to_owned()
    } else if let Some(kind) = faults.kinds().into_iter().find(|kind| !plan.capabilities.supports(*kind)) {
        let supported = Kind::GENERIC.into_iter().filter(|kind| plan.capabilities.supports(*kind));
        let known = itertools::join(supported, ", ");
        format!("the fault `{kind}`: virtual time supports only {known}")
    } else if faults.moments().any(|moment| moment.activity != Activity::Output) {
        "a step that waits for a sync, write or rename: virtual time supports `on` only for output".to_owned()
    } else if plan.system.spec().has_running_nodes {
        "external nodes: the tracer must start the nodes".to_owned()
    } else if plan.network.capture
        || plan.network.toxiproxy.is_some()
        || plan.network.kind == Some(NetworkKind::Proxy)
    {
        "--capture, --toxiproxy or --network proxy: virtual time has its own network, without packets"
            .to_owned()
    } else if plan.disks.always_mounts {
        "--disk faulty: virtual time has its own disk, in memory".to_owned()
    } else {
        return None;
    };
    Some(format!("--virtual-time cannot be combined with {why}"))
}

/// Rejects a `--bin` that is not an executable. Without this check, a program that a script starts would only
/// fail once the nodes start.
fn reject_missing_program(plan: &Plan) -> Result<(), Error> {
    match &plan.nodes.bin {
        Some(bin) if !is_program(&find_program_of(bin)) => {
            Err(Error::Plan(format!("--bin {}: there is no such program", bin.display())))
        }
        _ => Ok(()),
    }
}

impl Plan {
    /// Chooses the network for this plan. If it is private, [moves this process](private_net::enter) into it.
    ///
    /// The choice affects how a system is [set up](super::Lookup::network), so it is an input for planning
    /// the runs that this process then executes.
    pub fn enter_network(&self) -> Result<EnteredNetwork, Error> {
        if self.capabilities.has_own_network() {
            reject_missing_program(self)?;
            // Virtual time gives nodes the same addresses as the private network.
            return Ok(EnteredNetwork { kind: Some(NetworkKind::Private), note: None });
        }
        let needs = needs_private(self);
        if needs.is_none() && !prefers_private(self) {
            return Ok(EnteredNetwork { kind: self.network.kind, note: None });
        }
        reject_missing_program(self)?;
        self.prepare_images()?;
        match (private_net::enter(), needs) {
            (Ok(()), _) => Ok(EnteredNetwork { kind: Some(NetworkKind::Private), note: None }),
            (Err(source), _) if source.kind() != ErrorKind::Unsupported => {
                Err(Error::Machine { what: "the private network", source })
            }
            (Err(why), Some(what)) => Err(Error::Plan(format!("{what} needs a private network, and {why}"))),
            (Err(why), None) => Ok(EnteredNetwork {
                kind: Some(NetworkKind::Proxy),
                note: Some(format!("using proxies instead of a private network, because {why}")),
            }),
        }
    }
}

/// The result of [`Plan::enter_network`].
#[derive(Debug)]
pub struct EnteredNetwork {
    /// The network, or `None` if nothing has called for a particular one.
    pub kind: Option<NetworkKind>,
    /// A note for the user, if proxies are used because this machine doesn't support a private network.
    pub note: Option<String>,
}
