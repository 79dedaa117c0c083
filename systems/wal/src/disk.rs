//! The disk interface that the write-ahead log uses.
//!
//! Reads are synchronous, but changes such as writes, syncs and renames are queued. A disk can block for
//! seconds, and a node that waited for it would stop sending heartbeats. Each change therefore returns a
//! [`Ticket`], and its result is reported later. The implementation decides how to deliver results, for
//! example through a callback or a simulator's event queue.
//!
//! This crate has three implementations:
//! - [`crate::DirectoryDisk`] uses a real directory.
//! - [`crate::LossyDisk`] uses a real directory, but loses unsynced changes when the process exits.
//! - [`crate::MemoryDisk`] keeps files in memory, and loses unsynced changes in a simulated power failure.

use std::io;

use bytes::Bytes;

/// Identifies a queued change. Each disk issues its tickets in increasing order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Ticket(pub u64);

/// A handle to an open file. It is only valid for the disk that opened the file.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct FileId(pub u64);

/// The filename suffix of a *draft*, a temporary file that nothing depends on yet. If writing or syncing a
/// draft fails, the draft is abandoned and the disk remains usable. Any other failure is fatal.
pub(crate) const DRAFT: &str = ".part";

/// A request to change the disk, in a form that can be queued.
#[derive(Clone, Debug)]
pub enum Change {
    /// Changes the content of a file.
    Edit(FileId, Edit),
    /// Makes a file's contents durable. See [`Disk::sync`].
    Sync(FileId),
    /// Renames a file from the first name to the second. See [`Disk::rename`].
    Rename(String, String),
    /// Removes the named file. See [`Disk::remove`].
    Remove(String),
    /// Makes file creations, renames and removals durable. See [`Disk::sync_dir`].
    SyncDir,
}

/// A change to a file's contents.
#[derive(Clone, Debug)]
pub enum Edit {
    /// Writes the bytes at the given offset. See [`Disk::write_at`].
    Write(u64, Bytes),
    /// Truncates or extends the file to this length. See [`Disk::set_len`].
    SetLen(u64),
}

/// A data directory. All paths are names of files directly in that directory.
///
/// An implementation must override either [`request`](Disk::request), or the six methods from `write_at` to
/// `sync_dir`. By default, `request` calls those methods and they call `request`, so overriding neither would
/// recurse forever.
pub trait Disk {
    /// Returns the names of the files in the directory, sorted.
    fn list(&self) -> io::Result<Vec<String>>;

    /// Opens a file for reading and writing, and creates it if it doesn't exist. Until
    /// [`sync_dir`](Disk::sync_dir) completes, a crash may lose a new file and all of its data.
    fn open(&mut self, path: &str) -> io::Result<FileId>;

    /// Closes a file. Any changes that are already queued are still executed.
    fn close(&mut self, file: FileId);

    /// Returns the length of the file, ignoring queued changes.
    fn len(&self, file: FileId) -> io::Result<u64>;

    /// Reads `length` bytes at `offset`, or fewer if the file ends first. Queued changes aren't visible.
    fn read_at(&self, file: FileId, offset: u64, length: usize) -> io::Result<Vec<u8>>;

    /// Queues a change.
    fn request(&mut self, change: Change) -> Ticket {
        match change {
            Change::Edit(file, Edit::Write(offset, bytes)) => self.write_at(file, offset, bytes),
            Change::Edit(file, Edit::SetLen(length)) => self.set_len(file, length),
            Change::Sync(file) => self.sync(file),
            Change::Rename(from, to) => self.rename(&from, &to),
            Change::Remove(path) => self.remove(&path),
            Change::SyncDir => self.sync_dir(),
        }
    }

    /// Queues a batch of related changes, such as a write and its sync. The disk may hold back their results
    /// until the whole batch has completed.
    fn request_all(&mut self, changes: Vec<Change>) -> Vec<Ticket> {
        changes.into_iter().map(|change| self.request(change)).collect()
    }

    /// Writes `bytes` at `offset`, and extends the file if necessary.
    fn write_at(&mut self, file: FileId, offset: u64, bytes: Bytes) -> Ticket {
        self.request(Change::Edit(file, Edit::Write(offset, bytes)))
    }

    /// Truncates the file, or extends it with zeros.
    fn set_len(&mut self, file: FileId, length: u64) -> Ticket {
        self.request(Change::Edit(file, Edit::SetLen(length)))
    }

    /// Makes all earlier changes to this file durable. If the sync fails, the caller must stop, or abandon
    /// the file if it is a draft. There is no way to tell which changes reached the disk, even if a retry
    /// succeeds.
    fn sync(&mut self, file: FileId) -> Ticket {
        self.request(Change::Sync(file))
    }

    /// Renames a file, replacing the destination if it exists.
    fn rename(&mut self, from: &str, to: &str) -> Ticket {
        self.request(Change::Rename(from.to_owned(), to.to_owned()))
    }

    /// Removes a file.
    fn remove(&mut self, path: &str) -> Ticket {
        self.request(Change::Remove(path.to_owned()))
    }

    /// Syncs the directory, so that earlier file creations, removals and renames survive a crash.
    fn sync_dir(&mut self) -> Ticket {
        self.request(Change::SyncDir)
    }

    /// Blocks until this change and all earlier changes have completed. This is meant for startup and
    /// shutdown, when there is no other work to do. The disk may still report the result asynchronously as
    /// well.
    ///
    /// # Errors
    /// Returns an error if the change failed. An error from a [draft file](DRAFT) is only kept until the next
    /// draft is opened.
    fn wait(&mut self, ticket: Ticket) -> io::Result<()>;

    /// Runs a computation that the caller doesn't wait for. By default, it runs immediately on this thread.
    fn run_in_background(&mut self, job: Box<dyn FnOnce() + Send>) {
        job();
    }
}

/// Allows a boxed trait object to be used as a disk, so that generic code doesn't have to be compiled for
/// each disk type.
impl<D: Disk + ?Sized> Disk for Box<D> {
    fn list(&self) -> io::Result<Vec<String>> {
        (**self).list()
    }

    fn open(&mut self, path: &str) -> io::Result<FileId> {
        (**self).open(path)
    }

    fn close(&mut self, file: FileId) {
        (**self).close(file);
    }

    fn len(&self, file: FileId) -> io::Result<u64> {
        (**self).len(file)
    }

    fn read_at(&self, file: FileId, offset: u64, length: usize) -> io::Result<Vec<u8>> {
        (**self).read_at(file, offset, length)
    }

    fn request(&mut self, change: Change) -> Ticket {
        (**self).request(change)
    }

    fn request_all(&mut self, changes: Vec<Change>) -> Vec<Ticket> {
        (**self).request_all(changes)
    }

    fn wait(&mut self, ticket: Ticket) -> io::Result<()> {
        (**self).wait(ticket)
    }

    fn run_in_background(&mut self, job: Box<dyn FnOnce() + Send>) {
        (**self).run_in_background(job);
    }
}
