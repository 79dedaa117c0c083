//! Tracks changes to each host's data directory, so that a simulated power failure can discard unsynced data.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::Ipv4Addr;
use std::path::Path;
use std::time::Duration;

use faulty_disk::{DiskSettings, Mirror};

/// The hosts' data directories, at most one per host. Each has a [`Mirror`] that tracks which data a power
/// failure would lose.
#[derive(Default)]
pub struct Disks {
    mirrors: BTreeMap<Ipv4Addr, Mirror>,
    /// The hosts on which no sync can complete.
    held: BTreeSet<Ipv4Addr>,
    /// The current virtual time, measured from the Unix epoch.
    now: Duration,
    failure: Option<String>,
}

impl Disks {
    /// Starts mirroring a host's data directory, which must be below [`FILES`](crate::FILES).
    pub fn open(&mut self, host: Ipv4Addr, directory: &Path, settings: DiskSettings) -> io::Result<()> {
        self.mirrors.insert(host, Mirror::open(directory, settings, self.now)?);
        Ok(())
    }

    /// Returns the mirror of a host's directory.
    pub fn mirror(&mut self, host: Ipv4Addr) -> Option<&mut Mirror> {
        self.mirrors.get_mut(&host)
    }

    /// Blocks the syncs on a host if `is_held` is true, and unblocks them otherwise.
    pub fn hold_syncs(&mut self, host: Ipv4Addr, is_held: bool) {
        if is_held {
            self.held.insert(host);
        } else {
            self.held.remove(&host);
        }
    }

    /// Returns the first error that kept a mirror from recording a change, if any.
    pub fn failure(&self) -> Option<&str> {
        self.failure.as_deref()
    }

    pub(crate) fn is_held(&self, host: Ipv4Addr) -> bool {
        self.held.contains(&host)
    }

    /// True if the file with this inode number is in a mirrored directory.
    pub(crate) fn contains(&self, file: u64) -> bool {
        self.mirrors.values().any(|mirror| mirror.contains(file))
    }

    /// Marks all data in a host's data directory as durable.
    pub(crate) fn sync_all(&mut self, host: Ipv4Addr) {
        if let Some(Err(error)) = self.mirror(host).map(Mirror::sync_all) {
            self.failure.get_or_insert(error.to_string());
        }
    }

    pub(crate) fn advance_to(&mut self, now: Duration) {
        self.now = now;
        self.record(|mirror| mirror.advance_to(now));
    }

    /// Reports a change to all mirrors. Each mirror ignores files outside its own directory.
    pub(crate) fn record(&mut self, mut change: impl FnMut(&mut Mirror) -> io::Result<()>) {
        if let Err(error) = self.mirrors.values_mut().try_for_each(&mut change) {
            self.failure.get_or_insert(error.to_string());
        }
    }
}
