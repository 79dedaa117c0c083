//! Validates a plan against a system file before any node starts.

use nemesis::Kind;
use system_file::{CommandLine, Durability, InvariantSpec, Listing, Rule, node_number};

use super::error::ConfigError;
use super::installed::SearchPath;
use super::roster::{Role, Roster};
use super::{FileDefinedSystem, bundled_roles, invariants, running, services};
use crate::cluster::clocks::{faketime, foreign_clock};
use crate::cluster::plan::Plan;
use crate::error::Error;
use crate::paths::is_program;
use crate::settings::options::Disk;

pub(super) fn plan(system: &FileDefinedSystem, roster: &Roster, plan: &Plan) -> Result<(), Error> {
    reject_bugs_and_lossy_disks(&system.file.name, plan)?;
    running::check(roster, plan)?;
    if system.services.is_some() {
        services::check(roster, plan)?;
    }
    let path = SearchPath::with(&roster.path);
    for role in &roster.roles {
        if let (Some(given), Some(found)) = (&role.program, role.program(&path))
            && !is_program(&found)
        {
            return Err(Error::Plan(format!("--bin {}: there is no such program", given.display())));
        }
    }
    let checked = references(system, roster).and_then(|()| programs(system, roster, plan));
    checked.map_err(|why| why.of(&system.file.name))?;
    if plan.faults.kinds().contains(&Kind::Clock) && !plan.capabilities.has_own_clock() {
        clocks(roster)?;
    }
    for role in roster.roles.iter().filter(|role| role.system.is_some()) {
        bundled_roles::check(roster, role, plan)?;
    }
    Ok(())
}

/// Rejects a plan that uses `--bug` or a lossy disk, because only the bundled servers support those.
fn reject_bugs_and_lossy_disks(name: &str, plan: &Plan) -> Result<(), Error> {
    if let Some(bug) = plan.nodes.bugs.first() {
        return Err(Error::Plan(format!("`{bug}` cannot be enabled: {name} has no bugs for `--bug`")));
    }
    if plan.disks.kind == Disk::Lossy {
        let why = format!("{name} has no lossy disk: only raft and event-store can lose unsynced writes");
        return Err(Error::Plan(why));
    }
    Ok(())
}

/// Rejects references to nodes and roles that don't exist in this run.
fn references(system: &FileDefinedSystem, roster: &Roster) -> Result<(), ConfigError> {
    let primary = system.file.primary;
    let client_nodes = &roster.roles[roster.client_role].nodes;
    if !client_nodes.contains(&primary) {
        return Err(ConfigError::NoPrimary { primary, nodes: client_nodes.len() });
    }

    for InvariantSpec { name, rule, .. } in &system.file.application.invariants {
        if let Rule::Query { on, .. }
        | Rule::Durability(Durability { listing: Listing::Query { on, .. }, .. }) = rule
        {
            let database = invariants::database(system, roster, on.as_deref());
            database.map_err(|why| why.at(format!("the invariant \"{name}\"")))?;
        }
    }

    let count: usize = roster.roles.iter().map(|role| role.nodes.len()).sum();
    let is_absent = |name: &str| {
        let is_declared = system.file.roles.iter().any(|role| role.name == name);
        is_declared && roster.roles.iter().all(|role| role.spec.name != name)
    };
    for name in roster.roles.iter().flat_map(|role| role.spec.placeholders()) {
        if node_number(name).is_some_and(|number| usize::from(number) > count) {
            return Err(ConfigError::NoNode { placeholder: name.to_owned(), nodes: count });
        }
        // Allow `{ROLE.each.…}` for a disabled role. A template line with such a placeholder is repeated once
        // per node, which here means zero times.
        if let Some((role, field)) = name.split_once('.')
            && is_absent(role)
            && !field.starts_with("each.")
        {
            return Err(ConfigError::RoleIsOff { placeholder: name.to_owned(), role: role.to_owned() });
        }
    }
    Ok(())
}

