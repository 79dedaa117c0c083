//! Determines which roles of a system file exist with the given options, and assigns nodes to them.
//!
//! The role that clients use gets the lowest node IDs, so `n1` is always a node that clients talk to. A role
//! that runs another system file is replaced by the roles of that file.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use history::meant_by;
use itertools::Itertools as _;
use nemesis::{Capability, Kind, NodeId, Nodes};
use system_file::url::Account;
use system_file::{CommandLine, Description, Files, Need, OptionSpec, RoleSpec, Runs, Timeouts};

use super::error::ConfigError;
use super::installed::SearchPath;
use super::{running, services};
use crate::cluster::interface::system::System;
use crate::paths::{is_file, is_program};
use crate::registry::bundled;
use crate::settings::options::{MAX_NODES, NetworkKind};
use crate::systems::{Lookup, catalog, load};

/// The maximum nesting depth of system files. Deeper nesting is treated as an include cycle.
const MAX_DEPTH: usize = 4;

/// The values of `--set`. A name may begin with a role or a node, as in `db:sync`.
pub(super) type SetValues = BTreeMap<String, String>;

/// The roles of a run, in startup order.
pub(super) struct Roster {
    pub(super) roles: Vec<Role>,
    /// The index of the role that clients use.
    pub(super) client_role: usize,
    pub(super) follows_leader: bool,
    /// The options that the system file and its included files declare, by name. `needs`, `path` and `files`
    /// are also merged from all of these files.
    pub(super) options: BTreeMap<String, OptionSpec>,
    pub(super) needs: Vec<Need>,
    pub(super) path: Vec<String>,
    pub(super) files: Vec<Files>,
    /// Whether the nodes of any role lose their data when they are killed.
    pub(super) forgets: bool,
    /// The command that checks whether the nodes have the same data. An included file's command is used only
    /// if the including file has none.
    pub(super) agree: Option<CommandLine>,
    /// If `agree` comes from an included file, the role whose first node supplies the values for the
    /// command's placeholders.
    pub(super) agree_role: Option<String>,
    pub(super) timeouts: Timeouts,
    /// The name of an included system that needs the private network.
    pub(super) needs_private: Option<String>,
}

/// A role with its nodes.
pub(super) struct Role {
    pub(super) spec: RoleSpec,
    /// The role's names in included files, whose placeholders still use those names.
    pub(super) aliases: Vec<String>,
    pub(super) nodes: Nodes,
    /// The bundled server, such as `raft`, that the role's nodes run, if any.
    pub(super) system: Option<Arc<dyn System>>,
    /// The login that the role's nodes accept before the `setup` command has run. `None` if the nodes may be
    /// unable to serve clients until then.
    pub(super) login_before_setup: Option<Account>,
    /// The executable from `--bin`, which replaces the program in the system file.
    pub(super) program: Option<PathBuf>,
    /// The login from the included file that defines the role, or from the role's Compose services.
    pub(super) login: Option<Account>,
    /// The network faults to allow if the cluster has several roles. Only set for an included single-node
    /// system, whose own file has no reason to list them.
    link_faults: Vec<Kind>,
}

impl Role {
    pub(super) fn first(&self) -> NodeId {
        *self.nodes.first().expect("a role has a node")
    }

    pub(super) fn faults(&self) -> &[Kind] {
        self.spec.faults.as_deref().unwrap_or_default()
    }

    /// Returns the role's faults, including those that must be requested by name. A role that allows `kill`
    /// also allows disk faults.
    pub(super) fn allowed_faults(&self) -> Vec<Kind> {
        let mut kinds = [self.faults(), &self.spec.faults_by_name].concat();
        if kinds.contains(&Kind::Kill) {
            kinds.extend(Kind::needing(Capability::Disks));
        }
        if !self.spec.services().is_empty() {
            kinds.retain(|kind| services::obstacle(*kind).is_none());
        }
        kinds.into_iter().unique().collect()
    }

