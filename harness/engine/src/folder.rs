//! The folder of a run, `OUT/GROUP/NAME`. `OUT/latest` links to the newest. What is in it depends on the engine, but the
//! verdict is always in `results.json` and on the page `report.html`.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

use serde::Serialize;

/// The folder of one run.
#[derive(Clone, Debug)]
pub struct Folder {
    /// It is absolute.
    path: PathBuf,
}

/// A folder or a file in it cannot be written.
#[derive(Debug, thiserror::Error)]
#[error("{}: {source}", path.display())]
#[non_exhaustive]
pub struct FolderError {
    /// The folder or the file.
    pub path: PathBuf,
    /// The cause.
    pub source: io::Error,
    /// Whether the folder could not be created at all. The user can then choose another one.
    pub is_user_error: bool,
}

impl Folder {
    /// The name of the page in a folder.
    pub const PAGE: &str = "report.html";
    /// The name of the file with the verdict.
    pub const RESULTS: &str = "results.json";

    /// Creates the folder of a run, and links `latest` to it.
    pub fn of_run(out: &Path, group: &str, name: &str) -> Result<Folder, FolderError> {
        let folder = Folder::create(&out.join(group), name)?;
        link_latest(out, &folder.path)?;
        Ok(folder)
    }

    /// Creates `parent/name`, or `name.2` and so on if that exists.
    pub fn create(parent: &Path, name: &str) -> Result<Folder, FolderError> {
        fs::create_dir_all(parent).map_err(of_folder(parent))?;
        let mut path = parent.join(name);
        for number in 2_u64.. {
            match fs::create_dir(&path) {
                Ok(()) => break,
                Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
                    path = parent.join(format!("{name}.{number}"));
                }
                Err(error) => return Err(of_folder(&path)(error)),
            }
        }
        Folder::open(&path)
    }

    /// A folder that exists.
    pub fn open(path: &Path) -> Result<Folder, FolderError> {
        Ok(Folder { path: fs::canonicalize(path).map_err(of_folder(path))? })
    }

    /// Its path.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The path of a file in it.
    pub fn file(&self, name: &str) -> PathBuf {
        self.path.join(name)
    }

    /// Creates a new file in it.
    pub fn create_file(&self, name: &str) -> Result<File, FolderError> {
        let path = self.file(name);
        File::create_new(&path).map_err(of_file(&path))
    }

    /// Replaces a file atomically: a reader finds the old or the new content, never a part.
    pub fn write(&self, name: &str, content: impl AsRef<[u8]>) -> Result<(), FolderError> {
        let path = self.file(name);
        let temporary = path.with_added_extension("new");
        fs::write(&temporary, content).map_err(of_file(&temporary))?;
        fs::rename(&temporary, &path).map_err(of_file(&path))
    }

    /// Writes a file as indented JSON.
    pub fn write_json(&self, name: &str, content: &impl Serialize) -> Result<(), FolderError> {
        let json = serde_json::to_string_pretty(content).map_err(io::Error::from);
        self.write(name, json.map_err(of_file(&self.file(name)))? + "\n")
    }
}

fn of_folder(path: &Path) -> impl FnOnce(io::Error) -> FolderError {
    move |source| FolderError { path: path.to_owned(), source, is_user_error: true }
}

fn of_file(path: &Path) -> impl FnOnce(io::Error) -> FolderError {
    move |source| FolderError { path: path.to_owned(), source, is_user_error: false }
}

/// Links `out/latest` to the run, replacing the old link atomically.
fn link_latest(out: &Path, run: &Path) -> Result<(), FolderError> {
    let out = fs::canonicalize(out).map_err(of_folder(out))?;
    let target = run.strip_prefix(&out).unwrap_or(run);
    let latest = out.join("latest");
    let temporary = out.join(format!("latest.{}", std::process::id()));
    let _ = fs::remove_file(&temporary); // of a killed process: in containers, ids repeat
    symlink(target, &temporary).map_err(of_folder(&temporary))?;
    fs::rename(&temporary, &latest).map_err(|error| {
        let _ = fs::remove_file(&temporary); // the first error is the useful one
        of_folder(&latest)(error)
    })
}

/// The time in the name of a folder, such as `20261122T235803`, in UTC.
pub fn stamp(time: SystemTime) -> String {
    let seconds = time.duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs());
    let (days, rest) = (seconds / 86_400, seconds % 86_400);
    let (year, month, day) = civil(days);
    format!("{year:04}{month:02}{day:02}T{:02}{:02}{:02}", rest / 3600, rest / 60 % 60, rest % 60)
}

/// The Gregorian date this many days after 1970-01-01. Years are counted from March, so that a leap day is the
/// last day of its year.
fn civil(days: u64) -> (u64, u64, u64) {
    let days = days + 719_468; // since 0000-03-01
    let (era, day) = (days / 146_097, days % 146_097);
    let year = (day - day / 1460 + day / 36_524 - day / 146_096) / 365;
    let day = day - (365 * year + year / 4 - year / 100);
    let month = (5 * day + 2) / 153;
    let date = day - (153 * month + 2) / 5 + 1;
    let (month, turn) = if month < 10 { (month + 3, 0) } else { (month - 9, 1) };
    (era * 400 + year + turn, month, date)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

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
