//! Reads a role: a table `[role.NAME]`, or the top level of a file without roles.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::ops::Range;

use itertools::Itertools as _;
use nemesis::Kind;
use regex_lite::Regex;
use serde::Deserialize;
use toml::Spanned;

use super::reader::{CheckEntry, Names, NeedEntry, Reader, Scalar};
use crate::description::{Check, NetworkKind, OptionSpec, RoleSpec, Runs};
use crate::error::ParseError;
use crate::files::CommandLine;
use crate::node_limits::{MAX_NODES, NodeLimits};
use crate::output::OutputPatterns;
use crate::placeholders::Known;
use crate::templates::Template;
use crate::url::{GivenLogin, is_url};

/// The keys that describe nodes. A file without roles has them at its top level.
pub(super) const NODE_KEYS: [&str; 27] = [
    "addresses",
    "environment",
    "faults",
    "faults-by-name",
    "join",
    "leader",
    "leaves-shared-memory",
    "maintenance",
    "member",
    "node-limits",
    "nodes",
    "one-port",
    "output",
    "peer-port",
    "port",
    "prepare",
    "program",
    "ready",
    "refuses-root",
    "set",
    "set-as",
    "setup",
    "start",
    "stop-signal",
    "supervised",
    "templates",
    "unset",
];
/// The keys that a `[role.NAME]` table allows in addition to [`NODE_KEYS`].
pub(super) const ROLE_KEYS: [&str; 6] = ["after", "needs", "only-if", "protocol", "services", "system"];
/// The keys allowed in a role that includes another system. That system supplies the other settings.
pub(super) const SYSTEM_KEYS: [&str; 11] = [
    "after",
    "faults",
    "leader",
    "maintenance",
    "nodes",
    "only-if",
    "output",
    "ready",
    "set",
    "setup",
    "system",
];

/// The default faults for nodes that the harness starts. They need only signals and links.
pub(super) const DEFAULT_FAULTS: [Kind; 5] =
    [Kind::Partition, Kind::Kill, Kind::Pause, Kind::Packets, Kind::Restart];

/// The generic faults that can't be injected into real processes.
const SIMULATOR_ONLY: [Kind; 2] = [Kind::Wipe, Kind::Transfer];

#[derive(Deserialize, Default)]
#[serde(rename_all = "kebab-case")]
#[expect(clippy::struct_excessive_bools, reason = "they are independent keys of a file")]
pub(super) struct RoleEntry {
    start: Option<Spanned<Vec<String>>>,
    system: Option<Spanned<String>>,
    addresses: Option<Spanned<Names>>,
    pub(super) services: Option<Spanned<Names>>,
    nodes: Option<Spanned<u16>>,
    node_limits: Option<Spanned<NodeLimitsEntry>>,
    program: Option<String>,
    #[serde(default)]
    join: Vec<String>,
    stop_signal: Option<Spanned<String>>,
    #[serde(default)]
    refuses_root: bool,
    #[serde(default)]
    leaves_shared_memory: bool,
    #[serde(default)]
    unset: Vec<String>,
    faults: Option<Vec<Spanned<String>>>,
    #[serde(default)]
    faults_by_name: Vec<Spanned<String>>,
    pub(super) after: Option<Spanned<Names>>,
    only_if: Option<Spanned<String>>,
    protocol: Option<Spanned<String>>,
    prepare: Option<Spanned<Vec<String>>>,
    setup: Option<Spanned<Vec<String>>>,
    #[serde(default)]
    maintenance: BTreeMap<Spanned<String>, Spanned<Vec<String>>>,
    ready: Option<Spanned<CheckEntry>>,
    leader: Option<Spanned<CheckEntry>>,
    #[serde(default)]
    output: OutputEntry,
    #[serde(default)]
    templates: Vec<Spanned<String>>,
    member: Option<Spanned<String>>,
    port: Option<Spanned<PortEntry>>,
    #[serde(default)]
    supervised: bool,
    peer_port: Option<Spanned<i64>>,
    #[serde(default)]
    one_port: bool,
    #[serde(default)]
    pub(super) environment: BTreeMap<Spanned<String>, Spanned<String>>,
    #[serde(default)]
    set: BTreeMap<String, Scalar>,
    set_as: Option<Vec<String>>,
    #[serde(default)]
    needs: BTreeMap<String, Spanned<NeedEntry>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "a table such as { allowed = \"1, 3-7\", why = \"…\" }")]