    /// Returns the program under test, as the file names it. `None` if the role has no start command.
    pub(super) fn program_name(&self) -> Option<&str> {
        let start = self.spec.start()?;
        Some(self.spec.program.as_ref().unwrap_or(&start.words[0]))
    }

    /// Returns the path of the program under test, or of its replacement from `--bin`. Returns the bare name
    /// if the program is not installed.
    pub(super) fn program(&self, search_path: &SearchPath) -> Option<PathBuf> {
        let start = self.spec.start()?;
        let path = match (&self.program, Path::new(self.program_name()?)) {
            // Resolve a bare `--bin` name. For a user's system file, look in the current directory first. For
            // a catalog system, look in `PATH` first.
            (Some(given), _) if is_program(given) && matches!(start.files, Files::Directory(_)) => {
                given.clone()
            }
            (Some(given), _) => search_path.find(given).unwrap_or_else(|| given.clone()),
            (None, name) if name.components().count() > 1 => start.files.directory("".as_ref()).join(name),
            (None, name) => match search_path.find(name) {
                Some(path) => path,
                None => return Some(name.to_owned()),
            },
        };
        Some(std::path::absolute(&path).unwrap_or(path))
    }

    /// Whether `--bin` replaces the first word of `start`.
    pub(super) fn replaces_start(&self) -> bool {
        self.program.is_some() && self.spec.program.is_none()
    }

    pub(super) fn names(&self) -> impl Iterator<Item = &String> {
        [&self.spec.name].into_iter().chain(&self.aliases)
    }
}

impl Roster {
    /// For each node with a start command, returns the files next to the system file that defines the
    /// command.
    pub(super) fn start_files(&self) -> BTreeMap<NodeId, Files> {
        let nodes = self.roles.iter().flat_map(|role| role.nodes.iter().map(move |node| (*node, role)));
        nodes.filter_map(|(node, role)| Some((node, role.spec.start()?.files.clone()))).collect()
    }

    /// Determines the roles of a run, and assigns node IDs to them. `nodes` overrides the size of the role
    /// that clients connect to.
    pub(super) fn new(
        file: &Description,
        nodes: Option<u16>,
        settings: &SetValues,
        lookup: &Lookup,
    ) -> Result<Roster, ConfigError> {
        let mut roster = Roster::of_file(file, settings, 0)?;
        for name in lookup.named_roles() {
            roster.check_role(name)?;
        }
        if roster.roles.len() > 1 {
            for Role { spec, link_faults, .. } in &mut roster.roles {
                spec.faults.get_or_insert_default().append(link_faults);
            }
        }
        running::restrict_others(&mut roster)?;
        roster.number_nodes(nodes, lookup)?;
        roster.check_settings(settings)?;
        Ok(roster)
    }

    /// Collects the roles of a file, without assigning nodes yet.
    fn of_file(file: &Description, settings: &SetValues, depth: usize) -> Result<Roster, ConfigError> {
        let mut roster = Roster {
            roles: Vec::new(),
            client_role: 0,
            follows_leader: false,
            options: file.options.clone(),
            needs: file.needs.clone(),
            path: file.path.clone(),
            files: vec![file.files.clone()],
            forgets: file.forgets,
            agree: file.agree.clone(),
            agree_role: None,
            timeouts: file.timeouts,
            needs_private: None,
        };
        let value_of = |option: &String| settings.get(option).unwrap_or(&file.options[option].default);
        for spec in &file.roles {
            if spec.only_if.as_ref().is_some_and(|(option, value)| value_of(option) != value) {
                continue;
            }
            let added = roster.add(spec.clone(), &file.files, settings, depth);
            added.map_err(|why| why.at(format!("line {}", spec.line)))?;
        }

        let mut destinations = file.connect_to.iter();
        let found = destinations.find_map(|to| Some((roster.index_of(&to.role)?, to.follows_leader)));
        (roster.client_role, roster.follows_leader) = found.expect("the last destination always exists");
        Ok(roster)
    }

