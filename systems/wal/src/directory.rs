//! A disk that is backed by a real directory. A lock file keeps other processes from using the same
//! directory.
//!
//! A background thread executes disk changes, such as writes and syncs, in the order they were requested. Its
//! queue needs no limit, because the log has at most one group of writes in flight.
//!
//! Once a change fails, all later changes fail with the same error without being attempted. In particular, a
//! failed sync must not be retried. The kernel marks the pages that it couldn't write as clean, so a second
//! sync would succeed even though the data is lost.
//!
//! The exception is a failed change to a temporary file (a *draft*). Nothing depends on a draft yet, so the
//! disk stays usable and the draft can be rewritten from scratch.

// Unlike the log itself, this module uses real files, threads and clocks.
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

use hooks::disk::Request;

use crate::disk::{Change, DRAFT, Disk, Edit, FileId, Ticket};
use crate::failures::Failures;
use crate::hardware::Hardware;
use crate::histogram::Histogram;

/// The name of the file that is locked while the directory is in use.
const LOCK: &str = "lock";

/// An error from opening a data directory.
#[derive(Debug, thiserror::Error)]
pub enum DataDirectoryError {
    /// The directory is locked by another process, or by another disk in this process.
    #[error("the data directory {} is in use by another process", .0.display())]
    InUse(PathBuf),
    /// The operating system returned an error.
    #[error("the data directory {}: {error}", directory.display())]
    Io {
        /// The data directory.
        directory: PathBuf,
        /// The underlying I/O error.
        error: io::Error,
    },
}

/// A disk that stores its files in a directory. The directory stays locked until the disk is dropped.
pub struct DirectoryDisk {
    directory: PathBuf,
    files: BTreeMap<FileId, (Arc<File>, bool)>,
    next_file: u64,
    next_ticket: u64,
    queue: Option<Sender<Vec<Queued>>>,
    progress: Arc<Progress>,
    hardware: Hardware,
    worker: Option<JoinHandle<()>>,
    /// The queue of the thread that runs background computations. The thread starts with the first job.
    background: Option<Sender<Box<dyn FnOnce() + Send>>>,
    _lock: File,
}

/// A job in the worker's queue, along with the ticket that identifies it.
struct Queued {
    ticket: Ticket,
    job: Job,
    /// True if the job changes a draft (a temporary file).
    draft: bool,
}

/// A [`Change`] whose file IDs and names have been resolved to open files and full paths.
enum Job {
    Edit(Arc<File>, Edit),
    Sync(Arc<File>),
    Rename(PathBuf, PathBuf),
    Remove(PathBuf),
    SyncDir(PathBuf),
}

impl Job {
    /// Classifies the job for fault injection. `at_risk` is the amount of data that an injected sync failure
    /// would lose. On a real disk it is 0, because the kernel keeps written data even if the process exits.
    fn request(&self) -> Request {
        match self {
            Job::Edit(_, Edit::Write(..)) => Request::Write,
            Job::Sync(_) | Job::SyncDir(_) => Request::Sync { at_risk: 0 },
            Job::Edit(..) | Job::Rename(..) | Job::Remove(_) => Request::Other,
        }
    }
}

/// Statistics on sync latency, which is the main measure of a disk's speed for a write-ahead log.
#[derive(Debug, Default)]
pub struct SyncTimes {
    histogram: Histogram,
}

impl SyncTimes {
    /// The number of file syncs. Directory syncs are not counted.
    pub fn count(&self) -> u64 {
        self.histogram.buckets().map(|(_, count)| count).sum()
    }

    /// The total time spent in syncs.
    pub fn total(&self) -> Duration {
        self.histogram.total()
    }

    /// A histogram of the sync durations.
    pub fn histogram(&self) -> &Histogram {
        &self.histogram
    }

    fn add(&self, took: Duration) {
        self.histogram.add(took);
    }
}

/// The state that the worker thread shares with callers that wait for a change.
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
    /// True if a caller is blocked in `wait`. The worker signals `moved` only when this is set, to avoid an
    /// unnecessary system call.
    is_awaited: bool,
}

impl Progress {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl DirectoryDisk {
    /// Creates the directory if necessary, and locks it. The worker thread calls `report` with the result of
    /// each change, in order.
    pub fn open(
        directory: impl Into<PathBuf>,
        report: impl FnMut(Ticket, io::Result<()>) + Send + 'static,
    ) -> Result<DirectoryDisk, DataDirectoryError> {
        DirectoryDisk::open_on(directory, Hardware::default(), report)
    }

    /// Opens the directory like [`open`](Self::open), with the delays and faults that `hardware` injects.
    pub fn open_on(
        directory: impl Into<PathBuf>,
        hardware: Hardware,
        report: impl FnMut(Ticket, io::Result<()>) + Send + 'static,
    ) -> Result<DirectoryDisk, DataDirectoryError> {
        let directory = directory.into();
        // Take the lock first, because two processes that write to the same log would corrupt it.
        let lock = lock(&directory).map_err(|error| match error {
            TryLockError::WouldBlock => DataDirectoryError::InUse(directory.clone()),
            TryLockError::Error(error) => DataDirectoryError::Io { directory: directory.clone(), error },
        })?;
        // Execute the changes on a separate thread, so that a slow sync can't block the caller.
        let (queue, jobs) = channel();
        let progress = Arc::new(Progress::default());
        let worker_progress = Arc::clone(&progress);
        let worker_hardware = hardware.clone();
        let worker = std::thread::Builder::new()
            .name("disk".into())
            .spawn(move || work(&jobs, &worker_progress, &worker_hardware, report))
            .map_err(|error| DataDirectoryError::Io { directory: directory.clone(), error })?;
        Ok(DirectoryDisk {
            directory,
            files: BTreeMap::new(),
            next_file: 0,
            next_ticket: 0,
            queue: Some(queue),
            progress,
            hardware,
            worker: Some(worker),
            background: None,
            _lock: lock,
        })
    }

