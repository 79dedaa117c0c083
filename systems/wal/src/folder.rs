//! A real folder, with one thread that makes the changes and a lock against other processes.
//!
//! The thread executes all changes in the order in which they were requested. That is sufficient: at most one
//! group is under way, so the queue stays short without a bound of its own.
//!
//! After the first change that fails, all later ones fail in the same way without being tried. In particular,
//! a failed sync must not be repeated: the kernel has marked the pages that it could not write as clean, so a
//! second sync would succeed although the data is lost. Only drafts may fail alone, because nothing depends
//! on them, and they are written again from the beginning.

// The only file in this crate, besides `lossy.rs`, that does real I/O.
#![expect(clippy::disallowed_types, clippy::disallowed_methods, reason = "this is a real disk")]

use std::collections::BTreeMap;
use std::fs::{File, OpenOptions, TryLockError};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use machine::disk::Request;

use crate::disk::{Change, DRAFT, Disk, Edit, FileId, Ticket};
use crate::failures::Failures;
use crate::hardware::Hardware;
use crate::histogram::Histogram;

/// The file whose lock shows that the folder is in use.
const LOCK: &str = "lock";

/// Why a folder cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum FolderError {
    /// Another process, or another part of this one, uses it.
    #[error("the data directory {} is in use by another process", .0.display())]
    InUse(PathBuf),
    /// The system refuses access.
    #[error("the data directory {}: {error}", folder.display())]
    Io {
        /// The folder.
        folder: PathBuf,
        /// The system's error.
        error: io::Error,
    },
}

/// A folder of the file system, locked as long as this value exists.
pub struct FolderDisk {
    folder: PathBuf,
    files: BTreeMap<FileId, (Arc<File>, bool)>,
    next_file: u64,
    next_ticket: u64,
    queue: Option<Sender<Vec<Queued>>>,
    progress: Arc<Progress>,
    hardware: Hardware,
    worker: Option<JoinHandle<()>>,
    _lock: File,
}

/// A job with its ticket.
struct Queued {
    ticket: Ticket,
    job: Job,
    /// Whether it changes a draft.
    draft: bool,
}

/// A [`Change`] with the files and paths that it is about.
enum Job {
    Edit(Arc<File>, Edit),
    Sync(Arc<File>),
    Rename(PathBuf, PathBuf),
    Remove(PathBuf),
    SyncDir(PathBuf),
}

impl Job {
    /// The kernel keeps the data of a failed sync, so nothing is lost when the process ends.
    fn request(&self) -> Request {
        match self {
            Job::Edit(_, Edit::Write(..)) => Request::Write,
            Job::Sync(_) | Job::SyncDir(_) => Request::Sync { at_risk: 0 },
            Job::Edit(..) | Job::Rename(..) | Job::Remove(_) => Request::Other,
        }
    }
}

/// The number and total duration of syncs, which say most about the speed of a disk.
#[derive(Debug, Default)]
pub struct SyncTimes {
    histogram: Histogram,
}

impl SyncTimes {
    /// The number of syncs.
    pub fn count(&self) -> u64 {
        self.histogram.buckets().map(|(_, count)| count).sum()
    }

    /// Their total duration.
    pub fn total(&self) -> Duration {
        self.histogram.total()
    }

    /// Their durations.
    pub fn histogram(&self) -> &Histogram {
        &self.histogram
    }

    fn add(&self, took: Duration) {
        self.histogram.add(took);
    }
}

/// The progress of the thread, for callers that wait.
#[derive(Default)]
struct Progress {
    syncs: Arc<SyncTimes>,
    state: Mutex<State>,
    moved: Condvar,
}

#[derive(Default)]
struct State {
    done: Option<Ticket>,
    failures: Failures,
    /// Whether a caller waits. A notification is a system call even if none does.
    is_awaited: bool,
}

impl Progress {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl FolderDisk {
    /// Locks the folder, and creates it if it does not exist. The disk's thread calls `report` for each
    /// change that has succeeded or failed, in order.
    pub fn open(
        folder: impl Into<PathBuf>,
        report: impl FnMut(Ticket, io::Result<()>) + Send + 'static,
    ) -> Result<FolderDisk, FolderError> {
        FolderDisk::open_on(folder, Hardware::default(), report)
    }

    /// Like [`open`](FolderDisk::open), with a longer duration for each sync: for measurements on machines
    /// whose disk is faster than usual.
    pub fn open_slow(
        folder: impl Into<PathBuf>,
        sync_delay: Duration,
        report: impl FnMut(Ticket, io::Result<()>) + Send + 'static,
    ) -> Result<FolderDisk, FolderError> {
        FolderDisk::open_on(folder, Hardware::slower(sync_delay), report)
    }

