//! A test disk that uses a real directory, but loses all unsynced changes when its process exits.
//!
//! # The problem
//! `kill -9` never reveals a missing sync: data that a process has written is in the kernel's cache, which
//! outlives the process. Only a power failure would lose it, and tests cannot cut the power of their machine.
//!
//! # The approach
//! This disk keeps the cache inside the process. Changes stay in memory, where reads see them, until a sync
//! writes them to a [`DirectoryDisk`]. [`sync`](Disk::sync) writes a file's contents, and
//! [`sync_dir`](Disk::sync_dir) writes directory entries. However the process exits, it loses exactly the
//! unsynced changes. A new file has a temporary name until the directory is synced, and files with temporary
//! names are removed on startup.
//!
//! As on any disk, an interrupted sync may or may not take effect.
//!
//! # Measuring the loss
//! The number of bytes that are only in memory is also written to the small file
//! [`COUNT`], without a sync. That file survives `kill -9` and shows how much was lost. It may overcount if a
//! sync was in progress.
//!
//! # Out of scope
//! Each change is kept or lost as a whole. The simulator's disk models torn writes and partially synced
//! directories. Machine crashes aren't covered either, and would lose the count too.

// Unlike the log itself, this module uses real files.
#![expect(clippy::disallowed_types, reason = "a file counts the unsynced bytes")]

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread::JoinHandle;

use hooks::disk::Request;

use crate::directory::{DataDirectoryError, DirectoryDisk, SyncTimes};
use crate::disk::{Change, DRAFT, Disk, Edit, FileId, Ticket};
use crate::failures::Failures;
use crate::hardware::Hardware;

/// The name of the file that holds the number of unsynced bytes, as decimal text.
pub(crate) const COUNT: &str = ".unsynced";
/// The prefix of the temporary name that a new file has until the directory is synced.
const TEMP_PREFIX: &str = ".unnamed-";

/// A directory whose unsynced changes are lost when this value is dropped or the process exits.
pub struct LossyDisk {
    shared: Arc<Shared>,
    queue: Option<Sender<(Ticket, Change)>>,
    last_ticket: u64,
    hardware: Hardware,
    worker: Option<JoinHandle<()>>,
}

struct Shared {
    cache: Mutex<Cache>,
    progress: Mutex<Progress>,
    moved: Condvar,
    sync_times: Arc<SyncTimes>,
    unsynced: Arc<AtomicU64>,
    lost_before: u64,
}

/// The worker thread's progress, for callers that wait for a change.
#[derive(Default)]
struct Progress {
    done: Option<Ticket>,
    failures: Failures,
}

impl Shared {
    fn progress(&self) -> MutexGuard<'_, Progress> {
        self.progress.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn cache(&self) -> MutexGuard<'_, Cache> {
        self.cache.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The process's view of the disk, which is the underlying directory plus the unsynced changes.
struct Cache {
    below: DirectoryDisk,
    files: BTreeMap<FileId, CachedFile>,
    names: BTreeMap<String, FileId>,
    /// The pending renames and removals, in order.
    unsynced_names: Vec<Change>,
    private: u64,
    count: Count,
}

struct CachedFile {
    length: u64,
    unsynced: Vec<Edit>,
}

impl CachedFile {
    fn unsynced_bytes(&self) -> u64 {
        self.unsynced.iter().map(Edit::bytes).sum()
    }
}

struct Count {
    file: File,
    bytes: Arc<AtomicU64>,
}

impl LossyDisk {
    /// Creates the directory if necessary, and locks it. `report` receives the result of each change, as with
    /// [`DirectoryDisk`].
    ///
    /// `hardware` injects delays and faults. While a file sync is delayed, its data is still only in memory.
    /// An injected sync failure loses the unsynced data.
    pub fn open(
        directory: impl Into<PathBuf>,
        hardware: Hardware,
        report: impl FnMut(Ticket, io::Result<()>) + Send + 'static,
    ) -> Result<LossyDisk, DataDirectoryError> {
        let directory = directory.into();
        let io = |error| DataDirectoryError::Io { directory: directory.clone(), error };
        let below = DirectoryDisk::open(directory.clone(), |_, _| {})?;
        let lost_before = LossyDisk::unsynced_in(&directory).unwrap_or_default();
        let unsynced = Arc::default();
        let count = Count::new(&directory.join(COUNT), Arc::clone(&unsynced)).map_err(io)?;
        let sync_times = below.sync_times();
        let shared = Arc::new(Shared {
            cache: Mutex::new(Cache::new(below, count).map_err(io)?),
            progress: Mutex::default(),
            moved: Condvar::new(),
            sync_times,
            unsynced,
            lost_before,
        });
        let (queue, changes) = channel();
        let (seen, below) = (Arc::clone(&shared), hardware.clone());
        let worker = std::thread::Builder::new()
            .name("lossy disk".into())
            .spawn(move || work(&changes, &seen, &below, report))
            .map_err(io)?;
        Ok(LossyDisk { shared, queue: Some(queue), last_ticket: 0, hardware, worker: Some(worker) })
    }

