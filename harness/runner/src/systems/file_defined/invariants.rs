//! Binds the invariants of a system file to the nodes of a cluster.

use std::collections::BTreeMap;

use itertools::Itertools as _;
use nemesis_net::Launch;
use system_file::{CommandLine, Description, Durability, InvariantSpec, Listing, Rule};

use super::FileDefinedSystem;
use super::error::ConfigError;
use super::launcher::Launcher;
use super::roster::{Role, Roster};
use crate::cluster::addresses::ClusterMap;
use crate::cluster::interface::client_entry::ForSql;
use crate::cluster::interface::invariant::{
    BoundQuery, Invariant, MAX_LISTED_ROWS, MAX_ROWS, Source, Subject,
};
use crate::connection::Login;
use crate::registry;

/// Binds the system file's invariants to the nodes of a cluster. Their commands use the placeholders of
/// `launcher`. Each query must already have been validated with [`database`].
pub(super) fn of_cluster(
    system: &FileDefinedSystem,
    roster: &Roster,
    map: &ClusterMap,
    launcher: &Launcher,
) -> Vec<Invariant> {
    let bind_query = |sql: &str, on: Option<&str>, max_rows| {
        let (role, client, login) = database(system, roster, on).expect("the plan was checked");
        let nodes = role.nodes.iter().map(|node| (*node, map.nodes[node].client)).collect();
        BoundQuery { query: (client.query)(login, sql, max_rows), nodes }
    };
    let bind = |(InvariantSpec { name, rule, eventually, .. }, number): (&InvariantSpec, usize)| {
        let launch = |command: &CommandLine| {
            let output = |stream| map.run_directory().join(format!("invariant-{number}.{stream}"));
            Launch { stdout: output("stdout"), stderr: output("stderr"), ..launcher.launch(command) }
        };
        let subject = match rule {
            Rule::Program(command) => Subject::Program(launch(command)),
            Rule::Model { command, scope, .. } => {
                Subject::Model { launch: launch(command), scope: scope.clone() }
            }
            Rule::Query { sql, on, every, .. } => {
                Subject::Query { query: bind_query(sql, on.as_deref(), MAX_ROWS), every: *every }
            }
            Rule::Durability(rule) => {
                let source = match &rule.listing {
                    Listing::Query { sql, on, .. } => {
                        Source::Query(bind_query(sql, on.as_deref(), MAX_LISTED_ROWS))
                    }
                    Listing::FinalOp(field) => {
                        system.latest_pages.watch(&field.op);
                        Source::FinalOp { field: field.clone(), pages: system.latest_pages.clone() }
                    }
                };
                Subject::Durability { rule: rule.clone(), source }
            }
        };
        Invariant { name: name.clone(), subject, eventually: *eventually }
    };
    system.file.application.invariants.iter().zip(1..).map(bind).collect()
}

/// Describes each invariant for the reader of a bug report.
pub(super) fn requirements(file: &Description) -> BTreeMap<String, String> {
    let describe = |InvariantSpec { name, rule, eventually, .. }: &InvariantSpec| {
        let requirement = match rule {
            Rule::Query { sql, .. } => format!("This query returns no rows:\n{}", sql.trim()),
            Rule::Program(command) | Rule::Model { command, .. } => {
                format!("This program accepts the operations and their results:\n{}", command.words.join(" "))
            }
            Rule::Durability(rule) => durability_requirement(rule),
        };
        let deadline =
            eventually.map(|time| format!(" within {} s of the last operation", time.as_secs_f64()));
        (
            name.clone(),
            format!("The invariant \"{name}\" holds{}. {requirement}", deadline.unwrap_or_default()),
        )
    };
    file.application.invariants.iter().map(describe).collect()
}

fn durability_requirement(
    Durability { acknowledged, listing, unless, exactly_once, .. }: &Durability,
) -> String {
    let listing = match listing {
        Listing::Query { sql, .. } => format!("the result of this query:\n{}", sql.trim()),
        Listing::FinalOp(field) => format!("the final `{field}`."),
    };
    let removals = unless.iter().map(|field| format!("`{field}`")).join(" or ");
    let exception =
        if unless.is_empty() { String::new() } else { format!(" that wasn't removed by {removals}") };
    let once = if *exactly_once { " exactly once" } else { "" };
    format!("Every acknowledged `{acknowledged}`{exception} appears{once} in {listing}")
}

/// False if lost writes would go undetected: the file has write ops, but no invariant that reads the history.
/// Plain SQL queries don't read it.
pub(super) fn can_check_durability(file: &Description) -> bool {
    let application = &file.application;
    let sees_history = |invariant: &InvariantSpec| !matches!(invariant.rule, Rule::Query { .. });
    application.ops.values().all(|op| op.only_reads) || application.invariants.iter().any(sees_history)
}

/// True if an invariant's SQL query may run on this role, because the query's `on` key names the role or is
/// omitted.
pub(super) fn may_query(file: &Description, role: &str) -> bool {
    file.application.invariants.iter().any(|invariant| match &invariant.rule {
        Rule::Query { on, .. } | Rule::Durability(Durability { listing: Listing::Query { on, .. }, .. }) => {
            on.as_deref().is_none_or(|on| on == role)
        }
        _ => false,
    })
}

/// Returns the role that an invariant's query runs on, with its SQL client and login. `on` is the role's
/// name, and may be omitted if there is only one SQL role.
pub(super) fn database<'a>(
    system: &FileDefinedSystem,
    roster: &'a Roster,
    on: Option<&str>,
) -> Result<(&'a Role, ForSql, Login), ConfigError> {
    let file = &system.file;
    let mut databases = Vec::new();
    for (index, role) in roster.roles.iter().enumerate() {
        let of_clients = file.protocol.built_in().filter(|_| index == roster.client_role);
        let Some(protocol) = of_clients.or(role.spec.protocol) else { continue };
        let Some(client) = registry::client(protocol) else { continue };
        let Some((sql, default)) = client.for_sql.zip(client.default_account()) else { continue };
        let of_file = || file.given_login.over(role.login.clone().unwrap_or(default)).into();
        let login = system.running.login(&role.spec.name).cloned().unwrap_or_else(of_file);
        databases.push((role, sql, login));
    }
    let example =
        databases.first().map(|(role, ..)| role.spec.name.clone()).ok_or(ConfigError::NoDatabase)?;
    let roles = databases.iter().map(|(role, ..)| &role.spec.name).join(", ");
    databases.retain(|(role, ..)| on.is_none_or(|on| on == role.spec.name));
    databases.into_iter().exactly_one().map_err(|_| ConfigError::WhichDatabase { roles, example })
}