struct NodeLimitsEntry {
    allowed: Scalar,
    #[serde(default)]
    why: String,
}

#[derive(Deserialize)]
#[serde(untagged, expecting = "expected a port number, or false for nodes without a port")]
enum PortEntry {
    Number(i64),
    Listens(bool),
}

#[derive(Deserialize, Default)]
#[serde(
    default,
    deny_unknown_fields,
    expecting = "a table such as { findings = ['corrupt'], notes = ['slow'] }"
)]
struct OutputEntry {
    findings: Vec<Spanned<String>>,
    notes: Vec<Spanned<String>>,
}

impl RoleEntry {
    pub(super) fn from_services(services: Spanned<Names>) -> RoleEntry {
        RoleEntry { services: Some(services), ..RoleEntry::default() }
    }

    pub(super) fn is_running(&self) -> bool {
        self.addresses.is_some() || self.system.as_ref().is_some_and(|system| is_url(system.get_ref()))
    }

    /// Clears `protocol` and `needs`. At the top level of a file, these keys describe the whole system rather
    /// than a role.
    pub(super) fn at_top_level(self) -> RoleEntry {
        RoleEntry { protocol: None, needs: BTreeMap::new(), ..self }
    }
}

/// The file-level settings that a role depends on.
pub(super) struct FileFacts<'a> {
    pub(super) protocol: &'a str,
    /// The role that clients use. `None` if the file has no roles or no `connect-to`.
    pub(super) client_role: Option<&'a str>,
    pub(super) login: &'a GivenLogin,
    pub(super) network: Option<NetworkKind>,
    /// Whether the harness can replace members, which it does through the API of etcd.
    pub(super) has_membership: bool,
    pub(super) default_nodes: u16,
    pub(super) options: &'a BTreeMap<String, OptionSpec>,
}

