//! Fills in a system file's ports and logins from its Compose services, and assigns the services to nodes.

use std::cell::OnceCell;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use itertools::Itertools as _;
use nemesis::{NodeId, Nodes};
use system_file::{Description, RoleSpec};

use super::databases::{Inspected, Kind};
use crate::containers::{Deployment, Engine, Project};
use crate::error::Error;
use crate::registry;

/// The default startup timeout for containers. It is long because images often initialize a database on their
/// first start.
const START_TIMEOUT: Duration = Duration::from_mins(2);

/// Returns the long-running services of a project.
pub(super) fn inspect(project: &Project) -> Vec<Inspected<'_>> {
    let engine = OnceCell::new();
    let engine = || engine.get_or_init(|| Engine::find().ok()).clone();
    project.long_running().map(|service| Inspected::new(service, &engine)).collect()
}

/// The Compose services that a system file uses, and their ports.
pub(crate) struct Services {
    pub(crate) project: Arc<Project>,
    /// The client port of each service that has a known one.
    ports: BTreeMap<String, u16>,
    database_ports: BTreeMap<String, u16>,
    sentinels: Vec<String>,
}

impl Services {
    /// Completes the roles of a system file with the ports and logins of their services.
    pub(crate) fn complete(file: &mut Description, project: Arc<Project>) -> Result<Services, Error> {
        let inspected = inspect(&project);
        let client_role = file.default_client_role().name.clone();
        let mut ports = BTreeMap::new();
        let mut database_ports = BTreeMap::new();
        for role in &mut file.roles {
            let members =
                inspected.iter().filter(|one| role.services().contains(&one.service.name)).collect_vec();
            for member in &members {
                let port = role.port.or(member.port());
                ports.extend(port.map(|port| (member.service.name.clone(), port)));
                database_ports
                    .extend(member.database().and(port).map(|port| (member.service.name.clone(), port)));
            }
            file.warnings.extend(members.iter().find_map(|member| published_port_warning(role, member)));
            // Prefer a login with a password, because the Compose file may set the password only on a
            // cluster's first node.
            let logins = members.iter().filter_map(|member| member.login());
            role.login = logins.min_by_key(|login| login.password.is_empty());

            let is_used = file.connect_to.iter().any(|destination| destination.role == role.name);
            if !is_used {
                complete_other_role(role, &members);
            } else if file.protocol.built_in().is_none()
                && members.iter().any(|one| !ports.contains_key(&one.service.name))
            {
                return Err(Error::Plan(format!(
                    "the role `{0}` needs a port, but its services have none or several\n  hint: set `port` in the table \
                     [role.{0}] of the system file",
                    role.name
                )));
            }
            // The system file's `user`, `password` and `database` override the service's login. They apply to
            // the built-in client if there is one, or else to the SQL queries of invariants.
            let speaks_sql = role.protocol.is_some_and(registry::speaks_sql);
            if role.name == client_role && file.protocol.built_in().is_some() {
                let default = role.login.clone().or(file.login.take()).unwrap_or_default();
                file.login = Some(file.given_login.over(default));
            } else if speaks_sql && file.protocol.built_in().is_none() {
                role.login = role.login.take().map(|login| file.given_login.over(login));
            }
        }
        file.timeouts.start.get_or_insert(START_TIMEOUT);
        file.warnings.extend(project.warnings.iter().cloned());

        let sentinels = inspected.iter().filter(|service| matches!(service.kind, Kind::Sentinel));
        let sentinels = sentinels.map(|sentinel| sentinel.service.name.clone()).collect();
        Ok(Services { project, ports, database_ports, sentinels })
    }

    /// Assigns the containers of each role to its nodes. Clients connect to the nodes in `clients`.
    pub(crate) fn deployment<'a>(
        &self,
        roles: impl Iterator<Item = (&'a RoleSpec, &'a Nodes)>,
        clients: &Nodes,
        known_images: BTreeMap<String, String>,
    ) -> Deployment {
        let mut nodes = BTreeMap::new();
        let mut with_ready_check = Vec::new();
        for (role, own_nodes) in roles {
            let replicas = |name: &'a String| {
                (1..=self.project.services[name].replicas).map(|replica| (name.clone(), replica))
            };
            nodes.extend(own_nodes.iter().copied().zip(role.services().iter().flat_map(replicas)));
            if role.ready.is_some() {
                with_ready_check.extend_from_slice(role.services());
            }
        }
        let sentinels: Vec<NodeId> = nodes
            .iter()
            .filter(|(_, (service, _))| self.sentinels.contains(service))
            .map(|(node, _)| *node)
            .collect();
        Deployment {
            project: Arc::clone(&self.project),
            sentinels: clients.iter().copied().zip(sentinels.into_iter().cycle()).collect(),
            nodes,
            with_ready_check,
            database_ports: self.database_ports.clone(),
            known_images,
        }
    }

    pub(crate) fn port(&self, service: &str) -> Option<u16> {
        self.ports.get(service).copied()
    }
}

/// Sets the `protocol` and `listens` of a role that clients don't connect to. They determine its readiness
/// check.
fn complete_other_role(role: &mut RoleSpec, members: &[&Inspected<'_>]) {
    // Set the protocol if all members are the same kind of SQL database, so that invariants can query the
    // role. If no invariant queries it, its readiness probe tolerates a wrongly guessed login.
    let protocols = members.iter().map(|member| member.database().map(|database| database.protocol));
    if let Ok(Some(protocol)) = protocols.unique().exactly_one()
        && registry::speaks_sql(protocol)
    {
        role.protocol.get_or_insert(protocol);
    }
    // Wait for a listening port only if the role is known to be a server. Other services may have no port, or
    // only a debugging port.
    let are_servers = members.iter().all(|member| matches!(member.kind, Kind::Server(_) | Kind::Sentinel));
    role.listens &= are_servers || role.port.is_some() || role.protocol.is_some();
}

fn published_port_warning(role: &RoleSpec, member: &Inspected<'_>) -> Option<String> {
    let port = role.port?;
    let ports = &member.service.ports;
    let (inside, _) = ports.iter().find(|(_, published)| *published == Some(port))?;
    let is_mistake = ports.iter().all(|(inside, _)| *inside != port);
    is_mistake.then(|| {
        format!("`port` must be the port inside the container; did you mean {inside} instead of {port}?")
    })
}
