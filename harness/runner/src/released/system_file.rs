//! A system file as earlier releases represented it, with only one kind of node. For a file with roles, it
//! describes the role that clients use by default.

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
    /// The name used in titles and directory names.
    pub name: String,
    /// The protocol that clients use.
    pub protocol: Speaks,
    /// The user and the database that SQL clients connect with.
    pub(crate) login: Option<Account>,
    /// The command that starts a node: a program and its arguments.
    pub start: Vec<String>,
    /// The command that runs once, after all nodes accept connections.
    pub setup: Option<Vec<String>>,
    /// The readiness check for a node. If `None`, the protocol's own check is used.
    pub ready: Option<Ready>,
    /// The template for one cluster member in the lists that the `{members}` and `{peers}` placeholders
    /// expand to.
    pub member: String,
    /// The network that the system needs. A system that works with proxies also works in a private network.
    pub network: NetworkKind,
    /// The client port in a private network, if it differs from the protocol's default.
    pub port: Option<u16>,
    /// The peer port in a private network, if it differs from the default.
    pub peer_port: Option<u16>,
    /// Whether nodes use the same port for clients and for each other.
    pub one_port: bool,
    /// Whether a killed node loses its data.
    pub forgets: bool,
    /// The number of nodes if `--nodes` is not given.
    pub nodes: u16,
    /// The node that counts as the leader, if the protocol has no leader.
    pub primary: NodeId,
    /// The faults that the system supports.
    pub faults: Vec<Kind>,
    /// Environment variables for the nodes.
    pub environment: BTreeMap<String, String>,
    /// The directory that contains the file. All commands run there.
    pub folder: PathBuf,
}

/// A readiness check for a node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Ready {
    /// The node accepts connections on its client port.
    Tcp,
    /// This URL responds with a status from 200 to 299.
    Http(String),
    /// This command exits with 0.
    Command(Vec<String>),
}

impl SystemFile {
    /// Reads and validates a system file.
    ///
    /// # Errors
    /// Fails if the file can't be read or its settings are invalid.
    pub fn read(path: &Path) -> Result<SystemFile, Error> {
        let file = load::read(path)?;
        let role = file.default_client_role().clone();
        let start = role.start().map_or_default(|start| start.words.clone());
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
