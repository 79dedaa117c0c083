//! A system that is defined by a system file, either the user's own or one from the catalog.
//!
//! ```text
//! Description ─ options and flags ─▶ Roster ─ addresses ─▶ a Launcher for each node
//! ```
//!
//! [`Described`] presents the result as a [`System`]. `docs/testing/system-files.md` describes the format.

mod bundled_roles;
mod check;
mod commands;
mod data_directory;
mod error;
mod installed;
mod invariants;
mod launcher;
mod node_check;
mod probe;
mod roster;
mod running;
pub(super) mod secrets;
mod services;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Duration;

use itertools::Itertools as _;
use nemesis::{Capability, Kind, NodeId, Roles};
use nemesis_net::Launch;
use nix::sys::signal::Signal;
use system_file::{CommandLine, Description, Files, HTTP, Runs, Speaks, Variation};

use self::launcher::{Launcher, Launchers};
use self::node_check::NodeCheck;
use self::probe::{FileProbe, LeaderCheck, WithoutPort};
use self::roster::{Role, Roster, Settings};
use self::running::ExternalRoles;
use crate::cluster::addresses::{ClusterMap, Endpoints, Links, url};
use crate::cluster::claims::Claims;
use crate::cluster::interface::client_entry::{ClientEntry, IdentityCheck};
use crate::cluster::interface::pagination::LatestPages;
use crate::cluster::interface::protocol::{Probe, Protocol};
use crate::cluster::interface::system::{Commands, System, ports_of};
use crate::cluster::places::Capabilities;
use crate::cluster::probe::Listening;
use crate::cluster::programs::Programs;
use crate::containers::Project;
use crate::error::Error;
use crate::registry;
use crate::settings::layout::{Layout, LeaderSource, Ports};
use crate::settings::overrides::Overrides;
use crate::settings::plan::{NetworkKind, Plan};
use crate::settings::secrets::Secrets;
use crate::systems::compose::roles::Services;

/// A system under test that is defined by a system file.
pub(super) struct Described {
    file: Description,
    /// True if the harness generated the file from a Compose file.
    is_inferred: bool,
    overrides: Overrides,
    protocol: Box<dyn Protocol>,
    /// The kinds of fault that the roles support by default. Opt-in faults, which must be requested by name,
    /// are in `faults_by_name`.
    faults: Vec<Kind>,
    faults_by_name: Vec<Kind>,
    /// The reason why disk faults are not supported, if any.
    no_disk: Option<String>,
    /// The reason why clock faults are not supported even though the file lists them, if any.
    no_clock: Option<String>,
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
    fn of(roster: Roster, running: &ExternalRoles) -> Arc<Current> {
        let claims = roster.roles.iter().map(|role| (role.spec.name.clone(), Arc::default())).collect();
        Arc::new(Current { roster, claims, clients: running.clients() })
    }
}

