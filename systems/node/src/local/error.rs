//! The errors that end the `cluster` command.

use std::io;
use std::path::PathBuf;

use super::process::Exit;

const USAGE: u8 = 254;

#[derive(Debug, thiserror::Error)]
pub(super) enum ClusterError {
    #[error(
        "--{0} is not supported here, because this command chooses each node's name, directory and loopback addresses, and connects without credentials\n  hint: start the nodes yourself instead"
    )]
    ReservedFlag(String),
    #[error("{0} is in use by another `cluster` command")]
    DirectoryInUse(PathBuf),
    #[error("{0} is not empty, and was not created by this command\n  hint: choose a new or empty directory")]
    ForeignDirectory(PathBuf),
    #[error("{0} belongs to a cluster of {1}\n  hint: choose a different directory")]
    OtherServer(PathBuf, String),
    #[error(
        "{0} contains a cluster of {1} nodes\n  hint: omit --nodes, and use the actions `add` and `remove`"
    )]
    NodeCount(PathBuf, usize),
    #[error("{0} is damaged: {1}")]
    Manifest(PathBuf, serde_json::Error),
    #[error("{node} needs port {port}, which is stored in its data: {source}")]
    PortInUse { node: String, port: u16, source: io::Error },
    #[error("there is no free port from {first} upward: {source}\n  hint: choose a different --port")]
    NoFreePort { first: u16, source: io::Error },
    #[error("{0}: {1}")]
    Directory(PathBuf, io::Error),
    #[error("{0}: {1}")]
    File(PathBuf, io::Error),
    #[error("cannot start {0}: {1}")]
    Spawn(PathBuf, io::Error),
    #[error("{node} {exit} before the cluster was ready:\n{log}")]
    Startup { node: String, exit: Exit, log: String },
    #[error("an action failed")]
    ActionFailed,
    #[error(transparent)]
    System(#[from] io::Error),
}

impl ClusterError {
    pub(super) fn exit_code(&self) -> u8 {
        match self {
            ClusterError::ReservedFlag(_)
            | ClusterError::DirectoryInUse(_)
            | ClusterError::ForeignDirectory(_)
            | ClusterError::OtherServer(..)
            | ClusterError::NodeCount(..)
            | ClusterError::Manifest(..)
            | ClusterError::PortInUse { .. }
            | ClusterError::NoFreePort { .. }
            | ClusterError::Directory(..) => USAGE,
            ClusterError::Startup { exit, .. } => exit.failure_code(),
            ClusterError::File(..)
            | ClusterError::Spawn(..)
            | ClusterError::ActionFailed
            | ClusterError::System(_) => 1,
        }
    }
}
