//! Parses and validates a system file. Errors include the line number.

mod compose;
mod durability;
mod invariants;
mod op_commands;
mod ops;
mod order;
mod reader;
mod requests;
mod role;
mod running;
mod sql_text;
#[cfg(test)]
mod tests;

use std::cell::RefCell;
use std::collections::BTreeMap;

use itertools::Itertools as _;
use nemesis::{Kind, NodeId, Roles, ids};
use serde::Deserialize;
use toml::Spanned;
use workload::registry::{Flag, Form};

pub use self::compose::{compose_source, role_name_for};
use self::invariants::InvariantEntry;
use self::op_commands::RUN_HINT;
use self::reader::{Keys, Names, NeedEntry, Reader, Scalar};
use self::role::{FileFacts, NODE_KEYS, ROLE_KEYS, RoleEntry, SYSTEM_KEYS};
use self::running::FaultEntry;
use crate::application::HTTP;
use crate::description::{Description, Destination, NetworkKind, OptionSpec, RoleSpec, Speaks};
use crate::error::ParseError;
use crate::files::Files;
use crate::node_limits::MAX_NODES;
use crate::placeholders::Known;
use crate::timeouts::{COMMAND_TIMEOUT, Timeouts};
use crate::url::{Account, Environment, GivenLogin, Password};
use crate::variation::Variation;

/// The keys that describe the whole system.
const FILE_KEYS: [&str; 34] = [
    "about",
    "agree",
    "client",
    "compose",
    "connect-to",
    "cookies",
    "database",
    "defaults",
    "fault",
    "forgets",
    "headers",
    "invariant",
    "login",
    "mounts",
    "name",
    "needs",
    "network",
    "one-shot",
    "op",
    "options",
    "password",
    "path",
    "primary",
    "profiles",
    "protocol",
    "random-password",
    "role",
    "secrets",
    "standbys",
    "timeouts",
    "unsupported",
    "user",
    "vary",
    "version",
];

/// The flags of `harness run` for which a file can set a default, in addition to workload flags.
const FLAGS: [&str; 7] =
    ["concurrency", "expect", "isolation", "link-delay", "rate", "stay-open", "workload"];

/// Low-impact defaults for an external cluster, which may have other users. `stay-open` is 0 because a
/// long-running transaction would keep the database from cleaning up old row versions.
const EXTERNAL_DEFAULTS: [(&str, &str); 2] = [("rate", "100"), ("stay-open", "0")];

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct Document {
    name: Option<Spanned<String>>,
    about: Option<String>,
    protocol: Option<Spanned<String>>,
    client: Option<Spanned<Vec<String>>>,
    network: Option<Spanned<String>>,
    user: Option<Spanned<String>>,
    password: Option<Spanned<String>>,
    #[serde(default)]
    random_password: bool,
    database: Option<Spanned<String>>,
    connect_to: Option<Spanned<Names>>,
    primary: Option<Spanned<String>>,
    #[serde(default)]
    standbys: Vec<Spanned<String>>,
    #[serde(default)]
    forgets: bool,
    agree: Option<Spanned<Vec<String>>>,
    version: Option<Spanned<Vec<String>>>,
    #[serde(default)]
    unsupported: BTreeMap<Spanned<String>, String>,
    #[serde(default)]
    path: Vec<String>,
    #[serde(default)]
    needs: BTreeMap<String, Spanned<NeedEntry>>,
    #[serde(default)]
    timeouts: TimeoutsEntry,
    #[serde(default)]
    defaults: BTreeMap<Spanned<String>, Scalar>,
    #[serde(default)]
    vary: Vec<BTreeMap<Spanned<String>, Values>>,
    #[serde(default)]
    options: BTreeMap<Spanned<String>, OptionEntry>,
    #[serde(default)]
    role: BTreeMap<Spanned<String>, RoleEntry>,
    #[serde(default)]
    invariant: Vec<InvariantEntry>,
    #[serde(default)]
    fault: BTreeMap<Spanned<String>, FaultEntry>,
}

#[derive(Deserialize)]
#[serde(untagged, expecting = "expected a value, or a list of values")]
enum Values {
    One(Scalar),
    Several(Vec<Scalar>),
}

#[derive(Deserialize)]
struct RoleKeys {
    #[serde(default)]
    role: BTreeMap<String, Keys>,
}

