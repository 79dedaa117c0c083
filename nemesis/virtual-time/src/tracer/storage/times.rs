//! Gives a cluster's files virtual timestamps.
//!
//! A file's timestamp is the virtual time of its last change, or of its first `stat` if no change was seen.
//! The kernel's timestamps can't be used to detect changes, because they advance in coarse steps of real
//! time.
#![expect(clippy::disallowed_types, clippy::disallowed_methods, reason = "it must recognize real times")]

use std::mem::offset_of;
use std::time::{Duration, SystemTime};

use nix::errno::Errno;
use nix::libc;
use nix::sys::stat::{FileStat, makedev};

use crate::scheduler::{ThreadId, Time};
use crate::tracer::Tracer;
use crate::tracer::call::{Call, CallResult};
use crate::tracer::clocks::{NANOSECOND, write_time};
use crate::tracer::returns::Return;

/// The offsets of the timestamps in a `statx`.
const STATX_TIMES: [usize; 4] = [
    offset_of!(libc::statx, stx_atime),
    offset_of!(libc::statx, stx_btime),
    offset_of!(libc::statx, stx_ctime),
    offset_of!(libc::statx, stx_mtime),
];
const STAT_TIMES: [usize; 3] =
    [offset_of!(libc::stat, st_atime), offset_of!(libc::stat, st_ctime), offset_of!(libc::stat, st_mtime)];
/// A timestamp within this margin of the run's real time span is assumed to come from the kernel, and is
/// replaced. Other timestamps were set explicitly by a program, and are kept.
const MARGIN: Duration = Duration::from_secs(2);

impl Tracer {
    pub(in crate::tracer) fn stat(&mut self, call: &Call) -> CallResult {
        self.follow(call, call.registers(), Return::Status)
    }

    /// Sets a file's virtual modification time to the wall-clock time that `process` sees.
    pub(super) fn touch(&mut self, process: ThreadId, file: &FileStat) {
        let now = self.wall_time(process);
        if let Some(hosts) = self.hosts.as_mut().filter(|hosts| hosts.device == file.st_dev) {
            hosts.file_times.insert(file.st_ino, now);
        }
    }

    fn wall_time(&self, process: ThreadId) -> Time {
        self.origin_for(process, libc::CLOCK_REALTIME) + self.scheduler.now()
    }

    /// Replaces the real timestamps in the result of a `stat` or `statx` call with virtual times.
    pub(in crate::tracer) fn write_file_times(&mut self, call: &Call) -> Result<(), Errno> {
        let [_, second, third, _, fifth, _] = call.arguments();
        let word =
            |address: u64, offset: usize| Ok::<_, Errno>(call.read_words::<1>(address + offset as u64)?[0]);
        let (address, device, inode, times) = if call.number() == libc::SYS_statx {
            let numbers = word(fifth, offset_of!(libc::statx, stx_dev_major))?;
            let device = makedev(numbers & u64::from(u32::MAX), numbers >> 32);
            (fifth, device, offset_of!(libc::statx, stx_ino), &STATX_TIMES[..])
        } else {
            let address = if call.number() == libc::SYS_newfstatat { third } else { second };
            (
                address,
                word(address, offset_of!(libc::stat, st_dev))?,
                offset_of!(libc::stat, st_ino),
                &STAT_TIMES[..],
            )
        };
        let now = self.wall_time(call.process);
        let hosts = self.hosts();
        if device != hosts.device {
            return Ok(());
        }

        let time = *hosts.file_times.entry(word(address, inode)?).or_insert(now);
        let real_times = hosts.started - MARGIN..SystemTime::now() + MARGIN;
        for offset in times {
            let real = SystemTime::UNIX_EPOCH.checked_add(Duration::from_secs(word(address, *offset)?));
            if real.is_some_and(|real| real_times.contains(&real)) {
                write_time(call, address + *offset as u64, time, NANOSECOND)?;
            }
        }
        Ok(())
    }
}
