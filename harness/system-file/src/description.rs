//! The content of a system file. `docs/testing/system-files.md` describes each key.

use std::collections::BTreeMap;
use std::path::PathBuf;

use nemesis::{Kind, NodeId};
use strum::{EnumString, IntoStaticStr};
use system_url::{Account, GivenLogin, Resolved};

use crate::application::{Application, HTTP};
use crate::files::{CommandLine, Files};
use crate::node_limits::NodeLimits;
use crate::output::OutputPatterns;
use crate::placeholders::{self, ADVERTISED_SECOND_PORT};
use crate::templates::Template;
use crate::timeouts::Timeouts;
use crate::variation::Variation;

/// The faults that the file system of the harness can cause, on any node that survives a kill.
pub const DISK_FAULTS: &[Kind] =
    &[Kind::Power, Kind::SlowDisk, Kind::FullDisk, Kind::FailedSync, Kind::BitFlip];

/// A system file that was read and checked.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Description {
    /// The name in titles and folders.
    pub name: String,
    /// What it is, in one line.
    pub about: String,
    /// The protocol of clients.
    pub protocol: Speaks,
    /// The login of clients, if their protocol has one.
    pub login: Option<Account>,
    /// The queries of invariants log in with this, too.
    pub given_login: GivenLogin,
    /// The ops and invariants that it defines.
    pub application: Application,
    /// The faults that it defines, by name.
    pub own_faults: BTreeMap<String, FaultSpec>,
    /// None if the system runs in either network.
    pub network: Option<NetworkKind>,
    /// Why the system cannot have these faults.
    pub unsupported: BTreeMap<Kind, String>,
    /// Each role comes after those that it waits for.
    pub roles: Vec<RoleSpec>,
    /// Clients use the first of these whose role has nodes. The last one always has.
    pub connect_to: Vec<Destination>,
    /// The target of faults at the leader, if that cannot be observed.
    pub primary: NodeId,
    /// Whether a killed node loses its data.
    pub forgets: bool,
    /// The settings that it declares, by name.
    pub options: BTreeMap<String, OptionSpec>,
    /// The time limits that it gives.
    pub timeouts: Timeouts,
    /// Values for flags of `harness run`.
    pub defaults: BTreeMap<String, String>,
    /// What a search varies.
    pub variations: Vec<Variation>,
    /// Exits with 0 if the nodes hold the same data.
    pub agree: Option<CommandLine>,
    /// Prints the version of the system.
    pub version: Option<CommandLine>,
    /// What must be installed.
    pub needs: Vec<Need>,
    /// More folders with programs. Each may contain one `*`.
    pub path: Vec<String>,
    /// The Compose files whose services are its nodes, if it has any.
    pub compose: Option<ComposeSource>,
    /// The files beside it.
    pub files: Files,
    /// What is probably a mistake, with its line.
    pub warnings: Vec<String>,
}

impl Description {
    /// The role that clients use unless an option adds another one.
    pub fn default_client_role(&self) -> &RoleSpec {
        let last = self.connect_to.last().expect("clients have a role");
        self.roles.iter().find(|role| role.name == last.role).expect("the file was checked")
    }

    /// The command of its client program, if it has one.
    pub fn client_program(&self) -> Option<CommandLine> {
        let Speaks::Command(words) = &self.protocol else { return None };
        Some(CommandLine::new(words.clone(), self.files.clone()))
    }

    /// Whether nodes tell each other one address by which all know them.
    pub fn advertises_addresses(&self) -> bool {
        self.roles.iter().flat_map(RoleSpec::placeholders).any(placeholders::is_advertised)
    }

    /// Whether they do so for their second port.
    pub fn advertises_second_ports(&self) -> bool {
        self.roles.iter().flat_map(RoleSpec::placeholders).any(|name| name == ADVERTISED_SECOND_PORT)
    }
}