#[derive(Deserialize, Default)]
#[serde(deny_unknown_fields)]
struct TimeoutsEntry {
    start: Option<Spanned<String>>,
    setup: Option<Spanned<String>>,
    op: Option<Spanned<String>>,
    command: Option<Spanned<String>>,
    client: Option<Spanned<String>>,
    failover: Option<Spanned<String>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "a table such as { default = \"off\", about = \"what it does\" }")]
struct OptionEntry {
    default: Scalar,
    #[serde(default)]
    about: String,
    #[serde(default)]
    values: Vec<Scalar>,
}

/// The clients, networks, environment and Compose services that a system file can refer to.
pub struct ParseContext {
    clients: Vec<(&'static str, Option<Account>)>,
    networks: Vec<&'static str>,
    environment: fn() -> Environment,
    services: Vec<(String, u16)>,
}

impl ParseContext {
    /// Creates a context. `clients` lists the name of each built-in client, with its default account if it
    /// logs in. `environment` is called only to complete a URL.
    pub fn new(
        clients: Vec<(&'static str, Option<Account>)>,
        networks: Vec<&'static str>,
        environment: fn() -> Environment,
    ) -> ParseContext {
        ParseContext { clients, networks, environment, services: Vec::new() }
    }

    /// Adds the long-running services of the file's Compose project, each with its number of replicas.
    #[must_use]
    pub fn with_services(self, services: Vec<(String, u16)>) -> ParseContext {
        ParseContext { services, ..self }
    }

    fn clients(&self) -> impl Iterator<Item = &'static str> + Clone {
        self.clients.iter().map(|(name, _)| *name)
    }

    fn client(&self, name: &str) -> Option<&'static str> {
        self.clients().find(|known| *known == name)
    }

    fn default_account(&self, client: &str) -> Option<Account> {
        let (_, account) = self.clients.iter().find(|(name, _)| *name == client)?;
        account.clone()
    }
}

