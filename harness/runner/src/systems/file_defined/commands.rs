//! Builds a system file's commands for one cluster, and writes the files that they need.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::{env, fs};

use nemesis::NodeId;
use nemesis_net::Launch;
use system_file::{CommandLine, FaultSpec, Files, Placeholders};

use super::launcher::{Launcher, config_directory, own_values};
use super::roster::{Role, Roster, SetValues};
use crate::cluster::addresses::ClusterMap;
use crate::cluster::custom_faults::CustomFault;
use crate::cluster::interface::system::{Readiness, Stage};
use crate::error::Error;
use crate::systems::catalog;

/// Unpacks the catalog files that commands need, and renders each node's templates.
pub(super) fn write_files(
    roster: &Roster,
    map: &ClusterMap,
    launchers: &BTreeMap<NodeId, Launcher>,
) -> Result<(), Error> {
    for files in &roster.files {
        if let Files::BuiltIn { name, .. } = files
            && files.needs_directory()
        {
            let entry = catalog::find(name).expect("built-in files are from the catalog");
            let directory = files.directory(map.run_directory());
            entry.unpack(&directory).map_err(Error::file(&directory))?;
        }
    }
    for (node, launcher) in launchers {
        let own_role = roster.role_of(*node);
        let nodes_of = |name: &str| -> Vec<Placeholders> {
            let named = roster.roles.iter().find(|role| role.names().any(|other| other == name));
            let role = if name.is_empty() { Some(own_role) } else { named };
            role.iter().flat_map(|role| role.nodes.iter().map(|node| own_values(role, *node, map))).collect()
        };
        let directory = config_directory(&map.nodes[node]);
        for template in &own_role.spec.templates {
            fs::create_dir_all(&directory).map_err(Error::file(&directory))?;
            let path = directory.join(&template.name);
            fs::write(&path, template.fill(&launcher.values, nodes_of)).map_err(Error::file(&path))?;
        }
    }
    Ok(())
}

fn readiness_before_setup(role: &Role) -> Readiness {
    let Some(login) = &role.login_before_setup else { return Readiness::Listening };
    match role.spec.protocol {
        // Probe with the pre-setup login, because `setup` may be what creates the workload's user or
        // database.
        Some(name) if role.spec.ready.is_none() && role.system.is_none() => {
            Readiness::ServingClient((super::client(name).create)(login.clone().into()))
        }
        _ => Readiness::Serving,
    }
}

/// Builds the startup stage of a role: its `prepare` and `setup` commands, and the readiness check that
/// precedes `setup`.
pub(super) fn stage(role: &Role, launchers: &BTreeMap<NodeId, Launcher>) -> Stage {
    let mut stage =
        Stage { nodes: role.nodes.clone(), before_setup: readiness_before_setup(role), ..Stage::default() };
    if let Some(prepare) = &role.spec.prepare {
        stage.prepare =
            role.nodes.iter().map(|node| (*node, on_node(prepare, role, &launchers[node]))).collect();
    }
    stage.setup = role.spec.setup.as_ref().map(|setup| on_node(setup, role, &launchers[&role.first()]));
    stage
}

/// Builds the commands of a custom fault for each node.
pub(super) fn custom_fault(
    (name, spec): (&String, &FaultSpec),
    map: &ClusterMap,
    launchers: &BTreeMap<NodeId, Launcher>,
) -> (String, CustomFault) {
    let of_node = |(node, launcher): (&NodeId, &Launcher)| {
        let launch = |key: &str, command: &CommandLine| {
            let output = map.nodes[node].directory.join(format!("{name}.{key}"));
            Launch { stdout: output.clone(), stderr: output, ..launcher.launch(command) }
        };
        (*node, spec.commands.map(launch))
    };
    let commands = launchers.iter().map(of_node).collect();
    (name.clone(), CustomFault { causes_failover: spec.causes_failover, commands })
}

/// Returns the maintenance commands by node and name.
pub(super) fn maintenance(
    roster: &Roster,
    map: &ClusterMap,
    launchers: &BTreeMap<NodeId, Launcher>,
) -> BTreeMap<(NodeId, String), Launch> {
    let mut commands = BTreeMap::new();
    for (node, launcher) in launchers {
        let role = roster.role_of(*node);
        for (name, command) in &role.spec.maintenance {
            let mut launch = launcher.launch(command);
            // Add the server's directory to `PATH`, because with `--bin` its admin tools may not be installed
            // anywhere else.
            if let Some(program) = role.program(&launcher.search_path)
                && let Some(path) = launcher.search_path.variable_with_siblings_of(&program)
            {
                launch.environment.push(("PATH".into(), Some(path)));
            }
            launch.stdout = map.nodes[node].directory.join(format!("maintenance.{name}"));
            launch.stderr.clone_from(&launch.stdout);
            commands.insert((*node, name.clone()), with_environment(launch, role, launcher));
        }
    }
    commands
}

/// Builds a node's start command. `passed_on` holds the `--set` values that are not options of the system
/// file. They are appended as arguments.
pub(super) fn start(command: &CommandLine, role: &Role, launcher: &Launcher, passed_on: SetValues) -> Launch {
    let mut launch = on_node(command, role, launcher);
    if role.replaces_start() {
        launch.program = role.program(&launcher.search_path).expect("the role has a command");
    }
    for (name, value) in passed_on {
        let mut setting = Placeholders::default();
        setting.set("name", name);
        setting.set("value", value);
        launch.arguments.extend(role.spec.set_as.iter().map(|word| OsString::from(setting.fill(word))));
    }
    launch
}

/// Builds a command to run on a node, with the environment of the node's role.
pub(super) fn on_node(command: &CommandLine, role: &Role, launcher: &Launcher) -> Launch {
    let mut launch = Launch { refuses_root: role.spec.refuses_root, ..launcher.launch(command) };
    let inherited = env::vars_os().map(|(name, _)| name);
    let removed = inherited.filter(|name| is_unset(&role.spec.unset, &name.to_string_lossy()));
    launch.environment.splice(..0, removed.map(|name| (name, None)));
    with_environment(launch, role, launcher)
}

/// Adds the role's `environment` to a command.
pub(super) fn with_environment(mut launch: Launch, role: &Role, launcher: &Launcher) -> Launch {
    for (name, value) in &role.spec.environment {
        launch.environment.push((name.into(), Some(launcher.values.fill(value).into())));
    }
    launch
}

/// True if the patterns remove this environment variable. A pattern is a name, or a prefix followed by `*`.
/// The last matching pattern wins, and a leading `!` keeps the variable.
fn is_unset(patterns: &[String], variable: &str) -> bool {
    let matches = |pattern: &str| {
        pattern.strip_suffix('*').map_or(pattern == variable, |start| variable.starts_with(start))
    };
    let last = patterns.iter().rfind(|pattern| matches(pattern.trim_start_matches('!')));
    last.is_some_and(|pattern| !pattern.starts_with('!'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn last_matching_pattern_decides_whether_a_variable_is_unset() {
        let patterns = ["ETCD_*", "!ETCD_UNSUPPORTED_ARCH", "LANG"].map(str::to_owned);
        let variables = ["PATH", "ETCD_QUOTA", "MY_ETCD_NAME", "ETCD_UNSUPPORTED_ARCH", "LANG", "LANGUAGE"];
        let unset: Vec<_> = variables.into_iter().filter(|name| is_unset(&patterns, name)).collect();
        assert_eq!(unset, ["ETCD_QUOTA", "LANG"]);
    }
}
