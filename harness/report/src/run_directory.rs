//! The run directory, `OUT/GROUP/NAME`. `OUT/latest` links to the newest run. The contents depend on the
//! engine, but the verdict is always in `results.json` and `report.html`.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::SystemTime;

use jiff::Timestamp;
use serde::{Serialize, Serializer};

/// A run directory.
#[derive(Clone, Debug)]
pub struct RunDirectory {
    /// The absolute path.
    path: PathBuf,
    /// A file lock that tells `harness runs` and `harness clean` that the run is in progress. It is released
    /// when the last clone is dropped.
    lock: Option<Arc<File>>,
}

/// An error writing a run directory or one of its files.
#[derive(Debug, thiserror::Error)]
#[error("{}: {source}", path.display())]
pub struct DirectoryError {
    /// The path of the directory or file.
    pub path: PathBuf,
    /// The cause.
    pub source: io::Error,
    /// True if the directory or its `latest` link couldn't be created or opened. The user can fix that by
    /// choosing another output directory.
    pub is_user_error: bool,
}

impl RunDirectory {
    /// The file name of the HTML report.
    pub const PAGE: &str = "report.html";
    /// The file with the output of the ops whose command failed.
    pub const FAILED_COMMANDS: &str = "failed-commands.log";
    /// The link in the output directory to the newest run.
    pub const LATEST: &str = "latest";
    /// The link in the output directory to the newest search.
    pub const LATEST_SEARCH: &str = "latest-search";

    /// Creates an output directory with a `.gitignore`. An existing directory is left alone, because it may
    /// be the user's.
    pub fn create_output(out: &Path) -> Result<(), DirectoryError> {
        if out.exists() {
            return Ok(());
        }
        fs::create_dir_all(out).map_err(directory_error(out))?;
        let ignore = out.join(".gitignore");
        fs::write(&ignore, "# Written by harness. `harness clean` deletes old runs.\n*\n")
            .map_err(file_error(&ignore))
    }

    /// Creates the directory of a run, marks it as in progress, and links `latest` to it.
    pub fn begin_run(out: &Path, group: &str, name: &str) -> Result<RunDirectory, DirectoryError> {
        RunDirectory::begin(out, group, name, RunDirectory::LATEST)
    }

    /// Creates the directory of a search, marks it as in progress, and links `latest-search` to it.
    pub fn begin_search(out: &Path) -> Result<RunDirectory, DirectoryError> {
        RunDirectory::begin(out, "searches", &stamp(SystemTime::now()), RunDirectory::LATEST_SEARCH)
    }

    fn begin(out: &Path, group: &str, name: &str, link: &str) -> Result<RunDirectory, DirectoryError> {
        RunDirectory::create_output(out)?;
        let mut directory = RunDirectory::create(&out.join(group), name)?;
        // Ignore a locking error, because some filesystems have no locks and a run doesn't need one.
        let lock = File::open(&directory.path).and_then(|file| file.lock().map(|()| file));
        directory.lock = lock.ok().map(Arc::new);
        directory.link_as(out, link)?;
        Ok(directory)
    }

    /// Creates the directory of a run and links `latest` to it, without a lock or a `.gitignore`.
    pub fn of_run(out: &Path, group: &str, name: &str) -> Result<RunDirectory, DirectoryError> {
        let directory = RunDirectory::create(&out.join(group), name)?;
        directory.link_as(out, RunDirectory::LATEST)?;
        Ok(directory)
    }

    /// Locks an existing run directory until the last clone is dropped, so that `harness clean` keeps it.
    /// Takes no lock if another process holds it.
    #[must_use]
    pub fn in_use(mut self) -> RunDirectory {
        self.lock = File::open(&self.path).ok().filter(|file| file.try_lock().is_ok()).map(Arc::new);
        self
    }

