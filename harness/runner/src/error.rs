//! Why a run could not be carried out. Never a verdict on the system.

use std::io;
use std::path::{Path, PathBuf};
use std::process::ExitStatus;

use history::WriteError;
use nemesis::NodeId;
use nemesis_net::process::describe;
use nemesis_net::{LaunchError, NetworkError};

use crate::containers::ContainerError;

/// The exit code for wrong input.
const WRONG: u8 = 254;

/// A run that ended without a verdict.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The plan names something unknown, or a combination that is not possible.
    #[error("{0}")]
    Plan(String),
    /// A node ended while the cluster started.
    #[error("{node} exited during startup ({}){}; from {}:\n{output}", describe(*status), hint(*status), stderr.display())]
    Start {
        /// The node.
        node: NodeId,
        /// Its exit status.
        status: ExitStatus,
        /// The file with its output.
        stderr: PathBuf,
        /// The first and the last lines of it.
        output: String,
    },
    /// The `setup` command of a system file failed.
    #[error("the system's setup command failed ({how}); its output:\n{output}")]
    Setup {
        /// Its exit status, or that it took too long.
        how: String,
        /// The first and the last lines of its output.
        output: String,
    },
    /// A system that the user described does not start.
    #[error(transparent)]
    OwnSystem(Box<Error>),
    /// The nodes run, but do not serve clients.
    #[error("not ready within {seconds} s: {missing}")]
    NotReady {
        /// The time limit.
        seconds: u64,
        /// The nodes that do not serve, or whatever else is missing.
        missing: String,
    },
    /// A program could not be started.
    #[error(transparent)]
    Launch(#[from] LaunchError),
    /// A link between nodes could not be opened.
    #[error(transparent)]
    Network(#[from] NetworkError),
    /// The Toxiproxy server of the user cannot be used.
    #[error("--toxiproxy: {0}")]
    Toxiproxy(#[from] toxiproxy::client::Error),
    /// The history could not be written.
    #[error(transparent)]
    History(#[from] WriteError),
    /// A fault could not be injected or healed.
    #[error("{fault}: {source}")]
    Fault {
        /// The fault, and whether it was being healed.
        fault: String,
        /// The cause.
        source: io::Error,
    },
    /// The user's client program does not keep to the protocol.
    #[error("client program: {0}")]
    Client(String),
    /// A node ended by itself during a benchmark.
    #[error("{system}: {exit_report}; the benchmark needs all nodes")]
    Died {
        /// The system.
        system: String,
        /// The node, its exit status and the last line of its output.
        exit_report: String,
    },
    /// A request of a benchmark failed.
    #[error("{system}: the benchmark failed: {what}")]
    Fill {
        /// The system.
        system: String,
        /// The cause.
        what: String,
    },
    /// The run's folder cannot be created.
    #[error("{}: {source}", path.display())]
    Out {
        /// The folder.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// A file or folder cannot be read or written.
    #[error("{}: {source}", path.display())]
    File {
        /// The file or folder.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// The machine cannot provide something, such as a port.
    #[error("{what}: {source}")]
    Machine {
        /// What failed.
        what: &'static str,
        /// The cause.
        source: io::Error,
    },
}

impl From<engine::FolderError> for Error {
    fn from(engine::FolderError { path, source, is_user_error, .. }: engine::FolderError) -> Error {
        if is_user_error { Error::Out { path, source } } else { Error::File { path, source } }
    }
}

impl From<ContainerError> for Error {
    fn from(error: ContainerError) -> Error {
        match error {
            ContainerError::Engine { .. } => {
                Error::Machine { what: "the container engine", source: io::Error::other(error) }
            }
            _ => Error::Plan(error.to_string()),
        }
    }
}

fn hint(status: ExitStatus) -> &'static str {
    if status.success() { ", but it must stay in the foreground" } else { "" }
}

impl Error {
    /// Whether the user can avoid it with other input. A node can say so too, with exit code 254, which means
    /// the same in all programs of this workspace.
    pub fn is_users(&self) -> bool {
        match self {
            Error::Plan(_)
            | Error::Client(_)
            | Error::Toxiproxy(_)
            | Error::OwnSystem(_)
            | Error::Setup { .. }
            | Error::Launch(LaunchError::Program { .. })
            | Error::Out { .. } => true,
            Error::Start { status, .. } => status.code() == Some(WRONG.into()),
            _ => false,
        }
    }

    /// The exit code of the program: 254 for wrong input, 255 for all other errors.
    pub fn exit_code(&self) -> u8 {
        if self.is_users() { WRONG } else { 255 }
    }

    /// Applies `redact` to each part of the message that can quote a server or a user's program.
    pub(crate) fn redacted(mut self, redact: &dyn Fn(&str) -> String) -> Error {
        match self {
            Error::OwnSystem(error) => return Error::OwnSystem(Box::new(error.redacted(redact))),
            Error::Plan(ref mut text)
            | Error::Client(ref mut text)
            | Error::NotReady { missing: ref mut text, .. } => {
                *text = redact(text);
            }
            // The output in `Start`, `Setup` and `Fault` is redacted when it is read.
            _ => {}
        }
        self
    }

    /// For `map_err`: an error about this file.
    pub(crate) fn file(path: &Path) -> impl FnOnce(io::Error) -> Error {
        let path = path.to_owned();
        |source| Error::File { path, source }
    }
}
