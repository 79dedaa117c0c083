//! Identifies the process and the system call that caused a file system op.
//!
//! A FUSE request only carries a thread ID. The thread is blocked until it gets the reply, so `/proc` still
//! shows its system call. The `/proc` files read here can't cause a deadlock, because unlike `maps` or `mem`,
//! they take no lock that a blocked program can hold.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use std::{fs, thread};

use nix::libc;

use crate::model::content::PAGE;
use crate::model::{FileSystem, Inode, Op};

/// How long to wait for a thread to block after it has sent a FUSE request. `/proc` only shows the system
/// call of a blocked thread.
const TIMEOUT: Duration = Duration::from_secs(2);
const POLL: Duration = Duration::from_micros(20);

/// The minimum size of the pieces into which the kernel splits a large write. The first piece of an unaligned
/// write can be smaller.
const MIN_SPLIT: usize = 128 << 10;

/// Pairs the numbers of system calls with their names.
macro_rules! named {
    ($($number:ident),*) => { &[$((libc::$number, stringify!($number))),*] };
}

/// The numbers and names of the system calls that can cause a file system op.
const CALLS: &[(libc::c_long, &str)] = named!(
    SYS_write,
    SYS_pwrite64,
    SYS_writev,
    SYS_pwritev,
    SYS_pwritev2,
    SYS_copy_file_range,
    SYS_splice,
    SYS_io_submit,
    SYS_io_uring_enter,
    SYS_openat,
    SYS_openat2,
    SYS_mkdirat,
    SYS_mknodat,
    SYS_symlinkat,
    SYS_linkat,
    SYS_unlinkat,
    SYS_renameat2,
    SYS_truncate,
    SYS_ftruncate,
    SYS_fallocate,
    SYS_fchmod,
    SYS_fchmodat,
    SYS_utimensat,
    SYS_bind,
    SYS_fsync,
    SYS_fdatasync,
    SYS_msync,
    SYS_sync,
    SYS_syncfs
);
#[cfg(target_arch = "x86_64")]
const OLDER_CALLS: &[(libc::c_long, &str)] = named!(
    SYS_open,
    SYS_creat,
    SYS_mkdir,
    SYS_rmdir,
    SYS_symlink,
    SYS_link,
    SYS_unlink,
    SYS_rename,
    SYS_renameat,
    SYS_chmod,
    SYS_sendfile
);
#[cfg(not(target_arch = "x86_64"))]
const OLDER_CALLS: &[(libc::c_long, &str)] = &[];

/// The process and system call that caused an op, as far as `/proc` reveals them.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Cause {
    /// The PID and the name of the process.
    pub process: Option<(u32, String)>,
    /// The system call, such as `fdatasync`.
    pub call: Option<&'static str>,
    /// The path by which the process opened the file. Only set if the file has several hard links.
    pub path: Option<String>,
    /// True if this op continues the previous write. This happens when the kernel splits one system call into
    /// several requests, or writes adjacent memory-mapped pages.
    pub is_continuation: bool,
}

/// The system call in which a thread is blocked.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct SystemCall {
    pub(crate) number: libc::c_long,
    pub(crate) arguments: [u64; 6],
}

impl SystemCall {
    /// Reads a thread's current system call. `thread` is its directory in `/proc`. The thread must be waiting
    /// for the reply to a FUSE request.
    pub(crate) fn from_thread(thread: &Path) -> Option<SystemCall> {
        let began = Instant::now();
        let line = loop {
            let line = fs::read_to_string(thread.join("syscall")).ok()?;
            if line.trim() != "running" || began.elapsed() > TIMEOUT {
                break line;
            }
            thread::sleep(POLL);
        };
        let mut words = line.split_whitespace();
        let number = words.next()?.parse().ok()?;
        let arguments = words.take(6).map(|word| u64::from_str_radix(word.strip_prefix("0x")?, 16).ok());
        Some(SystemCall { number, arguments: arguments.collect::<Option<Vec<u64>>>()?.try_into().ok()? })
    }

    fn name(&self) -> Option<&'static str> {
        let (_, name) = CALLS.iter().chain(OLDER_CALLS).find(|(number, _)| *number == self.number)?;
        name.strip_prefix("SYS_")
    }

    /// Returns the byte count of a `write` or `pwrite64` call, or `None` for other calls.
    fn size(&self) -> Option<u64> {
        matches!(self.number, libc::SYS_write | libc::SYS_pwrite64).then_some(self.arguments[2])
    }
}

