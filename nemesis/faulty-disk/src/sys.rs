//! System calls that have no safe wrapper in `nix`.
#![expect(unsafe_code, reason = "all of the crate's unsafe code is in this file")]

use std::io::{self, IoSliceMut};
use std::os::fd::{AsRawFd as _, BorrowedFd, FromRawFd as _, OwnedFd, RawFd};
use std::os::unix::net::UnixStream;
use std::sync::LazyLock;
use std::{fs, mem};

use nix::errno::Errno;
use nix::libc;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::socket::{ControlMessageOwned, MsgFlags, recvmsg};

/// The seccomp identifier of this architecture. System call numbers differ between architectures.
#[cfg(target_arch = "x86_64")]
const ARCHITECTURE: Option<u32> = Some(0xc000_003e);
#[cfg(target_arch = "aarch64")]
const ARCHITECTURE: Option<u32> = Some(0xc000_00b7);
#[cfg(not(any(target_arch = "x86_64", target_arch = "aarch64")))]
const ARCHITECTURE: Option<u32> = None;

/// The number of `sync_file_range`, which `libc` does not have for ARM64.
const SYNC_FILE_RANGE: u32 = if cfg!(target_arch = "aarch64") { 84 } else { 277 };

mod ioctl {
    use nix::libc::{seccomp_notif, seccomp_notif_resp};

    nix::ioctl_readwrite!(receive, b'!', 0, seccomp_notif);
    nix::ioctl_readwrite!(send, b'!', 1, seccomp_notif_resp);
}

/// Receives bytes, and up to three descriptors that are closed on `exec`.
pub(crate) fn receive(socket: &UnixStream, buffer: &mut [u8]) -> io::Result<(usize, Vec<OwnedFd>)> {
    let mut control = nix::cmsg_space!([RawFd; 3]);
    let mut parts = [IoSliceMut::new(buffer)];
    let message = loop {
        match recvmsg::<()>(socket.as_raw_fd(), &mut parts, Some(&mut control), MsgFlags::MSG_CMSG_CLOEXEC) {
            Err(Errno::EINTR) => {}
            received => break received?,
        }
    };
    let mut descriptors = Vec::new();
    for part in message.cmsgs()? {
        if let ControlMessageOwned::ScmRights(received) = part {
            // SAFETY: the kernel has just created these descriptors, so nothing else owns them.
            descriptors
                .extend(received.into_iter().map(|descriptor| unsafe { OwnedFd::from_raw_fd(descriptor) }));
        }
    }
    Ok((message.bytes, descriptors))
}

/// Installs a seccomp filter for this process and its descendants. `sync` and `syncfs` then block until a
/// response is sent on the returned descriptor. So does `sync_file_range` if `with_ranges` is true.
#[expect(clippy::cast_possible_truncation, reason = "the constants are small")]
pub(crate) fn report_syncs(with_ranges: bool) -> io::Result<OwnedFd> {
    let architecture = ARCHITECTURE.ok_or_else(|| io::Error::other("only x86-64 and ARM64 are supported"))?;
    let step = |code: u32, k: u32, jt: u8, jf: u8| libc::sock_filter { code: code as u16, jt, jf, k };
    let load = |offset: usize| step(libc::BPF_LD | libc::BPF_W | libc::BPF_ABS, offset as u32, 0, 0);
    let skip = |value, if_equal, otherwise| {
        step(libc::BPF_JMP | libc::BPF_JEQ | libc::BPF_K, value, if_equal, otherwise)
    };
    let mut steps = [
        load(mem::offset_of!(libc::seccomp_data, arch)),
        skip(architecture, 0, 4),
        load(mem::offset_of!(libc::seccomp_data, nr)),
        skip(SYNC_FILE_RANGE, if with_ranges { 3 } else { 2 }, 0),
        skip(libc::SYS_sync as u32, 2, 0),
        skip(libc::SYS_syncfs as u32, 1, 0),
        step(libc::BPF_RET, libc::SECCOMP_RET_ALLOW, 0, 0),
        step(libc::BPF_RET, libc::SECCOMP_RET_USER_NOTIF, 0, 0),
    ];
    let filter = libc::sock_fprog { len: steps.len() as u16, filter: steps.as_mut_ptr() };
    // `SPEC_ALLOW` keeps some kernels from enabling speculative execution mitigations, which would slow the
    // program down.
    let flags = libc::SECCOMP_FILTER_FLAG_NEW_LISTENER | libc::SECCOMP_FILTER_FLAG_SPEC_ALLOW;
    let install = |flags: libc::c_ulong| {
        // SAFETY: `filter` and the steps that it points to are valid during the call.
        Errno::result(unsafe {
            libc::syscall(libc::SYS_seccomp, libc::SECCOMP_SET_MODE_FILTER, flags, &raw const filter)
        })
    };
    // Signals can't interrupt a real `sync`. `WAIT_KILLABLE_RECV` gives an intercepted call the same
    // protection once we have received it. Kernels before 5.19 reject the flag, so retry without it.
    let listener = match install(flags | libc::SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV) {
        Err(Errno::EINVAL) => install(flags),
        installed => installed,
    }? as RawFd;
    // SAFETY: the call has returned a new descriptor.
    Ok(unsafe { OwnedFd::from_raw_fd(listener) })
}

