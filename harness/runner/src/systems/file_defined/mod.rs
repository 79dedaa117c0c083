//! A system that is defined by a system file, either the user's own or one from the catalog.
//!
//! ```text
//! Description ─ options and flags ─▶ Roster ─ addresses ─▶ a Launcher for each node
//! ```
//!
//! [`FileDefinedSystem`] presents the result as a [`System`]. `docs/testing/system-files.md` describes the
//! format.

mod bundled_roles;
mod check;
mod commands;
mod data_directory;
mod error;
mod faults;
mod installed;
mod invariants;
mod launcher;
mod node_check;
mod probe;
mod roster;
mod running;
pub(super) mod secrets;
mod services;
mod spec;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};

use history::Invocation;
use nemesis::{NodeId, Roles};
use nemesis_net::Launch;
use nix::sys::signal::Signal;
use system_file::{CommandLine, Description, HTTP, Runs, Speaks};

use self::faults::SupportedFaults;
use self::launcher::{Launcher, Launchers};
use self::node_check::NodeCheck;
use self::probe::{FileProbe, LeaderCheck, WithoutPort};
use self::roster::{Role, Roster, SetValues};
use self::running::ExternalRoles;
use crate::cluster::addresses::{ClusterMap, Endpoints};
use crate::cluster::claims::Claims;
use crate::cluster::interface::client_entry::{ClientEntry, IdentityCheck};
use crate::cluster::interface::pagination::LatestPages;
use crate::cluster::interface::protocol::{Client, Probe, Protocol};
use crate::cluster::interface::system::{Commands, System};
use crate::cluster::interface::system_spec::SystemSpec;
use crate::cluster::plan::Plan;
use crate::cluster::probe::Listening;
use crate::cluster::programs::Programs;
use crate::containers::Project;
use crate::error::Error;
use crate::paths::is_compose_file;
use crate::registry;
use crate::settings::layout::{Layout, LeaderSource, Ports};
use crate::settings::secrets::Secrets;
use crate::systems::Lookup;
use crate::systems::compose::roles::Services;

/// A system under test that is defined by a system file.
pub(super) struct FileDefinedSystem {
    file: Description,
    /// True if the harness generated the file from a Compose file.
    is_inferred: bool,
    lookup: Lookup,
    protocol: Box<dyn Protocol>,
    spec: SystemSpec,
    programs: Programs,
    launchers: Launchers,
    running: ExternalRoles,
    /// The services of its Compose project, if it has one.
    services: Option<Services>,
    secrets: Arc<Secrets>,
    latest_pages: LatestPages,
    /// The most recently started cluster, or the default cluster if none has started.
    current: Mutex<Arc<Current>>,
}

/// The state that the probes of a cluster share.
struct Current {
    roster: Roster,
    /// The nodes' leadership claims, by role.
    claims: BTreeMap<String, Arc<Mutex<Claims>>>,
    /// The built-in client of each external role that has one. Probes from the same client share state.
    clients: BTreeMap<String, Box<dyn Protocol>>,
}

impl Current {
    fn new(roster: Roster, running: &ExternalRoles) -> Arc<Current> {
        let claims = roster.roles.iter().map(|role| (role.spec.name.clone(), Arc::default())).collect();
        Arc::new(Current { roster, claims, clients: running.clients() })
    }
}

impl FileDefinedSystem {
    pub(super) fn new(
        mut file: Description,
        source: String,
        lookup: &Lookup,
    ) -> Result<FileDefinedSystem, Error> {
        let project = file.compose.as_ref().map(Project::load).transpose()?;
        let services = project.map(|project| Services::complete(&mut file, project)).transpose()?;
        let roster = Roster::new(&file, None, &SetValues::new(), &Lookup::default());
        let roster = roster.map_err(|why| why.of(&file.name))?;

        let running = ExternalRoles::from_description(&file);

        let launchers = Launchers::default();
        let secrets = Arc::new(Secrets::new(file.application.secrets.clone()));
        for secret in services.iter().flat_map(|services| services.project.secrets()) {
            secrets.register_value(&secret.as_str().into());
            secrets.learn_with_lines(secret.as_str());
        }
        let programs = Programs::new(secrets::capture(&file, &secrets));
        let latest_pages = LatestPages::default();
        let protocol = protocol_of(&file, &running, &launchers, &programs, &secrets, &latest_pages);
        let faults = SupportedFaults::new(&file, &roster, &running, lookup.capabilities);
        let spec = spec::of_file(&file, source, faults, &running, &*protocol);
        let current = Mutex::new(Current::new(roster, &running));
        Ok(FileDefinedSystem {
            file,
            is_inferred: is_compose_file(&spec.source),
            lookup: lookup.clone(),
            protocol,
            spec,
            programs,
            launchers,
            running,
            services,
            secrets,
            latest_pages,
            current,
        })
    }

