//! Wrappers for system calls that have no safe API in `nix`.
#![expect(unsafe_code, reason = "all of the crate's unsafe code is in this file")]

use std::io;
use std::os::fd::{AsRawFd as _, FromRawFd as _, OwnedFd};
use std::os::unix::process::CommandExt as _;
use std::process::Command;

use nix::errno::Errno;
use nix::libc::{self, c_long};
use nix::sys::signal::Signal;
use nix::sys::wait::{WaitStatus, waitpid};
use nix::sys::{prctl, ptrace};
use nix::unistd::{ForkResult, Pid, fork};

/// The offset of `si_pid` in a `siginfo_t`.
pub(crate) const SENDER_OFFSET: usize = 16;

/// Configures `command` so that its child process is traced and runs under this seccomp filter. The child
/// stops after its `exec`.
pub(crate) fn trace_child(command: &mut Command, mut filter: Vec<libc::sock_filter>) {
    let parent = Pid::this();
    let length = u16::try_from(filter.len()).expect("the filter is short");
    let prepare = move || {
        // Kill the child if its parent dies before setting `PTRACE_O_EXITKILL`.
        prctl::set_pdeathsig(Signal::SIGKILL)?;
        if Pid::parent() != parent {
            return Err(io::Error::from(Errno::ESRCH));
        }
        // Disable ASLR, because addresses seed hash tables. A container may forbid this, which the tracer
        // detects later.
        // SAFETY: the call takes no pointer.
        unsafe { libc::personality(libc::ADDR_NO_RANDOMIZE.unsigned_abs().into()) };
        // Close inherited descriptors on `exec`. Any left open by the user's shell or `make` would change the
        // descriptor numbers that the program gets.
        // SAFETY: the call takes no pointer. It fails before Linux 5.11, which leaves the descriptors open.
        unsafe { libc::syscall(libc::SYS_close_range, 3, libc::c_uint::MAX, libc::CLOSE_RANGE_CLOEXEC) };
        prctl::set_no_new_privs()?;
        ptrace::traceme()?;

        let program = libc::sock_fprog { len: length, filter: filter.as_mut_ptr() };
        // SAFETY: the first call takes no pointer. `program` and `filter` are valid during the second.
        unsafe {
            Errno::result(libc::prctl(libc::PR_SET_TSC, c_long::from(libc::PR_TSC_SIGSEGV)))?;
            let mode = c_long::from(libc::SECCOMP_MODE_FILTER);
            Errno::result(libc::prctl(libc::PR_SET_SECCOMP, mode, &raw const program))?;
        }
        Ok(())
    };
    // SAFETY: the closure only makes system calls. It neither allocates nor locks.
    unsafe { command.pre_exec(prepare) };
}

/// Forks, and returns only in the child. The parent waits for the child and exits with the same code.
pub(crate) fn continue_in_child() -> io::Result<()> {
    // SAFETY: the caller has just created a user namespace, which the kernel allows only to a process with
    // one thread.
    let ForkResult::Parent { child } = (unsafe { fork() })? else { return Ok(()) };
    let code = if let WaitStatus::Exited(_, code) = waitpid(child, None)? { code } else { 255 };
    std::process::exit(code)
}

/// Waits until a thread in this process group stops or exits, and returns its ID and wait status. A `group`
/// of 1 matches all threads. Unlike the `waitpid` in `nix`, this supports real-time signals.
pub(crate) fn wait(group: i32) -> Result<(i32, i32), Errno> {
    let mut status = 0;
    loop {
        // SAFETY: `status` is valid during the call.
        let thread = unsafe { libc::waitpid(-group, &raw mut status, libc::__WALL | libc::__WNOTHREAD) };
        match Errno::result(thread) {
            Err(Errno::EINTR) => {}
            result => return result.map(|thread| (thread, status)),
        }
    }
}

/// Resumes a traced thread, and delivers `signal` unless it is 0. With `stops_at_return`, the thread stops
/// again when its current system call returns.
pub(crate) fn resume(thread: i32, signal: i32, stops_at_return: bool) -> Result<(), Errno> {
    let request = if stops_at_return { libc::PTRACE_SYSCALL } else { libc::PTRACE_CONT };
    // SAFETY: this request takes no pointer.
    Errno::result(unsafe { libc::ptrace(request, thread, 0_usize, c_long::from(signal)) }).map(drop)
}