/// Finds the process and system call behind each file system op, and recognizes the pieces of a split write.
pub(crate) struct Tracer {
    /// The disk's mount point, as programs see it.
    top: PathBuf,
    /// The previous op, if it was a write that the next op may continue.
    unfinished: Option<Unfinished>,
}

struct Unfinished {
    writer: (Option<u32>, Option<SystemCall>, Inode),
    start: u64,
    end: u64,
}

impl Tracer {
    pub(crate) fn new(top: PathBuf) -> Tracer {
        Tracer { top, unfinished: None }
    }

    pub(crate) fn cause(&mut self, files: &FileSystem, op: &Op, caller: Option<u32>) -> Cause {
        // Ignore the caller for memory-mapped pages, because no thread is blocked in a system call that wrote
        // them.
        let caller = caller.filter(|_| !matches!(op, Op::Store(..)));
        let mut cause = Cause::default();
        let mut call = None;
        if let Some(id) = caller {
            let thread = Path::new("/proc").join(id.to_string());
            call = SystemCall::from_thread(&thread);
            cause.process = process_of(&thread);
            cause.call = match op {
                Op::StartWriteback(..) => Some("sync_file_range"),
                _ => call.as_ref().and_then(SystemCall::name),
            };
            cause.path = call.as_ref().and_then(|call| self.opened_path(files, op, &thread, call));
        }
        cause.is_continuation = self.follow_write(op, caller, call);
        cause
    }

    /// Returns the path by which the caller opened the op's file, if the file has several hard links. This
    /// only works if the file descriptor is the system call's first argument, as it usually is.
    fn opened_path(&self, files: &FileSystem, op: &Op, thread: &Path, call: &SystemCall) -> Option<String> {
        let inode = match op {
            Op::Write(inode, ..)
            | Op::Resize(inode, _)
            | Op::Allocate(inode, _)
            | Op::StartWriteback(inode, _) => *inode,
            _ => op.synced_inode()?,
        };
        if files.node(inode).links < 2 {
            return None;
        }
        let opened = fs::read_link(thread.join("fd").join(call.arguments[0].to_string())).ok()?;
        let path = opened.strip_prefix(&self.top).ok()?;
        let found =
            path.iter().try_fold(Inode::ROOT, |directory, name| files.find(&(directory, name.to_owned())));
        (found == Some(inode)).then(|| path.to_string_lossy().into_owned())
    }

    /// Returns true if `op` is the next piece of a write that the kernel has split. Also remembers `op` if
    /// another piece may follow, which requires that it ends on a page boundary.
    fn follow_write(&mut self, op: &Op, caller: Option<u32>, call: Option<SystemCall>) -> bool {
        let previous = self.unfinished.take();
        let (Op::Write(inode, offset, data) | Op::Store(inode, offset, data)) = op else { return false };
        let size = call.as_ref().and_then(SystemCall::size);
        let writer = (caller, call, *inode);
        let continued = previous.filter(|previous| previous.writer == writer && previous.end == *offset);

        let start = continued.as_ref().map_or(*offset, |previous| previous.start);
        let end = offset + data.len() as u64;
        let may_continue = match size {
            Some(size) => end - start < size,
            None => matches!(op, Op::Store(..)) || data.len() >= MIN_SPLIT || !offset.is_multiple_of(PAGE),
        };
        if may_continue && end.is_multiple_of(PAGE) {
            self.unfinished = Some(Unfinished { writer, start, end });
        }
        continued.is_some()
    }
}

/// Returns the ID and name of a thread's process. The name comes from the main thread, because other threads
/// can have their own names.
fn process_of(thread: &Path) -> Option<(u32, String)> {
    let status = fs::read(thread.join("status")).ok()?;
    let status = String::from_utf8_lossy(&status);
    let id: u32 = status.lines().find_map(|line| line.strip_prefix("Tgid:"))?.trim().parse().ok()?;
    let name = fs::read(format!("/proc/{id}/comm")).ok()?;
    Some((id, String::from_utf8_lossy(name.trim_ascii_end()).into_owned()))
}