/// A system call that the seccomp filter has intercepted.
pub(crate) enum ReportedCall {
    Waiting {
        id: u64,
        thread: u32,
        /// The call's file descriptor argument, or `None` for `sync`.
        descriptor: Option<u64>,
        /// For `sync_file_range`, its offset and its length.
        range: Option<(u64, u64)>,
    },
    /// A signal interrupted the call before we received it.
    Interrupted,
}

/// Waits for the next call that the seccomp filter intercepts. Returns `None` once all filtered processes
/// have exited.
pub(crate) fn next_reported_call(listener: BorrowedFd<'_>) -> Result<Option<ReportedCall>, Errno> {
    loop {
        // `poll` misses most interrupted calls, so only use it on kernels where the ioctl could block
        // forever.
        if !*RECEIVE_NOTICES_END && !events(listener, PollTimeout::NONE)?.contains(PollFlags::POLLIN) {
            return Ok(None);
        }
        // SAFETY: zeros are a valid `seccomp_notif`, and the kernel requires them.
        let mut call: libc::seccomp_notif = unsafe { mem::zeroed() };
        // SAFETY: `call` is valid during the call, and has the type that this request writes.
        match unsafe { ioctl::receive(listener.as_raw_fd(), &raw mut call) } {
            Ok(_) => {
                let [first, offset, len, ..] = call.data.args;
                let descriptor = (libc::c_long::from(call.data.nr) != libc::SYS_sync).then_some(first);
                let range = (call.data.nr.cast_unsigned() == SYNC_FILE_RANGE).then_some((offset, len));
                return Ok(Some(ReportedCall::Waiting { id: call.id, thread: call.pid, descriptor, range }));
            }
            Err(Errno::ENOENT) => {
                let has_ended = events(listener, PollTimeout::ZERO)?.contains(PollFlags::POLLHUP);
                return Ok((!has_ended).then_some(ReportedCall::Interrupted));
            }
            Err(Errno::EINTR) => {}
            Err(error) => return Err(error),
        }
    }
}

/// True on Linux 6.11 and later, where the seccomp receive ioctl returns once the last filtered process has
/// exited. On older kernels it would block forever.
static RECEIVE_NOTICES_END: LazyLock<bool> = LazyLock::new(|| {
    let release = fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
    let numbers = release.split(['.', '-']).map_while(|part| part.parse::<u32>().ok());
    numbers.ge([6, 11])
});

fn events(listener: BorrowedFd<'_>, timeout: PollTimeout) -> Result<PollFlags, Errno> {
    let mut polled = [PollFd::new(listener, PollFlags::POLLIN)];
    loop {
        match poll(&mut polled, timeout) {
            Err(Errno::EINTR) => {}
            result => return result.map(|_| polled[0].revents().unwrap_or(PollFlags::empty())),
        }
    }
}

/// Makes an intercepted call return `result` without executing it. Does nothing if the process has exited.
pub(crate) fn answer_reported_call(listener: BorrowedFd<'_>, id: u64, result: Result<(), Errno>) {
    let error = result.err().map_or(0, |error| -(error as i32));
    send(listener, libc::seccomp_notif_resp { id, val: 0, error, flags: 0 });
}

/// Lets the kernel execute an intercepted call normally.
#[expect(clippy::cast_possible_truncation, reason = "the constant is small")]
pub(crate) fn pass_reported_call(listener: BorrowedFd<'_>, id: u64) {
    let flags = libc::SECCOMP_USER_NOTIF_FLAG_CONTINUE as u32;
    send(listener, libc::seccomp_notif_resp { id, val: 0, error: 0, flags });
}

fn send(listener: BorrowedFd<'_>, mut answer: libc::seccomp_notif_resp) {
    // SAFETY: `answer` is valid during the call, and has the type that this request reads.
    let _ = unsafe { ioctl::send(listener.as_raw_fd(), &raw mut answer) };
}

/// Writes the dirty pages in this byte range to the device and waits for them, without committing the
/// journal.
#[cfg(test)]
pub(crate) fn write_range(file: &fs::File, bytes: &std::ops::Range<u64>) -> Result<(), Errno> {
    let [start, len] = [bytes.start, bytes.end - bytes.start].map(u64::cast_signed);
    let flags =
        libc::SYNC_FILE_RANGE_WAIT_BEFORE | libc::SYNC_FILE_RANGE_WRITE | libc::SYNC_FILE_RANGE_WAIT_AFTER;
    // SAFETY: the call takes no pointer.
    Errno::result(unsafe { libc::sync_file_range(file.as_raw_fd(), start, len, flags) }).map(drop)
}

/// Returns freed memory to the kernel, which glibc does not do by itself for small blocks.
pub(crate) fn release_free_memory() {
    // SAFETY: The function takes no pointer, and may be called at any time.
    #[cfg(target_env = "gnu")]
    unsafe {
        libc::malloc_trim(0);
    }
}