    /// The number of bytes lost by the previous process that used this directory.
    pub fn lost_before(&self) -> u64 {
        self.shared.lost_before
    }

    /// Returns a live counter of the unsynced bytes.
    pub fn unsynced(&self) -> Arc<AtomicU64> {
        Arc::clone(&self.shared.unsynced)
    }

    /// The sync latencies of the underlying disk.
    pub fn sync_times(&self) -> Arc<SyncTimes> {
        Arc::clone(&self.shared.sync_times)
    }

    /// Reads the number of unsynced bytes from a directory's [`COUNT`] file, even while the directory is in
    /// use. Returns `None` if the file is missing or unreadable.
    pub fn unsynced_in(directory: &Path) -> Option<u64> {
        std::fs::read_to_string(directory.join(COUNT)).ok()?.trim().parse().ok()
    }

    fn cache(&self) -> MutexGuard<'_, Cache> {
        self.shared.cache()
    }
}

/// Runs the worker thread. As with `DirectoryDisk`, no change is attempted after a fatal error.
fn work(
    changes: &Receiver<(Ticket, Change)>,
    shared: &Shared,
    hardware: &Hardware,
    mut report: impl FnMut(Ticket, io::Result<()>),
) {
    while let Ok((ticket, change)) = changes.recv() {
        if matches!(change, Change::Sync(_)) {
            hardware.delay();
        }
        let may_try = shared.progress().failures.check();
        let draft = shared.cache().is_draft(&change);
        // Don't hold the cache lock while waiting, so that reads still work while the disk is stalled.
        let admitted = may_try.and_then(|()| hardware.admit(|| shared.cache().request_for(&change), draft));
        let result = admitted.and_then(|()| shared.cache().execute(change));
        let mut progress = shared.progress();
        progress.failures.record(ticket, &result, draft);
        progress.done = Some(ticket);
        drop(progress);
        shared.moved.notify_all();
        report(ticket, result);
    }
}

impl Count {
    fn new(path: &Path, bytes: Arc<AtomicU64>) -> io::Result<Count> {
        let file = File::options().create(true).truncate(false).write(true).open(path)?;
        let count = Count { file, bytes };
        count.write()?;
        Ok(count)
    }

    fn add(&self, bytes: u64) -> io::Result<()> {
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
        self.write()
    }

    fn take(&self, bytes: u64) -> io::Result<()> {
        self.bytes.fetch_sub(bytes, Ordering::Relaxed);
        self.write()
    }

    /// Writes the count with a fixed width, so that no digits of the previous value remain.
    fn write(&self) -> io::Result<()> {
        let text = format!("{:020}\n", self.bytes.load(Ordering::Relaxed));
        self.file.write_all_at(text.as_bytes(), 0)
    }
}

