//! The process environment from which database clients fill in the parts that a URL omits.

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::path::{Path, PathBuf};

use crate::url::error::{BadValue, Problem};

/// A process's environment variables, user name and directories. The default is empty.
///
/// It doesn't implement `Debug`, because the variables may contain passwords.
#[derive(Clone, Default)]
pub struct Environment {
    pub(crate) variables: BTreeMap<OsString, OsString>,
    /// The OS user name, which is the default user for SQL databases.
    pub(crate) user: Option<String>,
    pub(crate) home: Option<PathBuf>,
    /// The file system root, under which `etc` and `var` are looked up.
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

    /// Returns an environment variable, or `None` if it is unset or empty. Fails if it isn't UTF-8.
    pub(crate) fn variable(&self, name: &'static str) -> Result<Option<String>, Problem> {
        let Some(value) = self.raw_variable(name).filter(|value| !value.is_empty()) else { return Ok(None) };
        let value = value.to_str().ok_or(Problem::Variable { name, why: BadValue::NotUtf8 })?;
        Ok(Some(value.to_owned()))
    }

    pub(crate) fn raw_variable(&self, name: &str) -> Option<&OsStr> {
        self.variables.get(OsStr::new(name)).map(OsString::as_os_str)
    }

    pub(crate) fn in_home(&self, path: impl AsRef<Path>) -> Option<PathBuf> {
        Some(self.home.as_ref()?.join(path))
    }

    pub(crate) fn in_root(&self, path: &str) -> Option<PathBuf> {
        Some(self.root.as_ref()?.join(path))
    }
}
