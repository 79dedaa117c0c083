//! Writes to regular files, and syncs.
//!
//! The files are in memory, so a sync only takes time. It takes effect on the [disks](crate::Disks) when it
//! completes, so a power failure during a sync finds the data unsynced.

use std::fs;
use std::ops::Range;
use std::os::fd::OwnedFd;

use nix::errno::Errno;
use nix::fcntl::{FcntlArg, fcntl};
use nix::libc;
use nix::sys::stat::{FileStat, fstat, major, minor};
use nix::unistd::{Whence, lseek};

use crate::scheduler::Time;
use crate::tracer::Tracer;
use crate::tracer::call::{Call, CallResult, Reply, SUCCESS, int};
use crate::tracer::clocks::MILLISECOND;
use crate::tracer::returns::Return;
use crate::tracer::waits::Wait;

/// How often a sync that is blocked by `Disks::hold_syncs` checks whether it may complete.
const HOLD_INTERVAL: Time = 10 * MILLISECOND;

/// Returns the flags of a file, together with the flags that `pwritev2` adds for one write.
fn write_flags(call: &Call, file: &OwnedFd) -> Result<i32, Errno> {
    let of_call = if call.number() == libc::SYS_pwritev2 { int(call.arguments()[5]) } else { 0 };
    let equivalents = [
        (libc::RWF_DSYNC, libc::O_DSYNC),
        (libc::RWF_SYNC, libc::O_SYNC),
        (libc::RWF_APPEND, libc::O_APPEND),
    ];
    let added = equivalents.into_iter().filter(|(flag, _)| of_call & flag != 0);
    Ok(added.fold(fcntl(file, FcntlArg::F_GETFL)?, |flags, (_, flag)| flags | flag))
}

/// Returns the inode and byte range of each file on `device` that an `msync` call covers.
fn mapped_ranges(call: &Call, device: libc::dev_t) -> Vec<(u64, Range<u64>)> {
    let [start, length, ..] = call.arguments();
    let device = format!("{:02x}:{:02x}", major(device), minor(device));
    let hex = |text| u64::from_str_radix(text, 16).ok();
    let maps = fs::read_to_string(format!("/proc/{}/maps", call.thread)).unwrap_or_default();
    let parse = |line| {
        let words: Vec<&str> = str::split_whitespace(line).collect();
        let [addresses, _, offset, mapped_device, inode, ..] = words[..] else { return None };
        let (first, end) = addresses.split_once('-')?;
        let first = hex(first)?;
        let synced = start.max(first)..start.saturating_add(length).min(hex(end)?);
        if mapped_device != device || synced.is_empty() {
            return None;
        }
        let offset = hex(offset)?;
        Some((inode.parse().ok()?, synced.start - first + offset..synced.end - first + offset))
    };
    maps.lines().filter_map(parse).collect()
}

impl Tracer {
    pub(in crate::tracer) fn write_stored_file(
        &mut self,
        call: &Call,
        file: OwnedFd,
        status: &FileStat,
    ) -> CallResult {
        self.touch(call.process, status);
        let is_mirrored = self
            .hosts
            .as_ref()
            .is_some_and(|hosts| hosts.device == status.st_dev && hosts.disks.contains(status.st_ino));
        if !is_mirrored {
            return Ok(Reply::Kernel);
        }
        // Delay an `O_DSYNC` write by the disk's sync latency. It is then written and synced in one step.
        if write_flags(call, &file)? & libc::O_DSYNC != 0 {
            return self.await_disk(call, Some(file));
        }
        self.follow(call, call.registers(), Return::FileWrite(file))
    }

    /// Records a completed write of `count` bytes, so that a simulated power failure can undo it.
    pub(in crate::tracer) fn record_write(
        &mut self,
        call: &Call,
        file: &OwnedFd,
        count: u64,
    ) -> Result<(), Errno> {
        let status = fstat(file)?;
        let flags = write_flags(call, file)?;
        let offset = call.arguments()[3];
        let has_offset = matches!(call.number(), libc::SYS_pwrite64 | libc::SYS_pwritev | libc::SYS_pwritev2);
        let end = if flags & libc::O_APPEND != 0 {
            status.st_size.cast_unsigned()
        } else if has_offset && offset != u64::MAX {
            offset + count
        } else {
            lseek(file, 0, Whence::SeekCur)?.cast_unsigned()
        };

        let bytes = end.saturating_sub(count)..end;
        let disks = &mut self.hosts().disks;
        disks.record(|mirror| mirror.on_write(status.st_ino, bytes.clone()));
        if flags & libc::O_DSYNC != 0 {
            let is_data_only = flags & libc::O_SYNC != libc::O_SYNC;
            disks.record(|mirror| mirror.sync(status.st_ino, Some(bytes.clone()), is_data_only));
        }
        Ok(())
    }

    pub(in crate::tracer) fn sync(&mut self, call: &Call) -> CallResult {
        let [descriptor, _, flags, ..] = call.arguments();
        match call.number() {
            libc::SYS_msync if int(flags) & libc::MS_SYNC == 0 => Ok(Reply::Kernel),
            libc::SYS_msync | libc::SYS_sync => self.await_disk(call, None),
            _ => {
                let (file, status) = self.inspect(call, descriptor)?;
                let is_stored = matches!(status.st_mode & libc::S_IFMT, libc::S_IFREG | libc::S_IFDIR);
                if is_stored { self.await_disk(call, Some(file)) } else { Ok(Reply::Kernel) }
            }
        }
    }

    fn await_disk(&mut self, call: &Call, file: Option<OwnedFd>) -> CallResult {
        let length = self.hosts().cluster.sync_time.as_nanos().try_into().map_err(|_| Errno::EINVAL)?;
        self.scheduler.wait(call.thread, Some(self.after(length)));
        Ok(Reply::Wait(Wait::Sync(file)))
    }

    /// Completes a sync or synchronous write after its simulated latency. Keeps it waiting if the host's
    /// syncs are blocked.
    pub(in crate::tracer) fn end_sync(&mut self, call: &Call, file: Option<OwnedFd>) -> CallResult {
        let host = self.member(call.process).host;
        if self.hosts().disks.is_held(host) {
            self.scheduler.wait(call.thread, Some(self.after(HOLD_INTERVAL)));
            return Ok(Reply::Wait(Wait::Sync(file)));
        }

        let device = self.hosts().device;
        let status = file.as_ref().map(fstat).transpose()?;
        let disks = &mut self.hosts().disks;
        match (call.number(), file.zip(status)) {
            (_, Some((_, status))) if status.st_dev != device => {}
            (libc::SYS_sync | libc::SYS_syncfs, _) => disks.sync_all(host),
            (number @ (libc::SYS_fsync | libc::SYS_fdatasync), Some((_, status))) => {
                disks.record(|mirror| mirror.sync(status.st_ino, None, number == libc::SYS_fdatasync));
            }
            (_, Some((file, _))) => return self.follow(call, call.registers(), Return::FileWrite(file)),
            (_, None) => {
                for (file, bytes) in mapped_ranges(call, device) {
                    disks.record(|mirror| {
                        // Register the mapping now. If `mprotect` made it writable, it was missed at `mmap`.
                        mirror.on_map(file);
                        mirror.sync(file, Some(bytes.clone()), true)
                    });
                }
            }
        }
        SUCCESS
    }
}
