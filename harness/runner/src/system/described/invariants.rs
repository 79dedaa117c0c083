//! Binds the invariants of a system file to the nodes of a cluster.

use itertools::Itertools as _;
use nemesis_net::Launch;

use super::description::{CommandLine, Description};
use super::launcher::{Launcher, run_folder};
use super::roster::{Role, Roster};
use crate::application::{Invariant, InvariantSpec, Rule, Subject};
use crate::login::Login;
use crate::registry::{self, ClientEntry};
use crate::sql::Query;
use crate::system::addresses::ClusterMap;

/// The invariants of a cluster whose roster was [checked](database). Programs get the placeholders of `launcher`.
pub(super) fn of_cluster(
    file: &Description,
    roster: &Roster,
    map: &ClusterMap,
    launcher: &Launcher,
) -> Vec<Invariant> {
    let bind = |(InvariantSpec { name, rule }, number): (&InvariantSpec, usize)| {
        let launch = |command: &CommandLine| {
            let output = |stream| run_folder(map).join(format!("invariant-{number}.{stream}"));
            Launch { stdout: output("stdout"), stderr: output("stderr"), ..launcher.launch(command) }
        };
        let subject = match rule {
            Rule::Program(command) => Subject::Program(launch(command)),
            Rule::Model { command, scope } => {
                Subject::Model { launch: launch(command), scope: scope.clone() }
            }
            Rule::Query { sql, on, every } => {
                let (role, protocol, login) =
                    database(file, roster, on.as_deref()).expect("the plan was checked");
                let query = Query::new(protocol, login, sql).expect("only SQL databases have a login");
                let nodes = role.nodes.iter().map(|node| (*node, map.nodes[node].client)).collect();
                Subject::Query { query, nodes, every: *every }
            }
        };
        Invariant { name: name.clone(), subject }
    };
    file.application.invariants.iter().zip(1..).map(bind).collect()
}

/// The role that a query runs on, with its protocol and login. `on` is its name, if the file gives one.
pub(super) fn database<'a>(
    file: &Description,
    roster: &'a Roster,
    on: Option<&str>,
) -> Result<(&'a Role, &'static str, Login), String> {
    let mut databases = Vec::new();
    for (index, role) in roster.roles.iter().enumerate() {
        let of_clients = file.protocol.built_in().filter(|_| index == roster.client_role);
        let Some(protocol) = of_clients.or(role.spec.protocol) else { continue };
        let usual = registry::client(protocol).and_then(ClientEntry::default_login);
        let Some(usual) = usual else { continue };
        let login = match role.running() {
            Some(running) => running.login.clone(),
            None => file.given_login.over(role.login.clone().unwrap_or(usual)),
        };
        databases.push((role, protocol, login));
    }
    let names = databases.iter().map(|(role, ..)| &role.spec.name).join(", ");
    databases.retain(|(role, ..)| on.is_none_or(|on| on == role.spec.name));
    databases.into_iter().exactly_one().map_err(|_| {
        if names.is_empty() {
            "`sql` needs a role whose `protocol` or `system` is that of PostgreSQL or MySQL".to_owned()
        } else {
            format!("`on` must name the role that runs the query: {names}")
        }
    })
}
