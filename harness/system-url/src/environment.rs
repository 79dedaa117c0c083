//! What a system's own client would read beside the URL.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::PathBuf;

/// The variables, the user and the folders of a process. The default is empty.
///
/// It has passwords, so it cannot be printed.
#[derive(Clone, Default)]
pub struct Environment {
    pub(crate) variables: BTreeMap<OsString, OsString>,
    /// The user for a SQL database, if no setting names one.
    pub(crate) user: Option<String>,
    pub(crate) home: Option<PathBuf>,
    /// The folder above `etc` and `var`.
    pub(crate) root: Option<PathBuf>,
}

impl Environment {
    /// The environment of a process with these variables, which runs as `user` on this machine.
    pub fn new(
        variables: BTreeMap<OsString, OsString>,
        user: Option<String>,
        home: Option<PathBuf>,
    ) -> Environment {
        Environment { variables, user, home, root: Some("/".into()) }
    }

    /// An empty variable counts as none.
    pub(crate) fn variable(&self, name: &str) -> Option<String> {
        let value = self.variables.get(&OsString::from(name)).filter(|value| !value.is_empty())?;
        Some(value.to_string_lossy().into_owned())
    }

    pub(crate) fn in_home(&self, path: &str) -> Option<PathBuf> {
        Some(self.home.as_ref()?.join(path))
    }

    pub(crate) fn in_root(&self, path: &str) -> Option<PathBuf> {
        Some(self.root.as_ref()?.join(path))
    }
}
