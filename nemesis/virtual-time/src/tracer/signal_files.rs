//! `signalfd`, which lets a program read its signals from a file.
//!
//! The tracer can't poll a real `signalfd`, because the kernel would check the tracer's own signals. So the
//! program gets a datagram socket instead, which is connected to itself. The tracer keeps a datagram in that
//! socket while one of the signals is pending. A read becomes a call of `rt_sigtimedwait`, whose result is
//! converted.

use std::mem::offset_of;
use std::os::fd::{AsRawFd as _, OwnedFd};

use nix::errno::Errno;
use nix::libc::{self, signalfd_siginfo, user_regs_struct};
use nix::sys::socket::{self, MsgFlags, UnixAddr};

use super::Tracer;
use super::call::{Call, CallResult, Reply, int, size};
use super::files::FileId;
use super::returns::Return;
use super::signals::pending_signals;
use crate::scheduler::ThreadId;

/// The size of both `siginfo_t` and `signalfd_siginfo`.
pub(super) const RECORD_SIZE: usize = size_of::<signalfd_siginfo>();

pub(super) struct SignalFile {
    id: FileId,
    socket: OwnedFd,
    /// The process whose pending signals the file reports.
    process: ThreadId,
    creator: ThreadId,
    signals: u64,
    is_readable: bool,
}

impl Tracer {
    pub(super) fn signalfd(&mut self, call: &Call) -> CallResult {
        let [descriptor, set, _, flags, ..] = call.arguments();
        let [signals] = call.read_words(set)?;
        if int(descriptor) == -1 {
            // Create a socket instead. The `signalfd4` flags can be passed on, because they equal
            // `SOCK_NONBLOCK` and `SOCK_CLOEXEC`.
            let flags = if call.number() == libc::SYS_signalfd4 { int(flags) } else { 0 };
            let registers = user_regs_struct {
                orig_rax: libc::SYS_socket.cast_unsigned(),
                rdi: libc::AF_UNIX.cast_unsigned().into(),
                rsi: (libc::SOCK_DGRAM | flags).cast_unsigned().into(),
                rdx: 0,
                ..call.registers()
            };
            return self.follow(call, registers, Return::SignalFile(signals));
        }

        // The call names an existing `signalfd`, so replace its signal mask.
        let id = FileId::from_file(self.copy_descriptor(call, int(descriptor))?)?;
        let file = self.signal_files.iter_mut().find(|file| file.id == id).ok_or(Errno::EINVAL)?;
        file.signals = signals;
        file.process = call.process;
        self.update_signal_files(call.process);
        Ok(Reply::Value(int(descriptor).cast_unsigned().into()))
    }

    pub(super) fn add_signal_file(
        &mut self,
        call: &Call,
        descriptor: i32,
        signals: u64,
    ) -> Result<(), Errno> {
        let socket = self.copy_descriptor(call, descriptor)?;
        // Binding to an unnamed address makes the kernel choose a name.
        socket::bind(socket.as_raw_fd(), &UnixAddr::new_unnamed())?;
        socket::connect(socket.as_raw_fd(), &socket::getsockname::<UnixAddr>(socket.as_raw_fd())?)?;
        let id = FileId::from_file(&socket)?;
        self.signal_files.push(SignalFile {
            id,
            socket,
            process: call.process,
            creator: call.process,
            signals,
            is_readable: false,
        });
        self.update_signal_files(call.process);
        Ok(())
    }

    /// Returns true if `id` is an emulated `signalfd`. If so, makes it report the signals of `process`, which
    /// may have inherited it.
    pub(super) fn claim_signal_file(&mut self, process: ThreadId, id: FileId) -> bool {
        let Some(file) = self.signal_files.iter_mut().find(|file| file.id == id) else { return false };
        file.process = process;
        self.update_signal_files(process);
        true
    }

