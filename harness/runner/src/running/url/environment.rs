//! What a system's own client would read beside the URL.

use std::collections::BTreeMap;
use std::env;
use std::ffi::OsString;
use std::path::PathBuf;

use nix::unistd::{Uid, User};

/// The variables, the user and the folders of a process. The default is empty.
///
/// It has passwords, so it cannot be printed.
#[derive(Default)]
pub(crate) struct Environment {
    pub(super) variables: BTreeMap<OsString, OsString>,
    /// The user for a SQL database, if no setting names one.
    pub(crate) user: Option<String>,
    pub(super) home: Option<PathBuf>,
    /// The folder above `etc` and `var`.
    pub(super) root: Option<PathBuf>,
}

impl Environment {
    pub(crate) fn of_process() -> Environment {
        // A static program does not find the users of a directory service.
        let account = User::from_uid(Uid::effective()).ok().flatten();
        Environment {
            variables: env::vars_os().collect(),
            user: account.map(|account| account.name).or_else(|| env::var("USER").ok()),
            home: env::home_dir(),
            root: Some("/".into()),
        }
    }

    /// An empty variable counts as none.
    pub(super) fn variable(&self, name: &str) -> Option<String> {
        let value = self.variables.get(&OsString::from(name)).filter(|value| !value.is_empty())?;
        Some(value.to_string_lossy().into_owned())
    }

    pub(super) fn in_home(&self, path: &str) -> Option<PathBuf> {
        Some(self.home.as_ref()?.join(path))
    }

    pub(super) fn in_root(&self, path: &str) -> Option<PathBuf> {
        Some(self.root.as_ref()?.join(path))
    }
}