impl Cache {
    /// Opens all files in the directory, and removes files with temporary names.
    fn new(mut below: DirectoryDisk, count: Count) -> io::Result<Cache> {
        let (mut files, mut names) = (BTreeMap::new(), BTreeMap::new());
        for name in below.list()? {
            if name.starts_with(TEMP_PREFIX) {
                let removal = below.remove(&name);
                below.wait(removal)?;
            } else if name != COUNT {
                let file = below.open(&name)?;
                files.insert(file, CachedFile { length: below.len(file)?, unsynced: Vec::new() });
                names.insert(name, file);
            }
        }
        Ok(Cache { below, files, names, unsynced_names: Vec::new(), private: 0, count })
    }

    fn file(&self, file: FileId) -> &CachedFile {
        self.files.get(&file).expect("a file is used only while it is there")
    }

    fn open(&mut self, name: &str) -> io::Result<FileId> {
        if let Some(&file) = self.names.get(name) {
            return Ok(file);
        }
        self.private += 1;
        // Keep the draft suffix, so that the underlying disk also treats this file's failures as non-fatal.
        let kind = if name.ends_with(DRAFT) { DRAFT } else { "" };
        let private = format!("{TEMP_PREFIX}{}{kind}", self.private);
        let file = self.below.open(&private)?;
        self.files.insert(file, CachedFile { length: 0, unsynced: Vec::new() });
        self.names.insert(name.to_owned(), file);
        self.unsynced_names.push(Change::Rename(private, name.to_owned()));
        Ok(file)
    }

    fn read(&self, file: FileId, offset: u64, length: usize) -> io::Result<Vec<u8>> {
        let cached = self.file(file);
        let there = usize::try_from(cached.length.saturating_sub(offset)).unwrap_or(usize::MAX);
        let mut bytes = self.below.read_at(file, offset, length.min(there))?;
        bytes.resize(length.min(there), 0);
        for edit in &cached.unsynced {
            edit.apply_to(offset, &mut bytes);
        }
        Ok(bytes)
    }

    fn is_draft(&self, change: &Change) -> bool {
        let (Change::Edit(file, _) | Change::Sync(file)) = change else { return false };
        self.names.iter().any(|(name, id)| id == file && name.ends_with(DRAFT))
    }

    fn request_for(&self, change: &Change) -> Request {
        match change {
            Change::Edit(_, Edit::Write(..)) => Request::Write,
            Change::Sync(file) => Request::Sync { at_risk: self.file(*file).unsynced_bytes() },
            Change::SyncDir => Request::Sync { at_risk: 0 },
            Change::Edit(_, Edit::SetLen(_)) | Change::Rename(..) | Change::Remove(_) => Request::Other,
        }
    }

    fn execute(&mut self, change: Change) -> io::Result<()> {
        match change {
            Change::Edit(file, edit) => self.edit(file, edit),
            Change::Sync(file) => self.sync(file),
            Change::Rename(from, to) => {
                let file = self.names.remove(&from).ok_or(io::ErrorKind::NotFound)?;
                self.names.insert(to.clone(), file);
                self.unsynced_names.push(Change::Rename(from, to));
                Ok(())
            }
            Change::Remove(name) => {
                self.names.remove(&name).ok_or(io::ErrorKind::NotFound)?;
                self.unsynced_names.push(Change::Remove(name));
                Ok(())
            }
            Change::SyncDir => self.sync_dir(),
        }
    }

    fn edit(&mut self, file: FileId, edit: Edit) -> io::Result<()> {
        self.count.add(edit.bytes())?;
        let cached = self.files.get_mut(&file).expect("a file is used only while it is there");
        cached.length = edit.length_after(cached.length);
        cached.unsynced.push(edit);
        Ok(())
    }

    fn sync(&mut self, file: FileId) -> io::Result<()> {
        let cached = self.files.get_mut(&file).expect("a file is used only while it is there");
        let edits = std::mem::take(&mut cached.unsynced);
        let bytes = edits.iter().map(Edit::bytes).sum();
        let edits = edits.into_iter().map(|edit| self.below.request(Change::Edit(file, edit)));
        let mut changes: Vec<Ticket> = edits.collect();
        changes.push(self.below.sync(file));
        changes.into_iter().try_for_each(|change| self.below.wait(change))?;
        self.count.take(bytes)
    }

