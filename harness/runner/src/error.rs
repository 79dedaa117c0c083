//! Errors that keep a run from completing. They are never a verdict on the system under test.

use std::io;
use std::path::{Path, PathBuf};
use std::process::ExitStatus;

use history::WriteError;
use nemesis::NodeId;
use nemesis_net::process::describe;
use nemesis_net::{LaunchError, NetworkError};

use crate::containers::ContainerError;

/// The exit code for a usage error.
const EXIT_USAGE: u8 = 254;

/// An error that ended a run before it reached a verdict.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The run's settings are invalid, for example because they name an unknown system or combine
    /// incompatible options.
    #[error("{0}")]
    Plan(String),
    /// A node exited during startup.
    #[error("{node} exited during startup ({}){}; from {}:\n{output}", describe(*status), hint(*status), stderr.display())]
    Start {
        /// The node that exited.
        node: NodeId,
        /// The node's exit status.
        status: ExitStatus,
        /// The file that holds the node's output.
        stderr: PathBuf,
        /// The first and last lines of the output.
        output: String,
        /// The cause of the exit, as identified from the output.
        crash: Box<report::Crash>,
    },
    /// The `setup` command of a system file failed.
    #[error("the system's setup command failed ({how}); its output:\n{output}")]
    Setup {
        /// The exit status, or a timeout message.
        how: String,
        /// The first and last lines of the command's output.
        output: String,
    },
    /// A user-defined system failed to start.
    #[error(transparent)]
    UserSystem(Box<Error>),
    /// The nodes run, but do not serve clients.
    #[error("not ready within {seconds} s: {missing}")]
    NotReady {
        /// The timeout that expired, in seconds.
        seconds: u64,
        /// A description of what isn't ready, such as the nodes that don't serve clients.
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
        /// The error from injecting or healing the fault.
        source: io::Error,
    },
    /// The user's client program violated the client protocol.
    #[error("client program: {0}")]
    Client(String),
    /// A node exited unexpectedly during a benchmark.
    #[error("{system}: {exit_report}; the benchmark needs all nodes")]
    Died {
        /// The name of the system being benchmarked.
        system: String,
        /// The node, its exit status and the last line of its output.
        exit_report: String,
    },
    /// A request of a benchmark failed.
    #[error("{system}: the benchmark failed: {what}")]
    Fill {
        /// The name of the system being benchmarked.
        system: String,
        /// The request's error message.
        what: String,
    },
    /// The run directory cannot be created.
    #[error("{}: {source}", path.display())]
    Out {
        /// The directory that couldn't be created.
        path: PathBuf,
        /// The underlying I/O error.
        source: io::Error,
    },
    /// A file or directory cannot be read or written.
    #[error("{}: {source}", path.display())]
    File {
        /// The path that couldn't be read or written.
        path: PathBuf,
        /// The underlying I/O error.
        source: io::Error,
    },
    /// The machine cannot provide something, such as a port.
    #[error("{what}: {source}")]
    Machine {
        /// The resource or step that failed.
        what: &'static str,
        /// The underlying I/O error.
        source: io::Error,
    },
}

impl From<report::DirectoryError> for Error {
    fn from(report::DirectoryError { path, source, is_user_error, .. }: report::DirectoryError) -> Error {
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
    /// True for a usage error, which the user can fix by changing the input. This includes a node that exits
    /// with 254 during startup, because all programs in this workspace use that code for usage errors.
    pub fn is_users(&self) -> bool {
        match self {
            Error::Plan(_)
            | Error::Client(_)
            | Error::Toxiproxy(_)
            | Error::UserSystem(_)
            | Error::Setup { .. }
            | Error::Launch(LaunchError::Program { .. })
            | Error::Out { .. } => true,
            Error::Start { status, .. } => status.code() == Some(EXIT_USAGE.into()),
            _ => false,
        }
    }

    /// Applies `redact` to each part of the message that can quote a server or a user's program.
    pub(crate) fn redacted(mut self, redact: &dyn Fn(&str) -> String) -> Error {
        match self {
            Error::UserSystem(error) => return Error::UserSystem(Box::new(error.redacted(redact))),
            Error::Plan(ref mut text)
            | Error::Client(ref mut text)
            | Error::NotReady { missing: ref mut text, .. } => {
                *text = redact(text);
            }
            // Other variants need no redaction here. The output in `Start`, `Setup` and `Fault` was redacted
            // when it was read.
            _ => {}
        }
        self
    }

    /// Returns a closure for `map_err` that adds this path to an I/O error.
    pub(crate) fn file(path: &Path) -> impl FnOnce(io::Error) -> Error {
        let path = path.to_owned();
        |source| Error::File { path, source }
    }
}