/// Sends a signal to a process, or to one of its threads.
pub(crate) fn signal(process: i32, thread: Option<i32>, signal: i32) -> Result<(), Errno> {
    // SAFETY: these calls take no pointer.
    let result = unsafe {
        match thread {
            Some(thread) => libc::tgkill(process, thread, signal),
            None => libc::kill(process, signal),
        }
    };
    Errno::result(result).map(drop)
}

/// Sends the signal of a POSIX timer, which carries the timer's ID and a value.
pub(crate) fn signal_timer(
    process: i32,
    thread: Option<i32>,
    signal: i32,
    timer: i32,
    value: u64,
) -> Result<(), Errno> {
    // A `siginfo_t` starts with the signal, an error and a code. The timer and its value follow at byte 16.
    let mut information = [0_u64; size_of::<libc::siginfo_t>() / 8];
    let word = |field: i32| u64::from(field.cast_unsigned());
    information[..4].copy_from_slice(&[word(signal), word(libc::SI_TIMER), word(timer), value]);
    let information = information.as_ptr();
    // SAFETY: `information` has the size of a `siginfo_t`, and is valid during the call.
    let result = unsafe {
        match thread {
            Some(thread) => libc::syscall(libc::SYS_rt_tgsigqueueinfo, process, thread, signal, information),
            None => libc::syscall(libc::SYS_rt_sigqueueinfo, process, signal, information),
        }
    };
    Errno::result(result).map(drop)
}

/// Polls without waiting. Unlike `nix`, this reports all events, including `POLLRDHUP`.
pub(crate) fn poll_now(entries: &mut [libc::pollfd]) -> Result<(), Errno> {
    // SAFETY: the pointer and the length describe a slice.
    Errno::result(unsafe { libc::poll(entries.as_mut_ptr(), entries.len() as libc::nfds_t, 0) }).map(drop)
}

/// Makes an `ioctl` whose argument is an `ifreq` with the name of a network interface and this value.
pub(crate) fn configure_interface(
    file: &OwnedFd,
    request: libc::Ioctl,
    name: &str,
    value: &[u8],
) -> Result<(), Errno> {
    let mut argument = [0_u8; size_of::<libc::ifreq>()];
    argument[..name.len()].copy_from_slice(name.as_bytes());
    argument[libc::IFNAMSIZ..][..value.len()].copy_from_slice(value);
    // SAFETY: the callers' requests access one `ifreq` that contains no pointer, and `argument` has that
    // size.
    Errno::result(unsafe { libc::ioctl(file.as_raw_fd(), request, argument.as_mut_ptr()) }).map(drop)
}

/// Overwrites the sender PID (`si_pid`) of the signal that a stopped tracee is about to receive.
pub(crate) fn set_sender(thread: i32, sender: i32) -> Result<(), Errno> {
    let thread = Pid::from_raw(thread);
    let mut information = ptrace::getsiginfo(thread)?;
    // SAFETY: the field is an aligned `i32` within the structure.
    unsafe { (&raw mut information).byte_add(SENDER_OFFSET).cast::<i32>().write(sender) };
    ptrace::setsiginfo(thread, &information)
}

/// Raises this process's limit of open files to `wanted`, or as far as is allowed.
pub(crate) fn raise_file_limit(wanted: libc::rlim_t) -> Result<(), Errno> {
    change_file_limit(|current| wanted.max(current))
}

/// Sets the soft limit on open files of the command's process.
pub(crate) fn limit_files_of_child(command: &mut Command, limit: libc::rlim_t) {
    // SAFETY: the closure only makes system calls. It neither allocates nor locks.
    unsafe { command.pre_exec(move || Ok(change_file_limit(|_| limit)?)) };
}

fn change_file_limit(change: impl FnOnce(libc::rlim_t) -> libc::rlim_t) -> Result<(), Errno> {
    let mut limit = libc::rlimit { rlim_cur: 0, rlim_max: 0 };
    // SAFETY: `limit` is valid during the call.
    Errno::result(unsafe { libc::getrlimit(libc::RLIMIT_NOFILE, &raw mut limit) })?;
    limit.rlim_cur = change(limit.rlim_cur).min(limit.rlim_max);
    // SAFETY: `limit` is valid during the call.
    Errno::result(unsafe { libc::setrlimit(libc::RLIMIT_NOFILE, &raw const limit) }).map(drop)
}

/// Opens a pidfd for [`copy_descriptor`].
pub(crate) fn open_process(process: i32) -> Result<OwnedFd, Errno> {
    new_descriptor(libc::SYS_pidfd_open, process, 0)
}

