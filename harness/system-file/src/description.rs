//! The content of a system file. `docs/testing/system-files.md` describes each key.

use std::collections::BTreeMap;
use std::path::PathBuf;

use nemesis::{Kind, NodeId, Nodes};
use strum::{EnumString, IntoStaticStr};

use crate::application::{Application, HTTP};
use crate::files::{CommandLine, Files};
use crate::node_limits::NodeLimits;
use crate::output::OutputPatterns;
use crate::placeholders::{self, ADVERTISED_SECOND_PORT};
use crate::templates::Template;
use crate::timeouts::Timeouts;
use crate::url::{Account, GivenLogin, Resolved};
use crate::variation::Variation;

/// A parsed and validated system file.
#[derive(Clone, Debug)]
pub struct Description {
    /// The name used in titles and directory names.
    pub name: String,
    /// A one-line description of the system.
    pub about: String,
    /// The protocol that clients use.
    pub protocol: Speaks,
    /// The account that clients log in with, if their protocol needs one.
    pub login: Option<Account>,
    /// The login settings from the file, without defaults. Invariant queries use them too.
    pub given_login: GivenLogin,
    /// The custom ops and invariants.
    pub application: Application,
    /// The custom faults, by name.
    pub custom_faults: BTreeMap<String, FaultSpec>,
    /// True if the nodes must be hidden from other local users: by the private network, or else by a password
    /// that the harness generates.
    pub random_password: bool,
    /// The network to use. `None` if the system runs in either network.
    pub network: Option<NetworkKind>,
    /// The unsupported faults, each with the reason.
    pub unsupported: BTreeMap<Kind, String>,
    /// The roles in startup order. Each role comes after the roles that it waits for.
    pub roles: Vec<RoleSpec>,
    /// The roles that clients may connect to, in order of preference. Clients use the first role that is
    /// enabled. The last role is always enabled.
    pub connect_to: Vec<Destination>,
    /// The node that is assumed to be the leader if the real leader can't be observed.
    pub primary: NodeId,
    /// The nodes that don't have to serve their clients. A run may have fewer nodes than this set names.
    pub standbys: Nodes,
    /// Whether a killed node loses its data.
    pub forgets: bool,
    /// The declared options, by name.
    pub options: BTreeMap<String, OptionSpec>,
    /// The timeouts that the file sets.
    pub timeouts: Timeouts,
    /// Defaults for flags of `harness run`.
    pub defaults: BTreeMap<String, String>,
    /// The settings that a search varies.
    pub variations: Vec<Variation>,
    /// A command that exits with 0 if all nodes hold the same data.
    pub agree: Option<CommandLine>,
    /// A command that prints the system's version.
    pub version: Option<CommandLine>,
    /// The dependencies that must be installed.
    pub needs: Vec<Need>,
    /// Extra directories to search for programs. Each may contain one `*`.
    pub path: Vec<String>,
    /// The Compose project whose services are the system's nodes, if any.
    pub compose: Option<ComposeSource>,
    /// The files next to the system file.
    pub files: Files,
    /// Warnings about likely mistakes, with line numbers.
    pub warnings: Vec<String>,
}

impl Description {
    /// Returns the last role in `connect_to`, which clients use unless an option enables an earlier role.
    pub fn default_client_role(&self) -> &RoleSpec {
        let last = self.connect_to.last().expect("clients have a role");
        self.roles.iter().find(|role| role.name == last.role).expect("the file was checked")
    }

    /// Returns the command of the system's client program, if it has one.
    pub fn client_program(&self) -> Option<CommandLine> {
        let Speaks::Command(words) = &self.protocol else { return None };
        Some(CommandLine::new(words.clone(), self.files.clone()))
    }

    /// True if each node advertises a single address to all of its peers.
    pub fn advertises_addresses(&self) -> bool {
        self.roles.iter().flat_map(RoleSpec::placeholders).any(placeholders::is_advertised)
    }

    /// True if nodes advertise their second port to their peers.
    pub fn advertises_second_ports(&self) -> bool {
        self.roles.iter().flat_map(RoleSpec::placeholders).any(|name| name == ADVERTISED_SECOND_PORT)
    }
}

/// The keys of a system file that say how to read a Compose project.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ComposeSource {
    /// The Compose files. Later files override earlier ones.
    pub files: Vec<PathBuf>,
    /// True if the default override file, such as `compose.override.yaml`, also applies. That is the case
    /// when `compose` is a single path rather than a list.
    pub includes_override: bool,
    /// The profiles to enable.
    pub profiles: Vec<String>,
    /// The services that run once before the clients start.
    pub one_shot: Vec<String>,
    /// Overrides for bind mounts, keyed by `SERVICE:TARGET`. The value is true to copy the mount's contents,
    /// or false to start empty.
    pub mounts: BTreeMap<String, bool>,
}

