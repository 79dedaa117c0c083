//! Post-processes system calls that the kernel executes. The tracer stops the thread again when the call
//! returns, to record its effect or change its result.

use std::os::fd::OwnedFd;

use nix::errno::Errno;
use nix::fcntl::{FcntlArg, OFlag, fcntl};
use nix::libc::user_regs_struct;
use nix::sys::ptrace;
use nix::unistd::Pid;

use super::Tracer;
use super::call::{Call, CallResult, Reply, int};
use super::signal_files::RECORD_SIZE;
use crate::network::SocketId;
use crate::scheduler::{ThreadId, Time};

/// The length of the instruction `syscall`.
const INSTRUCTION: u64 = 2;
/// The minimum delay between attempts to acquire a file lock, in nanoseconds.
const LOCK_INTERVAL: Time = 500_000;

/// The tracer's remaining work when a system call returns.
pub(super) enum Return {
    /// Translate any process or thread ID in the result to a virtual ID.
    Id,
    /// Register the returned Unix socket as an emulated TCP socket.
    Socket,
    /// Register the returned socket as a connection that this listener has accepted.
    Accepted(SocketId),
    /// Replace the timestamps in a `stat` result with virtual times.
    Status,
    HostName,
    /// Record that a file may have been created, removed, renamed, resized or touched.
    FileChange,
    /// Record a write to this file, so that a simulated power failure can undo it.
    FileWrite(OwnedFd),
    /// Zero the length of the sender's address, because TCP reports no sender. The value is the location of
    /// that length.
    Received(u64),
    /// Register the returned socket as an emulated `signalfd` for this set of signals.
    SignalFile(u64),
    /// Convert the result of `rt_sigtimedwait` into the result of a `signalfd` read.
    Signal,
    /// Wake this process, to which the call has sent a signal.
    Signalled(ThreadId),
    /// Only restore the call's original arguments.
    Plain,
    /// Restore this file's flags, after it was made nonblocking for one write.
    Write(OwnedFd, OFlag),
    /// Retry the call after a delay if it failed to get a file lock.
    Lock,
    /// Restart the program's original call, which the tracer replaced with a call of its own.
    Injected,
}

impl Tracer {
    /// Lets the kernel execute a call with these registers. When it returns, `on_return` restores the
    /// original arguments and does the work in `then`.
    pub(super) fn follow(&mut self, call: &Call, registers: user_regs_struct, then: Return) -> CallResult {
        if registers != call.registers() {
            ptrace::setregs(Pid::from_raw(call.thread), registers)?;
        }
        self.thread(call.thread).followed = Some((call.clone(), then));
        Ok(Reply::Kernel)
    }

    /// Finishes a call that was started with `follow`. Returns true if the thread keeps running.
    pub(super) fn on_return(&mut self, id: ThreadId) -> Result<bool, Errno> {
        let Some((call, then)) = self.thread(id).followed.take() else { return Ok(true) };
        let user_regs_struct { rdi, rsi, rdx, r10, r8, r9, orig_rax, .. } = call.registers();
        let found = ptrace::getregs(Pid::from_raw(id))?;
        let mut registers = user_regs_struct { rdi, rsi, rdx, r10, r8, r9, orig_rax, ..found };
        let result = int(found.rax);

        let mut keeps_running = true;
        match then {
            Return::Write(file, flags) => drop(fcntl(file, FcntlArg::F_SETFL(flags))?),
            Return::Lock if [Errno::EAGAIN, Errno::EACCES].contains(&Errno::from_raw(-result)) => {
                registers.rip -= INSTRUCTION;
                registers.rax = orig_rax;
                self.scheduler.force_sleep(id, LOCK_INTERVAL);
                keeps_running = false;
            }
            Return::Injected => {
                registers.rip -= INSTRUCTION;
                registers.rax = orig_rax;
            }
            _ if result < 0 => {}
            Return::Id => registers.rax = self.with_virtual_id(&call, found.rax)?,
            Return::Socket => self.add_socket(&call, result)?,
            Return::Accepted(listener) => self.add_accepted(&call, listener, result)?,
            Return::Status => self.write_file_times(&call)?,
            Return::HostName => self.write_host_name(&call)?,
            Return::FileChange => self.record_file_change(&call, result),
            Return::FileWrite(file) => self.record_write(&call, &file, found.rax)?,
            Return::Received(length) => call.write(length, &[0; 4])?,
            Return::SignalFile(signals) => self.add_signal_file(&call, result, signals)?,
            Return::Signal => {
                self.finish_signal_read(&call)?;
                registers.rax = RECORD_SIZE as u64;
            }
            Return::Signalled(process) => self.interrupt_wait(process, None),
            Return::Lock | Return::Plain => {}
        }
        if registers != found {
            ptrace::setregs(Pid::from_raw(id), registers)?;
        }
        Ok(keeps_running)
    }
}
