//! Determines which faults a system file supports, and why it doesn't support the others.

use std::collections::BTreeMap;

use itertools::Itertools as _;
use nemesis::{Capability, Kind};
use system_file::Description;

use super::roster::{Role, Roster};
use super::running::ExternalRoles;
use super::{check, data_directory, services};
use crate::cluster::places::Capabilities;

/// The built-in faults that can be injected into a system.
pub(super) struct SupportedFaults {
    /// The faults that `--nemesis all` selects.
    pub(super) by_default: Vec<Kind>,
    /// The faults that the user must request by name.
    pub(super) by_name: Vec<Kind>,
    /// The reasons why other faults are not supported.
    pub(super) obstacles: BTreeMap<Kind, String>,
}

impl SupportedFaults {
    /// `roster` holds the roles that the file has with its default options.
    pub(super) fn new(
        file: &Description,
        roster: &Roster,
        running: &ExternalRoles,
        capabilities: Capabilities,
    ) -> SupportedFaults {
        // Include the faults of roles that are disabled by default, because an option may enable these roles.
        let of_file = file.roles.iter().flat_map(|role| role.faults.iter().flatten());
        let mut by_default =
            roster.roles.iter().flat_map(Role::faults).chain(of_file).copied().unique().collect_vec();
        let no_clock = if capabilities.has_own_clock() { None } else { check::clock_obstacle(roster) };
        if check::clock_is_only_by_name(roster) {
            by_default.retain(|kind| *kind != Kind::Clock);
        }

        // Remove the faults that can't be injected, even if the file lists them: disk faults without a faulty
        // disk, and faults that containers don't support.
        let no_disk = data_directory::obstacle(file, roster);
        let in_containers = |kind: Kind| file.compose.as_ref().and(services::obstacle(kind));
        let is_possible = |kind: &Kind| {
            (no_disk.is_none() || !kind.needs(Capability::Disks)) && in_containers(*kind).is_none()
        };
        by_default.retain(is_possible);
        let is_by_name = |kind: &Kind| kind.needs(Capability::Disks) || !by_default.contains(kind);
        let mut by_name = roster.roles.iter().flat_map(Role::allowed_faults).unique().collect_vec();
        by_name.retain(|kind| is_by_name(kind) && is_possible(kind) && !file.unsupported.contains_key(kind));
        by_name.retain(|kind| *kind != Kind::Clock || no_clock.is_none());
        running.restrict(&mut by_default, &mut by_name);

        // A fault can have several obstacles. Report the first one.
        let obstacle = |kind: Kind| {
            if let Some(why) = in_containers(kind) {
                Some(why.to_owned())
            } else if let Some(why) = file.unsupported.get(&kind) {
                Some(why.clone())
            } else if kind == Kind::Clock && no_clock.is_some() {
                no_clock.clone()
            } else if kind.needs(Capability::Disks) && no_disk.is_some() {
                no_disk.clone()
            } else if by_default.contains(&kind) || by_name.contains(&kind) {
                None
            } else {
                running.obstacle()
            }
        };
        let obstacles = Kind::GENERIC.into_iter().filter_map(|kind| Some((kind, obstacle(kind)?))).collect();
        SupportedFaults { by_default, by_name, obstacles }
    }
}
