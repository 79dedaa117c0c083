//! Test helpers that drive one simulated disk, completing each I/O operation at its scheduled time.

use std::collections::BTreeSet;
use std::io;

use bytes::Bytes;
use sim::disk::SimDisk;
use wal::{Disk, FileId, Ticket};

/// The virtual time, and the disk operations in progress with their completion times.
#[derive(Default)]
pub(crate) struct Clock {
    pub(crate) now: u64,
    pub(crate) due: BTreeSet<(u64, Ticket)>,
}

impl Clock {
    /// Starts all queued disk operations, and completes the operation that is due first.
    pub(crate) fn one(&mut self, disk: &SimDisk) -> Option<(Ticket, io::Result<()>)> {
        self.begin(disk);
        let (at, ticket) = self.due.pop_first()?;
        self.now = at;
        Some((ticket, disk.finish(ticket)))
    }

    /// Completes all disk operations that aren't stalled, and returns their tickets and results in completion
    /// order.
    pub(crate) fn all(&mut self, disk: &SimDisk) -> Vec<(Ticket, io::Result<()>)> {
        std::iter::from_fn(|| self.one(disk)).collect()
    }

    pub(crate) fn begin(&mut self, disk: &SimDisk) {
        while let Some((ticket, at)) = disk.begin_next(self.now) {
            if at < u64::MAX {
                self.due.insert((at, ticket));
            }
        }
    }
}

/// Completes all pending disk operations, and panics if any of them fails.
pub(crate) fn settle(disk: &SimDisk) {
    for (ticket, result) in Clock::default().all(disk) {
        result.unwrap_or_else(|error| panic!("{ticket:?}: {error}"));
    }
}

/// Writes a file, and syncs it and its directory.
pub(crate) fn put(disk: &mut SimDisk, name: &str, bytes: &[u8]) -> FileId {
    let file = disk.open(name).unwrap();
    disk.write_at(file, 0, Bytes::copy_from_slice(bytes));
    disk.sync(file);
    disk.sync_dir();
    settle(disk);
    file
}

/// Returns a file's contents, including unsynced data, or `None` if the file doesn't exist.
pub(crate) fn read(disk: &SimDisk, name: &str) -> Option<Vec<u8>> {
    disk.image().remove(name)
}