    fn roster(&self, nodes: Option<u16>, settings: &SetValues) -> Result<Roster, Error> {
        let roster = Roster::new(&self.file, nodes, settings, &self.lookup);
        roster.map_err(|why| why.of(&self.file.name))
    }

    /// Returns the roles and their nodes for a plan. The plan's `--bin` applies to the role that clients use.
    fn roster_of(&self, plan: &Plan) -> Result<Roster, Error> {
        let mut roster = self.roster(Some(plan.node_count()), &plan.nodes.settings)?;
        let program = &mut roster.roles[roster.client_role].program;
        *program = plan.nodes.bin.clone().or(program.take());
        Ok(roster)
    }

    /// Returns the plan with the system file's own settings added, and with the values of secret settings
    /// read from the environment.
    fn with_all_settings(&self, plan: &Plan) -> Result<Plan, Error> {
        let mut plan = plan.clone();
        plan.nodes.settings = secrets::resolve(&self.file, &plan.all_settings(), &self.secrets)?;
        Ok(plan)
    }

    fn current(&self) -> Arc<Current> {
        Arc::clone(&self.current.lock().unwrap_or_else(PoisonError::into_inner))
    }

    fn launcher(&self, node: NodeId, roster: &Roster, map: &ClusterMap, plan: &Plan) -> Launcher {
        Launcher::new(node, roster, map, self.spec.links, plan)
    }

    /// Returns the settings for checking that the servers that clients use form one cluster.
    fn identity_check(&self, roster: &Roster) -> Option<IdentityCheck> {
        let client = client(self.file.protocol.built_in()?);
        // A built-in SQL workload needs no such check, because it waits for its new tables on every server.
        if client.for_sql.is_some() && self.file.application.ops.is_empty() && !self.is_inferred {
            return None;
        }
        let login = match self.running.login(&roster.roles[roster.client_role].spec.name) {
            Some(login) => login.clone(),
            None => self.file.login.clone().unwrap_or_default().into(),
        };
        Some(IdentityCheck { client, login, is_guessed: self.is_inferred })
    }

    /// True if the harness can ask the nodes of this role which one is the leader.
    fn observes_leader(&self, role: &Role, is_client_role: bool) -> bool {
        let speaks_protocol = is_client_role && self.file.protocol.built_in().is_some();
        role.spec.leader.is_some() || role.system.is_some() || role.spec.protocol.is_some() || speaks_protocol
    }

    /// Adds the system file's custom faults and each role's maintenance commands to `roles`.
    fn with_added_faults(&self, mut roles: Roles, roster: &Roster) -> Result<Roles, Error> {
        for (name, fault) in &self.file.custom_faults {
            let added = roles.add_custom_fault(name, fault.nodes.as_deref());
            added.map_err(|why| Error::Plan(format!("{}: line {}: {why}", self.file.name, fault.line)))?;
        }
        for Role { spec, .. } in &roster.roles {
            for name in spec.maintenance.keys() {
                roles.add_maintenance(&spec.name, name);
            }
        }
        Ok(roles)
    }

    fn ports_of(&self, role: &Role) -> Ports {
        if let Some(system) = &role.system {
            return system.protocol().spec().ports;
        }
        let protocol = role.spec.protocol.map(|name| client(name).protocol());
        let usual = protocol.as_ref().unwrap_or(&self.protocol).spec().ports;
        let port = role.spec.port.unwrap_or(usual.client);
        let peer = if role.spec.one_port { port } else { role.spec.peer_port.unwrap_or(usual.peer) };
        Ports { client: port, peer, ..usual }
    }

