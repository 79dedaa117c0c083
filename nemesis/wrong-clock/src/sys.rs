//! Wrappers for system calls that have no safe API in `nix`, and the stubs' machine code.
#![expect(unsafe_code, reason = "all of the crate's unsafe code is in this file")]

use std::fs::File;
use std::os::fd::AsRawFd as _;
use std::{fs, io, ptr};

use nix::errno::Errno;
use nix::libc;
use nix::unistd::{ForkResult, Pid};

use crate::clock::Shared;

/// The code that is injected into a process's vDSO, and the offsets of its parts.
#[cfg(target_arch = "x86_64")]
pub(crate) mod stubs {
    use std::mem::offset_of;

    use nix::libc;

    use crate::clock::Shared;

    /// Slots that the tracer fills with the addresses of the mapped clock and the kernel's functions.
    pub(crate) const CLOCK_ADDRESS: u64 = 0;
    pub(crate) const REAL_CLOCK_GETTIME: u64 = 8;
    pub(crate) const REAL_GETTIMEOFDAY: u64 = 16;
    /// The offsets of the injected functions.
    pub(crate) const CLOCK_GETTIME: u64 = 24;
    pub(crate) const GETTIMEOFDAY: u64 = 136;
    pub(crate) const TIME: u64 = 208;
    pub(crate) const MAP_CLOCK: u64 = 256;
    pub(crate) const SIZE: usize = 320;

    /// A bit mask of the clock IDs that report wall-clock time.
    const WALL_CLOCKS: u32 = 1 << libc::CLOCK_REALTIME
        | 1 << libc::CLOCK_REALTIME_COARSE
        | 1 << libc::CLOCK_REALTIME_ALARM
        | 1 << libc::CLOCK_TAI;

    std::arch::global_asm!(
        include_str!("stubs.s"),
        clock_address = const CLOCK_ADDRESS,
        real_clock_gettime = const REAL_CLOCK_GETTIME,
        real_gettimeofday = const REAL_GETTIMEOFDAY,
        clock_gettime = const CLOCK_GETTIME,
        gettimeofday = const GETTIMEOFDAY,
        time = const TIME,
        map_clock = const MAP_CLOCK,
        size = const SIZE,
        wall_clocks = const WALL_CLOCKS,
        shared_size = const size_of::<Shared>(),
        offset = const offset_of!(Shared, offset),
        count = const offset_of!(Shared, count),
        last_offset = const offset_of!(Shared, last_offset),
    );

    // SAFETY: `stubs.s` defines this symbol as `SIZE` read-only bytes.
    unsafe extern "C" {
        #[link_name = "wrong_clock_stubs"]
        pub(crate) safe static CODE: [u8; SIZE];
    }
}

/// A memory-mapped clock file.
#[derive(Debug)]
pub(crate) struct Mapping(*mut Shared);

// SAFETY: the mapping belongs to no thread, and holds only atomics.
unsafe impl Send for Mapping {}
// SAFETY: the mapping holds only atomics, so threads can share it.
unsafe impl Sync for Mapping {}

impl Mapping {
    pub(crate) fn from_file(file: &File) -> io::Result<Mapping> {
        let size = size_of::<Shared>();
        let access = libc::PROT_READ | libc::PROT_WRITE;
        file.set_len(size as u64)?;
        // SAFETY: the kernel chooses an unused address.
        let address =
            unsafe { libc::mmap(ptr::null_mut(), size, access, libc::MAP_SHARED, file.as_raw_fd(), 0) };
        Ok(Mapping(Errno::result(address)?.cast()))
    }

    pub(crate) fn get(&self) -> &Shared {
        // SAFETY: the mapping is aligned to a page and lasts as long as `self`. All bytes are valid for
        // atomics.
        unsafe { &*self.0 }
    }
}

impl Drop for Mapping {
    fn drop(&mut self) {
        // SAFETY: no reference to the mapping outlives `self`.
        unsafe { libc::munmap(self.0.cast(), size_of::<Shared>()) };
    }
}

/// The number of threads of the process that this thread belongs to.
pub(crate) fn threads(thread: Pid) -> io::Result<usize> {
    Ok(fs::read_dir(format!("/proc/{thread}/task"))?.count())
}

pub(crate) fn fork() -> io::Result<ForkResult> {
    if threads(Pid::this())? > 1 {
        return Err(io::Error::other("the helper must have one thread"));
    }
    // SAFETY: there is no other thread whose locks the child could inherit.
    Ok(unsafe { nix::unistd::fork() }?)
}

/// Allows `tracer` to attach even if Yama restricts ptrace to ancestors. Without Yama, the call fails
/// harmlessly.
pub(crate) fn allow_tracer(tracer: Pid) {
    // SAFETY: the call takes no pointer.
    unsafe { libc::prctl(libc::PR_SET_PTRACER, libc::c_long::from(tracer.as_raw())) };
}

/// Waits until a traced thread stops or exits, and returns its ID and wait status. Calls libc directly,
/// because the `waitpid` in `nix` fails on real-time signals.
pub(crate) fn wait() -> Result<(Pid, i32), Errno> {
    let mut status = 0;
    // SAFETY: `status` is valid during the call.
    let pid = Errno::result(unsafe { libc::waitpid(-1, &raw mut status, libc::__WALL) })?;
    Ok((Pid::from_raw(pid), status))
}

/// Lets a traced thread continue, and delivers this signal, which may be a real-time one.
pub(crate) fn deliver(thread: Pid, signal: i32) -> Result<(), Errno> {
    // SAFETY: this request takes no pointer.
    let result =
        unsafe { libc::ptrace(libc::PTRACE_CONT, thread.as_raw(), 0_usize, libc::c_long::from(signal)) };
    Errno::result(result).map(drop)
}

/// Leaves a traced thread stopped until it gets SIGCONT.
pub(crate) fn leave_stopped(thread: Pid) -> Result<(), Errno> {
    // SAFETY: this request takes no pointer.
    Errno::result(unsafe { libc::ptrace(libc::PTRACE_LISTEN, thread.as_raw(), 0_usize, 0_usize) }).map(drop)
}
