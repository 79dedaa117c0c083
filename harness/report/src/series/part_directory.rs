//! The directory of a part, `OUT/part-N-of-COUNT`.
//!
//! The part's record holds the number of finished seeds together with their totals, and is replaced
//! atomically. No matter when a part is killed, each seed is therefore either counted once or run again.
//!
//! Saved results are reused only to complete an interrupted part of unchanged code. Otherwise they would be
//! reported as results of the current code, so the part starts over.

use std::fs::{self, File, TryLockError};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use super::part::Part;
use super::record::{FILE, Record};
use crate::exit::CliError;
use crate::{RunDirectory, stamp};

/// A part's directory, locked so that only one process can use it at a time.
pub(super) struct PartDirectory {
    pub(super) path: PathBuf,
    lock: File,
}

impl Drop for PartDirectory {
    fn drop(&mut self) {
        // Closing the file isn't enough, because a child that another thread has just forked shares the lock
        // until it executes its program. Ignore errors, because some file systems have no locks.
        let _ = self.lock.unlock();
    }
}

impl PartDirectory {
    pub(super) fn open(out: &Path, part: Part) -> Result<PartDirectory, CliError> {
        check_part_count(out, part)?;
        let path = out.join(format!("part-{}-of-{}", part.number, part.count));
        let failed = |error: io::Error| CliError::usage(format_args!("--out: {}: {error}", path.display()));
        RunDirectory::create_output(out).map_err(|error| failed(error.source))?;
        let path = fs::create_dir_all(&path).and_then(|()| path.canonicalize()).map_err(failed)?;
        let lock = File::create(path.join("lock")).map_err(failed)?;

        // Fail only if another process holds the lock. Some shared file systems don't support locks, and
        // there we rely on the scheduler not to run a part twice concurrently.
        if let Err(TryLockError::WouldBlock) = lock.try_lock() {
            let path = path.display();
            return Err(CliError::internal(format_args!(
                "another process is already running part {part} in {path}"
            )));
        }
        Ok(PartDirectory { path, lock })
    }

    /// Returns the record of an interrupted earlier process that tested the same code, and otherwise `new`.
    /// If earlier results are dropped, also returns the reason. Fails if the saved record is unreadable or
    /// belongs to a different series or part.
    pub(super) fn resume(&self, new: Record) -> Result<(Record, Option<&'static str>), CliError> {
        let why = match Record::read(&self.path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok((new, None)),
            Err(error) => format!("has a {FILE} that cannot be read ({error})"),
            Ok(old) if old.part != new.part => format!("has the results of part {}", old.part),
            Ok(old) => match (old.mismatch_of_flags(&new), reason_to_start_over(&old, &new)) {
                (Some(other), _) => format!("has the results of {other}"),
                (None, None) => return Ok((old, None)),
                (None, reason) => {
                    let failed = |error| CliError::internal(format_args!("{}: {error}", self.path.display()));
                    self.archive_reports().map_err(failed)?;
                    return Ok((new, reason));
                }
            },
        };
        Err(CliError::usage(format_args!(
            "{} {why}: delete it, or choose a different --out",
            self.path.display()
        )))
    }

    /// Moves the earlier bug reports into a subdirectory, because their names will be used again. Run
    /// directories stay, because their names are unique and `harness heal` may need them.
    fn archive_reports(&self) -> io::Result<()> {
        let archive = self.path.join(format!("earlier-{}", stamp(SystemTime::now())));
        for entry in fs::read_dir(&self.path)?.collect::<io::Result<Vec<_>>>()? {
            let name = entry.file_name();
            if name.to_string_lossy().starts_with("finding-") {
                fs::create_dir_all(&archive)?;
                fs::rename(entry.path(), archive.join(name))?;
            }
        }
        Ok(())
    }

    pub(super) fn save(&self, record: &Record) -> Result<(), CliError> {
        let failed = |error| CliError::internal(format_args!("{}: {error}", self.path.join(FILE).display()));
        record.write(&self.path).map_err(failed)
    }
}

/// Returns why the results in `old` say nothing about the code that `new` tests, if that is so.
fn reason_to_start_over(old: &Record, new: &Record) -> Option<&'static str> {
    if old.is_finished() {
        Some("it had finished")
    } else if old.version != new.version {
        Some("the harness has changed")
    } else if old.inputs.is_none() || new.inputs.is_none() {
        Some("the system may have changed")
    } else if old.inputs != new.inputs || old.definition != new.definition {
        Some("the system's files have changed")
    } else {
        None
    }
}

/// Fails if `out` contains parts with a different part count. A job array that retries only some tasks is
/// smaller than the original array, and would split the seeds differently.
fn check_part_count(out: &Path, part: Part) -> Result<(), CliError> {
    let count = |entry: io::Result<fs::DirEntry>| {
        entry.ok()?.file_name().to_str()?.strip_prefix("part-")?.split_once("-of-")?.1.parse::<u32>().ok()
    };
    let other = fs::read_dir(out).into_iter().flatten().filter_map(count).find(|count| *count != part.count);
    other.map_or(Ok(()), |count| {
        Err(CliError::usage(format_args!(
            "this is part {part}, but {} has parts of {count}: continue them with --part N/{count} or \
             HARNESS_PARTS={count}, or choose a different --out",
            out.display()
        )))
    })
}