    /// Returns a probe that speaks the role's protocol, or otherwise one that only opens a connection.
    fn protocol_probe(
        &self,
        roster: &Roster,
        role: &Role,
        node: NodeId,
        endpoints: &Endpoints,
    ) -> Arc<dyn Probe> {
        let is_client_role = role.nodes == roster.roles[roster.client_role].nodes;
        let speaks_known = self.file.protocol.built_in().is_some();
        if !role.spec.listens {
            return Arc::new(WithoutPort(node));
        }
        if let Some(protocol) = self.current().clients.get(&role.spec.name) {
            return protocol.probe(node, endpoints);
        }
        if let Some(login) = self.running.login(&role.spec.name) {
            let assumed_leader = is_client_role.then_some(self.file.primary);
            return Arc::new(
                Listening::new(node, assumed_leader, endpoints.client).by(login.transport.clone()),
            );
        }
        if let Some(probe) = services::probe(self, role, is_client_role, node, endpoints) {
            return probe;
        }
        match (&role.system, role.spec.protocol.map(|name| client(name).protocol())) {
            (Some(system), _) => system.probe(node, endpoints),
            // Probe with the workload's client, because it has the system file's login credentials.
            _ if is_client_role && speaks_known => self.protocol.probe(node, endpoints),
            _ if let Some((name, login)) = role.spec.protocol.zip(role.spec.login.clone()) => {
                (client(name).create)(login.into()).probe(node, endpoints)
            }
            (None, Some(protocol)) => protocol.probe(node, endpoints),
            _ if is_client_role => self.protocol.probe(node, endpoints),
            _ => Arc::new(Listening::new(node, None, endpoints.client)),
        }
    }
}

impl System for FileDefinedSystem {
    fn spec(&self) -> &SystemSpec {
        &self.spec
    }

    fn protocol(&self) -> &dyn Protocol {
        &*self.protocol
    }

    fn probe(&self, node: NodeId, endpoints: &Endpoints) -> Arc<dyn Probe> {
        let Current { roster, claims, .. } = &*self.current();
        let role = roster.roles.iter().find(|role| role.nodes.contains(&node));
        let role = role.unwrap_or(&roster.roles[roster.client_role]);
        let launcher = self.launchers.of(node, endpoints);
        let question = |check, name| NodeCheck::new(check, name, &launcher, endpoints, &self.programs);
        let claims = Arc::clone(&claims[&role.spec.name]);
        Arc::new(FileProbe {
            protocol: self.protocol_probe(roster, role, node, endpoints),
            ready: role.spec.ready.as_ref().map(|check| question(check, "ready")),
            leader: role
                .spec
                .leader
                .as_ref()
                .map(|check| LeaderCheck::new(node, question(check, "leader"), claims)),
        })
    }

    fn client(&self, node: NodeId, endpoints: &Endpoints, plan: &Plan) -> Box<dyn Client> {
        let of_protocol = || self.protocol.client(node, endpoints, plan.load.reads);
        if self.file.application.commands.is_empty() {
            return of_protocol();
        }
        let mut commands = command_ops(&self.file, &self.launchers, &self.programs, &self.secrets);
        commands.timeout = plan.layout.timeouts.for_command();
        commands.into_client(node, endpoints, Some(of_protocol()))
    }

    fn check(&self, plan: &Plan) -> Result<(), Error> {
        secrets::resolve(&self.file, &plan.nodes.settings, &self.secrets)?;
        check::plan(self, &self.roster_of(plan)?, plan)
    }

