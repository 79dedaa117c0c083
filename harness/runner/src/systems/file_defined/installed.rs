//! Checks that the programs of a system file are installed.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};
use std::{env, fs, io, thread};

use system_file::{CommandLine, Files, Need};

use super::error::ConfigError;
use crate::paths::is_program;

/// The timeout for a `check` command in `needs`.
const CHECK_TIMEOUT: Duration = Duration::from_mins(1);
const POLL: Duration = Duration::from_millis(5);

/// The directories of `PATH`, followed by those that the system file adds.
#[derive(Clone, Debug, Default)]
pub(super) struct SearchPath {
    added: Vec<PathBuf>,
}

impl SearchPath {
    pub(super) fn with(patterns: &[String]) -> SearchPath {
        SearchPath { added: patterns.iter().flat_map(|pattern| matching_directories(pattern)).collect() }
    }

    fn directories(&self) -> Vec<PathBuf> {
        let path = env::var_os("PATH").unwrap_or_default();
        env::split_paths(&path).chain(self.added.iter().cloned()).collect()
    }

    /// The value for `PATH`, if the file adds to it.
    pub(super) fn variable(&self) -> Option<OsString> {
        if self.added.is_empty() { None } else { env::join_paths(self.directories()).ok() }
    }

    /// Returns a value for `PATH` that ends with the directory of this program.
    pub(super) fn variable_with_siblings_of(&self, program: &Path) -> Option<OsString> {
        let directory = program.parent().filter(|directory| directory.is_absolute())?;
        env::join_paths(self.directories().iter().map(PathBuf::as_path).chain([directory])).ok()
    }

    /// Returns the path of a program in the search path. Returns `None` if it is missing, or if `name`
    /// contains a directory.
    pub(super) fn find(&self, name: &Path) -> Option<PathBuf> {
        let is_bare = name.components().count() == 1;
        self.directories()
            .iter()
            .map(|directory| directory.join(name))
            .find(|path| is_bare && is_program(path))
    }

    fn has(&self, program: &str) -> bool {
        self.find(program.as_ref()).is_some()
    }

    /// True if this dependency is installed.
    pub(super) fn satisfies(&self, need: &Need) -> bool {
        match &need.check {
            Some(check) => self.succeeds(check).unwrap_or(false),
            None => self.has(&need.name),
        }
    }

    fn succeeds(&self, check: &CommandLine) -> io::Result<bool> {
        let mut command = Command::new(&check.words[0]);
        command.args(&check.words[1..]);
        // Run the check in the system file's directory. A catalog system has no directory yet, because its
        // files are only unpacked when a run begins.
        if let Files::Directory(directory) = &check.files {
            command.current_dir(directory);
        }
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
        command.envs(self.variable().map(|path| ("PATH", path)));
        let mut child = nemesis_net::open_files::restore_limit(&mut command).spawn()?;
        let deadline = Instant::now() + CHECK_TIMEOUT;
        while child.try_wait()?.is_none() && Instant::now() < deadline {
            thread::sleep(POLL);
        }
        child.kill()?;
        Ok(child.wait()?.success())
    }

    /// Checks that a command's program exists. The error says where it was expected.
    pub(super) fn find_program(&self, command: &CommandLine) -> Result<(), ConfigError> {
        let program = &command.words[0];
        let is_path = Path::new(program).components().count() > 1;
        match &command.files {
            // Skip a program name with a placeholder, because it isn't resolved until the node starts.
            _ if program.contains('{') => Ok(()),
            Files::Directory(directory) if is_path && !directory.join(program).exists() => {
                Err(ConfigError::NotInDirectory { program: program.clone(), directory: directory.clone() })
            }
            _ if !is_path && !self.has(program) => Err(ConfigError::NotInPath { program: program.clone() }),
            _ => Ok(()),
        }
    }
}

/// Returns the directories that match a pattern with at most one `*`, highest version first.
fn matching_directories(pattern: &str) -> Vec<PathBuf> {
    let Some((before, after)) = pattern.split_once('*') else { return vec![pattern.into()] };
    let (parent, prefix) = before.rsplit_once('/').unwrap_or((".", before));
    let entries = fs::read_dir(format!("{parent}/")).into_iter().flatten().flatten();
    let names = entries.filter_map(|entry| entry.file_name().into_string().ok());
    let mut versions: Vec<String> =
        names.filter_map(|name| Some(name.strip_prefix(prefix)?.to_owned())).collect();
    versions.sort_by_key(|version| std::cmp::Reverse(numbers_in(version)));
    let directories = versions.iter().map(|version| PathBuf::from(format!("{before}{version}{after}")));
    directories.filter(|directory| directory.is_dir()).collect()
}

fn numbers_in(version: &str) -> Vec<u64> {
    version.split(|letter: char| !letter.is_ascii_digit()).filter_map(|digits| digits.parse().ok()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pattern_prefers_the_highest_version() {
        let root = tempfile::tempdir().unwrap();
        for directory in ["pg-9.6/bin", "pg-15/bin", "pg-16", "other/bin"] {
            fs::create_dir_all(root.path().join(directory)).unwrap();
        }
        let found = matching_directories(&format!("{}/pg-*/bin", root.path().display()));
        assert_eq!(found, ["pg-15/bin", "pg-9.6/bin"].map(|directory| root.path().join(directory)));
    }
}