    /// Points the link `out/name` at this directory, and replaces an old link atomically.
    pub fn link_as(&self, out: &Path, name: &str) -> Result<(), DirectoryError> {
        let out = fs::canonicalize(out).map_err(directory_error(out))?;
        let target = self.path.strip_prefix(&out).unwrap_or(&self.path);
        let link = out.join(name);
        let temporary = out.join(format!("{name}.{}", std::process::id()));
        let _ = fs::remove_file(&temporary); // a killed process with the same PID may have left it
        symlink(target, &temporary).map_err(directory_error(&temporary))?;
        fs::rename(&temporary, &link).map_err(|error| {
            let _ = fs::remove_file(&temporary); // report the rename error instead
            directory_error(&link)(error)
        })
    }

    /// Creates `parent/name`, or `name.2` and so on if that exists.
    pub fn create(parent: &Path, name: &str) -> Result<RunDirectory, DirectoryError> {
        fs::create_dir_all(parent).map_err(directory_error(parent))?;
        let mut path = parent.join(name);
        for number in 2_u64.. {
            match fs::create_dir(&path) {
                Ok(()) => break,
                Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
                    path = parent.join(format!("{name}.{number}"));
                }
                Err(error) => return Err(directory_error(&path)(error)),
            }
        }
        RunDirectory::open(&path)
    }

    /// Opens an existing directory.
    pub fn open(path: &Path) -> Result<RunDirectory, DirectoryError> {
        Ok(RunDirectory { path: fs::canonicalize(path).map_err(directory_error(path))?, lock: None })
    }

    /// Returns the directory's absolute path.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the path of a file in the directory.
    pub fn file(&self, name: &str) -> PathBuf {
        self.path.join(name)
    }

    /// Creates a file in the directory. Fails if the file exists.
    pub fn create_file(&self, name: &str) -> Result<File, DirectoryError> {
        let path = self.file(name);
        File::create_new(&path).map_err(file_error(&path))
    }

    /// Replaces a file atomically: a reader finds the old or the new content, never a part.
    pub fn write(&self, name: &str, content: impl AsRef<[u8]>) -> Result<(), DirectoryError> {
        let path = self.file(name);
        let temporary = path.with_added_extension("new");
        fs::write(&temporary, content).map_err(file_error(&temporary))?;
        fs::rename(&temporary, &path).map_err(file_error(&path))
    }

    /// Writes a file as indented JSON.
    pub fn write_json(&self, name: &str, content: &impl Serialize) -> Result<(), DirectoryError> {
        let json = serde_json::to_string_pretty(content).map_err(io::Error::from);
        self.write(name, json.map_err(file_error(&self.file(name)))? + "\n")
    }
}

/// Serializes a path lossily, so that a non-UTF-8 path doesn't prevent a run from saving its results.
#[expect(clippy::ref_option, reason = "serde requires this signature")]
pub(crate) fn lossy_path<S: Serializer>(path: &Option<PathBuf>, serializer: S) -> Result<S::Ok, S::Error> {
    path.as_deref().map(Path::to_string_lossy).serialize(serializer)
}

fn directory_error(path: &Path) -> impl FnOnce(io::Error) -> DirectoryError {
    move |source| DirectoryError { path: path.to_owned(), source, is_user_error: true }
}

fn file_error(path: &Path) -> impl FnOnce(io::Error) -> DirectoryError {
    move |source| DirectoryError { path: path.to_owned(), source, is_user_error: false }
}

/// Formats a UTC timestamp for a directory name, such as `20261122T235803`.
pub fn stamp(time: SystemTime) -> String {
    Timestamp::try_from(time).unwrap_or_default().strftime("%Y%m%dT%H%M%S").to_string()
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, UNIX_EPOCH};

    use super::*;

    #[test]
    fn stamps_are_calendar_dates() {
        let at = |seconds| stamp(UNIX_EPOCH + Duration::from_secs(seconds));
        assert_eq!(at(0), "19700101T000000");
        assert_eq!(at(951_782_400), "20000229T000000");
        assert_eq!(at(951_868_799), "20000229T235959");
        assert_eq!(at(1_795_391_883), "20261122T235803");
        assert_eq!(at(4_107_542_400), "21000301T000000");
    }
}