impl Described {
    pub(super) fn new(
        mut file: Description,
        is_inferred: bool,
        overrides: &Overrides,
    ) -> Result<Described, Error> {
        let project = file.compose.as_ref().map(Project::load).transpose()?;
        let services = project.map(|project| Services::complete(&mut file, project)).transpose()?;
        let roster = Roster::new(&file, None, &Settings::new(), &Overrides::default());
        let roster = roster.map_err(|why| why.of(&file.name))?;

        // Include the faults of roles that are disabled by default, because an option may enable these roles.
        let of_file = file.roles.iter().flat_map(|role| role.faults.iter().flatten());
        let mut faults =
            roster.roles.iter().flat_map(Role::faults).chain(of_file).copied().unique().collect_vec();
        let has_own_clock = Capabilities::of(overrides).has_own_clock();
        let no_clock = if has_own_clock { None } else { check::clock_obstacle(&roster) };
        if check::clock_is_only_by_name(&roster) {
            faults.retain(|kind| *kind != Kind::Clock);
        }

        // Remove the faults that can't be injected, even if the file lists them: disk faults without a faulty
        // disk, and faults that containers don't support.
        let no_disk = data_directory::obstacle(&file, &roster);
        let is_possible = |kind: &Kind| {
            (no_disk.is_none() || !kind.needs(Capability::Disks))
                && (services.is_none() || services::obstacle(*kind).is_none())
        };
        faults.retain(is_possible);
        let is_by_name = |kind: &Kind| kind.needs(Capability::Disks) || !faults.contains(kind);
        let mut faults_by_name = roster.roles.iter().flat_map(Role::allowed_faults).unique().collect_vec();
        faults_by_name
            .retain(|kind| is_by_name(kind) && is_possible(kind) && !file.unsupported.contains_key(kind));
        faults_by_name.retain(|kind| *kind != Kind::Clock || no_clock.is_none());

        let running = ExternalRoles::of(&file);
        running.restrict(&mut faults, &mut faults_by_name);

        let launchers = Launchers::default();
        let secrets = Arc::new(Secrets::new(file.application.secrets.clone()));
        for secret in services.iter().flat_map(|services| services.project.secrets()) {
            secrets.register_value(&secret.as_str().into());
            secrets.learn_with_lines(secret.as_str());
        }
        let programs = Programs::new(secrets::capture(&file, &secrets));
        let latest_pages = LatestPages::default();
        let protocol =
            protocol_of(&file, overrides, &running, &launchers, &programs, &secrets, &latest_pages);
        let current = Mutex::new(Current::of(roster, &running));
        Ok(Described {
            file,
            is_inferred,
            overrides: overrides.clone(),
            protocol,
            faults,
            faults_by_name,
            no_disk,
            no_clock,
            programs,
            launchers,
            running,
            services,
            secrets,
            latest_pages,
            current,
        })
    }

    fn roster(&self, nodes: Option<u16>, settings: &Settings) -> Result<Roster, Error> {
        let roster = Roster::new(&self.file, nodes, settings, &self.overrides);
        roster.map_err(|why| why.of(&self.file.name))
    }

    /// Returns the roles and their nodes for a plan. The plan's `--bin` applies to the role that clients use.
    fn roster_of(&self, plan: &Plan) -> Result<Roster, Error> {
        let mut roster = self.roster(Some(plan.nodes), &plan.settings)?;
        let program = &mut roster.roles[roster.client_role].program;
        *program = plan.bin.clone().or(program.take());
        Ok(roster)
    }

    fn current(&self) -> Arc<Current> {
        Arc::clone(&self.current.lock().unwrap_or_else(PoisonError::into_inner))
    }

