//! Generates a system file for a Compose project. From the services' environment, which may contain secrets,
//! it copies only port numbers.

mod evidence;
mod ranking;
#[cfg(test)]
mod tests;

use std::fmt::Write as _;

use itertools::Itertools as _;
use system_file::role_name_for;
use toml::Value;

use self::evidence::{COMMAND, Evidence, HTTP, has_word, is_replica};
use self::ranking::Candidate;
use super::databases::{Inspected, Kind};
use super::roles::inspect;
use crate::containers::Project;
use crate::registry;

/// Words in a service's name that suggest a one-shot job, which runs once and exits.
const ONE_SHOT_WORDS: &str = "bootstrap init migrate migration migrations provision seed setup";

/// The reason why a complete system file can't be inferred from a Compose project.
#[derive(Debug, thiserror::Error)]
pub(super) enum InferenceError {
    #[error("the service `{0}` is not a well-known database, and may be your application")]
    UnknownService(String),
    #[error("it has no database that the harness has a client for")]
    NoDatabase,
    #[error("it has several databases: {0}")]
    SeveralDatabases(String),
    #[error("nothing shows that all its {0} servers form one cluster, as `replicaof` would for Redis")]
    NoCluster(&'static str),
    #[error("the service `{0}` may be your application, although its profile is not enabled")]
    InactiveService(String),
}

/// Returns the system file for a project that consists of one database.
pub(super) fn for_database(project: &Project, file_name: &str) -> Result<String, InferenceError> {
    let services = inspect(project);
    let unknown = services.iter().filter(|service| matches!(service.kind, Kind::Unknown));
    if let Some(unknown) = unknown.min_by_key(|unknown| unknown.service.build.is_none()) {
        return Err(InferenceError::UnknownService(unknown.service.name.clone()));
    }
    let servers = services.iter().filter(|service| service.database().is_some()).collect_vec();
    let databases = servers
        .iter()
        .filter_map(|server| server.database())
        .unique_by(|database| database.name)
        .collect_vec();
    let database = match databases[..] {
        [] => return Err(InferenceError::NoDatabase),
        [database] => database,
        _ => {
            return Err(InferenceError::SeveralDatabases(
                databases.iter().map(|database| database.name).join(", "),
            ));
        }
    };
    // Check that the servers form one cluster. Unrelated servers would look like a cluster that loses writes.
    let count: u16 = servers.iter().map(|server| server.service.replicas).sum();
    let joined = servers.iter().filter(|server| server.mentions_cluster(database));
    // Allow one server without cluster settings, because a primary's configuration may not mention its
    // replicas.
    if joined.map(|server| server.service.replicas).sum::<u16>() + 1 < count {
        return Err(InferenceError::NoCluster(database.name));
    }

    // A service in a disabled profile may be the application. Ignore errors, because the user can't be
    // running a profile that fails to load.
    if let Ok(Some(name)) = project.inactive_build() {
        return Err(InferenceError::InactiveService(name));
    }

    let sentinels = services.iter().filter(|service| matches!(service.kind, Kind::Sentinel)).collect_vec();
    let role = unused_name(database.name, &servers, &services);
    let target = destination(&role, database.protocol, &servers);
    let mut text = header(file_name, &services, |service| matches!(service.kind, Kind::Setup));
    let _ = writeln!(
        text,
        "name = \"{}\"\nprotocol = \"{}\"\nconnect-to = \"{target}\"",
        database.name, database.protocol
    );
    text += &role_table(&role, &servers);
    if !sentinels.is_empty() {
        text += &role_table(&unused_name("sentinel", &sentinels, &services), &sentinels);
    }
    Ok(text)
}

/// Returns a draft with the roles of a project, to which the user has to add operations.
pub(super) fn for_application(project: &Project, file_name: &str) -> String {
    let services = inspect(project);
    let looks_one_shot = |service: &Inspected<'_>| {
        let is_named = has_word(&service.service.name, ONE_SHOT_WORDS);
        matches!(service.kind, Kind::Setup) || (is_named && service.service.ports.is_empty())
    };
    // If all services look like one-shot jobs, treat them as long-running, so that something is left to test.
    let is_one_shot =
        |service: &Inspected<'_>| looks_one_shot(service) && !services.iter().all(looks_one_shot);
    let long_running = services.iter().filter(|service| !is_one_shot(service)).collect_vec();