impl ComposeSource {
    /// Creates a project from one Compose file and its default override file.
    pub fn from_file(file: PathBuf) -> ComposeSource {
        ComposeSource {
            files: vec![file],
            includes_override: true,
            profiles: Vec::new(),
            one_shot: Vec::new(),
            mounts: BTreeMap::new(),
        }
    }
}

/// The protocol that clients use to talk to the system.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Speaks {
    /// The name of a built-in client, or `http`.
    Known(&'static str),
    /// The command of a client program, which is started for each client.
    Command(Vec<String>),
    /// No protocol is needed, because every op runs its own command.
    OnlyCommands,
}

impl Speaks {
    /// Returns the name of the built-in client, or `None` for HTTP and the user's programs. Only built-in
    /// clients can query nodes for their leader and version.
    pub fn built_in(&self) -> Option<&'static str> {
        match self {
            Speaks::Known(HTTP) | Speaks::Command(_) | Speaks::OnlyCommands => None,
            Speaks::Known(name) => Some(name),
        }
    }
}

/// The kind of network that connects the nodes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, IntoStaticStr, EnumString)]
#[strum(serialize_all = "kebab-case")]
pub enum NetworkKind {
    /// All nodes are on loopback, and each link is a TCP proxy.
    Proxy,
    /// Each node has its own host, and all packets pass through a switch.
    Private,
}

impl NetworkKind {
    /// Returns the network's name, as used on the command line and in run records.
    pub fn as_str(self) -> &'static str {
        self.into()
    }
}

/// A role: a group of nodes with the same configuration.
#[derive(Clone, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent keys of a file")]
pub struct RoleSpec {
    /// The name used in flags and placeholders.
    pub name: String,
    /// True if the role is the top level of a file without `[role.NAME]` tables.
    pub is_implicit: bool,
    /// The line at which the role's definition begins.
    pub line: usize,
    /// The command, system or services that the nodes run.
    pub runs: Runs,
    /// The program under test, if it is not the first word of `start`.
    pub program: Option<String>,
    /// Extra arguments for a node that replaces a member.
    pub join: Vec<String>,
    /// The signal for a graceful shutdown, such as `SIGINT`.
    pub stop_signal: Option<String>,
    /// True if the role's program won't run as root.
    pub refuses_root: bool,
    /// Whether a killed node leaves shared memory behind.
    pub leaves_shared_memory: bool,
    /// The default number of nodes. `None` if the role includes another system and inherits that system's
    /// number.
    pub nodes: Option<u16>,
    /// The allowed node counts.
    pub node_limits: NodeLimits,
    /// The faults that `--nemesis all` selects. `None` if the role includes another system and inherits that
    /// system's faults.
    pub faults: Option<Vec<Kind>>,
    /// Faults that are only injected when requested by name, and not by `--nemesis all`.
    pub faults_by_name: Vec<Kind>,
    /// An option, and the value that it must have for the role to exist.
    pub only_if: Option<(String, String)>,
    /// The built-in protocol that the harness uses to query the status of the role's nodes.
    pub protocol: Option<&'static str>,
    /// The account for logging in to the nodes, if their Compose services define one.
    pub login: Option<Account>,
    /// A command that runs on each node before its first start.
    pub prepare: Option<CommandLine>,
    /// A command that runs on the first node, once all of the role's nodes accept connections.
    pub setup: Option<CommandLine>,
    /// The commands that the fault `maintenance` runs for a node, by name.
    pub maintenance: BTreeMap<String, CommandLine>,
    /// Checks whether a node is ready.
    pub ready: Option<Check>,
    /// Checks whether a node is the leader.
    pub leader: Option<Check>,
    /// The patterns for log lines that are reported as findings or notes.
    pub output: OutputPatterns,
    /// The configuration files of each node.
    pub templates: Vec<Template>,
    /// The template for one node's entry in the `{members}` and `{peers}` lists. The default is `{address}`.
    pub member: String,
    /// True if the role's nodes accept connections. False for a background worker, for example.
    pub listens: bool,
    /// Whether a node is restarted when it exits unexpectedly.
    pub is_supervised: bool,
    /// The port for clients in a private network.
    pub port: Option<u16>,
    /// The port for other nodes in a private network.
    pub peer_port: Option<u16>,
    /// Whether nodes use the same port for clients and for each other.
    pub one_port: bool,
    /// Environment variables for the role's commands.
    pub environment: BTreeMap<String, String>,
    /// Patterns for the environment variables that nodes don't inherit from the harness.
    pub unset: Vec<String>,
    /// Defaults for `--set`.
    pub set: BTreeMap<String, String>,
    /// The command-line arguments that pass a `--set` value to a node, unless the file declares it as an
    /// option. The default is `["--{name}", "{value}"]`.
    pub set_as: Vec<String>,
    /// The dependencies that must be installed if the role is enabled.
    pub needs: Vec<Need>,
}