    fn launcher(&self, node: NodeId, roster: &Roster, map: &ClusterMap, plan: &Plan) -> Launcher {
        Launcher::new(node, roster, map, self.links(), plan)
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
        for (name, fault) in &self.file.own_faults {
            let added = roles.add_own_fault(name, fault.nodes.as_deref());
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
            return ports_of(&**system);
        }
        let protocol = role.spec.protocol.map(|name| client(name).protocol());
        let usual = protocol.as_ref().unwrap_or(&self.protocol).ports();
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

impl System for Described {
    fn name(&self) -> &str {
        &self.file.name
    }

    fn description(&self) -> &str {
        &self.file.about
    }

    fn protocol(&self) -> &dyn Protocol {
        &*self.protocol
    }

    fn faults(&self) -> &[Kind] {
        &self.faults
    }

    fn faults_by_name(&self) -> Vec<Kind> {
        self.faults_by_name.clone()
    }

    fn obstacle(&self, fault: Kind) -> Option<String> {
        if let Some(why) = self.services.as_ref().and(services::obstacle(fault)) {
            return Some(why.to_owned());
        }
        let no_disk = self.no_disk.as_ref().filter(|_| fault.needs(Capability::Disks));
        let no_clock = self.no_clock.as_ref().filter(|_| fault == Kind::Clock);
        let reason = self.file.unsupported.get(&fault).or(no_clock).or(no_disk).cloned();
        reason.or_else(|| self.running.obstacle().filter(|_| !self.allowed_faults().contains(&fault)))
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

    fn is_secret_setting(&self, name: &str) -> bool {
        secrets::is_secret_option(&self.file, name)
    }

    fn is_user_defined(&self) -> bool {
        matches!(self.file.files, Files::Folder(_))
    }

    fn missing_feature(&self) -> Option<&'static str> {
        // Also check each role's protocol, which probes and invariants use. Include optional roles, because
        // the run's options aren't known here.
        let conditions = self.file.roles.iter().map(|role| role.only_if.clone()).unique();
        let rosters =
            conditions.filter_map(|condition| self.roster(None, &condition.into_iter().collect()).ok());
        let mut roles = rosters.flat_map(|roster| roster.roles);
        let for_role =
            roles.find_map(|role| registry::client(role.spec.protocol?)?.protocol().missing_feature());
        self.running.missing_feature().or(self.protocol.missing_feature()).or(for_role)
    }

    fn has_running_nodes(&self) -> bool {
        !self.running.is_empty()
    }

    /// Uses one proxy per destination if there are several roles, or if nodes advertise their address. A node
    /// can advertise only one address, so all of its peers must share a proxy.
    fn links(&self) -> Links {
        if self.file.advertises_addresses() || self.file.roles.len() > 1 {
            Links::PerDestination
        } else {
            Links::PerPair
        }
    }

    fn needs_private_network(&self) -> bool {
        self.file.network == Some(NetworkKind::Private)
    }

    fn accepts_any_network(&self) -> bool {
        self.file.network.is_none()
    }

    fn hides_from_local_users(&self) -> bool {
        self.file.random_password
    }

    fn has_second_port(&self, plan: &Plan) -> bool {
        plan.nodes > 1 && self.file.advertises_second_ports()
    }

    fn leaves_shared_memory(&self) -> bool {
        self.file.roles.iter().any(|role| role.leaves_shared_memory)
    }

    fn start_time(&self) -> Duration {
        self.file.timeouts.for_start()
    }

    /// Returns the `set` values of a system file without roles. The `set` values of a named role are left
    /// out, because they apply only to that role.
    fn settings(&self) -> Settings {
        self.file.roles.iter().filter(|role| role.is_implicit).flat_map(|role| role.set.clone()).collect()
    }

    fn ports(&self) -> Ports {
        let Current { roster, .. } = &*self.current();
        self.ports_of(&roster.roles[roster.client_role])
    }

    fn one_port(&self) -> bool {
        self.file.default_client_role().one_port
    }

    fn loses_data(&self) -> bool {
        self.current().roster.forgets
    }

    fn usual_nodes(&self) -> u16 {
        let Current { roster, .. } = &*self.current();
        roster.roles[roster.client_role].spec.nodes.expect("each role has a default")
    }

    fn reports_own_version(&self) -> bool {
        self.file.protocol.built_in().is_some()
    }

    fn check(&self, plan: &Plan) -> Result<(), Error> {
        secrets::resolve(&self.file, &plan.settings, &self.secrets)?;
        check::plan(self, &self.roster_of(plan)?, plan)
    }

    fn prepare(&self, plan: &Plan) -> Result<BTreeMap<String, String>, Error> {
        let Some(services) = &self.services else { return Ok(BTreeMap::new()) };
        let prepared = services.project.prepare(&plan.run_directories(), &self.overrides.images)?;
        Ok(prepared.images.iter().map(|(service, image)| (service.clone(), image.id.clone())).collect())
    }

    fn variations(&self) -> Vec<Variation> {
        self.file.variations.clone()
    }

    fn layout(&self, nodes: Option<u16>, settings: &Settings) -> Result<Layout, Error> {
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
        let is_correctable = self.is_user_defined() && self.running.is_empty();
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
            ports,
            stop_signals,
            output_patterns,
            timeouts: roster.timeouts,
            defaults: self.file.defaults.clone(),
            ops: secrets::with_placeholders(self.running.ops(&self.file), &self.secrets),
            secrets: Arc::clone(&self.secrets),
            output: self.programs.output.clone(),
            can_check_durability: invariants::can_check_durability(&self.file),
            has_deadlines: self.file.application.invariants.iter().any(|spec| spec.eventually.is_some()),
            requirements: invariants::requirements(&self.file),
            start_files: roster.start_files(),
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
            services::add_containers(&mut layout, services, &roster);
        }
        Ok(layout)
    }

    fn commands(&self, map: &ClusterMap, plan: &Plan) -> Result<Commands, Error> {
        let settings = secrets::resolve(&self.file, &plan.settings, &self.secrets)?;
        let plan = &Plan { settings, ..plan.clone() };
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
        let own_faults =
            self.file.own_faults.iter().map(|fault| commands::own_fault(fault, map, &launchers)).collect();
        let maintenance = commands::maintenance(&roster, map, &launchers);
        let identity_check = if agree.is_none() { self.identity_check(&roster) } else { None };

        self.launchers.replace(launchers);
        *self.current.lock().unwrap_or_else(PoisonError::into_inner) = Current::of(roster, &self.running);
        Ok(Commands {
            stages,
            agree,
            version,
            invariants,
            own_faults,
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
        let (_, passed_on) = roster.settings_of(node, &plan.settings);
        let settings =
            secrets::resolve(&self.file, &plan.settings, &self.secrets).expect("the plan was checked");
        let launcher = self.launcher(node, &roster, map, &Plan { settings, ..plan.clone() });
        commands::start(start, role, &launcher, passed_on)
    }

    fn programs(&self, plan: &Plan) -> Result<Vec<PathBuf>, Error> {
        let roster = self.roster_of(plan)?;
        let path = installed::SearchPath::with(&roster.path);
        Ok(roster.roles.iter().filter_map(|role| role.program(&path)).collect())
    }

    fn program(&self, launch: &Launch) -> PathBuf {
        let variable = launch.environment.iter().find(|(name, _)| name == "HARNESS_PROGRAM");
        variable.and_then(|(_, value)| value.clone()).map_or_else(|| launch.program.clone(), PathBuf::from)
    }

    fn peer_url(&self, node: NodeId, map: &ClusterMap) -> String {
        match self.links() {
            Links::PerDestination => url(map.advertised(node)),
            Links::PerPair => url(map.nodes[&node].peer),
        }
    }

    fn joining(&self, mut launch: Launch) -> Launch {
        launch.arguments.extend(self.file.default_client_role().join.iter().map(OsString::from));
        launch
    }
}

/// Creates the workload's client for the system file's `protocol`: a user's program, the HTTP client, or a
/// built-in database client.
fn protocol_of(
    file: &Description,
    overrides: &Overrides,
    running: &ExternalRoles,
    launchers: &Launchers,
    programs: &Programs,
    secrets: &Arc<Secrets>,
    latest_pages: &LatestPages,
) -> Box<dyn Protocol> {
    let has_own_ops = !file.application.ops.is_empty();
    let name = match &file.protocol {
        Speaks::Known(name) => *name,
        Speaks::Command(words) => {
            let command = CommandLine::new(words.clone(), file.files.clone());
            let launchers = launchers.clone();
            let launch = move |node, endpoints: &Endpoints| {
                launchers.of(node, endpoints).for_client().launch(&command)
            };
            let start_timeout = overrides.timeouts.or(file.timeouts).for_client();
            return registry::program_client(
                Box::new(launch),
                programs.clone(),
                Arc::clone(secrets),
                file.primary,
                start_timeout,
                has_own_ops,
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
            login_timeout: overrides.timeouts.or(file.timeouts).for_client(),
            latest_pages: latest_pages.clone(),
            cookie_hint: OnceLock::new(),
        };
        let launchers = launchers.clone();
        let options = move |node, endpoints: &Endpoints| launchers.of(node, endpoints).values;
        registry::http_client(service, file.primary, Box::new(options))
    } else if has_own_ops {
        let sql = client(name).for_sql.expect("the file was checked");
        (sql.create)(login, Arc::clone(&file.application.statements))
    } else if let Some(data) = running.foreign_data(file) {
        data.protocol()
    } else {
        (client(name).create)(login)
    }
}

fn client(name: &str) -> &'static ClientEntry {
    registry::client(name).expect("the file was checked")
}
