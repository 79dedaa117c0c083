//! An in-memory disk that can lose unsynced changes. It is used in tests.
//!
//! Each file has its durable contents and a list of the changes since the last sync. A simulated power
//! failure keeps the durable contents and an arbitrary subset of the unsynced pieces, because real disks
//! write a request's pages in any order. Likewise, a file creation, removal or rename may be lost until the
//! directory is synced.
//!
//! Changes are queued until [`run_one`](MemoryDisk::run_one) executes them, so a test controls the disk's
//! speed. Clones share the same disk, so a test can keep a clone to cut the power.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;

use crate::disk::{Change, DRAFT, Disk, Edit, FileId, Ticket};
use crate::failures::Failures;

/// A kind of disk operation, used to select the operations that fail.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Operation {
    /// Writing bytes.
    Write,
    /// Truncating or extending a file.
    SetLen,
    /// Syncing a file.
    Sync,
    /// Renaming a file.
    Rename,
    /// Removing a file.
    Remove,
    /// Syncing the directory.
    SyncDir,
}

/// A handle to a disk in memory.
#[derive(Clone, Debug, Default)]
pub struct MemoryDisk {
    state: Arc<Mutex<State>>,
}

#[derive(Debug, Default)]
struct State {
    /// The directory as a running process sees it. `durable_names` is the directory as of the last sync.
    names: BTreeMap<String, FileId>,
    durable_names: BTreeMap<String, FileId>,
    files: BTreeMap<FileId, File>,
    queue: VecDeque<(Ticket, Change)>,
    last_file: u64,
    last_ticket: u64,
    failures: Failures,
    /// The kind of operation to fail, the number of successes still allowed, and the error to return.
    failing: Option<(Operation, usize, io::ErrorKind)>,
    capacity: Option<u64>,
    lies_about_sync: bool,
}

#[derive(Clone, Debug, Default)]
struct File {
    now: Vec<u8>,
    durable: Vec<u8>,
    /// The changes that lead from `durable` to `now`.
    unsynced: Vec<Edit>,
}

impl Operation {
    fn from_change(change: &Change) -> Operation {
        match change {
            Change::Edit(_, Edit::Write(..)) => Operation::Write,
            Change::Edit(_, Edit::SetLen(_)) => Operation::SetLen,
            Change::Sync(_) => Operation::Sync,
            Change::Rename(..) => Operation::Rename,
            Change::Remove(_) => Operation::Remove,
            Change::SyncDir => Operation::SyncDir,
        }
    }
}

impl File {
    fn apply(bytes: &mut Vec<u8>, edit: &Edit) {
        match edit {
            Edit::SetLen(length) => bytes.resize(addressable(*length), 0),
            Edit::Write(offset, written) => {
                let (offset, end) = (addressable(*offset), addressable(*offset) + written.len());
                if bytes.len() < end {
                    bytes.resize(end, 0);
                }
                bytes[offset..end].copy_from_slice(written);
            }
        }
    }

    fn edit(&mut self, edit: Edit) {
        File::apply(&mut self.now, &edit);
        self.unsynced.push(edit);
    }

    /// Simulates a failed sync, which marks the unwritten pages as clean. They stay readable until the power
    /// fails, but no later sync writes them.
    fn fail_sync(&mut self) {
        self.unsynced.clear();
    }

    fn sync(&mut self) {
        for edit in self.unsynced.drain(..) {
            File::apply(&mut self.durable, &edit);
        }
    }

    /// Simulates a power failure. `keep` decides whether each unsynced piece survives.
    fn lose_unsynced(&mut self, keep: &mut dyn FnMut() -> bool) {
        const PIECE: usize = 7;
        for edit in std::mem::take(&mut self.unsynced) {
            match edit {
                Edit::SetLen(_) if keep() => File::apply(&mut self.durable, &edit),
                Edit::SetLen(_) => {}
                Edit::Write(offset, bytes) => {
                    for (place, piece) in (offset..).step_by(PIECE).zip(bytes.chunks(PIECE)) {
                        if keep() {
                            let piece = Edit::Write(place, Bytes::copy_from_slice(piece));
                            File::apply(&mut self.durable, &piece);
                        }
                    }
                }
            }
        }
        self.now.clone_from(&self.durable);
    }
}

