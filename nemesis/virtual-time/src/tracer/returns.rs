//! The calls that the kernel carries out, and that the tracer sees again at their end to finish them.

use std::os::fd::OwnedFd;

use nix::errno::Errno;
use nix::fcntl::{FcntlArg, OFlag, fcntl};
use nix::libc::user_regs_struct;
use nix::sys::ptrace;
use nix::unistd::Pid;

use super::Tracer;
use super::call::{Answer, Call, Reply, int};
use super::signal_files::RECORD_SIZE;
use crate::network::SocketId;
use crate::scheduler::{ThreadId, Time};

/// The length of the instruction `syscall`.
const INSTRUCTION: u64 = 2;
/// The time between two attempts to get a lock.
const LOCK_INTERVAL: Time = 500_000;

/// What is left to do at the end of a call.
pub(super) enum Return {
    /// It may return a real id of a process or thread.
    Id,
    /// It returns a Unix socket that stands for a TCP socket.
    Socket,
    /// The same for a connection to this listener.
    Accepted(SocketId),
    /// It has described a file.
    Status,
    HostName,
    /// It may have created, removed, renamed, resized or touched a file.
    FileChange,
    /// It has written to a file whose changes are mirrored.
    FileWrite(OwnedFd),
    /// It has received from a TCP socket, and the length of the sender's address is at this address.
    Received(u64),
    /// It returns a socket that stands for a `signalfd` with these signals.
    SignalFile(u64),
    /// It has taken a signal for a read of a `signalfd`.
    Signal,
    /// It has sent a signal to this process.
    Signalled(ThreadId),
    /// Only its arguments were changed.
    Plain,
    /// It was a write to this socket, which had these flags before it was kept from blocking.
    Write(OwnedFd, OFlag),
    /// It has tried to get a lock without waiting, and is made again if that has failed.
    Lock,
    /// The tracer has inserted this call, so the program's own call comes next.
    Injected,
}

impl Tracer {
    /// Passes a call to the kernel with these registers. At its end, it gets its own arguments back.
    pub(super) fn follow(&mut self, call: &Call, registers: user_regs_struct, then: Return) -> Answer {
        if registers != call.registers() {
            ptrace::setregs(Pid::from_raw(call.thread), registers)?;
        }
        self.thread(call.thread).followed = Some((call.clone(), then));
        Ok(Reply::Kernel)
    }

    /// Handles a thread at the end of such a call. Returns whether it goes on.
    pub(super) fn on_return(&mut self, id: ThreadId) -> Result<bool, Errno> {
        let Some((call, then)) = self.thread(id).followed.take() else { return Ok(true) };
        let user_regs_struct { rdi, rsi, rdx, r10, r8, r9, orig_rax, .. } = call.registers();
        let found = ptrace::getregs(Pid::from_raw(id))?;
        let mut registers = user_regs_struct { rdi, rsi, rdx, r10, r8, r9, orig_rax, ..found };
        let result = int(found.rax);

        let mut goes_on = true;
        match then {
            Return::Write(file, flags) => drop(fcntl(file, FcntlArg::F_SETFL(flags))?),
            Return::Lock if [Errno::EAGAIN, Errno::EACCES].contains(&Errno::from_raw(-result)) => {
                registers.rip -= INSTRUCTION;
                registers.rax = orig_rax;
                self.scheduler.nap(id, LOCK_INTERVAL);
                goes_on = false;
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
        Ok(goes_on)
    }
}