/// Parses the text of a system file. `files` are the files next to it.
pub fn parse(text: &str, files: &Files, context: &ParseContext) -> Result<Description, ParseError> {
    let mut reader = Reader { text, files, context, known: Known::default(), warnings: RefCell::default() };
    reader.check_keys()?;
    let mut document: Document = reader.toml()?;
    let compose = reader.compose()?;
    if let Some(compose) = &compose {
        reader.assign_services(&mut document.role, &compose.span())?;
    }

    // Read the options and role names first, because placeholders in other values can refer to them.
    let options = reader.options(document.options)?;
    let role_names = document.role.keys().map(|name| reader.role_name(name)).try_collect()?;
    reader.known = Known::new(role_names, options.keys().cloned().collect());

    // Read how clients connect and log in.
    let (protocol_name, protocol) = reader.protocol(document.protocol, document.client)?;
    let usual_login = protocol.built_in().and_then(|client| context.default_account(client));
    let has_running_nodes = document.role.values().chain([&reader.toml()?]).any(RoleEntry::is_running);
    let has_queries = document.invariant.iter().any(InvariantEntry::has_query);
    let default_nodes = if usual_login.is_some() { 1 } else { 3 };
    // For KurrentDB and Redis, log in only if the file has a password. If the file has SQL invariants, that
    // password is for the SQL database instead.
    let has_own_password = document.password.is_some() && !has_queries;
    let usual_login = match protocol {
        Speaks::Known("kurrent") if has_own_password => Some(Account::new("admin", "")),
        Speaks::Known("redis") if has_own_password => Some(Account::default()),
        _ => usual_login,
    };
    let logs_in = usual_login.is_some() || has_running_nodes || compose.is_some() || has_queries;
    let given_login = reader.login(logs_in, [document.user, document.password, document.database])?;
    let login = usual_login.map(|usual| given_login.over(usual));

    // A file that defines custom ops uses them as its default workload.
    let mut application = reader.ops(&protocol, protocol_name.span())?;
    application.invariants = reader.invariants(document.invariant, &application)?;
    let mut defaults = reader.defaults(document.defaults)?;
    if !application.ops.is_empty() {
        defaults.insert("workload".to_owned(), workload::application::NAME.to_owned());
    }
    // Test suites often reset shared data, so don't run a suite concurrently with itself.
    let mut repeated_ops = application.ops.iter().filter(|(_, op)| op.weight > 0).peekable();
    if repeated_ops.peek().is_some() && repeated_ops.all(|(name, _)| application.commands.contains_key(name))
    {
        defaults.entry("concurrency".to_owned()).or_insert("1".to_owned());
    }

    // With external nodes, use the proxy network, default to a low load, and allow only one role in
    // `connect-to`.
    let network = match document.network.as_ref() {
        Some(name) if has_running_nodes => {
            return Err(reader.error(name.span(), "`network` is not supported with external nodes"));
        }
        None if has_running_nodes => Some(NetworkKind::Proxy),
        name => reader.network(name, !document.role.is_empty())?,
    };
    if has_running_nodes {
        for (flag, value) in EXTERNAL_DEFAULTS {
            defaults.entry(flag.to_owned()).or_insert(value.to_owned());
        }
    }
    let client_role =
        match document.connect_to.as_ref().map(|entry| (entry.get_ref().as_slice(), entry.span())) {
            Some(([_, _, ..], span)) if has_running_nodes => {
                return Err(reader.error(span, "with external nodes, `connect-to` can name only one role"));
            }
            Some(([.., last], _)) if !document.role.is_empty() => Some(last.trim_end_matches(".leader")),
            _ => None,
        };

    // Read the roles last, because they depend on the protocol, login, network and options.
    let facts = FileFacts {
        protocol: protocol_name.get_ref(),
        client_role,
        login: &given_login,
        network,
        has_membership: protocol == Speaks::Known("etcd") && document.role.is_empty(),
        default_nodes,
        options: &options,
    };
    let roles = reader.roles(document.role, &facts)?;

    Ok(Description {
        name: reader.name(document.name)?,
        about: document.about.unwrap_or_else(|| "a system described by a file".to_owned()),
        protocol,
        login,
        given_login,
        random_password: document.random_password,
        application,
        custom_faults: reader.custom_faults(document.fault)?,
        network,
        unsupported: reader.unsupported(document.unsupported)?,
        connect_to: reader.destinations(document.connect_to.as_ref(), &roles)?,
        roles,
        primary: document.primary.map_or(Ok(NodeId(1)), |name| reader.node(&name))?,
        standbys: document.standbys.iter().map(|name| reader.node(name)).try_collect()?,
        forgets: document.forgets,
        options,
        timeouts: reader.timeouts(&document.timeouts)?,
        defaults,
        variations: document
            .vary
            .into_iter()
            .map(|entry| reader.variation(entry))
            .collect::<Result<_, _>>()?,
        agree: reader.optional_command(document.agree)?,
        version: reader.optional_command(document.version)?,
        needs: reader.needs(document.needs)?,
        path: document.path.iter().map(|directory| files.resolve(directory)).collect(),
        compose: compose.map(Spanned::into_inner),
        files: files.clone(),
        warnings: reader.warnings.take(),
    })
}

/// True if `name` can't be a role name because it already selects nodes, as `leader` and `n1` do.
fn is_reserved_role_name(name: &str) -> bool {
    let selectors = ["leader", "one", "minority", "majority", "all", "clients", "each"];
    selectors.contains(&name) || name.parse::<NodeId>().is_ok()
}

