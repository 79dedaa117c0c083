//! A part at work.

use std::fs::{self, File, TryLockError};
use std::io::{self, ErrorKind};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::Instant;

use terminal::build_server::BuildServer;
use terminal::exit::{Exit, Refusal};
use terminal::flags::count;

use crate::part::Part;
use crate::record::{FILE, Record, Search};
use crate::results::Results;
use crate::summary::Summary;

/// The results of a part so far. Only one process at a time has them.
pub struct Progress {
    folder: PathBuf,
    record: Record,
    saved: Instant,
    _lock: File,
}

impl Progress {
    /// Opens the part's folder in `out`, with the results that an earlier process has left there.
    pub fn open(out: &Path, search: Search, part: Part) -> Result<Progress, Refusal> {
        refuse_other_division(out, part)?;
        let folder = out.join(format!("part-{}-of-{}", part.number, part.count));
        let failed = |error: io::Error| Refusal::wrong(format_args!("--out: {}: {error}", folder.display()));
        let folder = fs::create_dir_all(&folder).and_then(|()| folder.canonicalize()).map_err(failed)?;
        let (lock, shown) = (File::create(folder.join("lock")).map_err(failed)?, folder.display());
        // Some shared file systems have no locks. There it is up to the scheduler.
        if let Err(TryLockError::WouldBlock) = lock.try_lock() {
            return Err(Refusal::broken(format_args!(
                "another process is already running part {part} in {shown}"
            )));
        }
        let new = Record::new(search, part);
        let record = match Record::read(&folder) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(new),
            Err(error) => Err(format!("has a {FILE} that cannot be read ({error})")),
            Ok(old) if old.part != part => Err(format!("has the results of part {}", old.part)),
            Ok(old) => old.mismatch(&new).map_or(Ok(old), |other| Err(format!("has the results of {other}"))),
        };
        let record = record.map_err(|why| {
            Refusal::wrong(format_args!("{shown} {why}: delete it, or choose another --out"))
        })?;
        let mut progress = Progress { folder, record, saved: Instant::now(), _lock: lock };
        progress.update(|_| {})?;
        Ok(progress)
    }

    /// The folder for the files of its runs.
    pub fn folder(&self) -> &Path {
        &self.folder
    }

    /// The path of a folder in it, as a [`Case`](crate::Case) has it.
    pub fn relative(&self, folder: &Path) -> PathBuf {
        folder.strip_prefix(&self.folder).unwrap_or(folder).to_owned()
    }

    /// The seeds that are left. Their results must be added in their order.
    pub fn unfinished(&self) -> Range<u64> {
        self.record.unfinished()
    }

    /// The results so far.
    pub fn results(&self) -> &Results {
        &self.record.results
    }

    /// A line that says what there is to do.
    pub fn announce(&self) -> String {
        let earlier = match self.results().runs {
            0 => String::new(),
            runs => format!("; {} finished earlier, in {}", count(runs, "run"), self.folder.display()),
        };
        format!("part {}: seeds {:?}{earlier}\n", self.record.part, self.record.seeds())
    }

    /// Changes the results, and saves them.
    pub fn update(&mut self, change: impl FnOnce(&mut Results)) -> Result<(), Refusal> {
        change(&mut self.record.results);
        let since = std::mem::replace(&mut self.saved, Instant::now());
        self.record.millis += u64::try_from(since.elapsed().as_millis()).unwrap_or_default();
        let failed = |error| Refusal::broken(format_args!("{}: {error}", self.folder.join(FILE).display()));
        self.record.write(&self.folder).map_err(failed)
    }

    /// Prints the results of this part, and returns its verdict.
    pub fn conclude(self, json: bool, build_server: &BuildServer) -> Result<Exit, Refusal> {
        let mut summary = Summary::default();
        let is_whole = self.record.part.count == 1;
        summary.add(self.record, &self.folder);
        if is_whole {
            summary.doubt_coverage();
        }
        summary.conclude(json, build_server, &[("results", &self.folder)], |_| Ok(()))
    }
}

/// An array that repeats some tasks is smaller than the first one, and would divide the seeds anew.
fn refuse_other_division(out: &Path, part: Part) -> Result<(), Refusal> {
    let count = |entry: io::Result<fs::DirEntry>| {
        entry.ok()?.file_name().to_str()?.strip_prefix("part-")?.split_once("-of-")?.1.parse::<u32>().ok()
    };
    let other = fs::read_dir(out).into_iter().flatten().filter_map(count).find(|count| *count != part.count);
    other.map_or(Ok(()), |count| {
        Err(Refusal::wrong(format_args!(
            "this is part {part}, but {} has parts of {count}: continue them with --part N/{count} or \
             HARNESS_PARTS={count}, or choose another --out",
            out.display()
        )))
    })
}
