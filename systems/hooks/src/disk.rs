//! Disk fault injection, which makes a node's disk slow, stuck or full, or makes its syncs fail.
//!
//! The testbed writes the active [faults](DiskFaults) to the file `disk`. The node
//! [checks](FaultyDisk::admit) them before each change to its disk, and records their [effects](Counts) in
//! `disk-counts` before acting on the result. The counts are therefore complete even if the node crashes.

use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};
use std::{fs, io, thread};

use crate::record::Record;

/// The interval at which a waiting request checks whether the fault has been healed.
const POLL: Duration = Duration::from_millis(5);
/// The errno for "No space left on device".
const ENOSPC: i32 = 28;
/// The errno for "Input/output error".
const EIO: i32 = 5;

/// The faults injected into a disk. The default has no faults.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct DiskFaults {
    /// Each sync takes this much longer.
    pub sync_delay: Duration,
    /// No request completes.
    pub is_stuck: bool,
    /// Every write fails with `ENOSPC`, even an overwrite, as on a copy-on-write file system. Removing and
    /// truncating files still works.
    pub is_full: bool,
    /// Syncs fail until [`Counts::failed_syncs`] has reached this number.
    pub failing_syncs: u64,
}

/// Cumulative counts of the effects of disk faults.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Counts {
    /// Requests that were delayed or are still blocked.
    pub slowed: u64,
    /// Writes that failed because the disk was full.
    pub rejected_writes: u64,
    /// Syncs that failed.
    pub failed_syncs: u64,
    /// The number of failed writes and syncs that are fatal to the node. Only failures on temporary files
    /// aren't fatal.
    pub fatal: u64,
    /// The number of bytes that failed syncs left unsynced. They are lost when the process exits.
    pub lost: u64,
}

impl Counts {
    /// Returns the increase since the earlier counts `then`.
    #[must_use]
    pub fn since(self, then: Counts) -> Counts {
        Counts {
            slowed: self.slowed.saturating_sub(then.slowed),
            rejected_writes: self.rejected_writes.saturating_sub(then.rejected_writes),
            failed_syncs: self.failed_syncs.saturating_sub(then.failed_syncs),
            fatal: self.fatal.saturating_sub(then.fatal),
            lost: self.lost.saturating_sub(then.lost),
        }
    }
}

/// A request to a disk.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Request {
    /// Write data.
    Write,
    /// Make changes durable.
    Sync {
        /// The number of unsynced bytes, which are lost if the sync fails.
        at_risk: u64,
    },
    /// A change to the disk that is neither a write nor a sync.
    Other,
}

/// The testbed's handle for injecting disk faults and reading their effects.
#[derive(Debug)]
pub struct Control {
    faults: Record<4>,
    counts: Record<5>,
}

impl Control {
    /// Opens a node's fault files in a directory, creating them if necessary.
    pub fn open(directory: &Path) -> io::Result<Control> {
        fs::create_dir_all(directory)?;
        let [faults, counts] = ["disk", "disk-counts"].map(|name| directory.join(name));
        Ok(Control { faults: Record::open(&faults)?, counts: Record::open(&counts)? })
    }

    /// Reads the active faults.
    pub fn faults(&self) -> io::Result<DiskFaults> {
        let [sync_delay, is_stuck, is_full, failing_syncs] = self.faults.read()?.unwrap_or_default();
        let sync_delay = Duration::from_nanos(sync_delay);
        Ok(DiskFaults { sync_delay, is_stuck: is_stuck > 0, is_full: is_full > 0, failing_syncs })
    }

    /// Sets the active faults. They also apply to requests that are already waiting.
    pub fn set(&self, faults: DiskFaults) -> io::Result<()> {
        let DiskFaults { sync_delay, is_stuck, is_full, failing_syncs } = faults;
        let sync_delay = u64::try_from(sync_delay.as_nanos()).unwrap_or(u64::MAX);
        self.faults.write([sync_delay, is_stuck.into(), is_full.into(), failing_syncs])
    }

    /// Reads the effects of the faults so far.
    pub fn counts(&self) -> io::Result<Counts> {
        let [slowed, rejected_writes, failed_syncs, fatal, lost] = self.counts.read()?.unwrap_or_default();
        Ok(Counts { slowed, rejected_writes, failed_syncs, fatal, lost })
    }
}

/// The node's handle, which applies the injected faults to its requests.
#[derive(Debug)]
pub struct FaultyDisk {
    control: Control,
    counts: Mutex<Counts>,
    given_up: AtomicBool,
}

impl FaultyDisk {
    /// Opens the fault files in a directory, creating them if necessary.
    pub fn open(directory: &Path) -> io::Result<FaultyDisk> {
        let control = Control::open(directory)?;
        let counts = Mutex::new(control.counts()?);
        Ok(FaultyDisk { control, counts, given_up: AtomicBool::new(false) })
    }

    /// Applies the active faults to a request, and must be called before each change to the disk. Blocks if
    /// the disk is slow or stuck. Set `is_draft` for a temporary file: nothing depends on it, so a failure
    /// isn't fatal.
    ///
    /// # Errors
    /// A fault makes the request fail, with the error that a real disk would return.
    pub fn admit(&self, request: Request, is_draft: bool) -> io::Result<()> {
        let faults = self.wait(request)?;
        match request {
            Request::Write if faults.is_full => {
                self.count(|counts| {
                    counts.rejected_writes += 1;
                    counts.fatal += u64::from(!is_draft);
                })?;
                Err(io::Error::from_raw_os_error(ENOSPC))
            }
            Request::Sync { at_risk } if self.counts().failed_syncs < faults.failing_syncs => {
                self.count(|counts| {
                    counts.failed_syncs += 1;
                    counts.fatal += u64::from(!is_draft);
                    counts.lost += at_risk;
                })?;
                Err(io::Error::from_raw_os_error(EIO))
            }
            _ => Ok(()),
        }
    }

