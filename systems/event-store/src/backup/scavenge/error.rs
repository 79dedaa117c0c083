//! The errors of a scavenge, and their exit codes.

use std::io;
use std::path::{Path, PathBuf};

use events::audit::Fault;
use projections::ScavengeError;

use crate::client::SubcommandError;

#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error("{0}: there is no such directory")]
    NoDirectory(PathBuf),
    #[error(
        "{0}: this is a node's data directory; take a backup with `event-store backup`, and scavenge that"
    )]
    DataDirectory(PathBuf),
    #[error("{0}: this directory has no complete backup")]
    NoBackup(PathBuf),
    #[error("{0}: a backup or another scavenge is using this directory")]
    InUse(PathBuf),
    #[error("{0}: the new backup must be outside the old one; choose another directory")]
    InsideInput(PathBuf),
    #[error(
        "{0}: this is not an empty directory; choose another one, or delete it if an interrupted scavenge left it"
    )]
    NotEmpty(PathBuf),
    /// The scavenge has these side effects, which the operator hasn't accepted.
    #[error("no backup was written: {}", .0.join("; "))]
    NotAllowed(Vec<&'static str>),
    #[error(transparent)]
    Projection(#[from] ScavengeError),
    /// The `state` file can't be read.
    #[error("{}", .0.why)]
    State(SubcommandError),
    #[error("{0}: {1}")]
    Check(PathBuf, Fault),
    #[error("{0}: the disk is full, so no backup was written; free up space or use another disk")]
    DiskFull(PathBuf),
    #[error("{0}: {1}")]
    Io(PathBuf, io::Error),
}

impl Error {
    /// Returns a function that adds this path to an I/O error.
    pub(super) fn io(path: &Path) -> impl Fn(io::Error) -> Error {
        move |why| match why.kind() {
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => Error::DiskFull(path.to_owned()),
            _ => Error::Io(path.to_owned(), why),
        }
    }
}

impl From<Error> for SubcommandError {
    fn from(error: Error) -> SubcommandError {
        let why = error.to_string();
        match error {
            Error::NoDirectory(_)
            | Error::DataDirectory(_)
            | Error::InUse(_)
            | Error::InsideInput(_)
            | Error::NotEmpty(_)
            | Error::NotAllowed(_) => SubcommandError::usage(why),
            Error::NoBackup(_) => SubcommandError::damaged(why),
            Error::State(failure) => failure,
            Error::Check(path, fault) => SubcommandError::of_fault(&path, &fault),
            Error::DiskFull(_) => SubcommandError { why, code: 4 },
            Error::Projection(_) | Error::Io(..) => SubcommandError::from(why),
        }
    }
}