    /// Like [`open`](FolderDisk::open), on a disk that is made slower or less reliable.
    pub fn open_on(
        folder: impl Into<PathBuf>,
        hardware: Hardware,
        report: impl FnMut(Ticket, io::Result<()>) + Send + 'static,
    ) -> Result<FolderDisk, FolderError> {
        let folder = folder.into();
        let lock = lock(&folder).map_err(|error| match error {
            TryLockError::WouldBlock => FolderError::InUse(folder.clone()),
            TryLockError::Error(error) => FolderError::Io { folder: folder.clone(), error },
        })?;
        let (queue, jobs) = channel();
        let progress = Arc::new(Progress::default());
        let (seen, below) = (Arc::clone(&progress), hardware.clone());
        let worker = std::thread::Builder::new()
            .name("disk".into())
            .spawn(move || work(&jobs, &seen, &below, report))
            .map_err(|error| FolderError::Io { folder: folder.clone(), error })?;
        Ok(FolderDisk {
            folder,
            files: BTreeMap::new(),
            next_file: 0,
            next_ticket: 0,
            queue: Some(queue),
            progress,
            hardware,
            worker: Some(worker),
            _lock: lock,
        })
    }

    /// The durations of this disk's syncs. They are updated as long as the disk exists.
    pub fn sync_times(&self) -> Arc<SyncTimes> {
        Arc::clone(&self.progress.syncs)
    }

    /// The job that makes a change, with the next ticket.
    fn job_for(&mut self, change: Change) -> Queued {
        let (job, draft) = match change {
            Change::Edit(file, edit) => {
                let (file, draft) = self.file(file);
                (Job::Edit(file, edit), draft)
            }
            Change::Sync(file) => {
                let (file, draft) = self.file(file);
                (Job::Sync(file), draft)
            }
            Change::Rename(from, to) => (Job::Rename(self.folder.join(from), self.folder.join(to)), false),
            Change::Remove(path) => (Job::Remove(self.folder.join(path)), false),
            Change::SyncDir => (Job::SyncDir(self.folder.clone()), false),
        };
        self.next_ticket += 1;
        Queued { ticket: Ticket(self.next_ticket), job, draft }
    }

    /// The file, and whether it was a draft when it was opened.
    fn file(&self, file: FileId) -> (Arc<File>, bool) {
        self.files.get(&file).cloned().expect("a file is used only while it is open")
    }
}

fn lock(folder: &Path) -> Result<File, TryLockError> {
    // The file is created after the folder, and never removed.
    if !folder.join(LOCK).exists() {
        create(folder, &mut sync_folder).map_err(TryLockError::Error)?;
    }
    let lock = OpenOptions::new()
        .create(true)
        .truncate(false)
        .write(true)
        .open(folder.join(LOCK))
        .map_err(TryLockError::Error)?;
    lock.try_lock()?;
    Ok(lock)
}

/// Creates a folder if it does not exist, and those above it. Then it syncs the one above: otherwise a power failure could
/// remove the folder with all that was synced in it. An existing folder can be that of a process which ended before the
/// sync.
fn create(folder: &Path, sync: &mut impl FnMut(&Path) -> io::Result<()>) -> io::Result<()> {
    let Some(above) = folder.parent() else { return Ok(()) };
    let above = if above.as_os_str().is_empty() { Path::new(".") } else { above };
    if !folder.is_dir() {
        create(above, sync)?;
        match std::fs::create_dir(folder) {
            Err(_) if folder.is_dir() => {} // another process was faster
            created => created?,
        }
    }
    sync(above)
}

/// Syncs the names in a folder. One that this user may not read, or that is on no disk, stays as it is.
fn sync_folder(folder: &Path) -> io::Result<()> {
    match File::open(folder).and_then(|folder| folder.sync_all()) {
        Err(error)
            if matches!(error.kind(), io::ErrorKind::PermissionDenied | io::ErrorKind::InvalidInput) =>
        {
            Ok(())
        }
        result => result,
    }
}

/// Executes batches of jobs. Each report wakes the owner of the disk, so those of a batch are made together.
fn work(
    batches: &Receiver<Vec<Queued>>,
    progress: &Progress,
    hardware: &Hardware,
    mut report: impl FnMut(Ticket, io::Result<()>),
) {
    for batch in batches {
        let results: Vec<_> =
            batch.into_iter().map(|job| (job.ticket, run(job, progress, hardware))).collect();
        for (ticket, result) in results {
            report(ticket, result);
        }
    }
}

/// Executes a job unless an earlier failure forbids it, and records the result.
fn run(Queued { ticket, job, draft }: Queued, progress: &Progress, hardware: &Hardware) -> io::Result<()> {
    let may_try = progress.state().failures.check();
    let result = may_try.and_then(|()| match job {
        Job::Sync(_) => {
            let begin = Instant::now();
            hardware.delay();
            let result = execute(job, hardware, draft);
            progress.syncs.add(begin.elapsed());
            result
        }
        _ => execute(job, hardware, draft),
    });
    let mut state = progress.state();
    state.failures.record(ticket, &result, draft);
    state.done = Some(ticket);
    if state.is_awaited {
        progress.moved.notify_all();
    }
    result
}

fn execute(job: Job, hardware: &Hardware, draft: bool) -> io::Result<()> {
    hardware.admit(|| job.request(), draft)?;
    match job {
        Job::Edit(file, Edit::Write(offset, bytes)) => file.write_all_at(&bytes, offset),
        Job::Edit(file, Edit::SetLen(length)) => file.set_len(length),
        Job::Sync(file) => file.sync_data(),
        Job::Rename(from, to) => std::fs::rename(from, to),
        Job::Remove(path) => remove(&path),
        Job::SyncDir(folder) => File::open(folder)?.sync_all(),
    }
}

/// Removes a file. Its space is freed when it is no longer open. For a large file that takes long, so another
/// thread closes it.
fn remove(path: &Path) -> io::Result<()> {
    let file = File::open(path);
    std::fs::remove_file(path)?;
    // If no thread can be started, the file is closed here.
    let _ = std::thread::Builder::new().name("remove".into()).spawn(move || drop(file));
    Ok(())
}

impl Disk for FolderDisk {
    fn list(&self) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in std::fs::read_dir(&self.folder)? {
            let entry = entry?;
            if let (true, Ok(name)) = (entry.file_type()?.is_file(), entry.file_name().into_string()) {
                names.push(name);
            }
        }
        names.sort_unstable();
        Ok(names)
    }