    fn add(
        &mut self,
        mut spec: RoleSpec,
        files: &Files,
        settings: &SetValues,
        depth: usize,
    ) -> Result<(), ConfigError> {
        self.needs.append(&mut spec.needs);
        let Runs::System(name) = &spec.runs else { return self.push(spec, None) };

        if let Some(entry) = catalog::find(name) {
            return self.include(spec, &entry.description(), settings, depth);
        }
        if is_file(name) {
            let path = files.directory("".as_ref()).join(name);
            let file = load::read(&path).map_err(|error| ConfigError::Unreadable(Box::new(error)))?;
            return self.include(spec, &file, settings, depth);
        }
        let Some(system) = bundled().into_iter().find(|system| system.spec().name == *name) else {
            let known = catalog::names();
            let known = known.iter().map(String::as_str).collect_vec();
            let hint = match meant_by(name, &known) {
                Some(near) => format!("did you mean `{near}`?"),
                None => format!("known: {}", known.join(", ")),
            };
            return Err(ConfigError::UnknownSystem { name: name.clone(), hint });
        };
        let layout = system.layout(None, &SetValues::new()).expect("a bundled server has a default layout");
        self.timeouts.start.get_or_insert(layout.timeouts.for_start());
        self.forgets |= layout.loses_data;
        spec.nodes.get_or_insert(layout.client_node_count());
        // By default, allow only network and process faults. Other faults need the bundled server's
        // cooperation, which is only available if it makes up the whole cluster.
        let is_external = |kind: &&Kind| matches!(kind, Kind::Kill | Kind::Pause | Kind::Restart);
        let of_processes = system.spec().faults.iter().filter(is_external).copied();
        spec.faults.get_or_insert([Kind::Partition, Kind::Packets].into_iter().chain(of_processes).collect());
        self.push(spec, Some(system))
    }