    /// Returns this disk's sync statistics, which keep updating for as long as the disk exists.
    pub fn sync_times(&self) -> Arc<SyncTimes> {
        Arc::clone(&self.progress.syncs)
    }

    /// Converts a change to a job, and assigns it the next ticket.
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
            Change::Rename(from, to) => {
                (Job::Rename(self.directory.join(from), self.directory.join(to)), false)
            }
            Change::Remove(path) => (Job::Remove(self.directory.join(path)), false),
            Change::SyncDir => (Job::SyncDir(self.directory.clone()), false),
        };
        self.next_ticket += 1;
        Queued { ticket: Ticket(self.next_ticket), job, draft }
    }

    /// Returns the open file, and a flag that is true if it was opened as a draft (a temporary file).
    fn file(&self, file: FileId) -> (Arc<File>, bool) {
        self.files.get(&file).cloned().expect("a file is used only while it is open")
    }
}

fn lock(directory: &Path) -> Result<File, TryLockError> {
    // The lock file is never removed, so if it exists, the directory has already been created and synced.
    if !directory.join(LOCK).exists() {
        create(directory, &mut sync_directory).map_err(TryLockError::Error)?;
    }
    let lock = OpenOptions::new()
        .create(true)
        .truncate(false)
        .write(true)
        .open(directory.join(LOCK))
        .map_err(TryLockError::Error)?;
    lock.try_lock()?;
    Ok(lock)
}

/// Creates a directory and any missing ancestors, and then syncs the directory's parent. Without that sync, a
/// power failure could remove the new directory, even if the files in it had been synced.
///
/// The parent is synced even if the directory exists, because an earlier process may have crashed before the
/// sync.
fn create(directory: &Path, sync: &mut impl FnMut(&Path) -> io::Result<()>) -> io::Result<()> {
    let Some(above) = directory.parent() else { return Ok(()) };
    let above = if above.as_os_str().is_empty() { Path::new(".") } else { above };
    if !directory.is_dir() {
        create(above, sync)?;
        match std::fs::create_dir(directory) {
            Err(_) if directory.is_dir() => {} // Another process created it first.
            created => created?,
        }
    }
    sync(above)
}

/// Syncs a directory's entries. Does nothing if this user can't read the directory, or if its file system
/// doesn't support syncing.
fn sync_directory(directory: &Path) -> io::Result<()> {
    match File::open(directory).and_then(|directory| directory.sync_all()) {
        Err(error)
            if matches!(error.kind(), io::ErrorKind::PermissionDenied | io::ErrorKind::InvalidInput) =>
        {
            Ok(())
        }
        result => result,
    }
}

/// Runs the worker thread. The worker finishes a whole batch before it reports any results, so that the
/// caller's thread is woken less often.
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

/// Starts a thread for computations, so that they don't delay the worker's syncs. The thread exits once its
/// queue is closed. The queue needs no limit, because each hash has at most one job in it.
fn start_background_thread() -> io::Result<Sender<Box<dyn FnOnce() + Send>>> {
    let (queue, jobs) = channel::<Box<dyn FnOnce() + Send>>();
    std::thread::Builder::new().name("hash".into()).spawn(move || jobs.into_iter().for_each(|job| job()))?;
    Ok(queue)
}

/// Executes a job and records its result. After a fatal error, the job fails without being attempted.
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
        Job::SyncDir(directory) => File::open(directory)?.sync_all(),
    }
}

/// Removes a file without waiting for its space to be freed, which is slow for a large file. The kernel frees
/// the space when the last handle is closed, so this function holds a handle and closes it on another thread.
fn remove(path: &Path) -> io::Result<()> {
    let file = File::open(path);
    std::fs::remove_file(path)?;
    // Ignore a failure to spawn the thread. The file is then closed on this thread instead.
    let _ = std::thread::Builder::new().name("remove".into()).spawn(move || drop(file));
    Ok(())
}

impl Disk for DirectoryDisk {
    fn list(&self) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in std::fs::read_dir(&self.directory)? {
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
        let path = self.directory.join(path);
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

    fn run_in_background(&mut self, job: Box<dyn FnOnce() + Send>) {
        if self.background.is_none() {
            self.background = start_background_thread().ok();
        }
        match &self.background {
            Some(queue) => queue.send(job).expect("background jobs don't panic"),
            None => job(),
        }
    }
}

impl Drop for DirectoryDisk {
    /// Waits for the queued changes to finish, and then releases the lock.
    fn drop(&mut self) {
        self.queue = None;
        self.hardware.give_up();
        if let Some(worker) = self.worker.take() {
            // Ignore a panic in the `report` callback, because its message has already been printed.
            let _ = worker.join();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parent_of_new_directory_is_synced() {
        let top = tempfile::tempdir().unwrap();
        let (outer, inner) = (top.path().join("a"), top.path().join("a/b"));
        let mut synced = Vec::new();
        let mut sync = |directory: &Path| {
            synced.push((directory.to_owned(), outer.is_dir(), inner.is_dir()));
            Ok(())
        };
        create(&inner, &mut sync).unwrap();
        let end = &synced[synced.len() - 2..];
        assert_eq!(end, [(top.path().to_owned(), true, false), (outer.clone(), true, true)]);
        // The parent is synced even if the directory exists, because its creator may have crashed before the
        // sync.
        synced.clear();
        create(&inner, &mut |directory: &Path| {
            synced.push((directory.to_owned(), true, true));
            Ok(())
        })
        .unwrap();
        assert_eq!(synced, [(outer.clone(), true, true)]);
    }
}