    fn open(&mut self, path: &str) -> io::Result<FileId> {
        let draft = path.ends_with(DRAFT);
        if draft {
            self.progress.state().failures.forget_drafts();
        }
        let path = self.folder.join(path);
        let file = OpenOptions::new().create(true).truncate(false).read(true).write(true).open(path)?;
        self.next_file += 1;
        let id = FileId(self.next_file);
        self.files.insert(id, (Arc::new(file), draft));
        Ok(id)
    }

    fn close(&mut self, file: FileId) {
        self.files.remove(&file);
    }

    fn len(&self, file: FileId) -> io::Result<u64> {
        Ok(self.file(file).0.metadata()?.len())
    }

    fn read_at(&self, file: FileId, offset: u64, length: usize) -> io::Result<Vec<u8>> {
        let (file, _) = self.file(file);
        let mut bytes = vec![0; length];
        let mut filled = 0;
        while filled < length {
            match file.read_at(&mut bytes[filled..], offset + filled as u64) {
                Ok(0) => break,
                Ok(read) => filled += read,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        bytes.truncate(filled);
        Ok(bytes)
    }

    fn request(&mut self, change: Change) -> Ticket {
        self.request_all(vec![change])[0]
    }

    fn request_all(&mut self, changes: Vec<Change>) -> Vec<Ticket> {
        let batch: Vec<Queued> = changes.into_iter().map(|change| self.job_for(change)).collect();
        let tickets = batch.iter().map(|job| job.ticket).collect();
        let queue = self.queue.as_ref().expect("the queue is open until the disk is dropped");
        queue.send(batch).expect("the disk's thread runs until the queue is closed");
        tickets
    }

    fn wait(&mut self, ticket: Ticket) -> io::Result<()> {
        let is_open = |state: &mut State| {
            state.is_awaited = state.done < Some(ticket);
            state.is_awaited
        };
        let state = self.progress.moved.wait_while(self.progress.state(), is_open);
        state.unwrap_or_else(PoisonError::into_inner).failures.result_of(ticket)
    }
}

impl Drop for FolderDisk {
    /// Executes the changes that were requested, then releases the lock.
    fn drop(&mut self) {
        self.queue = None;
        self.hardware.give_up();
        if let Some(worker) = self.worker.take() {
            // A panic of the callback has already been printed.
            let _ = worker.join();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_folder_is_synced_into_the_one_above() {
        let top = tempfile::tempdir().unwrap();
        let (outer, inner) = (top.path().join("a"), top.path().join("a/b"));
        let mut synced = Vec::new();
        let mut sync = |folder: &Path| {
            synced.push((folder.to_owned(), outer.is_dir(), inner.is_dir()));
            Ok(())
        };
        create(&inner, &mut sync).unwrap();
        let end = &synced[synced.len() - 2..];
        assert_eq!(end, [(top.path().to_owned(), true, false), (outer.clone(), true, true)]);
        // The first process may have ended before it synced anything.
        synced.clear();
        create(&inner, &mut |folder: &Path| {
            synced.push((folder.to_owned(), true, true));
            Ok(())
        })
        .unwrap();
        assert_eq!(synced, [(outer.clone(), true, true)]);
    }
}