    /// Adds the roles of an included system file. Its client role replaces `outer`, the role that includes
    /// the file.
    fn include(
        &mut self,
        outer: RoleSpec,
        file: &Description,
        settings: &SetValues,
        depth: usize,
    ) -> Result<(), ConfigError> {
        if depth == MAX_DEPTH {
            return Err(ConfigError::IncludeCycle);
        }
        let mut inner_settings = outer.set.clone();
        inner_settings.extend(settings.clone());
        let mut inner =
            Roster::of_file(file, &inner_settings, depth + 1).map_err(|why| why.at(file.name.clone()))?;

        running::check_included(&inner, file)?;
        if file.compose.is_some() {
            return Err(ConfigError::IncludesContainers { system: file.name.clone() });
        }
        if file.network == Some(NetworkKind::Private) {
            self.needs_private = Some(file.name.clone());
        }

        // Merge the system-wide settings. The including file takes precedence.
        for (name, mut option) in inner.options {
            option.default = outer.set.get(&name).cloned().unwrap_or(option.default);
            self.options.entry(name).or_insert(option);
        }
        self.needs.append(&mut inner.needs);
        self.path.append(&mut inner.path);
        self.files.append(&mut inner.files);
        self.forgets |= inner.forgets;
        if self.agree.is_none() && inner.agree.is_some() {
            let client_role = &inner.roles[inner.client_role].spec.name;
            let role = inner.agree_role.filter(|role| role != client_role);
            self.agree = inner.agree;
            self.agree_role = role.or_else(|| Some(outer.name.clone()));
        }
        self.timeouts = self.timeouts.or(inner.timeouts);

        // The file of a single server doesn't list network faults, but the server can now be cut off from
        // other roles. Allow these faults, unless `outer` lists its own.
        if outer.faults.is_some() {
            inner.roles[inner.client_role].link_faults.clear();
        } else if let [only] = &mut inner.roles[..]
            && only.spec.is_implicit
            && only.spec.nodes == Some(1)
            && !only.faults().is_empty()
        {
            let is_missing =
                |kind: &Kind| !only.faults().contains(kind) && !file.unsupported.contains_key(kind);
            only.link_faults = Kind::needing(Capability::Links).filter(is_missing).collect();
        }

        // The included file's client role takes the name and the settings of `outer`.
        let Role { spec, aliases, login, login_before_setup, .. } = &mut inner.roles[inner.client_role];
        // Decide whether the role can serve clients before `setup` runs. A catalog system can, unless `outer`
        // changes how it starts. A user's system may need `setup` first, for example to form a cluster.
        let is_built_in = !matches!(file.files, Files::Directory(_));
        if outer.ready.is_some() || !outer.set.is_empty() {
            *login_before_setup = None;
        } else if is_built_in && spec.setup.is_none() && login_before_setup.is_none() {
            *login_before_setup = Some(file.login.clone().unwrap_or_default());
        }
        login.clone_from(&file.login);
        let inner_name = std::mem::replace(&mut spec.name, outer.name);
        if !spec.is_implicit && inner_name != spec.name {
            aliases.push(inner_name);
        }
        spec.is_implicit = false;
        spec.nodes = outer.nodes.or(spec.nodes);
        spec.faults = outer.faults.or(spec.faults.take());
        // Don't inherit the included file's opt-in faults. For example, if this role inherited `clock`, it
        // would get some of the clock faults that the including file intends for other roles.
        spec.faults_by_name = outer.faults_by_name;
        // Remove membership faults, which are only supported in a cluster with one role.
        spec.faults.iter_mut().for_each(|faults| faults.retain(|kind| *kind != Kind::Membership));
        spec.ready = outer.ready.or(spec.ready.take());
        spec.leader = outer.leader.or(spec.leader.take());
        spec.output.extend(outer.output);
        spec.set.extend(outer.set);
        spec.maintenance.extend(outer.maintenance);
        spec.protocol = file.protocol.built_in().or(spec.protocol);
        if outer.setup.is_some() && spec.setup.is_some() {
            return Err(ConfigError::TwoSetups { system: file.name.clone() });
        }
        spec.setup = outer.setup.or(spec.setup.take());

        for mut role in inner.roles {
            for (variable, value) in outer.environment.clone() {
                role.spec.environment.entry(variable).or_insert(value);
            }
            role.names().try_for_each(|name| self.check_unused(name))?;
            self.roles.push(role);
        }
        Ok(())
    }

    fn push(&mut self, spec: RoleSpec, system: Option<Arc<dyn System>>) -> Result<(), ConfigError> {
        self.check_unused(&spec.name)?;
        self.roles.push(Role {
            login: spec.login.clone(),
            spec,
            aliases: Vec::new(),
            nodes: Nodes::new(),
            system,
            login_before_setup: None,
            program: None,
            link_faults: Vec::new(),
        });
        Ok(())
    }

    fn check_unused(&self, name: &str) -> Result<(), ConfigError> {
        if self.roles.iter().flat_map(Role::names).any(|other| other == name) {
            return Err(ConfigError::RoleTwice { role: name.to_owned() });
        }
        Ok(())
    }

    fn number_nodes(&mut self, client_nodes: Option<u16>, lookup: &Lookup) -> Result<(), ConfigError> {
        let client_role = self.client_role;
        let others = (0..self.roles.len()).filter(|index| *index != client_role);
        let mut numbered = 0_u16;
        for index in [client_role].into_iter().chain(others) {
            let role = &mut self.roles[index];
            let name = &role.spec.name;
            let chosen =
                client_nodes.filter(|_| index == client_role).or(lookup.role_nodes.get(name).copied());
            let count = chosen.or(role.spec.nodes).expect("each role has a default");
            if let Err(why) = role.spec.node_limits.check(count) {
                let why = ConfigError::from(why);
                return Err(if role.spec.is_implicit { why } else { why.at(format!("role `{name}`")) });
            }
            role.nodes = (numbered + 1..=numbered + count).map(NodeId).collect();
            role.program = lookup.role_programs.get(name).cloned();
            numbered += count;
            if numbered > MAX_NODES {
                return Err(ConfigError::TooManyNodes);
            }
        }
        Ok(())
    }