    fn layout(&self, nodes: Option<u16>, settings: &SetValues) -> Result<Layout, Error> {
        let roster = self.roster(nodes, settings)?;
        let client_role = &roster.roles[roster.client_role];

        // Clients can only follow the leader if the harness tracks the leader of their role.
        let default = roster.default_role();
        let is_observed = self.observes_leader(&roster.roles[default], default == roster.client_role);
        if roster.follows_leader && !(is_observed && default == roster.client_role) {
            let file = &self.file.name;
            let role = &client_role.spec.name;
            return Err(Error::Plan(format!(
                "{file}: clients follow the leader of `{role}`, which needs the key `leader`"
            )));
        }

        // Collect each role's allowed faults, ports, log patterns and stop signal.
        let mut roles = Vec::new();
        let mut ports = BTreeMap::new();
        let mut stop_signals = BTreeMap::new();
        let mut output_patterns = BTreeMap::new();
        for (index, role) in roster.roles.iter().enumerate() {
            let has_leader = index == default || self.observes_leader(role, false);
            roles.push(nemesis::Role::new(
                &role.spec.name,
                role.nodes.clone(),
                &role.allowed_faults(),
                has_leader,
            ));
            ports.extend(role.nodes.iter().map(|node| (*node, self.ports_of(role))));
            if !role.spec.output.is_empty() {
                output_patterns.extend(role.nodes.iter().map(|node| (*node, role.spec.output.clone())));
            }
            if let Some(name) = &role.spec.stop_signal {
                let signal: Signal = name.parse().expect("the file was checked");
                stop_signals.extend(role.nodes.iter().map(|node| (*node, signal)));
            }
        }
        if roster.timeouts.failover.is_some() && !is_observed {
            let file = &self.file.name;
            return Err(Error::Plan(format!(
                "{file}: `timeouts.failover` needs the key `leader` to detect a failover"
            )));
        }

        let roles = self.with_added_faults(Roles::new(roles, default), &roster)?;
        let needs_leader = roster.roles[default].spec.leader.is_some() || roster.follows_leader;
        // Decide whether the user could fix the system file if several nodes claim to be the leader. Exclude
        // external clusters, which may really have several primaries, or be given by a URL without any file.
        let is_correctable = self.spec.is_user_defined() && self.running.is_empty();
        let nodes_where = |is_meant: fn(&&Role) -> bool| {
            roster.roles.iter().filter(is_meant).flat_map(|role| role.nodes.clone()).collect()
        };
        let mut layout = Layout {
            roles,
            containers: None,
            running: self.running.nodes(&roster),
            clients: client_role.nodes.clone(),
            standbys: self.file.standbys.clone(),
            follows_leader: roster.follows_leader,
            leader: if is_observed {
                LeaderSource::Observed
            } else {
                LeaderSource::Assumed(self.file.primary)
            },
            needs_leader,
            expects_one_leader: needs_leader || is_correctable,
            loses_data: roster.forgets,
            ports,
            stop_signals,
            output_patterns,
            timeouts: roster.timeouts,
            defaults: self.file.defaults.clone(),
            ops: secrets::with_placeholders(self.running.ops(&self.file), &self.secrets),
            command_ops: self.file.application.commands.keys().cloned().collect(),
            secrets: Arc::clone(&self.secrets),
            output: self.programs.output.clone(),
            can_check_durability: invariants::can_check_durability(&self.file),
            has_deadlines: self.file.application.invariants.iter().any(|spec| spec.eventually.is_some()),
            requirements: invariants::requirements(&self.file),
            start_files: roster.start_files(),
            role_programs: self.lookup.role_programs.clone(),
            without_port: nodes_where(|role| !role.spec.listens),
            supervised: nodes_where(|role| role.spec.is_supervised),
            warnings: self
                .file
                .warnings
                .iter()
                .map(|warning| format!("{}: {warning}", self.file.name))
                .collect(),
        };
        if let Some(services) = &self.services {
            services::add_containers(&mut layout, services, &roster, self.lookup.images.clone());
        }
        Ok(layout)
    }

    fn commands(&self, map: &ClusterMap, plan: &Plan) -> Result<Commands, Error> {
        let plan = &self.with_all_settings(plan)?;
        let roster = self.roster_of(plan)?;
        let launchers: BTreeMap<NodeId, Launcher> =
            map.nodes.keys().map(|node| (*node, self.launcher(*node, &roster, map, plan))).collect();
        commands::write_files(&roster, map, &launchers)?;
        let stages = roster.roles.iter().map(|role| commands::stage(role, &launchers)).collect();

        // The `agree` and `version` commands run on the clients' host, with the placeholders of the first
        // node of the role that they check.
        let about =
            |role: usize, command: &CommandLine| launchers[&roster.roles[role].first()].launch(command);
        let agree_role = roster.agree_role.as_ref().and_then(|name| roster.index_of(name));
        let agree = roster.agree.as_ref().map(|agree| about(agree_role.unwrap_or(roster.client_role), agree));
        let version = self.file.version.as_ref().map(|version| about(roster.default_role(), version));
        let of_clients = &launchers[&roster.roles[roster.client_role].first()];
        let invariants = invariants::of_cluster(self, &roster, map, of_clients);
        let custom_faults = self
            .file
            .custom_faults
            .iter()
            .map(|fault| commands::custom_fault(fault, map, &launchers))
            .collect();
        let maintenance = commands::maintenance(&roster, map, &launchers);
        let identity_check = if agree.is_none() { self.identity_check(&roster) } else { None };

        self.launchers.replace(launchers);
        *self.current.lock().unwrap_or_else(PoisonError::into_inner) = Current::new(roster, &self.running);
        Ok(Commands {
            stages,
            agree,
            version,
            invariants,
            custom_faults,
            maintenance,
            foreign_data: self.running.foreign_data(&self.file),
            identity_check,
        })
    }