impl Reader<'_> {
    pub(super) fn role(
        &self,
        name: &str,
        span: Range<usize>,
        entry: RoleEntry,
        file: &FileFacts<'_>,
    ) -> Result<RoleSpec, ParseError> {
        // Determine where the role's nodes come from: a command, an external cluster, an included system or
        // Compose services.
        let mut protocol = entry.protocol.map(|name| self.probed_protocol(&name)).transpose()?;
        let has_clients = file.client_role.is_none_or(|role| role == name);
        let spoken = if has_clients { Some(file.protocol) } else { protocol };
        let running = |addresses: &Names, span| {
            self.running(addresses, span, spoken, file).map(|running| Runs::Already(Box::new(running)))
        };
        let runs = match (entry.start, entry.system, entry.addresses) {
            (Some(start), ..) => Runs::Command(self.command(start)?),
            (None, _, Some(addresses)) => running(addresses.get_ref(), addresses.span())?,
            (None, Some(url), None) if is_url(url.get_ref()) => {
                running(&Names::One(url.get_ref().clone()), url.span())?
            }
            (None, Some(system), None) => Runs::System(system.into_inner()),
            (None, None, None) if let Some(services) = &entry.services => {
                Runs::Services(services.get_ref().as_slice().to_vec())
            }
            (None, None, None) => {
                let why = "missing field `start`: the command that starts a node, or `addresses` for an external \
                     cluster";
                return Err(self.error(span, why));
            }
        };

        // Fill in the default node count and faults. A role that includes another system inherits them
        // instead.
        let mut nodes = entry.nodes.map(|nodes| self.nodes(&nodes)).transpose()?;
        let mut faults = entry
            .faults
            .map(|names| names.iter().map(|name| self.fault(name, file)).collect())
            .transpose()?;
        let mut node_limits =
            entry.node_limits.map(|limits| self.node_limits(limits)).transpose()?.unwrap_or_default();
        if matches!(runs, Runs::Command(_)) {
            nodes.get_or_insert(node_limits.or_first(file.default_nodes));
            faults.get_or_insert_with(|| DEFAULT_FAULTS.to_vec());
        }
        if let Runs::Services(services) = &runs {
            let count = self.replicas(services);
            node_limits = NodeLimits::exactly(count, "the Compose file sets the number of replicas");
            nodes = Some(count);
            faults.get_or_insert_with(|| DEFAULT_FAULTS.to_vec());
        }
        if let Runs::Already(running) = &runs {
            let count = u16::try_from(running.url.hosts.len()).expect("a URL has few hosts");
            node_limits = NodeLimits::exactly(count, "each external node needs exactly one address");
            nodes = Some(count);
            faults = Some(Vec::new());
            protocol = self.context.client(running.url.protocol());
        }

        let (port, listens) = match entry.port.map(|port| (port.span(), port.into_inner())) {
            Some((span, PortEntry::Number(port))) => {
                (Some(self.port(&Spanned::new(span, port), file.network)?), true)
            }
            Some((_, PortEntry::Listens(listens))) => (None, listens),
            None => (None, true),
        };
        let mut environment = BTreeMap::new();
        for (variable, value) in entry.environment {
            environment.insert(variable.into_inner(), self.text(value)?);
        }
        Ok(RoleSpec {
            name: name.to_owned(),
            line: self.line(&span),
            is_implicit: span.is_empty(),
            runs,
            program: entry.program,
            join: entry.join,
            stop_signal: entry.stop_signal.map(|name| self.signal(&name)).transpose()?,
            refuses_root: entry.refuses_root,
            leaves_shared_memory: entry.leaves_shared_memory,
            unset: entry.unset,
            nodes,
            node_limits,
            faults,
            faults_by_name: entry.faults_by_name.iter().map(|name| self.fault(name, file)).try_collect()?,
            only_if: entry.only_if.map(|condition| self.condition(&condition, file.options)).transpose()?,
            protocol,
            login: None,
            prepare: self.optional_command(entry.prepare)?,
            setup: self.optional_command(entry.setup)?,
            maintenance: self.maintenance(entry.maintenance)?,
            ready: entry.ready.map(|ready| self.check(ready)).transpose()?,
            leader: entry.leader.map(|leader| self.leader(leader)).transpose()?,
            output: self.output(&entry.output)?,
            templates: entry.templates.iter().map(|name| self.template(name)).try_collect()?,
            member: entry.member.map_or(Ok("{address}".to_owned()), |member| self.member(member))?,
            port,
            listens,
            is_supervised: entry.supervised,
            peer_port: entry.peer_port.map(|port| self.port(&port, file.network)).transpose()?,
            one_port: entry.one_port,
            environment,
            set: entry.set.into_iter().map(|(name, value)| (name, value.to_text())).collect(),
            set_as: entry.set_as.unwrap_or_else(|| vec!["--{name}".to_owned(), "{value}".to_owned()]),
            needs: self.needs(entry.needs)?,
        })
    }

    fn maintenance(
        &self,
        entries: BTreeMap<Spanned<String>, Spanned<Vec<String>>>,
    ) -> Result<BTreeMap<String, CommandLine>, ParseError> {
        let mut commands = BTreeMap::new();
        for (name, words) in entries {
            Known::check_spelling(name.get_ref()).map_err(|why| self.error(name.span(), why))?;
            commands.insert(name.into_inner(), self.command(words)?);
        }
        Ok(commands)
    }

    fn nodes(&self, nodes: &Spanned<u16>) -> Result<u16, ParseError> {
        if (1..=MAX_NODES).contains(nodes.get_ref()) {
            return Ok(*nodes.get_ref());
        }
        Err(self.error(nodes.span(), format!("the number of nodes must be between 1 and {MAX_NODES}")))
    }

    fn node_limits(&self, entry: Spanned<NodeLimitsEntry>) -> Result<NodeLimits, ParseError> {
        let span = entry.span();
        let NodeLimitsEntry { allowed, why } = entry.into_inner();
        NodeLimits::parse(&allowed.to_text(), why).map_err(|why| self.error(span, why))
    }

    /// Reads a signal name, with or without its prefix: `INT` or `SIGINT`.
    fn signal(&self, name: &Spanned<String>) -> Result<String, ParseError> {
        let short = name.get_ref().trim_start_matches("SIG");
        self.check_name("signal", short, name.span(), &["HUP", "INT", "QUIT", "TERM", "USR1", "USR2"])?;
        Ok(format!("SIG{short}"))
    }

    /// Reads the name of a fault. `clock` is allowed but is not a default, because it doesn't work on every
    /// program.
    fn fault(&self, name: &Spanned<String>, file: &FileFacts<'_>) -> Result<Kind, ParseError> {
        let kind: Kind = name.get_ref().parse().map_err(|why| self.error(name.span(), why))?;
        if kind == Kind::Membership && !file.has_membership {
            return Err(self.error(
                name.span(),
                "the fault `membership` needs the protocol `etcd`, and a file without roles",
            ));
        }
        let all = DEFAULT_FAULTS.into_iter().chain([Kind::Clock, Kind::Membership]).chain(Kind::GENERIC);
        let known = all.unique().filter(|kind| !SIMULATOR_ONLY.contains(kind)).collect_vec();
        if known.contains(&kind) {
            return Ok(kind);
        }
        let known = known.iter().join(", ");
        Err(self.error(
            name.span(),
            format!("the fault `{kind}` is not available in a system file (available: {known})"),
        ))
    }

    /// Reads an `only-if` condition, such as `haproxy=on`.
    fn condition(
        &self,
        text: &Spanned<String>,
        options: &BTreeMap<String, OptionSpec>,
    ) -> Result<(String, String), ParseError> {
        let Some((name, value)) = text.get_ref().split_once('=') else {
            return Err(self.error(text.span(), "expected an option and its value, such as \"proxy=on\""));
        };
        let (name, value) = (name.trim(), value.trim());
        self.check_name("option", name, text.span(), &options.keys().map(String::as_str).collect_vec())?;
        let values = options[name].values.iter().map(String::as_str).collect_vec();
        if !values.is_empty() {
            self.check_name("value", value, text.span(), &values)?;
        }
        Ok((name.to_owned(), value.to_owned()))
    }

    fn probed_protocol(&self, name: &Spanned<String>) -> Result<&'static str, ParseError> {
        let known = self.context.clients().collect_vec();
        self.check_name("protocol", name.get_ref(), name.span(), &known)?;
        Ok(self.context.client(name.get_ref()).expect("the name was checked"))
    }

    fn leader(&self, entry: Spanned<CheckEntry>) -> Result<Check, ParseError> {
        match entry.get_ref() {
            CheckEntry::Text(text) if !text.starts_with("http://") => {
                let expected = "an address that begins with http://, or a command given as a list";
                Err(self.error(
                    entry.span(),
                    format!("`leader` must be {expected}; to assume a leader, use `primary`"),
                ))
            }
            _ => self.check(entry),
        }
    }

    fn output(&self, entry: &OutputEntry) -> Result<OutputPatterns, ParseError> {
        let compile =
            |patterns: &[_]| patterns.iter().map(|pattern| self.line_pattern(pattern)).try_collect();
        Ok(OutputPatterns { findings: compile(&entry.findings)?, notes: compile(&entry.notes)? })
    }

    fn line_pattern(&self, pattern: &Spanned<String>) -> Result<Regex, ParseError> {
        let text = pattern.get_ref();
        match Regex::new(text) {
            Ok(regex) if regex.is_match("") => {
                Err(self.error(pattern.span(), format!("the pattern `{text}` matches even an empty line")))
            }
            Ok(regex) => Ok(regex),
            Err(why) => {
                Err(self.error(pattern.span(), format!("`{text}` is not a regular expression: {why}")))
            }
        }
    }

    fn template(&self, name: &Spanned<String>) -> Result<Template, ParseError> {
        let reject =
            |why: &dyn Display| self.error(name.span(), format!("template {}: {why}", name.get_ref()));
        let text = self.files.read(name.get_ref()).map_err(|error| reject(&error))?;
        Template::parse(name.get_ref(), text, &self.known).map_err(|error| reject(&error))
    }

    fn member(&self, member: Spanned<String>) -> Result<String, ParseError> {
        Known::check_member(member.get_ref()).map_err(|why| self.error(member.span(), why))?;
        Ok(member.into_inner())
    }

    fn port(&self, port: &Spanned<i64>, network: Option<NetworkKind>) -> Result<u16, ParseError> {
        match (u16::try_from(*port.get_ref()), network) {
            (_, None | Some(NetworkKind::Proxy)) => {
                Err(self.error(port.span(), "a fixed port needs `network = \"private\"`"))
            }
            (Ok(port @ 1..), _) => Ok(port),
            _ => Err(self.error(port.span(), "a port must be between 1 and 65535")),
        }
    }
}