    fn check_role(&self, name: &str) -> Result<(), ConfigError> {
        if self.index_of(name).is_some() {
            return Ok(());
        }
        let known = self.roles.iter().map(|role| &role.spec.name).join(", ");
        Err(ConfigError::UnknownRole { role: name.to_owned(), known })
    }

    /// Rejects invalid option values, and names that look like misspelled options.
    fn check_settings(&self, settings: &SetValues) -> Result<(), ConfigError> {
        let declared = self.options.keys().map(String::as_str).collect_vec();
        for (whole_name, value) in settings {
            let name = whole_name.split_once(':').map_or(whole_name.as_str(), |(_, name)| name);
            match self.options.get(name) {
                Some(option) if !option.values.is_empty() && !option.values.contains(value) => {
                    return Err(ConfigError::OptionValue {
                        name: whole_name.clone(),
                        value: value.clone(),
                        values: option.values.join(", "),
                    });
                }
                None if name == whole_name && name.len() > 3 => {
                    if let Some(near) = meant_by(name, &declared) {
                        return Err(ConfigError::MisspeltOption {
                            name: name.to_owned(),
                            value: value.clone(),
                            meant: near.to_owned(),
                            role: self.roles[self.client_role].spec.name.clone(),
                        });
                    }
                }
                _ => {}
            }
        }
        Ok(())
    }

    pub(super) fn index_of(&self, name: &str) -> Option<usize> {
        self.roles.iter().position(|role| role.spec.name == name)
    }

    /// Returns the index of the role whose leader the run tracks. This may not be the client role, because a
    /// proxy or an application in front of a cluster has no leader.
    pub(super) fn default_role(&self) -> usize {
        let mut candidates = [self.client_role].into_iter().chain(0..self.roles.len());
        candidates.find(|index| self.roles[*index].spec.leader.is_some()).unwrap_or(self.client_role)
    }

    pub(super) fn role_of(&self, node: NodeId) -> &Role {
        self.roles.iter().find(|role| role.nodes.contains(&node)).expect("each node has a role")
    }