impl MemoryDisk {
    /// An empty disk.
    pub fn new() -> MemoryDisk {
        MemoryDisk::default()
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Executes the oldest queued change, and returns its result.
    pub fn run_one(&self) -> Option<(Ticket, io::Result<()>)> {
        let mut state = self.state();
        let (ticket, change) = state.queue.pop_front()?;
        let draft = state.is_draft(&change);
        let result = state.execute(change);
        state.failures.record(ticket, &result, draft);
        Some((ticket, result))
    }

    /// Simulates a power failure. Queued changes are discarded, and each piece of an unsynced change survives
    /// only if `keep` returns true. The log must then be reopened.
    pub fn cut_power(&self, mut keep: impl FnMut() -> bool) {
        let mut state = self.state();
        state.queue.clear();
        state.failures = Failures::default();
        state.settle_names(&mut keep);
        for file in state.files.values_mut() {
            file.lose_unsynced(&mut keep);
        }
    }

    /// Simulates a process crash. Queued changes are discarded, but executed changes remain, even if they
    /// weren't synced.
    pub fn kill(&self) {
        self.state().queue.clear();
    }

    /// Lets `successes` more operations of this kind succeed, and fails the rest.
    pub fn fail(&self, operation: Operation, successes: usize, with: io::ErrorKind) {
        self.state().failing = Some((operation, successes, with));
    }

    /// Simulates a process crash, and clears the injected and recorded failures.
    pub fn kill_and_repair(&self) {
        self.kill();
        let mut state = self.state();
        state.failing = None;
        state.failures = Failures::default();
    }

    /// Sets the capacity. A write fails if the total length of all files would exceed it.
    pub fn set_capacity(&self, bytes: u64) {
        self.state().capacity = Some(bytes);
    }

    /// From now on, a sync does nothing and reports success. No log is safe on such a disk, so tests use it
    /// to check that they detect lost data.
    pub fn lie_about_sync(&self) {
        self.state().lies_about_sync = true;
    }

    /// Simulates corruption by flipping the bit at index `bit` of the file `path`.
    pub fn flip(&self, path: &str, bit: usize) {
        let mut state = self.state();
        let file = state.file_named(path);
        file.now[bit / 8] ^= 1 << (bit % 8);
        file.durable[bit / 8] ^= 1 << (bit % 8);
    }

    /// Replaces some bytes by zeros, like a write that the disk confirmed but never made.
    pub fn blank(&self, path: &str, range: std::ops::Range<usize>) {
        let mut state = self.state();
        let file = state.file_named(path);
        file.now[range.clone()].fill(0);
        file.durable[range].fill(0);
    }

    /// Durably creates or replaces a file, or removes it if `bytes` is `None`.
    pub fn put(&self, path: &str, bytes: Option<&[u8]>) {
        let mut state = self.state();
        state.names.remove(path);
        state.durable_names.remove(path);
        if let Some(bytes) = bytes {
            let file = File { now: bytes.to_vec(), durable: bytes.to_vec(), unsynced: Vec::new() };
            let id = state.add(file);
            state.names.insert(path.to_owned(), id);
            state.durable_names.insert(path.to_owned(), id);
        }
    }

    /// The content of a file, as a process sees it.
    pub fn contents(&self, path: &str) -> Option<Vec<u8>> {
        let state = self.state();
        state.names.get(path).map(|id| state.files[id].now.clone())
    }

    /// Returns the contents of all files by name. Tests compare two images to check that the disk is
    /// unchanged.
    pub fn image(&self) -> BTreeMap<String, Vec<u8>> {
        let state = self.state();
        state.names.iter().map(|(name, id)| (name.clone(), state.files[id].now.clone())).collect()
    }

    /// An independent disk with the same files.
    #[must_use]
    pub fn copy(&self) -> MemoryDisk {
        let copy = MemoryDisk::new();
        for (name, bytes) in self.image() {
            copy.put(&name, Some(&bytes));
        }
        copy
    }
}

impl State {
    fn add(&mut self, file: File) -> FileId {
        self.last_file += 1;
        let id = FileId(self.last_file);
        self.files.insert(id, file);
        id
    }

    fn file(&mut self, id: FileId) -> &mut File {
        self.files.get_mut(&id).expect("files are never removed from this map")
    }

    fn file_named(&mut self, path: &str) -> &mut File {
        let id = *self.names.get(path).expect("the test names an existing file");
        self.file(id)
    }