impl Reader<'_> {
    fn variation(&self, entry: BTreeMap<Spanned<String>, Values>) -> Result<Variation, ParseError> {
        let mut settings = BTreeMap::new();
        for (name, values) in entry {
            let values = match values {
                Values::One(value) => vec![value.to_text()],
                Values::Several(values) => values.iter().map(Scalar::to_text).collect(),
            };
            if values.is_empty() {
                return Err(self.error(name.span(), format!("`vary` has no value for `{}`", name.get_ref())));
            }
            settings.insert(name.into_inner(), values);
        }
        Ok(Variation(settings))
    }

    /// Rejects unknown keys, and keys in the wrong table.
    fn check_keys(&self) -> Result<(), ParseError> {
        let RoleKeys { role: roles } = self.toml()?;
        let top_level = self.toml::<Keys>()?;
        if top_level.contains_key("compose") {
            self.check_keys_of_services(&top_level, &roles)?;
        } else if let Some((key, _)) = roles.values().find_map(|keys| keys.get_key_value("services")) {
            return Err(self.error(key.span(), "`services` needs the key `compose`"));
        }
        self.check_keys_of_running(&top_level, &FILE_KEYS)?;
        for key in top_level.keys() {
            let name = key.get_ref().as_str();
            if !roles.is_empty() && NODE_KEYS.contains(&name) && name != "environment" {
                return Err(self.error(
                    key.span(),
                    format!("in a file with roles, `{name}` belongs in a [role.NAME] table"),
                ));
            }
            self.check_name("key", name, key.span(), &[&FILE_KEYS[..], &NODE_KEYS].concat())?;
        }

        let known = [&NODE_KEYS[..], &ROLE_KEYS].concat();
        for keys in roles.values() {
            let is_running = self.check_keys_of_running(keys, &[])?;
            let is_system = !is_running && keys.keys().any(|key| key.get_ref() == "system");
            for key in keys.keys() {
                let name = key.get_ref().as_str();
                if FILE_KEYS.contains(&name) && !known.contains(&name) {
                    return Err(self.error(
                        key.span(),
                        format!("`{name}` must come before the first table of the file"),
                    ));
                }
                self.check_name("key", name, key.span(), &known)?;
                if is_system && !SYSTEM_KEYS.contains(&name) {
                    let allowed = SYSTEM_KEYS.join(", ");
                    return Err(self.error(
                        key.span(),
                        format!("a role with `system` cannot have `{name}` (allowed: {allowed})"),
                    ));
                }
            }
        }
        Ok(())
    }

    /// Reads the roles, and returns them in startup order.
    fn roles(
        &self,
        mut entries: BTreeMap<Spanned<String>, RoleEntry>,
        file: &FileFacts<'_>,
    ) -> Result<Vec<RoleSpec>, ParseError> {
        let top_level = self.toml::<RoleEntry>()?.at_top_level();
        let shared_environment = top_level.environment.clone();
        if entries.is_empty() {
            entries.insert(Spanned::new(0..0, Roles::ONLY.to_owned()), top_level);
        } else {
            self.warnings.borrow_mut().extend(self.misplaced_keys(&top_level));
        }
        let entries = entries.into_iter().sorted_by_key(|(name, _)| name.span().start).collect_vec();
        let order = self.start_order(&entries)?;

        let mut roles = Vec::new();
        for (name, mut entry) in entries {
            self.warnings.borrow_mut().extend(self.misplaced_keys(&entry));
            for (variable, value) in shared_environment.clone() {
                entry.environment.entry(variable).or_insert(value);
            }
            roles.push(self.role(name.get_ref(), name.span(), entry, file)?);
        }
        Ok(order.into_iter().map(|index| roles[index].clone()).collect())
    }

    fn start_order(&self, entries: &[(Spanned<String>, RoleEntry)]) -> Result<Vec<usize>, ParseError> {
        let names = entries.iter().map(|(name, _)| name.get_ref().as_str()).collect_vec();
        let mut after = vec![Vec::new(); entries.len()];
        for (index, (_, entry)) in entries.iter().enumerate() {
            let Some(awaited) = &entry.after else { continue };
            for name in awaited.get_ref().as_slice() {
                self.check_name("role", name, awaited.span(), &names)?;
                after[index].extend(names.iter().position(|other| other == name));
            }
        }
        order::start_order(&after).map_err(|cycle| {
            let span = entries[cycle[0]].1.after.as_ref().map_or_default(Spanned::span);
            let chain = cycle.iter().chain(&cycle[..1]).map(|index| names[*index]).join(" after ");
            self.error(span, format!("roles wait for each other, so none can start: {chain}"))
        })
    }

    /// Warns about environment variables that look like settings. In TOML, every key below `[environment]`
    /// belongs to that table, which is easy to overlook.
    fn misplaced_keys(&self, entry: &RoleEntry) -> Vec<String> {
        let mut warnings = Vec::new();
        for variable in entry.environment.keys() {
            let name = variable.get_ref().as_str();
            let line = self.text.lines().nth(self.line(&variable.span()) - 1).unwrap_or_default();
            let is_key = [&FILE_KEYS[..], &NODE_KEYS, &ROLE_KEYS].concat().contains(&name);
            if is_key && line.trim_start().starts_with(name) {
                let why = format!(
                    "`{name}` is below [environment], so it is an environment variable; if it is meant as a setting, \
                     move it above that table"
                );
                warnings.push(self.error(variable.span(), why).to_string());
            }
        }
        warnings
    }

    fn destinations(
        &self,
        entry: Option<&Spanned<Names>>,
        roles: &[RoleSpec],
    ) -> Result<Vec<Destination>, ParseError> {
        let names = roles.iter().map(|role| role.name.as_str()).collect_vec();
        let only;
        let entry = match (entry, roles) {
            (Some(entry), _) => entry,
            (None, [role]) => {
                only = Spanned::new(0..0, Names::One(role.name.clone()));
                &only
            }
            (None, _) => {
                let why =
                    format!("missing field `connect-to`: the role that clients use ({})", names.join(", "));
                return Err(self.error(0..0, why));
            }
        };

        let mut destinations = Vec::new();
        for text in entry.get_ref().as_slice() {
            // In a file without roles, "leader" is short for "node.leader", the leader of the implicit role.
            let text = if text == "leader" && names == [Roles::ONLY] { "node.leader" } else { text };
            let role = text.strip_suffix(".leader").unwrap_or(text);
            self.check_name("role", role, entry.span(), &names)?;
            destinations.push(Destination { role: role.to_owned(), follows_leader: role != text });
        }
        let last = destinations.last().and_then(|last| roles.iter().find(|role| role.name == last.role));
        if last.is_none_or(|role| role.only_if.is_some()) {
            return Err(self.error(entry.span(), "`connect-to` must end with a role that has no `only-if`"));
        }
        let is_used = |role: &&RoleSpec| destinations.iter().any(|destination| destination.role == role.name);
        if let Some(role) = roles.iter().filter(is_used).find(|role| !role.listens) {
            return Err(ParseError::new(role.line, "clients connect to these nodes, so they need a port"));
        }
        Ok(destinations)
    }

    fn options(
        &self,
        entries: BTreeMap<Spanned<String>, OptionEntry>,
    ) -> Result<BTreeMap<String, OptionSpec>, ParseError> {
        let mut options = BTreeMap::new();
        for (name, entry) in entries {
            Known::check_new_name(name.get_ref()).map_err(|why| self.error(name.span(), why))?;
            let default = entry.default.to_text();
            let values = entry.values.iter().map(Scalar::to_text).collect_vec();
            if !values.is_empty() && !values.contains(&default) {
                return Err(
                    self.error(name.span(), format!("the default `{default}` is not one of the `values`"))
                );
            }
            options.insert(name.into_inner(), OptionSpec { default, about: entry.about, values });
        }
        Ok(options)
    }

    fn role_name(&self, name: &Spanned<String>) -> Result<String, ParseError> {
        let text = name.get_ref();
        if is_reserved_role_name(text) {
            return Err(
                self.error(name.span(), format!("a role cannot be named `{text}`, which selects nodes"))
            );
        }
        Known::check_spelling(text).map_err(|why| self.error(name.span(), why))?;
        Ok(text.clone())
    }

    fn defaults(
        &self,
        entries: BTreeMap<Spanned<String>, Scalar>,
    ) -> Result<BTreeMap<String, String>, ParseError> {
        let of_workloads = workload::registry::flags().into_iter();
        let with_values =
            of_workloads.filter(|flag| flag.is_for_runs() && matches!(flag.form(), Form::Seconds { .. }));
        let known: Vec<&str> = FLAGS.into_iter().chain(with_values.map(Flag::name)).collect();
        let mut defaults = BTreeMap::new();
        for (flag, value) in entries {
            self.check_name("flag", flag.get_ref(), flag.span(), &known)?;
            defaults.insert(flag.into_inner(), value.to_text());
        }
        Ok(defaults)
    }

    fn timeouts(&self, entry: &TimeoutsEntry) -> Result<Timeouts, ParseError> {
        // Always set the timeout of commands, so that it isn't inherited from an included system.
        let command = self.timeout(entry.command.as_ref().or(entry.op.as_ref()))?;
        Ok(Timeouts {
            start: self.timeout(entry.start.as_ref())?,
            setup: self.timeout(entry.setup.as_ref())?,
            op: self.timeout(entry.op.as_ref())?,
            command: command.or(Some(COMMAND_TIMEOUT)),
            client: self.timeout(entry.client.as_ref())?,
            failover: self.timeout(entry.failover.as_ref())?,
        })
    }

    /// Reads the system's name, which defaults to the name of the file's directory.
    fn name(&self, name: Option<Spanned<String>>) -> Result<String, ParseError> {
        let is_plain = |letter: char| letter.is_alphanumeric() || "-_.".contains(letter);
        let Some(name) = name else {
            let directory = self.files.directory("".as_ref());
            let name = directory.file_name().unwrap_or_default().to_string_lossy();
            return Ok(name.replace(|letter| !is_plain(letter), "-"));
        };
        if name.get_ref().is_empty() || !name.get_ref().chars().all(is_plain) {
            return Err(self.error(name.span(), "a name may contain only letters, digits and - _ ."));
        }
        Ok(name.into_inner())
    }

    /// Reads the protocol, and returns it with its name. If every op runs a command, the name defaults to
    /// `command`, and no client is needed.
    fn protocol(
        &self,
        name: Option<Spanned<String>>,
        client: Option<Spanned<Vec<String>>>,
    ) -> Result<(Spanned<String>, Speaks), ParseError> {
        let needs_client = !self.has_only_commands()? || client.is_some();
        let name = match name {
            Some(name) => name,
            None if needs_client => {
                return Err(
                    self.error(0..0, "missing field `protocol`, which is required unless every op has `run`")
                );
            }
            None => Spanned::new(0..0, "command".to_owned()),
        };
        if name.get_ref() == "command" && !needs_client {
            return Ok((name, Speaks::OnlyCommands));
        }
        let protocol = self.named_protocol(&name, client)?;
        Ok((name, protocol))
    }

    fn named_protocol(
        &self,
        name: &Spanned<String>,
        client: Option<Spanned<Vec<String>>>,
    ) -> Result<Speaks, ParseError> {
        let mut clients = self.context.clients().chain([HTTP]);
        let known = clients.clone().find(|known| known == name.get_ref());
        match (name.get_ref().as_str(), known, client) {
            ("command", _, Some(client)) => Ok(Speaks::Command(self.command(client)?.words)),
            ("command", _, None) => {
                let why = format!("`command` needs a `client`: the program that executes ops{RUN_HINT}");
                Err(self.error(name.span(), why))
            }
            (_, Some(known), None) => Ok(Speaks::Known(known)),
            (_, Some(known), Some(client)) => {
                let why =
                    format!("`client` is only for the protocol `command`; `{known}` has a built-in client");
                Err(self.error(client.span(), why))
            }
            (other, None, _) => {
                let known = clients.join(", ");
                Err(self.error(name.span(), format!("unknown protocol `{other}` (known: command, {known})")))
            }
        }
    }

    /// Reads the login settings. `given` holds the user, the password and the database.
    fn login(&self, is_used: bool, given: [Option<Spanned<String>>; 3]) -> Result<GivenLogin, ParseError> {
        if let Some(one) = given.iter().flatten().next().filter(|_| !is_used) {
            return Err(
                self.error(one.span(), "login settings are only for the protocols postgres and mysql, and for kurrent and redis with a `password`")
            );
        }
        let [user, password, database] = given.map(|part| part.map(Spanned::into_inner));
        Ok(GivenLogin::new(user, password.map(Password::from), database))
    }

    /// Reads the `network` key. Returns `None` for `any`.
    fn network(
        &self,
        name: Option<&Spanned<String>>,
        has_roles: bool,
    ) -> Result<Option<NetworkKind>, ParseError> {
        let Some(name) = name else {
            return Ok(Some(if has_roles { NetworkKind::Private } else { NetworkKind::Proxy }));
        };
        let known = self.context.networks.iter().copied().chain(["any"]).collect_vec();
        self.check_name("network", name.get_ref(), name.span(), &known)?;

        // Roles need the private network. Proxies only sit between peer ports, so they can't partition one
        // role from another.
        let network = name.get_ref().parse().ok();
        if has_roles && network != Some(NetworkKind::Private) {
            return Err(self.error(name.span(), "a file with roles needs the private network"));
        }
        Ok(network)
    }

    fn unsupported(
        &self,
        entries: BTreeMap<Spanned<String>, String>,
    ) -> Result<BTreeMap<Kind, String>, ParseError> {
        let mut reasons = BTreeMap::new();
        for (name, reason) in entries {
            reasons.insert(name.get_ref().parse().map_err(|why| self.error(name.span(), why))?, reason);
        }
        Ok(reasons)
    }

    fn node(&self, name: &Spanned<String>) -> Result<NodeId, ParseError> {
        let known = ids::cluster(MAX_NODES).into_iter().find(|node| node.to_string() == *name.get_ref());
        known.ok_or_else(|| self.error(name.span(), format!("nodes are named n1 to n{MAX_NODES}")))
    }
}