    fn sync_dir(&mut self) -> io::Result<()> {
        for change in self.unsynced_names.drain(..) {
            self.below.request(change);
        }
        let sync = self.below.sync_dir();
        self.below.wait(sync)?;
        self.close_unnamed_files()
    }

    /// Closes unlinked files, which can't be opened again.
    fn close_unnamed_files(&mut self) -> io::Result<()> {
        let named: Vec<FileId> = self.names.values().copied().collect();
        let unnamed: Vec<FileId> = self.files.keys().copied().filter(|file| !named.contains(file)).collect();
        for file in unnamed {
            if let Some(cached) = self.files.remove(&file) {
                self.count.take(cached.unsynced_bytes())?;
            }
            self.below.close(file);
        }
        Ok(())
    }
}

impl Edit {
    fn bytes(&self) -> u64 {
        match self {
            Edit::Write(_, bytes) => bytes.len() as u64,
            Edit::SetLen(_) => 0,
        }
    }

    fn length_after(&self, length: u64) -> u64 {
        match self {
            Edit::Write(offset, bytes) => length.max(offset + bytes.len() as u64),
            Edit::SetLen(length) => *length,
        }
    }

    /// Applies this edit to `part`, a buffer that holds the file's bytes from `offset` onward.
    fn apply_to(&self, offset: u64, part: &mut [u8]) {
        let within =
            |place: u64| usize::try_from(place.saturating_sub(offset)).unwrap_or(usize::MAX).min(part.len());
        match self {
            Edit::SetLen(length) => {
                let end = within(*length);
                part[end..].fill(0);
            }
            Edit::Write(start, bytes) => {
                let (from, to) = (within(*start), within(start + bytes.len() as u64));
                let skipped = usize::try_from(offset.saturating_sub(*start)).unwrap_or(usize::MAX);
                if from < to {
                    part[from..to].copy_from_slice(&bytes[skipped..skipped + (to - from)]);
                }
            }
        }
    }
}

impl Disk for LossyDisk {
    fn list(&self) -> io::Result<Vec<String>> {
        Ok(self.cache().names.keys().cloned().collect())
    }

    fn open(&mut self, path: &str) -> io::Result<FileId> {
        if path.ends_with(DRAFT) {
            self.shared.progress().failures.forget_drafts();
        }
        self.cache().open(path)
    }

    /// Does nothing. The underlying file stays open until it is unlinked, because it may have unsynced
    /// changes.
    fn close(&mut self, _file: FileId) {}

    fn len(&self, file: FileId) -> io::Result<u64> {
        Ok(self.cache().file(file).length)
    }

    fn read_at(&self, file: FileId, offset: u64, length: usize) -> io::Result<Vec<u8>> {
        self.cache().read(file, offset, length)
    }

    fn request(&mut self, change: Change) -> Ticket {
        self.last_ticket += 1;
        let ticket = Ticket(self.last_ticket);
        let queue = self.queue.as_ref().expect("the queue is open until the disk is dropped");
        queue.send((ticket, change)).expect("the disk's thread runs until the queue is closed");
        ticket
    }

    fn wait(&mut self, ticket: Ticket) -> io::Result<()> {
        let is_open = |progress: &mut Progress| progress.done < Some(ticket);
        let progress = self.shared.moved.wait_while(self.shared.progress(), is_open);
        progress.unwrap_or_else(PoisonError::into_inner).failures.result_of(ticket)
    }
}

impl Drop for LossyDisk {
    /// Waits for the queued changes to finish. Any that remain unsynced are lost.
    fn drop(&mut self) {
        self.queue = None;
        self.hardware.give_up();
        if let Some(worker) = self.worker.take() {
            // Ignore a panic in the `report` callback, because its message has already been printed.
            let _ = worker.join();
        }
    }
}