/// The keys of a system file that say how to read a Compose project.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct ComposeSource {
    /// The Compose files. Later files override earlier ones.
    pub files: Vec<PathBuf>,
    /// True if only the main file is named, so that its usual override file applies too.
    pub includes_override: bool,
    /// The profiles to enable.
    pub profiles: Vec<String>,
    /// The services that run once before the clients start.
    pub one_shot: Vec<String>,
    /// The overridden bind mounts, as `SERVICE:TARGET`. Each has true if it is copied, and false if it starts empty.
    pub mounts: BTreeMap<String, bool>,
}

impl ComposeSource {
    /// The project with this main file.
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

/// The protocol of a system file.
#[derive(Clone, PartialEq, Eq, Debug)]
#[expect(clippy::exhaustive_enums, reason = "it was released like this")]
pub enum Speaks {
    /// The name of a built-in client, or `http`.
    Known(&'static str),
    /// That of a client program, which is started for each client.
    Command(Vec<String>),
}

impl Speaks {
    /// The name of its built-in client. Only such a client can ask nodes for their leader and version.
    pub fn built_in(&self) -> Option<&'static str> {
        match self {
            Speaks::Known(HTTP) | Speaks::Command(_) => None,
            Speaks::Known(name) => Some(name),
        }
    }
}

/// What connects the nodes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, IntoStaticStr, EnumString)]
#[strum(serialize_all = "kebab-case")]
#[expect(clippy::exhaustive_enums, reason = "it was released like this")]
pub enum NetworkKind {
    /// All nodes are on loopback, and each link is a TCP proxy.
    Proxy,
    /// Each node has a host of its own, and all packets pass a switch.
    Private,
}

impl NetworkKind {
    /// The name in flags and records.
    pub fn as_str(self) -> &'static str {
        self.into()
    }
}

/// One kind of node.
#[derive(Clone, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent keys of a file")]
#[non_exhaustive]
pub struct RoleSpec {
    /// Its name in flags and placeholders.
    pub name: String,
    /// Whether it is the top level of a file without roles.
    pub is_implicit: bool,
    /// The line at which it begins.
    pub line: usize,
    /// What its nodes run.
    pub runs: Runs,
    /// The program under test, if it is not the first word of `start`.
    pub program: Option<String>,
    /// More arguments for a node that replaces a member.
    pub join: Vec<String>,
    /// The signal for an orderly shutdown, such as `SIGINT`.
    pub stop_signal: Option<String>,
    /// Whether its program refuses to run as root.
    pub refuses_root: bool,
    /// Whether a killed node leaves shared memory behind.
    pub leaves_shared_memory: bool,
    /// The default number of nodes. None only if another system decides.
    pub nodes: Option<u16>,
    /// The numbers of nodes that it can have.
    pub node_limits: NodeLimits,
    /// The faults that `all` stands for. None only if another system decides.
    pub faults: Option<Vec<Kind>>,
    /// Faults that are not part of `all`.
    pub faults_by_name: Vec<Kind>,
    /// An option, and the value that it must have for the role to exist.
    pub only_if: Option<(String, String)>,
    /// The protocol in which its nodes are probed.
    pub protocol: Option<&'static str>,
    /// The login at its nodes, if their Compose services define one.
    pub login: Option<Account>,
    /// Runs on each node before its first start.
    pub prepare: Option<CommandLine>,
    /// Runs on the first node, when all accept connections.
    pub setup: Option<CommandLine>,
    /// The commands that the fault `maintenance` runs for a node, by name.
    pub maintenance: BTreeMap<String, CommandLine>,
    /// Whether a node serves.
    pub ready: Option<Check>,
    /// Whether a node leads.
    pub leader: Option<Check>,
    /// The lines of its nodes' output that are reported.
    pub output: OutputPatterns,
    /// The configuration files of each node.
    pub templates: Vec<Template>,
    /// How a node is written in `{members}` and `{peers}`.
    pub member: String,
    /// Whether its nodes accept connections. A worker does not.
    pub listens: bool,
    /// Whether a node that ends by itself is started again.
    pub is_supervised: bool,
    /// The port for clients in a private network.
    pub port: Option<u16>,
    /// The same for the other nodes.
    pub peer_port: Option<u16>,
    /// Whether nodes use the same port for clients and for each other.
    pub one_port: bool,
    /// Variables for its commands.
    pub environment: BTreeMap<String, String>,
    /// Patterns for the variables of the harness that nodes do not get.
    pub unset: Vec<String>,
    /// Defaults for `--set`.
    pub set: BTreeMap<String, String>,
    /// The arguments for a setting that is no option, with `{name}` and `{value}`.
    pub set_as: Vec<String>,
    /// What must be installed if the role exists.
    pub needs: Vec<Need>,
}