    fn launch(&self, node: NodeId, map: &ClusterMap, plan: &Plan) -> Launch {
        let roster = self.roster_of(plan).expect("the plan was checked");
        let role = roster.role_of(node);
        let start = match &role.spec.runs {
            Runs::Command(start) => start,
            Runs::System(_) => {
                let launch = bundled_roles::launch(&roster, node, map, plan);
                return commands::with_environment(launch, role, &self.launchers.of(node, &map.nodes[&node]));
            }
            // External nodes and containers have no start command.
            _ => return Launch::default(),
        };
        let (_, passed_on) = roster.settings_of(node, &plan.nodes.settings);
        let plan = self.with_all_settings(plan).expect("the plan was checked");
        let launcher = self.launcher(node, &roster, map, &plan);
        commands::start(start, role, &launcher, passed_on)
    }

    fn programs(&self, plan: &Plan) -> Result<Vec<PathBuf>, Error> {
        let roster = self.roster_of(plan)?;
        let path = installed::SearchPath::with(&roster.path);
        Ok(roster.roles.iter().filter_map(|role| role.program(&path)).collect())
    }
}

/// Creates the workload's client for the system file's `protocol`: a user's program, the HTTP client, or a
/// built-in database client.
fn protocol_of(
    file: &Description,
    running: &ExternalRoles,
    launchers: &Launchers,
    programs: &Programs,
    secrets: &Arc<Secrets>,
    latest_pages: &LatestPages,
) -> Box<dyn Protocol> {
    let has_custom_ops = !file.application.ops.is_empty();
    let name = match &file.protocol {
        Speaks::Known(name) => *name,
        Speaks::OnlyCommands => return Box::new(command_ops(file, launchers, programs, secrets)),
        Speaks::Command(words) => {
            let command = CommandLine::new(words.clone(), file.files.clone());
            let launchers = launchers.clone();
            let launch = move |node, endpoints: &Endpoints| {
                launchers.of(node, endpoints).for_client().launch(&command)
            };
            let start_timeout = file.timeouts.for_client();
            return registry::program_client(
                Box::new(launch),
                programs.clone(),
                Arc::clone(secrets),
                file.primary,
                start_timeout,
                has_custom_ops,
            );
        }
    };

    let login = running.login(&file.default_client_role().name).cloned();
    let login = login.unwrap_or_else(|| file.login.clone().unwrap_or_default().into());
    if name == HTTP {
        let service = registry::HttpService {
            api: Arc::clone(&file.application.http),
            transport: login.transport,
            secrets: Arc::clone(secrets),
            login_timeout: file.timeouts.for_client(),
            latest_pages: latest_pages.clone(),
            cookie_hint: OnceLock::new(),
        };
        let launchers = launchers.clone();
        let options = move |node, endpoints: &Endpoints| launchers.of(node, endpoints).values;
        registry::http_client(service, file.primary, Box::new(options))
    } else if has_custom_ops {
        let sql = client(name).for_sql.expect("the file was checked");
        (sql.create)(login, Arc::clone(&file.application.statements))
    } else if let Some(data) = running.foreign_data(file) {
        data.protocol()
    } else {
        (client(name).create)(login)
    }
}

/// Prepares the ops that run a command.
fn command_ops(
    file: &Description,
    launchers: &Launchers,
    programs: &Programs,
    secrets: &Arc<Secrets>,
) -> registry::CommandOps {
    let commands = file.application.commands.clone();
    let launchers = launchers.clone();
    registry::CommandOps {
        names: commands.keys().cloned().collect(),
        launch: Arc::new(move |node, endpoints: &Endpoints, op: &Invocation| {
            launchers.of(node, endpoints).for_client().launch_op(&commands[&op.f], &op.value)
        }),
        programs: programs.clone(),
        secrets: Arc::clone(secrets),
        timeout: file.timeouts.for_command(),
        primary: file.primary,
    }
}

fn client(name: &str) -> &'static ClientEntry {
    registry::client(name).expect("the file was checked")
}