    // Group services such as `web1` and `web2` into one role, if they have the same image and build.
    let key = |service: &&Inspected<'_>| {
        let stem = service
            .service
            .name
            .trim_end_matches(|letter: char| letter.is_ascii_digit() || "-_.".contains(letter));
        (
            stem.to_owned(),
            service.service.image.clone(),
            service.service.build.as_ref().map(ToString::to_string),
        )
    };
    let mut roles: Vec<(String, Vec<&Inspected<'_>>)> = Vec::new();
    for group in long_running.iter().map(key).unique() {
        let members = long_running.iter().copied().filter(|service| key(service) == group).collect_vec();
        let is_free = !group.0.is_empty() && roles.iter().all(|(name, _)| *name != role_name_for(&group.0));
        let stem = if members.len() > 1 && is_free { &group.0 } else { &members[0].service.name };
        roles.push((unused_name(&role_name_for(stem), &members, &services), members));
    }

    let candidates = ranking::rank(&roles);
    let best = candidates.first().expect("a project has a long-running service");
    let (client_role, members) = &roles[best.role];
    let target = destination(client_role, best.protocol, members);
    let is_well_known = members[0].database().is_some();

    let mut text =
        "# Drafted from the Compose file. Check the guesses, and add your operations and invariants.\n"
            .to_owned();
    text += &header(file_name, &services, is_one_shot);
    let _ = writeln!(text, "\n# A guess: how clients talk to the system, and which role they connect to.");
    if let Some(doubt) = best.doubt {
        let _ = writeln!(text, "# This draft is unsure, because {doubt}. The candidates are:");
        for Candidate { role, protocol, port, .. } in &candidates {
            let _ = writeln!(text, "#   {}: {protocol} on port {port}", roles[*role].0);
        }
    }
    let _ = writeln!(text, "protocol = \"{}\"\nconnect-to = \"{target}\"", best.protocol);
    if best.protocol == COMMAND {
        text += "client = [\"./client\"]    # write this program, which executes the operations\n";
    } else if !is_well_known && registry::speaks_sql(best.protocol) {
        text += "# The login is unknown, so set `user`, `password` and `database` here.\n";
    }
    for (name, members) in &roles {
        // Write a `[role.NAME]` table only for a group of services and for the role that clients use. Any
        // other service becomes its own role by default.
        if members.len() > 1 || name == client_role {
            text += &role_table(name, members);
        }
        if name == client_role && !is_well_known {
            let _ = writeln!(text, "port = {}    # a guess: the port inside the container", best.port);
        }
    }
    if best.protocol == HTTP { text + EXAMPLES } else { text }
}

const EXAMPLES: &str = r#"
# The requests that clients send. A run needs at least one, so uncomment and adapt these examples.
# [op.create]
# request = "POST /orders"
# arguments = { order = "unique" }
# fail = [409]

# [op.list]
# request = "GET /orders"
# final = true

# What must be true, whichever faults occur.
# [[invariant]]
# name = "each confirmed order exists"
# acknowledged = "create.order"
# appears-in.op = "list"
"#;

fn header(
    file_name: &str,
    services: &[Inspected<'_>],
    is_one_shot: impl Fn(&Inspected<'_>) -> bool,
) -> String {
    let mut text = format!("compose = {}\n", Value::from(file_name));
    let one_shots = services.iter().filter(|service| is_one_shot(service)).collect_vec();
    if !one_shots.is_empty() {
        let _ = writeln!(
            text,
            "# A guess: these services must exit with 0 before the clients start.\none-shot = {}",
            names(&one_shots)
        );
    }
    text
}

/// Returns the system file's `connect-to` value: `ROLE.leader` for an SQL cluster with one primary, because
/// reads from its replicas may be stale, and otherwise just `ROLE`.
fn destination(role: &str, protocol: &str, members: &[&Inspected<'_>]) -> String {
    let count: u16 = members.iter().map(|member| member.service.replicas).sum();
    let has_one_primary = members.iter().any(|member| {
        member.database().is_some_and(|database| database.has_one_primary)
            || Evidence::new(member).is_named("patroni spilo")
            || is_replica(member.service)
    });
    let is_sql = registry::speaks_sql(protocol);
    if is_sql && count > 1 && has_one_primary { format!("{role}.leader") } else { role.to_owned() }
}

fn role_table(name: &str, members: &[&Inspected<'_>]) -> String {
    format!("\n[role.{name}]\nservices = {}\n", names(members))
}

fn names(services: &[&Inspected<'_>]) -> Value {
    services.iter().map(|service| service.service.name.as_str()).collect_vec().into()
}

/// Returns a role name for `members`. This is `preferred`, or the first member's name if `preferred` would
/// collide with another service.
fn unused_name(preferred: &str, members: &[&Inspected<'_>], all: &[Inspected<'_>]) -> String {
    let is_other =
        |service: &&Inspected<'_>| members.iter().all(|member| member.service.name != service.service.name);
    let is_taken = all.iter().filter(is_other).any(|other| role_name_for(&other.service.name) == preferred);
    if is_taken { role_name_for(&members[0].service.name) } else { preferred.to_owned() }
}