impl RoleSpec {
    /// The URL of its nodes, if they already run.
    pub fn running(&self) -> Option<&Resolved> {
        if let Runs::Already(running) = &self.runs { Some(running) } else { None }
    }

    /// The Compose services that its nodes run. Empty if they are not containers.
    pub fn services(&self) -> &[String] {
        if let Runs::Services(services) = &self.runs { services } else { &[] }
    }

    /// The command that starts a node, unless another system does that or the nodes already run.
    pub fn start(&self) -> Option<&CommandLine> {
        if let Runs::Command(start) = &self.runs { Some(start) } else { None }
    }

    /// Its commands, each with its key.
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

    /// The names of all placeholders in its commands, environment and templates.
    pub fn placeholders(&self) -> impl Iterator<Item = &str> {
        let words = self.commands().into_iter().flat_map(|(_, command)| &command.words);
        let templates = self.templates.iter().map(|template| &template.text);
        words.chain(self.environment.values()).chain(templates).flat_map(|text| placeholders::names(text))
    }
}

/// What the nodes of a role run.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Runs {
    /// The key `start`.
    Command(CommandLine),
    /// A system of the catalogue, or the path of another system file.
    System(String),
    /// Nothing that the harness starts.
    Already(Box<Resolved>),
    /// The services of a Compose project. Each replica is a node.
    Services(Vec<String>),
}

/// A table `[fault.NAME]`.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct FaultSpec {
    /// They run once for each node of the fault.
    pub commands: FaultCommands<CommandLine>,
    /// Its default target, such as `db.one`.
    pub nodes: Option<String>,
    /// Whether it takes a leader away, so that a run waits for a failover.
    pub causes_failover: bool,
    /// The line at which it begins.
    pub line: usize,
}

/// The commands of such a fault.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct FaultCommands<C> {
    /// Injects the fault.
    pub begin: C,
    /// Ends the fault.
    pub heal: C,
    /// Exits with 0 while the fault has an effect.
    pub effect: Option<C>,
}

impl<C> FaultCommands<C> {
    /// Each command with its key.
    pub fn with_keys(&self) -> impl Iterator<Item = (&'static str, &C)> {
        let effect = self.effect.as_ref().map(|effect| ("effect", effect));
        [("begin", &self.begin), ("heal", &self.heal)].into_iter().chain(effect)
    }

    /// Converts each command. `convert` also gets its key.
    pub fn map<D>(&self, convert: impl Fn(&str, &C) -> D) -> FaultCommands<D> {
        FaultCommands {
            begin: convert("begin", &self.begin),
            heal: convert("heal", &self.heal),
            effect: self.effect.as_ref().map(|effect| convert("effect", effect)),
        }
    }
}

/// Where clients connect.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Destination {
    /// The name of the role.
    pub role: String,
    /// Whether they connect only to its leader.
    pub follows_leader: bool,
}

/// A setting that the file declares.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct OptionSpec {
    /// Its value without `--set`.
    pub default: String,
    /// What it does.
    pub about: String,
    /// Empty if any value is allowed.
    pub values: Vec<String>,
}

/// Something that must be installed.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Need {
    /// Its name in messages.
    pub name: String,
    /// Exits with 0 if it is installed. Without a command, the name is that of a program.
    pub check: Option<CommandLine>,
    /// How to install it.
    pub install: String,
}

/// A question to a node, with the answer yes or no.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Check {
    /// Whether it accepts connections.
    Tcp,
    /// Whether this URL answers with a status from 200 to 299.
    #[non_exhaustive]
    Http {
        /// It begins with `http://`.
        url: String,
        /// A text that the body of the answer must contain.
        contains: Option<String>,
    },
    /// Whether this command exits with 0.
    Command(CommandLine),
}
