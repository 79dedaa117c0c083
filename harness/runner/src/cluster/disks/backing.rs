//! Abstracts over the two implementations of a disk that can lose power: a FUSE file system, and the system
//! call tracer that virtual-time runs use.

use std::io;
use std::path::Path;

use faulty_disk::{Counts, Disk, Guard};
use rand::{Rng, RngExt as _};

use super::damage::{Damage, choose_pattern};
use super::traced::{DiskRequest, TracedDisk};

pub(crate) enum Backing {
    Mounted(Disk),
    /// A real directory whose writes the virtual-time tracer tracks. It supports only power failures.
    Traced(TracedDisk),
}

/// A guard that blocks a disk's syncs until the guard is dropped.
pub(super) enum HeldSyncs {
    Mounted { _guard: Guard },
    Traced(TracedDisk),
}

impl Drop for HeldSyncs {
    fn drop(&mut self) {
        if let HeldSyncs::Traced(disk) = self {
            disk.notify(DiskRequest::HoldSyncs(false));
        }
    }
}

impl Backing {
    pub(crate) fn mounted(&self) -> Option<&Disk> {
        match self {
            Backing::Mounted(disk) => Some(disk),
            Backing::Traced(_) => None,
        }
    }

    pub(super) fn counts(&self) -> Counts {
        match self {
            Backing::Mounted(disk) => disk.counts(),
            Backing::Traced(disk) => {
                let syncs = disk.request(DiskRequest::Syncs).unwrap_or_default();
                Counts { syncs, ..Counts::default() }
            }
        }
    }

    /// Returns an error message if the FUSE file system or the tracer has failed, as opposed to an injected
    /// fault.
    pub(super) fn failure(&self) -> Option<String> {
        match self {
            Backing::Mounted(disk) => disk.failure(),
            Backing::Traced(disk) => {
                disk.request::<u64>(DiskRequest::Syncs).err().map(|error| error.to_string())
            }
        }
    }

    pub(super) fn has_overflowed(&self) -> bool {
        self.mounted().is_some_and(Disk::has_overflowed)
    }

    pub(super) fn end_startup(&self) {
        match self {
            Backing::Mounted(disk) => disk.end_startup(),
            Backing::Traced(disk) => disk.notify(DiskRequest::EndStartup),
        }
    }

    /// Marks all writes so far as synced, so that a power failure can't lose them.
    pub(super) fn settle(&self) {
        match self {
            Backing::Mounted(disk) => disk.settle(),
            Backing::Traced(disk) => disk.notify(DiskRequest::Settle),
        }
    }

    /// Makes every later power failure restore the current files.
    pub(super) fn set_checkpoint(&mut self) {
        match self {
            Backing::Mounted(disk) => disk.set_checkpoint(),
            Backing::Traced(disk) => disk.notify(DiskRequest::SetCheckpoint),
        }
    }

    pub(super) fn spared_startup_files(&self) -> Vec<String> {
        match self {
            Backing::Mounted(disk) => disk.spared_startup_files(),
            Backing::Traced(disk) => disk.request(DiskRequest::SparedFiles).unwrap_or_default(),
        }
    }

    pub(super) fn hold_syncs(&self) -> HeldSyncs {
        match self {
            Backing::Mounted(disk) => HeldSyncs::Mounted { _guard: disk.hold_syncs() },
            Backing::Traced(disk) => {
                disk.notify(DiskRequest::HoldSyncs(true));
                HeldSyncs::Traced(*disk)
            }
        }
    }

    /// Simulates the node's `number`th power failure, which may lose unsynced data. Saves a copy of the
    /// surviving files in the directory `record`.
    pub(super) fn cut_power(&self, number: u32, rng: &mut impl Rng, record: &Path) -> io::Result<Damage> {
        match self {
            Backing::Mounted(disk) => {
                Damage::record(&disk.cut_power(choose_pattern(number, rng), rng), number, record)
            }
            Backing::Traced(disk) => {
                disk.request(DiskRequest::CutPower { number, seed: rng.random(), record: record.to_owned() })
            }
        }
    }
}
