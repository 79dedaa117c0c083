//! Handles read and write calls. The tracer inspects a program's files through duplicates of its descriptors.

use std::os::fd::{AsFd, OwnedFd};

use nix::errno::Errno;
use nix::fcntl::{FcntlArg, fcntl};
use nix::libc;
use nix::poll::PollFlags;
use nix::sys::socket::{getsockopt, sockopt};
use nix::sys::stat::{FileStat, fstat, makedev};
use nix::unistd::{Whence, lseek};

use super::call::{Call, CallResult, Reply, int, size};
use super::clocks::{MICROSECOND, SECOND};
use super::polling::{FileWait, WaitKind, Watched};
use super::{MAX_OUTPUT, Tracer};
use crate::process::{Output, Stream};
use crate::scheduler::Time;
use crate::sys;

/// `/dev/random` and `/dev/urandom`.
const RANDOM_DEVICES: [libc::dev_t; 2] = [makedev(1, 8), makedev(1, 9)];
/// The largest pipe that Linux grants by default.
const LARGE_PIPE: i32 = 1 << 20;
/// The maximum number of buffers in a `writev` that `bytes_of_short_write` copies. Each costs the tracer two
/// system calls, so longer lists are left to the kernel.
const MAX_SHORT_BUFFERS: u64 = 4;

/// A file's device and inode numbers.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct FileId(libc::dev_t, libc::ino_t);

impl FileId {
    pub(super) fn from_file(file: impl AsFd) -> Result<FileId, Errno> {
        Ok(FileId::from(&fstat(file)?))
    }
}

impl From<&FileStat> for FileId {
    fn from(status: &FileStat) -> FileId {
        FileId(status.st_dev, status.st_ino)
    }
}

/// The option `SO_SNDTIMEO` or `SO_RCVTIMEO` of a socket, if it is set.
fn socket_timeout(socket: &OwnedFd, is_write: bool) -> Result<Option<Time>, Errno> {
    let timeout = if is_write {
        getsockopt(socket, sockopt::SendTimeout)?
    } else {
        getsockopt(socket, sockopt::ReceiveTimeout)?
    };
    let whole = timeout.tv_sec().unsigned_abs().saturating_mul(SECOND);
    let length = whole.saturating_add(timeout.tv_usec().unsigned_abs() * MICROSECOND);
    Ok((length > 0).then_some(length))
}

impl Tracer {
    pub(super) fn copy_descriptor(&self, call: &Call, descriptor: i32) -> Result<OwnedFd, Errno> {
        sys::copy_descriptor(&self.member(call.process).handle, descriptor)
    }

    /// Returns a copy of a descriptor, and the status of its file.
    pub(super) fn inspect(&self, call: &Call, descriptor: u64) -> Result<(OwnedFd, FileStat), Errno> {
        let file = self.copy_descriptor(call, int(descriptor))?;
        let status = fstat(&file)?;
        Ok((file, status))
    }

    /// Handles the calls that read, receive or accept from one descriptor and may block.
    pub(super) fn read(&mut self, call: &Call) -> CallResult {
        let [descriptor, buffer, third, fourth, ..] = call.arguments();
        let (file, status) = self.inspected.take().map_or_else(|| self.inspect(call, descriptor), Ok)?;
        match status.st_mode & libc::S_IFMT {
            libc::S_IFREG | libc::S_IFDIR => {
                // Reset spin detection only if there is data left. Repeated reads at the end of a file count
                // as spinning.
                if lseek(&file, 0, Whence::SeekCur).is_ok_and(|position| position < status.st_size) {
                    self.scheduler.got_input(call.thread);
                }
                return self.read_statistics(call, &file, &status).unwrap_or(Ok(Reply::Kernel));
            }
            libc::S_IFCHR if RANDOM_DEVICES.contains(&status.st_rdev) => {
                if call.number() == libc::SYS_read {
                    return self.write_random(call, buffer, third).map(Reply::Value);
                }
                self.count_leak("readv of /dev/urandom");
            }
            _ => {}
        }
        let flags = match call.number() {
            libc::SYS_recvfrom => int(fourth),
            libc::SYS_recvmsg => int(third),
            libc::SYS_read if third == 0 => return Ok(Reply::Kernel),
            _ => 0,
        };
        self.transfer(call, file, &status, PollFlags::POLLIN, flags)
    }

    pub(super) fn write_file(&mut self, call: &Call) -> CallResult {
        let [descriptor, _, length, fourth, ..] = call.arguments();
        let (file, status) = self.inspect(call, descriptor)?;
        if let Some((stream, ..)) = self.outputs.iter().find(|(_, id, _)| *id == FileId::from(&status)) {
            return self.capture(call, *stream);
        }
        match status.st_mode & libc::S_IFMT {
            // Enlarge the pipe before a long write. A writable pipe only guarantees room for one page, so the
            // write could otherwise block while the reader is stopped.
            libc::S_IFIFO if call.number() != libc::SYS_write || size(length) > libc::PIPE_BUF => {
                let _ = fcntl(&file, FcntlArg::F_SETPIPE_SZ(LARGE_PIPE));
            }
            libc::S_IFIFO | libc::S_IFSOCK => {}
            _ => return self.write_stored_file(call, file, &status),
        }
        let flags = match call.number() {
            libc::SYS_sendto => int(fourth),
            libc::SYS_sendmsg => int(length),
            _ => 0,
        };
        self.transfer(call, file, &status, PollFlags::POLLOUT, flags)
    }