/// Checks that the system's programs are installed. `needs` is checked first, because it has installation
/// instructions.
fn programs(system: &FileDefinedSystem, roster: &Roster, plan: &Plan) -> Result<(), ConfigError> {
    let path = SearchPath::with(&roster.path);
    // Skip a `needs` entry if the user supplies the program with `--bin`, or with a `--set` of the same name.
    let passed_on = || plan.nodes.settings.keys().filter(|name| !roster.options.contains_key(*name));
    let is_replaced = |name: &str| {
        roster.roles.iter().any(|role| role.program.is_some() && role.program_name() == Some(name))
            || passed_on().any(|setting| setting.replace('_', "-") == name)
    };
    if let Some(need) = roster.needs.iter().find(|need| !is_replaced(&need.name) && !path.satisfies(need)) {
        return Err(ConfigError::NotInstalled { name: need.name.clone(), install: need.install.clone() });
    }

    // Look for the program of each command that this run can start.
    let client = system.file.client_program();
    let of_file = [("client", &client), ("agree", &roster.agree)];
    let of_file = of_file.into_iter().filter_map(|(key, command)| Some((key, command.as_ref()?)));
    let of_roles = roster.roles.iter().flat_map(|role| {
        role.spec.commands().into_iter().filter(|(key, _)| *key != "start" || !role.replaces_start())
    });
    let of_invariants =
        system.file.application.invariants.iter().filter_map(|invariant| invariant.rule.command());
    let of_ops = system.file.application.commands.values().map(|command| ("run", &command.line));
    // Include all commands of the requested custom faults, so that no fault is injected whose heal program is
    // missing.
    let faults = plan.faults.names().into_iter().filter_map(|name| system.file.custom_faults.get(name));
    let of_faults = faults.flat_map(|fault| fault.commands.with_keys());
    for (key, command) in of_roles.chain(of_file).chain(of_ops).chain(of_invariants).chain(of_faults) {
        path.find_program(command).map_err(|why| why.at(format!("`{key}`")))?;
    }
    for role in roster.roles.iter().filter(|role| role.program.is_none()) {
        if let (Some(program), Some(start)) = (&role.spec.program, role.spec.start()) {
            let command = CommandLine::new(vec![program.clone()], start.files.clone());
            path.find_program(&command).map_err(|why| why.at("`program`".to_owned()))?;
        }
    }
    Ok(())
}

/// Rejects clock faults for a program that they wouldn't affect.
fn clocks(roster: &Roster) -> Result<(), Error> {
    let path = SearchPath::with(&roster.path);
    let mut roles = roster.roles.iter().filter(|role| role.allowed_faults().contains(&Kind::Clock));
    match roles.find_map(|role| foreign_clock::obstacle(&role.program(&path)?)) {
        Some(why) => Err(Error::Plan(format!("fault `{}` is not supported: {why}", Kind::Clock))),
        None => Ok(()),
    }
}

/// Returns an error message if clock faults need libfaketime and it is not installed. Programs that bypass
/// libc don't use libfaketime, and are checked in `clocks` instead.
pub(super) fn clock_obstacle(roster: &Roster) -> Option<String> {
    let why = faketime::missing_library()?;
    let path = SearchPath::with(&roster.path);
    let mut programs = clocked_roles(roster).filter_map(|role| role.program(&path));
    programs.any(|program| !foreign_clock::bypasses_libc(&program)).then_some(why)
}

/// True if `--nemesis all` should omit `clock` even though the system file lists it, because libfaketime is
/// missing or a program bypasses libc.
///
/// The libc check skips a program named by the `program` key, because `--bin` is expected to replace that
/// program.
pub(super) fn clock_is_only_by_name(roster: &Roster) -> bool {
    let path = SearchPath::with(&roster.path);
    clocked_roles(roster).any(|role| {
        let Some(program) = role.program(&path) else { return false };
        faketime::missing_library().is_some()
            || (role.spec.program.is_none() && foreign_clock::bypasses_libc(&program))
    })
}

/// The roles that list `clock` among their `faults`.
fn clocked_roles(roster: &Roster) -> impl Iterator<Item = &Role> {
    roster.roles.iter().filter(|role| role.faults().contains(&Kind::Clock))
}