    /// Reassigns each `signalfd` of an exited process to the process that created it. If the creator is gone,
    /// the first child gets the file, which covers a program that daemonizes.
    pub(super) fn hand_over_signal_files(&mut self, process: ThreadId) {
        let child = self.members.iter().find(|member| member.parent == Some(process)).map(|member| member.id);
        for file in self.signal_files.iter_mut().filter(|file| file.process == process) {
            let has_creator =
                file.creator != process && self.members.iter().any(|member| member.id == file.creator);
            file.process = if has_creator { file.creator } else { child.unwrap_or(process) };
        }
        self.signal_files.retain(|file| file.process != process);
    }

    /// Makes each `signalfd` of a process readable if, and only if, one of its signals is pending.
    pub(super) fn update_signal_files(&mut self, process: ThreadId) {
        for file in self.signal_files.iter_mut().filter(|file| file.process == process) {
            let mut threads = self.threads.iter().filter(|thread| thread.process == process);
            let is_pending = threads.any(|thread| pending_signals(thread.id) & file.signals != 0);
            // These calls can't fail, because the socket holds at most one datagram.
            if file.is_readable {
                let _ = socket::recv(file.socket.as_raw_fd(), &mut [0], MsgFlags::MSG_DONTWAIT);
            }
            // Sending a new datagram also notifies an edge-triggered `epoll`.
            if is_pending {
                let _ = socket::send(file.socket.as_raw_fd(), &[0], MsgFlags::MSG_DONTWAIT);
            }
            file.is_readable = is_pending;
        }
    }

    /// Emulates a read of a `signalfd` by turning it into `rt_sigtimedwait`, which dequeues one pending
    /// signal.
    pub(super) fn read_signal(&mut self, call: &Call, id: FileId) -> CallResult {
        let [_, buffer, length, ..] = call.arguments();
        if call.number() != libc::SYS_read {
            return self.reject(call, "readv on a signalfd", Errno::EINVAL);
        }
        if size(length) < RECORD_SIZE {
            return Err(Errno::EINVAL);
        }
        let file = self.signal_files.iter().find(|file| file.id == id).ok_or(Errno::EBADF)?;

        // Pass the signal set and a zero timeout in the program's read buffer. The kernel reads both before
        // it writes the result to the same buffer.
        call.write_words(buffer, &[file.signals, 0, 0])?;
        let registers = user_regs_struct {
            orig_rax: libc::SYS_rt_sigtimedwait.cast_unsigned(),
            rdi: buffer,
            rsi: buffer,
            rdx: buffer + 8,
            r10: 8,
            ..call.registers()
        };
        self.follow(call, registers, Return::Signal)
    }

    /// Converts the `siginfo_t` in the buffer of a read into a `signalfd_siginfo`.
    pub(super) fn finish_signal_read(&mut self, call: &Call) -> Result<(), Errno> {
        let buffer = call.arguments()[1];
        let mut information = [0; RECORD_SIZE];
        call.read(buffer, &mut information)?;
        let is_from_child = information[..4] == libc::SIGCHLD.to_ne_bytes();

        let mut record = [0; RECORD_SIZE];
        let mut copy = |to: usize, from: usize, length| {
            record[to..][..length].copy_from_slice(&information[from..][..length]);
        };
        // Both structures start with the signal number, errno and code. In a `siginfo_t`, the sender's PID
        // and UID are at byte 16, and the exit status or value is at byte 24.
        copy(0, 0, 12);
        copy(offset_of!(signalfd_siginfo, ssi_pid), 16, 8);
        if is_from_child {
            copy(offset_of!(signalfd_siginfo, ssi_status), 24, 4);
        } else {
            copy(offset_of!(signalfd_siginfo, ssi_int), 24, 4);
            copy(offset_of!(signalfd_siginfo, ssi_ptr), 24, 8);
        }
        call.write(buffer, &record)?;
        self.update_signal_files(call.process);
        Ok(())
    }
}
