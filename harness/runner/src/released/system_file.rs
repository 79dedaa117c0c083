//! The view that earlier releases had of a system file: one kind of node. For a file with roles, that is the role which
//! clients use by default.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use nemesis::{Kind, NodeId};
use system_file::Check;
pub use system_file::Speaks;
use system_url::Account;

use crate::error::Error;
use crate::settings::plan::NetworkKind;
use crate::systems::load;

/// The content of a system file.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SystemFile {
    /// The name in titles and folders.
    pub name: String,
    /// The protocol of clients.
    pub protocol: Speaks,
    /// The user and the database of clients, for SQL databases.
    pub(crate) login: Option<Account>,
    /// Starts a node: a program and its arguments.
    pub start: Vec<String>,
    /// Runs once, when all nodes accept connections.
    pub setup: Option<Vec<String>>,
    /// How to check that a node serves. If none, the protocol decides.
    pub ready: Option<Ready>,
    /// How each member is written in `{members}` and `{peers}`.
    pub member: String,
    /// The network that it needs. With proxies, it can have either.
    pub network: NetworkKind,
    /// The port for clients in a private network, if not the usual one of the protocol.
    pub port: Option<u16>,
    /// The same for the other nodes.
    pub peer_port: Option<u16>,
    /// Whether nodes use the same port for clients and for each other.
    pub one_port: bool,
    /// Whether a killed node loses its data.
    pub forgets: bool,
    /// The number of nodes without `--nodes`.
    pub nodes: u16,
    /// The node that counts as the leader, if the protocol has no leader.
    pub primary: NodeId,
    /// The faults that it supports.
    pub faults: Vec<Kind>,
    /// Environment variables for the nodes.
    pub environment: BTreeMap<String, String>,
    /// The folder of the file. All commands run there.
    pub folder: PathBuf,
}

/// How to check that a node serves.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Ready {
    /// It accepts connections at its client port.
    Tcp,
    /// This URL answers with a status from 200 to 299.
    Http(String),
    /// This command exits with 0.
    Command(Vec<String>),
}

impl SystemFile {
    /// Reads a file.
    ///
    /// # Errors
    /// The file cannot be read, or its settings cannot work.
    pub fn read(path: &Path) -> Result<SystemFile, Error> {
        let file = load::read(path)?;
        let role = file.default_client_role().clone();
        let start = role.start().map(|start| start.words.clone()).unwrap_or_default();
        let ready = role.ready.map(|ready| match ready {
            Check::Http { url, .. } => Ready::Http(url),
            Check::Command(command) => Ready::Command(command.words),
            _ => Ready::Tcp,
        });
        Ok(SystemFile {
            name: file.name,
            protocol: file.protocol,
            login: file.login,
            start,
            setup: role.setup.map(|command| command.words),
            ready,
            member: role.member,
            network: file.network.unwrap_or(NetworkKind::Proxy),
            port: role.port,
            peer_port: role.peer_port,
            one_port: role.one_port,
            forgets: file.forgets,
            nodes: role.nodes.unwrap_or(1),
            primary: file.primary,
            faults: role.faults.unwrap_or_default(),
            environment: role.environment,
            folder: file.files.folder(Path::new("")),
        })
    }
}