impl RoleSpec {
    /// Returns the URL of the role's nodes, if they are external.
    pub fn running(&self) -> Option<&Resolved> {
        if let Runs::Already(running) = &self.runs { Some(running) } else { None }
    }

    /// Returns the Compose services that the role's nodes run. Empty if the nodes aren't containers.
    pub fn services(&self) -> &[String] {
        if let Runs::Services(services) = &self.runs { services } else { &[] }
    }

    /// Returns the command that starts a node. `None` for included systems, external nodes and containers.
    pub fn start(&self) -> Option<&CommandLine> {
        if let Runs::Command(start) = &self.runs { Some(start) } else { None }
    }

    /// Returns the role's startup and check commands, each with its key in the system file.
    pub fn commands(&self) -> Vec<(&'static str, &CommandLine)> {
        let mut commands = Vec::new();
        commands.extend(self.start().map(|command| ("start", command)));
        commands.extend(self.prepare.iter().map(|command| ("prepare", command)));
        commands.extend(self.setup.iter().map(|command| ("setup", command)));
        for (key, check) in [("ready", &self.ready), ("leader", &self.leader)] {
            if let Some(Check::Command(command)) = check {
                commands.push((key, command));
            }
        }
        commands
    }

    /// Returns the names of the placeholders in the role's startup and check commands, environment and
    /// templates.
    pub fn placeholders(&self) -> impl Iterator<Item = &str> {
        let words = self.commands().into_iter().flat_map(|(_, command)| &command.words);
        let templates = self.templates.iter().map(|template| &template.text);
        words.chain(self.environment.values()).chain(templates).flat_map(|text| placeholders::names(text))
    }
}

/// The source of a role's nodes.
#[derive(Clone, Debug)]
pub enum Runs {
    /// The harness starts each node with this command, from the `start` key.
    Command(CommandLine),
    /// The name of a bundled or catalog system, or the path of another system file.
    System(String),
    /// An external cluster, which the harness doesn't start.
    Already(Box<Resolved>),
    /// The services of a Compose project. Each replica is a node.
    Services(Vec<String>),
}

/// A custom fault, defined by a `[fault.NAME]` table.
#[derive(Clone, Debug)]
pub struct FaultSpec {
    /// The commands, which run once for each target node.
    pub commands: FaultCommands<CommandLine>,
    /// The default target, such as `db.one`.
    pub nodes: Option<String>,
    /// True if the fault makes a leader unavailable, so that the run should wait for a failover.
    pub causes_failover: bool,
    /// The line at which the fault's definition begins.
    pub line: usize,
}

/// The commands of a custom fault.
#[derive(Clone, Debug)]
pub struct FaultCommands<C> {
    /// Injects the fault.
    pub begin: C,
    /// Ends the fault.
    pub heal: C,
    /// Exits with 0 while the fault has an effect.
    pub effect: Option<C>,
}

impl<C> FaultCommands<C> {
    /// Returns each command with its key in the system file, such as `begin`.
    pub fn with_keys(&self) -> impl Iterator<Item = (&'static str, &C)> {
        let effect = self.effect.as_ref().map(|effect| ("effect", effect));
        [("begin", &self.begin), ("heal", &self.heal)].into_iter().chain(effect)
    }

    /// Converts each command. `convert` receives the command's key, such as `begin`, and the command.
    pub fn map<D>(&self, convert: impl Fn(&str, &C) -> D) -> FaultCommands<D> {
        FaultCommands {
            begin: convert("begin", &self.begin),
            heal: convert("heal", &self.heal),
            effect: self.effect.as_ref().map(|effect| convert("effect", effect)),
        }
    }
}

/// A role that clients connect to.
#[derive(Clone, Debug)]
pub struct Destination {
    /// The name of the role.
    pub role: String,
    /// Whether clients connect only to the role's leader.
    pub follows_leader: bool,
}

/// An option from the file's `options` table, which users can change with `--set`.
#[derive(Clone, Debug)]
pub struct OptionSpec {
    /// The value to use unless `--set` overrides it.
    pub default: String,
    /// A description of the option.
    pub about: String,
    /// The allowed values. Empty if any value is allowed.
    pub values: Vec<String>,
}

/// A dependency that must be installed.
#[derive(Clone, Debug)]
pub struct Need {
    /// The name used in messages.
    pub name: String,
    /// A command that exits with 0 if the dependency is installed. If `None`, `name` is looked up as a
    /// program.
    pub check: Option<CommandLine>,
    /// Installation instructions.
    pub install: String,
}

/// A check that a node passes or fails.
#[derive(Clone, Debug)]
pub enum Check {
    /// Passes if the node accepts connections.
    Tcp,
    /// Passes if the URL responds with a status from 200 to 299.
    Http {
        /// The URL, which begins with `http://`.
        url: String,
        /// A string that the response body must contain.
        contains: Option<String>,
    },
    /// Passes if this command exits with 0.
    Command(CommandLine),
}
