//! The files of a cluster: their times, their syncs and their locks.
//!
//! A file has the time of its last `write`, or else the time at which it was first looked at. The kernel's own times
//! cannot even tell whether a file has changed, since they advance in steps of real time.
#![expect(clippy::disallowed_types, clippy::disallowed_methods, reason = "it must recognize real times")]

use std::mem::offset_of;
use std::time::{Duration, SystemTime};

use nix::errno::Errno;
use nix::libc::{self, user_regs_struct};
use nix::sys::stat::{FileStat, fstat, makedev};

use super::Tracer;
use super::call::{Answer, Call, Reply, int};
use super::clocks::{NANOSECOND, origin, write_time};
use super::returns::Return;
use super::waits::Wait;
use crate::cluster::FILES;

/// The commands of `fcntl` that wait for a lock, each with the one that does not.
pub(super) const LOCK_COMMANDS: [(i32, i32); 2] =
    [(libc::F_SETLKW, libc::F_SETLK), (libc::F_OFD_SETLKW, libc::F_OFD_SETLK)];

/// Where the four times are in a `statx`, and the three in a `stat`.
const STATX_TIMES: [usize; 4] = [
    offset_of!(libc::statx, stx_atime),
    offset_of!(libc::statx, stx_btime),
    offset_of!(libc::statx, stx_ctime),
    offset_of!(libc::statx, stx_mtime),
];
const STAT_TIMES: [usize; 3] =
    [offset_of!(libc::stat, st_atime), offset_of!(libc::stat, st_ctime), offset_of!(libc::stat, st_mtime)];
/// A time that is further from the real time of the run was set by a program, and stays.
const MARGIN: Duration = Duration::from_secs(2);

impl Tracer {
    /// Whether this call reads a file that is not the cluster's own, or asks for its status by an absolute path.
    pub(super) fn looks_at_foreign_file(&mut self, call: &Call) -> bool {
        let Some(device) = self.hosts.as_ref().map(|hosts| hosts.device) else { return false };
        let [first, second, ..] = call.arguments();
        let path = match call.number() {
            libc::SYS_stat | libc::SYS_lstat => first,
            libc::SYS_newfstatat | libc::SYS_statx => second,
            libc::SYS_read => {
                let status = self.copy_descriptor(call, int(first)).and_then(|file| fstat(&file));
                return status
                    .is_ok_and(|file| file.st_mode & libc::S_IFMT == libc::S_IFREG && file.st_dev != device);
            }
            _ => return false,
        };
        let mut start = [0; FILES.len()];
        call.read(path, &mut start).is_ok() && start[0] == b'/' && start != FILES.as_bytes()
    }

    pub(super) fn stat(&mut self, call: &Call) -> Answer {
        self.follow(call, call.registers(), Return::Status)
    }

    /// Notes that a file is about to be written.
    pub(super) fn touch(&mut self, file: &FileStat) {
        let now = self.scheduler.now();
        if let Some(hosts) = self.hosts.as_mut().filter(|hosts| hosts.device == file.st_dev) {
            hosts.file_times.insert(file.st_ino, now);
        }
    }

    /// Replaces the times in the description that a call has returned.
    pub(super) fn write_file_times(&mut self, call: &Call) -> Result<(), Errno> {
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
        let now = self.scheduler.now();
        let hosts = self.hosts();
        if device != hosts.device {
            return Ok(());
        }

        let time =
            origin(libc::CLOCK_REALTIME) + *hosts.file_times.entry(word(address, inode)?).or_insert(now);
        let real_times = hosts.started - MARGIN..SystemTime::now() + MARGIN;
        for offset in times {
            let real = SystemTime::UNIX_EPOCH.checked_add(Duration::from_secs(word(address, *offset)?));
            if real.is_some_and(|real| real_times.contains(&real)) {
                write_time(call, address + *offset as u64, time, NANOSECOND)?;
            }
        }
        Ok(())
    }

    /// The files are in memory, so a sync only takes time.
    pub(super) fn sync(&mut self, call: &Call) -> Answer {
        self.copy_descriptor(call, int(call.arguments()[0]))?;
        let length = self.hosts().cluster.sync_time.as_nanos().try_into().map_err(|_| Errno::EINVAL)?;
        let deadline = self.after(length);
        self.scheduler.wait(call.thread, Some(deadline));
        Ok(Reply::Wait(Wait::Yield))
    }

    /// Turns a wait for a lock into attempts, since its holder cannot run while this thread is in the kernel.
    pub(super) fn lock(&mut self, call: &Call) -> Answer {
        let command = int(call.arguments()[1]);
        let attempt = if call.number() == libc::SYS_flock {
            (command & libc::LOCK_NB == 0).then_some(command | libc::LOCK_NB)
        } else {
            LOCK_COMMANDS.iter().find(|(waiting, _)| *waiting == command).map(|(_, attempt)| *attempt)
        };
        let Some(attempt) = attempt else { return Ok(Reply::Kernel) };
        self.follow(
            call,
            user_regs_struct { rsi: attempt.unsigned_abs().into(), ..call.registers() },
            Return::Lock,
        )
    }
}