    /// Returns a node's settings as `(options, passed_on)`: the values of the system file's options, and the
    /// other settings, which become arguments of the node's program.
    ///
    /// A setting without a role or node prefix is passed on only to the role that clients use.
    pub(super) fn settings_of(&self, node: NodeId, settings: &SetValues) -> (SetValues, SetValues) {
        let role = self.role_of(node);
        let is_client_role = role.nodes == self.roles[self.client_role].nodes;
        let mut all: SetValues =
            self.options.iter().map(|(name, option)| (name.clone(), option.default.clone())).collect();
        all.extend(role.spec.set.clone());

        // Apply the most specific settings last, so that they take precedence.
        let general = settings.iter().filter(|(name, _)| !name.contains(':'));
        let general = general.filter(|(name, _)| is_client_role || self.options.contains_key(*name));
        all.extend(general.map(|(name, value)| (name.clone(), value.clone())));
        for prefix in [format!("{}:", role.spec.name), format!("{node}:")] {
            let own = settings.iter().filter_map(|(name, value)| Some((name.strip_prefix(&prefix)?, value)));
            all.extend(own.map(|(name, value)| (name.to_owned(), value.clone())));
        }
        all.into_iter().partition(|(name, _)| self.options.contains_key(name))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const APP: &str = "
        protocol = 'redis'
        connect-to = 'app'
        [role.app]
        start = ['app']
        nodes = 2
        after = 'store'
        [role.store]
        system = 'patroni'
        set = { sync = 'on' }";

    fn settings(pairs: &[(&str, &str)]) -> SetValues {
        pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
    }

    fn roster(
        text: &str,
        nodes: Option<u16>,
        set: &[(&str, &str)],
        lookup: &Lookup,
    ) -> Result<Roster, ConfigError> {
        let file = load::parse(text, &Files::Directory("/app".into())).unwrap();
        Roster::new(&file, nodes, &settings(set), lookup)
    }

    fn numbers(roster: &Roster) -> String {
        roster
            .roles
            .iter()
            .map(|role| format!("{} {}", role.spec.name, role.nodes.iter().join(" ")))
            .join("; ")
    }

    #[test]
    fn included_file_brings_its_roles_and_clients_come_first() {
        let roster = roster(APP, None, &[], &Lookup::default()).unwrap();
        assert_eq!(numbers(&roster), "etcd n3 n4 n5; store n6 n7 n8; app n1 n2");
        assert_eq!(roster.role_of(NodeId(6)).aliases, ["db"]);
        assert_eq!(roster.options["sync"].default, "on");
    }

    #[test]
    fn flags_and_options_change_the_roles() {
        let lookup = Lookup { role_nodes: [("etcd".to_owned(), 1)].into(), ..Lookup::default() };
        let roster = roster(APP, Some(1), &[("haproxy", "on")], &lookup).unwrap();
        assert_eq!(numbers(&roster), "etcd n2; db n3 n4 n5; store n6; app n1");
    }

    #[test]
    fn specific_setting_wins_and_flags_stay_with_their_role() {
        let set = [("sync", "off"), ("n7:sync", "on"), ("log", "1"), ("etcd:log", "2")];
        let roster = roster(APP, None, &set, &Lookup::default()).unwrap();
        let of = |node| {
            let (options, passed_on) = roster.settings_of(NodeId(node), &settings(&set));
            format!("sync={} log={:?}", options["sync"], passed_on.get("log"))
        };
        assert_eq!(of(1), r#"sync=off log=Some("1")"#);
        assert_eq!(of(3), r#"sync=off log=Some("2")"#);
        assert_eq!(of(7), "sync=on log=None");
    }

    #[test]
    fn included_file_keeps_its_meaning() {
        let patroni = roster(APP, None, &[], &Lookup::default()).unwrap();
        assert_eq!((patroni.agree_role.as_deref(), patroni.forgets), (Some("store"), false));

        let cache = APP.replace("patroni", "cache");
        assert!(roster(&cache, None, &[], &Lookup::default()).unwrap().forgets);

        // Patroni's files use `{db.addresses}`, so the including file can't have its own role named `db`.
        let clash =
            roster(&APP.replace("app", "db"), None, &[], &Lookup::default()).err().unwrap().to_string();
        assert!(clash.ends_with("both have a role `db`"), "{clash}");
    }

    #[test]
    fn impossible_choice_is_rejected() {
        let error = |text: &str, nodes, set: &[_]| {
            roster(text, nodes, set, &Lookup::default()).err().unwrap().to_string()
        };
        assert_eq!(error(APP, None, &[("sync", "yes")]), "--set sync=yes: expected one of off, on");
        assert!(error(APP, None, &[("haproxi", "on")]).contains("did you mean the option `haproxy`?"));
        assert_eq!(error(APP, Some(10), &[]), "all roles together can have at most 15 nodes");
        assert!(
            error(&APP.replace("patroni", "oracle"), None, &[])
                .starts_with("line 8: unknown system `oracle`")
        );
    }

    #[test]
    fn imported_server_can_be_cut_off_from_other_roles() {
        let allows_partition = |text: &str| {
            let roster = roster(text, None, &[], &Lookup::default()).unwrap();
            roster.roles[0].faults().contains(&Kind::Partition)
        };
        let with_app = APP.replace("patroni", "postgres");
        assert!(allows_partition(&with_app));
        assert!(!allows_partition(&format!("{with_app}\nfaults = ['kill']")));
        assert!(!allows_partition("protocol = 'postgres'\nrole.db.system = 'postgres'"));
    }

    #[test]
    fn top_level_environment_reaches_imported_roles() {
        let roster = roster(&format!("environment.TZ = 'UTC'{APP}"), None, &[], &Lookup::default()).unwrap();
        assert!(roster.roles.iter().all(|role| role.spec.environment["TZ"] == "UTC"));
    }
}
