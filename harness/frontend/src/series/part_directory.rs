//! The directory of a part, `OUT/part-N-of-COUNT`.
//!
//! The part's record holds the number of finished seeds together with their totals, and is replaced
//! atomically. No matter when a part is killed, each seed is therefore either counted once or run again.

use std::fs::{self, File, TryLockError};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use super::part::Part;
use super::record::{FILE, Record};
use crate::exit::Refusal;

/// A part's directory, locked so that only one process can use it at a time.
pub(super) struct PartDirectory {
    pub(super) path: PathBuf,
    _lock: File,
}

impl PartDirectory {
    pub(super) fn open(out: &Path, part: Part) -> Result<PartDirectory, Refusal> {
        check_part_count(out, part)?;
        let path = out.join(format!("part-{}-of-{}", part.number, part.count));
        let failed = |error: io::Error| Refusal::wrong(format_args!("--out: {}: {error}", path.display()));
        engine::Folder::create_output(out).map_err(|error| failed(error.source))?;
        let path = fs::create_dir_all(&path).and_then(|()| path.canonicalize()).map_err(failed)?;
        let lock = File::create(path.join("lock")).map_err(failed)?;

        // Fail only if another process holds the lock. Some shared file systems don't support locks, and
        // there we rely on the scheduler not to run a part twice concurrently.
        if let Err(TryLockError::WouldBlock) = lock.try_lock() {
            let path = path.display();
            return Err(Refusal::broken(format_args!(
                "another process is already running part {part} in {path}"
            )));
        }
        Ok(PartDirectory { path, _lock: lock })
    }

    /// Returns the record that an earlier process saved, or `new` if there is none. Fails if the saved record
    /// is unreadable or belongs to a different series or part.
    pub(super) fn resume(&self, new: Record) -> Result<Record, Refusal> {
        let why = match Record::read(&self.path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(new),
            Err(error) => format!("has a {FILE} that cannot be read ({error})"),
            Ok(old) if old.part != new.part => format!("has the results of part {}", old.part),
            Ok(old) => match old.mismatch(&new) {
                Some(other) => format!("has the results of {other}"),
                None => return Ok(old),
            },
        };
        Err(Refusal::wrong(format_args!(
            "{} {why}: delete it, or choose a different --out",
            self.path.display()
        )))
    }

    pub(super) fn save(&self, record: &Record) -> Result<(), Refusal> {
        let failed = |error| Refusal::broken(format_args!("{}: {error}", self.path.join(FILE).display()));
        record.write(&self.path).map_err(failed)
    }
}

/// Fails if `out` contains parts with a different part count. A job array that retries only some tasks is
/// smaller than the original array, and would split the seeds differently.
fn check_part_count(out: &Path, part: Part) -> Result<(), Refusal> {
    let count = |entry: io::Result<fs::DirEntry>| {
        entry.ok()?.file_name().to_str()?.strip_prefix("part-")?.split_once("-of-")?.1.parse::<u32>().ok()
    };
    let other = fs::read_dir(out).into_iter().flatten().filter_map(count).find(|count| *count != part.count);
    other.map_or(Ok(()), |count| {
        Err(Refusal::wrong(format_args!(
            "this is part {part}, but {} has parts of {count}: continue them with --part N/{count} or \
             HARNESS_PARTS={count}, or choose a different --out",
            out.display()
        )))
    })
}
