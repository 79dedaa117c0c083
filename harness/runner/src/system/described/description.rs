//! The content of a system file. `docs/testing/system-files.md` describes each key.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use nemesis::{Kind, NodeId};
use nix::sys::signal::Signal;

use super::node_limits::NodeLimits;
use super::parse;
use super::templates::Template;
use crate::application::Application;
use crate::cluster::own_faults::FaultCommands;
use crate::error::Error;
use crate::login::{GivenLogin, Login, Password};
use crate::plan::NetworkKind;
use crate::running::{Running, WrittenUrl};
use crate::system::catalogue::Entry;
use crate::system::file::Speaks;
use crate::system::layout::Timeouts;

/// A system file that was read and checked.
#[derive(Clone, Debug)]
pub(crate) struct Description {
    pub(crate) name: String,
    /// What it is, in one line.
    pub(crate) about: String,
    pub(crate) protocol: Speaks,
    /// The login of clients, if their protocol has one.
    pub(crate) login: Option<Login>,
    /// The queries of invariants log in with this, too.
    pub(crate) given_login: GivenLogin,
    pub(crate) application: Application,
    /// The faults that it defines, by name.
    pub(crate) own_faults: BTreeMap<String, FaultSpec>,
    /// None if the system runs in either network.
    pub(crate) network: Option<NetworkKind>,
    /// Why the system cannot have these faults.
    pub(crate) unsupported: BTreeMap<Kind, String>,
    /// Each role comes after those that it waits for.
    pub(crate) roles: Vec<RoleSpec>,
    /// Clients use the first of these whose role has nodes. The last one always has.
    pub(crate) connect_to: Vec<Destination>,
    /// The target of faults at the leader, if that cannot be observed.
    pub(crate) primary: NodeId,
    /// Whether a killed node loses its data.
    pub(crate) forgets: bool,
    pub(crate) options: BTreeMap<String, OptionSpec>,
    pub(crate) timeouts: Timeouts,
    /// Values for flags of `harness run`.
    pub(crate) defaults: BTreeMap<String, String>,
    pub(crate) agree: Option<CommandLine>,
    pub(crate) version: Option<CommandLine>,
    pub(crate) needs: Vec<Need>,
    /// More folders with programs. Each may contain one `*`.
    pub(crate) path: Vec<String>,
    pub(crate) files: Files,
    pub(crate) warnings: Vec<String>,
}

impl Description {
    /// Reads a file. Each error names the file and the line.
    pub(crate) fn read(path: &Path) -> Result<Description, Error> {
        let refuse = |why: String| Error::Plan(format!("{}: {why}", path.display()));
        let absolute = std::path::absolute(path).map_err(|error| refuse(error.to_string()))?;
        let text = history::read_text(&absolute).map_err(|error| refuse(error.to_string()))?;
        let folder = absolute.parent().unwrap_or(Path::new("/"));
        parse::description(&text, &Files::Folder(folder.to_owned())).map_err(refuse)
    }

    /// The description of a system that already runs: the smallest file that says so.
    pub(crate) fn of_url(text: &str, password: Option<Password>) -> Result<Description, Error> {
        let refuse = |why: String| Error::Plan(format!("this URL cannot be used: {why}"));
        let folder = std::env::current_dir().map_err(Error::file(Path::new(".")))?;
        let url = WrittenUrl::parse(text).map_err(refuse)?.relative_to(&folder);
        let protocol = url.protocol();
        if crate::registry::client(protocol).is_none() {
            return Err(refuse(
                "a service needs a system file with its ops; give this URL as `addresses` there".to_owned(),
            ));
        }

        let given = GivenLogin { password, ..GivenLogin::default() };
        let running = Running::of_url(&url, &given).map_err(refuse)?;
        let addresses = toml::Value::from(url.without_password());
        let file = format!("name = '{protocol}'\nprotocol = '{protocol}'\naddresses = {addresses}");
        let mut file = parse::description(&file, &Files::Folder(folder)).map_err(refuse)?;
        file.roles[0].runs = Runs::Already(Box::new(running));
        Ok(file)
    }

    /// The description of a system of the catalogue.
    pub(crate) fn built_in(entry: &'static Entry) -> Description {
        let files = Files::BuiltIn(entry);
        let text = files.read("system.toml").expect("each entry has a system file");
        parse::description(&text, &files).unwrap_or_else(|why| panic!("{}: {why}", entry.name()))
    }

    /// The role that clients use unless an option adds another one.
    pub(crate) fn default_client_role(&self) -> &RoleSpec {
        let last = self.connect_to.last().expect("clients have a role");
        self.roles.iter().find(|role| role.name == last.role).expect("the file was checked")
    }
}