/// Duplicates another process's file descriptor into this process.
pub(crate) fn copy_descriptor(process: &OwnedFd, descriptor: i32) -> Result<OwnedFd, Errno> {
    new_descriptor(libc::SYS_pidfd_getfd, process.as_raw_fd(), descriptor)
}

fn new_descriptor(call: c_long, first: i32, second: i32) -> Result<OwnedFd, Errno> {
    // SAFETY: both callers name a call that takes no pointer.
    let result = unsafe { libc::syscall(call, c_long::from(first), c_long::from(second), 0_usize) };
    let descriptor = i32::try_from(Errno::result(result)?).map_err(|_| Errno::EBADF)?;
    // SAFETY: the descriptor is new, so nothing else owns it.
    Ok(unsafe { OwnedFd::from_raw_fd(descriptor) })
}

/// True if two descriptors refer to the same open file. False if the kernel doesn't allow the comparison.
pub(crate) fn is_same_file(first: &OwnedFd, second: &OwnedFd) -> bool {
    const KCMP_FILE: c_long = 0;
    let process = c_long::from(Pid::this().as_raw());
    let [first, second] = [first, second].map(|file| c_long::from(file.as_raw_fd()));
    // SAFETY: this kind of comparison takes no pointer.
    unsafe { libc::syscall(libc::SYS_kcmp, process, process, KCMP_FILE, first, second) == 0 }
}

/// Makes a `timerfd` expire immediately, or disarms it. Either way, earlier expirations are cleared.
pub(crate) fn set_timer_file(file: &OwnedFd, expire: bool) -> Result<(), Errno> {
    let after = |tv_nsec| libc::timespec { tv_sec: 0, tv_nsec };
    let setting = libc::itimerspec { it_interval: after(0), it_value: after(expire.into()) };
    // SAFETY: `setting` is valid during the call, and the last pointer may be null.
    let result =
        unsafe { libc::timerfd_settime(file.as_raw_fd(), 0, &raw const setting, std::ptr::null_mut()) };
    Errno::result(result).map(drop)
}

pub(crate) const CLOCK_CODE_SIZE: usize = 256;

/// The code of the library that [replaces the vDSO](crate::tracer). It runs only in traced programs.
pub(crate) fn clock_code() -> &'static [u8; CLOCK_CODE_SIZE] {
    unsafe extern "C" {
        safe static VIRTUAL_TIME_CLOCK_CODE: [u8; CLOCK_CODE_SIZE];
    }
    &VIRTUAL_TIME_CLOCK_CODE
}

// Replacements for the vDSO's `clock_gettime` and `gettimeofday`. Before their shared code at label 2, both
// load the clock's value at time 0 into r8, the nanoseconds per sub-second unit into r9, and the result's
// address into r10.
std::arch::global_asm!(
    r#"
    .pushsection .rodata.virtual_time_clock_code, "a"
    .globl VIRTUAL_TIME_CLOCK_CODE
VIRTUAL_TIME_CLOCK_CODE:
    # clock_gettime(clock, result)
    mov eax, {clock_gettime}
    cmp edi, 7
    ja 3f
    # Only the tracer knows the clocks 2 and 3, which measure CPU time.
    lea ecx, [rdi - 2]
    cmp ecx, 1
    jbe 3f
    mov edi, edi
    lea r8, [rip + 4f + 8]
    mov r8, [r8 + 8 * rdi]
    mov r9d, 1
    mov r10, rsi
    jmp 2f

    # gettimeofday(result, zone)
    .org 64
    mov eax, {gettimeofday}
    test rsi, rsi
    jnz 3f
    mov r8, [rip + 4f + 8]
    mov r9d, 1000
    mov r10, rdi

2:  # Advance the word, unless it is used up.
    test r10, r10
    jz 3f
    mov rcx, [rip + 4f]
    mov rdx, [rcx]
    add rdx, 4
    test dl, 127
    jz 3f
    mov [rcx], rdx

    # Write the seconds and the fraction.
    lea rax, [rdx + r8]
    xor edx, edx
    mov ecx, 1000000000
    div rcx
    mov [r10], rax
    mov rax, rdx
    xor edx, edx
    div r9
    mov [r10 + 8], rax
    xor eax, eax
    ret

3:  syscall
    ret

    .org {size}
4:  .popsection
    "#,
    clock_gettime = const libc::SYS_clock_gettime,
    gettimeofday = const libc::SYS_gettimeofday,
    size = const CLOCK_CODE_SIZE,
);
