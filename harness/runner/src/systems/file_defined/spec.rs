//! Derives the constant properties of a system from its system file.

use std::time::Duration;

use itertools::Itertools as _;
use system_file::{Description, Files};

use super::faults::SupportedFaults;
use super::roster::Roster;
use super::running::ExternalRoles;
use super::secrets;
use crate::cluster::addresses::Links;
use crate::cluster::interface::protocol::Protocol;
use crate::cluster::interface::system_spec::{Origin, SystemSpec};
use crate::registry;
use crate::systems::Lookup;

pub(super) fn of_file(
    file: &Description,
    source: String,
    faults: SupportedFaults,
    running: &ExternalRoles,
    protocol: &dyn Protocol,
) -> SystemSpec {
    let client_role = file.default_client_role();
    // A node can advertise only one address, so all of its peers must then share a proxy.
    let shares_proxies = file.advertises_addresses() || file.roles.len() > 1;
    // Leave out the `set` values of a named role, because they apply only to that role.
    let settings = file.roles.iter().filter(|role| role.is_implicit).flat_map(|role| role.set.clone());
    let missing_feature = running.missing_feature().or(protocol.spec().missing_feature);
    SystemSpec {
        name: file.name.clone(),
        source,
        description: file.about.clone(),
        origin: if matches!(file.files, Files::Directory(_)) { Origin::User } else { Origin::Catalog },
        missing_feature: missing_feature.or_else(|| missing_feature_of_roles(file)),
        needs_full_build: false,
        faults: faults.by_default,
        faults_by_name: faults.by_name,
        unsupported_faults: faults.obstacles,
        replacement_time: Duration::ZERO,
        join_arguments: client_role.join.clone(),
        settings: settings.collect(),
        variations: file.variations.clone(),
        secret_options: file
            .options
            .keys()
            .filter(|name| secrets::is_secret_option(file, name))
            .cloned()
            .collect(),
        network: file.network,
        links: if shares_proxies { Links::PerDestination } else { Links::PerPair },
        has_running_nodes: !running.is_empty(),
        hides_from_local_users: file.random_password,
        has_one_port: client_role.one_port,
        has_second_port: file.advertises_second_ports(),
        leaves_shared_memory: file.roles.iter().any(|role| role.leaves_shared_memory),
        reports_own_version: file.protocol.built_in().is_some(),
    }
}

/// Returns a Cargo feature that this build lacks, and that the probes or invariants of a role need. Includes
/// optional roles, because the run's options aren't known here.
fn missing_feature_of_roles(file: &Description) -> Option<&'static str> {
    let conditions = file.roles.iter().map(|role| role.only_if.clone()).unique();
    let rosters = conditions.filter_map(|condition| {
        Roster::new(file, None, &condition.into_iter().collect(), &Lookup::default()).ok()
    });
    let mut roles = rosters.flat_map(|roster| roster.roles);
    roles.find_map(|role| registry::client(role.spec.protocol?)?.protocol().spec().missing_feature)
}
