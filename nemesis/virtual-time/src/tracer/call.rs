//! Gives access to a thread that is stopped at a system call: reads the arguments, reads and writes its
//! memory, and sets the result.

use std::ffi::OsString;
use std::io::{IoSlice, IoSliceMut};
use std::os::unix::ffi::OsStringExt as _;
use std::path::PathBuf;

use nix::errno::Errno;
use nix::libc::{c_long, user_regs_struct};
use nix::sys::ptrace;
use nix::sys::uio::{RemoteIoVec, process_vm_readv, process_vm_writev};
use nix::unistd::Pid;

use super::waits::Wait;
use crate::scheduler::ThreadId;

const MAX_PATH: usize = 4096;
/// Paths are read in aligned pieces of this size.
const PATH_PIECE: u64 = 256;

/// The tracer's decision about a system call.
pub(super) enum Reply {
    /// The kernel executes the call.
    Kernel,
    /// The call returns this value without being executed by the kernel.
    Value(u64),
    /// The thread stays stopped. Its wait is already registered with the scheduler.
    Wait(Wait),
}

/// A reply, or the error that the call returns.
pub(super) type CallResult = Result<Reply, Errno>;

pub(super) const SUCCESS: CallResult = Ok(Reply::Value(0));

#[derive(Clone)]
pub(super) struct Call {
    pub(super) process: ThreadId,
    pub(super) thread: ThreadId,
    registers: user_regs_struct,
}

impl Call {
    pub(super) fn from_thread(process: ThreadId, thread: ThreadId) -> Result<Call, Errno> {
        Ok(Call { process, thread, registers: ptrace::getregs(Pid::from_raw(thread))? })
    }

    pub(super) fn number(&self) -> c_long {
        self.registers.orig_rax.cast_signed()
    }

    pub(super) fn arguments(&self) -> [u64; 6] {
        let user_regs_struct { rdi, rsi, rdx, r10, r8, r9, .. } = self.registers;
        [rdi, rsi, rdx, r10, r8, r9]
    }

    pub(super) fn stack_pointer(&self) -> u64 {
        self.registers.rsp
    }

    pub(super) fn registers(&self) -> user_regs_struct {
        self.registers
    }

    /// Makes the kernel skip the call, and sets its return value.
    pub(super) fn skip(&self, value: u64) -> Result<(), Errno> {
        let registers = user_regs_struct { orig_rax: u64::MAX, rax: value, ..self.registers };
        ptrace::setregs(Pid::from_raw(self.thread), registers)
    }

    pub(super) fn read(&self, address: u64, buffer: &mut [u8]) -> Result<(), Errno> {
        let remote = RemoteIoVec { base: size(address), len: buffer.len() };
        let count = process_vm_readv(Pid::from_raw(self.thread), &mut [IoSliceMut::new(buffer)], &[remote])?;
        if count == remote.len { Ok(()) } else { Err(Errno::EFAULT) }
    }

    /// Reads a path that ends with a null byte.
    pub(super) fn read_path(&self, mut address: u64) -> Result<PathBuf, Errno> {
        let mut bytes = Vec::new();
        while bytes.len() < MAX_PATH {
            // The next page may not be mapped, so no read may cross a page boundary.
            let mut piece = vec![0; size(PATH_PIECE - address % PATH_PIECE)];
            self.read(address, &mut piece)?;
            bytes.extend(piece.iter().take_while(|byte| **byte != 0));
            if piece.contains(&0) {
                break;
            }
            address += piece.len() as u64;
        }
        Ok(OsString::from_vec(bytes).into())
    }

    pub(super) fn write(&self, address: u64, bytes: &[u8]) -> Result<(), Errno> {
        write_memory(self.thread, address, bytes)
    }

    pub(super) fn read_words<const N: usize>(&self, address: u64) -> Result<[u64; N], Errno> {
        let mut words = [[0; 8]; N];
        self.read(address, words.as_flattened_mut())?;
        Ok(words.map(u64::from_ne_bytes))
    }

    /// Writes words to the thread's memory. Skips a null address, which programs pass to omit a result.
    pub(super) fn write_words<const N: usize>(&self, address: u64, words: &[u64; N]) -> Result<(), Errno> {
        if address == 0 {
            return Ok(());
        }
        self.write(address, words.map(u64::to_ne_bytes).as_flattened())
    }
}

pub(super) fn write_memory(thread: ThreadId, address: u64, bytes: &[u8]) -> Result<(), Errno> {
    let remote = RemoteIoVec { base: size(address), len: bytes.len() };
    let count = process_vm_writev(Pid::from_raw(thread), &[IoSlice::new(bytes)], &[remote])?;
    if count == remote.len { Ok(()) } else { Err(Errno::EFAULT) }
}

/// Converts a system call argument to an `int`. The upper half of its register is undefined.
#[expect(clippy::cast_possible_truncation, reason = "that is its purpose")]
pub(super) fn int(argument: u64) -> i32 {
    argument as i32
}

/// Converts a system call argument to a `size_t`.
#[expect(clippy::cast_possible_truncation, reason = "this is x86-64")]
pub(super) fn size(argument: u64) -> usize {
    argument as usize
}