    /// Passes a read or write to the kernel as soon as its file is ready.
    fn transfer(
        &mut self,
        call: &Call,
        file: OwnedFd,
        status: &FileStat,
        events: PollFlags,
        flags: i32,
    ) -> CallResult {
        let is_socket = status.st_mode & libc::S_IFMT == libc::S_IFSOCK;
        let is_write = events == PollFlags::POLLOUT;
        let file_flags = fcntl(&file, FcntlArg::F_GETFL)?;
        // Don't wait if the file isn't open for this direction. It would never become ready, and the kernel
        // fails the call immediately.
        if file_flags & libc::O_ACCMODE == if is_write { libc::O_RDONLY } else { libc::O_WRONLY } {
            return Ok(Reply::Kernel);
        }
        let never_waits = flags & libc::MSG_DONTWAIT != 0 || file_flags & libc::O_NONBLOCK != 0;
        let timeout = match (never_waits, is_socket) {
            (true, _) => Some(0),
            (false, true) => socket_timeout(&file, is_write)?,
            (false, false) => None,
        };

        let kind = if self.claim_signal_file(call.process, status.into()) {
            WaitKind::Signal(status.into())
        } else if self.hosts.is_some() && (is_socket || is_write) {
            // Writes to pipes also take the socket path, which keeps a long write from blocking in the
            // kernel.
            WaitKind::Socket(status.st_ino)
        } else {
            WaitKind::Transfer
        };
        self.wait_for_files(call, FileWait::new(kind, vec![Watched::new(file, events)]), timeout)
    }

    /// Captures a write to stdout or stderr directly from the program's memory. This never blocks, and
    /// preserves the order between the two streams.
    fn capture(&mut self, call: &Call, stream: Stream) -> CallResult {
        // Reject `sendfile` with `EINVAL`, which makes programs fall back to `write`.
        if call.number() == libc::SYS_sendfile {
            return Err(Errno::EINVAL);
        }
        let bytes = bytes_of_write(call)?;
        let written = bytes.len();
        self.output_size += written;
        self.record.output.push(Output { stream, bytes });
        Ok(Reply::Value(written as u64))
    }
}

/// Returns the address and length of each buffer of a call such as `write` or `sendmsg`.
fn buffers_of_write(call: &Call) -> Result<Vec<[u64; 2]>, Errno> {
    let [_, address, count, ..] = call.arguments();
    let list = |[address, count]: [u64; 2]| {
        let piece = |index| call.read_words(address + index * size_of::<libc::iovec>() as u64);
        (0..count.min(libc::UIO_MAXIOV as u64)).map(piece).collect::<Result<Vec<_>, _>>()
    };
    Ok(match call.number() {
        libc::SYS_writev => list([address, count])?,
        libc::SYS_sendmsg => {
            list(call.read_words(address + std::mem::offset_of!(libc::msghdr, msg_iov) as u64)?)?
        }
        _ => vec![[address, count]],
    })
}

/// Returns the bytes that a call wants to write.
pub(super) fn bytes_of_write(call: &Call) -> Result<Vec<u8>, Errno> {
    read_buffers(call, &buffers_of_write(call)?)
}

/// Returns the bytes of a write that is at most `PIPE_BUF` long and has no special flags. A writable socket
/// always accepts such a write in full.
pub(super) fn bytes_of_short_write(call: &Call) -> Option<Vec<u8>> {
    let [_, _, count, flags, ..] = call.arguments();
    let is_plain = match call.number() {
        libc::SYS_write => true,
        libc::SYS_writev => count <= MAX_SHORT_BUFFERS,
        libc::SYS_sendto => int(flags) & !(libc::MSG_NOSIGNAL | libc::MSG_DONTWAIT) == 0,
        _ => false,
    };
    if !is_plain {
        return None;
    }
    let buffers = buffers_of_write(call).ok()?;
    let length = buffers.iter().try_fold(0_u64, |sum, [_, length]| sum.checked_add(*length))?;
    if size(length) > libc::PIPE_BUF {
        return None;
    }
    read_buffers(call, &buffers).ok()
}

fn read_buffers(call: &Call, buffers: &[[u64; 2]]) -> Result<Vec<u8>, Errno> {
    // Programs rely on blocking writes being complete, so truncate only extremely large ones.
    let mut bytes = Vec::new();
    for &[address, length] in buffers {
        let start = bytes.len();
        bytes.resize(start.saturating_add(size(length)).min(64 * MAX_OUTPUT), 0);
        call.read(address, &mut bytes[start..])?;
    }
    Ok(bytes)
}