/// One kind of node.
#[derive(Clone, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent keys of a file")]
pub(crate) struct RoleSpec {
    pub(crate) name: String,
    /// Whether it is the top level of a file without roles.
    pub(crate) is_implicit: bool,
    /// The line at which it begins.
    pub(crate) line: usize,
    pub(crate) runs: Runs,
    /// The program under test, if it is not the first word of `start`.
    pub(crate) program: Option<String>,
    /// More arguments for a node that replaces a member.
    pub(crate) join: Vec<String>,
    pub(crate) stop_signal: Option<Signal>,
    pub(crate) refuses_root: bool,
    pub(crate) leaves_shared_memory: bool,
    /// None only if another system decides. The same holds for `faults`.
    pub(crate) nodes: Option<u16>,
    pub(crate) node_limits: NodeLimits,
    pub(crate) faults: Option<Vec<Kind>>,
    /// Faults that are not part of `all`.
    pub(crate) faults_by_name: Vec<Kind>,
    /// An option, and the value that it must have for the role to exist.
    pub(crate) only_if: Option<(String, String)>,
    /// The protocol in which its nodes are probed.
    pub(crate) protocol: Option<&'static str>,
    pub(crate) prepare: Option<CommandLine>,
    pub(crate) setup: Option<CommandLine>,
    pub(crate) ready: Option<Check>,
    pub(crate) leader: Option<Check>,
    pub(crate) templates: Vec<Template>,
    /// How a node is written in `{members}` and `{peers}`.
    pub(crate) member: String,
    pub(crate) port: Option<u16>,
    pub(crate) peer_port: Option<u16>,
    pub(crate) one_port: bool,
    pub(crate) environment: BTreeMap<String, String>,
    /// Patterns for the variables of the harness that nodes do not get.
    pub(crate) unset: Vec<String>,
    /// Defaults for `--set`.
    pub(crate) set: BTreeMap<String, String>,
    /// The arguments for a setting that is no option, with `{name}` and `{value}`.
    pub(crate) set_as: Vec<String>,
    pub(crate) needs: Vec<Need>,
}

/// What the nodes of a role run.
#[derive(Clone, Debug)]
pub(crate) enum Runs {
    Command(CommandLine),
    /// A system of the catalogue, or the path of another system file.
    System(String),
    /// Nothing that the harness starts.
    Already(Box<Running>),
}

impl RoleSpec {
    /// How its nodes are reached, if they already run.
    pub(crate) fn running(&self) -> Option<&Running> {
        if let Runs::Already(running) = &self.runs { Some(running) } else { None }
    }
}

/// A table `[fault.NAME]`.
#[derive(Clone, Debug)]
pub(crate) struct FaultSpec {
    pub(crate) commands: FaultCommands<CommandLine>,
    /// Its default target, such as `db.one`.
    pub(crate) nodes: Option<String>,
    pub(crate) causes_failover: bool,
    pub(crate) line: usize,
}

/// Where clients connect.
#[derive(Clone, Debug)]
pub(crate) struct Destination {
    pub(crate) role: String,
    pub(crate) follows_leader: bool,
}

/// A setting that the file declares.
#[derive(Clone, Debug)]
pub(crate) struct OptionSpec {
    pub(crate) default: String,
    pub(crate) about: String,
    /// Empty if any value is allowed.
    pub(crate) values: Vec<String>,
}

/// Something that must be installed.
#[derive(Clone, Debug)]
pub(crate) struct Need {
    pub(crate) name: String,
    /// Exits with 0 if it is installed. Without a command, the name is that of a program.
    pub(crate) check: Option<CommandLine>,
    /// How to install it.
    pub(crate) install: String,
}

/// A question to a node, with the answer yes or no.
#[derive(Clone, Debug)]
pub(crate) enum Check {
    /// Whether it accepts connections.
    Tcp,
    /// Whether this URL answers with a status from 200 to 299.
    Http(String),
    /// Whether this command exits with 0.
    Command(CommandLine),
}

/// A program and its arguments, with placeholders.
#[derive(Clone, Debug)]
pub(crate) struct CommandLine {
    pub(crate) words: Vec<String>,
    /// The files beside the system file that has this command. It runs in their folder.
    pub(crate) files: Files,
}

/// The files of a system.
#[derive(Clone, Debug)]
pub(crate) enum Files {
    Folder(PathBuf),
    BuiltIn(&'static Entry),
}

impl Files {
    pub(crate) fn read(&self, name: &str) -> io::Result<String> {
        match self {
            Files::Folder(folder) => history::read_text(&folder.join(name)).map_err(io::Error::other),
            Files::BuiltIn(entry) => {
                entry.file(name).map(str::to_owned).ok_or(io::ErrorKind::NotFound.into())
            }
        }
    }

    /// A path that the system file gives relative to itself.
    pub(crate) fn resolve(&self, path: &str) -> String {
        match self {
            Files::Folder(folder) => folder.join(path).to_string_lossy().into_owned(),
            Files::BuiltIn(_) => path.to_owned(),
        }
    }

    /// Their folder during the run that has this folder. Built-in files are unpacked there.
    pub(crate) fn folder(&self, run: &Path) -> PathBuf {
        match self {
            Files::Folder(folder) => folder.clone(),
            Files::BuiltIn(entry) => run.join("systems").join(entry.name()),
        }
    }
}