    fn is_draft(&self, change: &Change) -> bool {
        let (Change::Edit(file, _) | Change::Sync(file)) = change else { return false };
        self.names.iter().any(|(name, id)| id == file && name.ends_with(DRAFT))
    }

    fn execute(&mut self, change: Change) -> io::Result<()> {
        self.failures.check()?;
        match &mut self.failing {
            Some((operation, 0, kind)) if *operation == Operation::from_change(&change) => {
                let error = (*kind).into();
                if let Change::Sync(file) = change {
                    self.file(file).fail_sync();
                }
                return Err(error);
            }
            Some((operation, successes, _)) if *operation == Operation::from_change(&change) => {
                *successes -= 1;
            }
            _ => {}
        }
        match change {
            Change::Edit(file, edit) => {
                self.check_capacity(file, &edit)?;
                self.file(file).edit(edit);
            }
            Change::Sync(file) if !self.lies_about_sync => self.file(file).sync(),
            Change::SyncDir if !self.lies_about_sync => self.durable_names.clone_from(&self.names),
            Change::Sync(_) | Change::SyncDir => {}
            Change::Rename(from, to) => {
                let file = self.names.remove(&from).ok_or(io::ErrorKind::NotFound)?;
                self.names.insert(to, file);
            }
            Change::Remove(path) => {
                self.names.remove(&path).ok_or(io::ErrorKind::NotFound)?;
            }
        }
        Ok(())
    }

    fn check_capacity(&self, file: FileId, edit: &Edit) -> io::Result<()> {
        let Some(capacity) = self.capacity else { return Ok(()) };
        let length = match edit {
            Edit::Write(offset, bytes) => addressable(*offset) + bytes.len(),
            Edit::SetLen(length) => addressable(*length),
        };
        let others = self.names.values().filter(|&&id| id != file).map(|id| self.files[id].now.len());
        let total = others.sum::<usize>() + length.max(self.files[&file].now.len());
        if total as u64 > capacity { Err(io::ErrorKind::StorageFull.into()) } else { Ok(()) }
    }

    /// Keeps or reverts each directory entry that has changed since the last directory sync.
    fn settle_names(&mut self, keep: &mut dyn FnMut() -> bool) {
        let touched: Vec<String> = self.names.keys().chain(self.durable_names.keys()).cloned().collect();
        for name in touched {
            if self.names.get(&name) != self.durable_names.get(&name) && keep() {
                match self.names.get(&name) {
                    Some(&id) => self.durable_names.insert(name, id),
                    None => self.durable_names.remove(&name),
                };
            }
        }
        self.names.clone_from(&self.durable_names);
    }
}

fn addressable(place: u64) -> usize {
    usize::try_from(place).expect("a file in memory is addressable")
}

impl Disk for MemoryDisk {
    fn list(&self) -> io::Result<Vec<String>> {
        Ok(self.state().names.keys().cloned().collect())
    }

    fn open(&mut self, path: &str) -> io::Result<FileId> {
        let mut state = self.state();
        if path.ends_with(DRAFT) {
            state.failures.forget_drafts();
        }
        if let Some(&id) = state.names.get(path) {
            return Ok(id);
        }
        let id = state.add(File::default());
        state.names.insert(path.to_owned(), id);
        Ok(id)
    }

    fn close(&mut self, _file: FileId) {}

    fn len(&self, file: FileId) -> io::Result<u64> {
        Ok(self.state().file(file).now.len() as u64)
    }

    fn read_at(&self, file: FileId, offset: u64, length: usize) -> io::Result<Vec<u8>> {
        let mut state = self.state();
        let bytes = &state.file(file).now;
        let start = usize::try_from(offset).unwrap_or(usize::MAX).min(bytes.len());
        let end = start.saturating_add(length).min(bytes.len());
        Ok(bytes[start..end].to_vec())
    }

    fn request(&mut self, change: Change) -> Ticket {
        let mut state = self.state();
        state.last_ticket += 1;
        let ticket = Ticket(state.last_ticket);
        state.queue.push_back((ticket, change));
        ticket
    }

    fn wait(&mut self, ticket: Ticket) -> io::Result<()> {
        while self.state().queue.front().is_some_and(|(next, _)| *next <= ticket) {
            self.run_one();
        }
        self.state().failures.result_of(ticket)
    }
}