    /// Fails all current and future blocked requests, so that the process can exit without waiting for them.
    pub fn give_up(&self) {
        self.given_up.store(true, Ordering::Relaxed);
    }

    /// Blocks while a fault delays this request, and then returns the active faults.
    fn wait(&self, request: Request) -> io::Result<DiskFaults> {
        let mut began = None;
        loop {
            let faults = self.control.faults()?;
            let is_sync = matches!(request, Request::Sync { .. });
            if !faults.is_stuck && (!is_sync || faults.sync_delay.is_zero()) {
                return Ok(faults);
            }
            if began.is_none() {
                self.count(|counts| counts.slowed += 1)?;
            }
            let waited = began.get_or_insert_with(Instant::now).elapsed();
            let rest = if faults.is_stuck { POLL } else { faults.sync_delay.saturating_sub(waited) };
            if rest.is_zero() {
                return Ok(faults);
            }
            if self.given_up.load(Ordering::Relaxed) {
                return Err(io::Error::other(
                    "the disk did not complete the request before the process ended",
                ));
            }
            thread::sleep(rest.min(POLL));
        }
    }

    fn counts(&self) -> Counts {
        *self.counts.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn count(&self, change: impl FnOnce(&mut Counts)) -> io::Result<()> {
        let mut counts = self.counts.lock().unwrap_or_else(PoisonError::into_inner);
        change(&mut counts);
        let Counts { slowed, rejected_writes, failed_syncs, fatal, lost } = *counts;
        self.control.counts.write([slowed, rejected_writes, failed_syncs, fatal, lost])
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::{TryRecvError, channel};

    use super::*;

    const SYNC: Request = Request::Sync { at_risk: 10 };

    fn disk() -> (tempfile::TempDir, Control, FaultyDisk) {
        let directory = tempfile::tempdir().unwrap();
        let faults = directory.path().join("faults");
        let (control, disk) = (Control::open(&faults).unwrap(), FaultyDisk::open(&faults).unwrap());
        (directory, control, disk)
    }

    #[test]
    fn healthy_disk_admits_everything() {
        let (_directory, control, disk) = disk();
        for request in [Request::Write, SYNC, Request::Other] {
            disk.admit(request, false).unwrap();
        }
        assert_eq!(control.counts().unwrap(), Counts::default());
    }

    #[test]
    fn full_disk_rejects_only_writes() {
        let (_directory, control, disk) = disk();
        control.set(DiskFaults { is_full: true, ..DiskFaults::default() }).unwrap();
        assert_eq!(disk.admit(Request::Write, false).unwrap_err().kind(), io::ErrorKind::StorageFull);
        assert_eq!(disk.admit(Request::Write, true).unwrap_err().kind(), io::ErrorKind::StorageFull);
        disk.admit(SYNC, false).unwrap();
        disk.admit(Request::Other, false).unwrap();
        let counts = Counts { rejected_writes: 2, fatal: 1, ..Counts::default() };
        assert_eq!(control.counts().unwrap(), counts);
        control.set(DiskFaults::default()).unwrap();
        disk.admit(Request::Write, false).unwrap();
    }

    #[test]
    fn sync_fails_once_also_across_processes() {
        let (directory, control, disk) = disk();
        control.set(DiskFaults { failing_syncs: 1, ..DiskFaults::default() }).unwrap();
        disk.admit(Request::Write, false).unwrap();
        assert_eq!(disk.admit(SYNC, false).unwrap_err().raw_os_error(), Some(EIO));
        disk.admit(SYNC, false).unwrap();
        let next = FaultyDisk::open(&directory.path().join("faults")).unwrap();
        next.admit(SYNC, false).unwrap();
        let counts = Counts { failed_syncs: 1, fatal: 1, lost: 10, ..Counts::default() };
        assert_eq!(control.counts().unwrap(), counts);
    }

    #[test]
    fn slow_disk_delays_syncs_only() {
        let (_directory, control, disk) = disk();
        let sync_delay = Duration::from_millis(12);
        control.set(DiskFaults { sync_delay, ..DiskFaults::default() }).unwrap();
        disk.admit(Request::Write, false).unwrap();
        assert_eq!(control.counts().unwrap().slowed, 0);
        let began = Instant::now();
        disk.admit(SYNC, false).unwrap();
        assert!(began.elapsed() >= sync_delay);
        assert_eq!(control.counts().unwrap().slowed, 1);
    }

    #[test]
    fn stuck_disk_completes_requests_after_the_heal() {
        let (_directory, control, disk) = disk();
        control.set(DiskFaults { is_stuck: true, ..DiskFaults::default() }).unwrap();
        let (done, result) = channel();
        thread::scope(|scope| {
            scope.spawn(|| done.send(disk.admit(Request::Write, false)).unwrap());
            while control.counts().unwrap().slowed == 0 {
                thread::sleep(POLL);
            }
            assert!(matches!(result.try_recv(), Err(TryRecvError::Empty)));
            control.set(DiskFaults::default()).unwrap();
            result.recv().unwrap().unwrap();
        });
    }

    #[test]
    fn stuck_request_fails_after_give_up() {
        let (_directory, control, disk) = disk();
        control.set(DiskFaults { is_stuck: true, ..DiskFaults::default() }).unwrap();
        disk.give_up();
        disk.admit(Request::Write, false).unwrap_err();
    }
}
