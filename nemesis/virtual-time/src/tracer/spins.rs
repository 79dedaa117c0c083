//! Parks a spinning thread at the same instruction in every run.
//!
//! The [watchdog](super::watchdog) stops a busy loop at an arbitrary instruction. If the loop takes a lock,
//! other threads then find that lock held in one run and free in the next. So the tracer single-steps through
//! the loop, picks one of its instructions by a fixed rule, and steps on until the thread is there.
//!
//! This only makes a loop repeatable if its iterations are all alike. A long computation still stops at a
//! random point.

use std::cmp::Reverse;

use nix::errno::Errno;
use nix::libc;
use nix::sys::ptrace;
use nix::unistd::Pid;

use super::Tracer;
use super::call::Call;
use crate::scheduler::ThreadId;
use crate::sys;

/// The maximum number of instructions in one iteration.
const MAX_STEPS: usize = 10_000;
const SYSCALL: [u8; 2] = [0x0f, 0x05];

/// A position in a busy loop. Positions sort by stack depth first, so the minimum is in the outermost
/// function, which is the least likely to hold a lock.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Point {
    stack: Reverse<u64>,
    instruction: u64,
}

impl Tracer {
    /// Single-steps an interrupted thread to the minimum [`Point`] of its loop, so that it stops at the same
    /// instruction in every run.
    pub(super) fn park_spinning_thread(&mut self, id: ThreadId) -> Result<(), Errno> {
        let Some(mut smallest) = self.step(id)? else { return Ok(()) };
        for _ in 0..MAX_STEPS {
            let Some(point) = self.step(id)? else { return Ok(()) };
            smallest = smallest.min(point);
        }
        for _ in 0..MAX_STEPS {
            if self.step(id)?.is_none_or(|point| point == smallest) {
                break;
            }
        }
        Ok(())
    }

    /// Single-steps one instruction and returns its position. Returns `None` if the instruction is a system
    /// call, or if the thread gets a signal or exits.
    fn step(&mut self, id: ThreadId) -> Result<Option<Point>, Errno> {
        let stopped = Call::from_thread(self.thread(id).process, id)?;
        let instruction = stopped.registers().rip;
        let mut code = [0; SYSCALL.len()];
        if stopped.read(instruction, &mut code).is_err() || code == SYSCALL {
            return Ok(None);
        }

        ptrace::step(Pid::from_raw(id), None)?;
        let Some(status) = self.await_stop(id)? else { return Ok(None) };
        match libc::WSTOPSIG(status) {
            libc::SIGTRAP => return Ok(Some(Point { stack: Reverse(stopped.stack_pointer()), instruction })),
            // These signals can be dropped. A faulting instruction raises its signal again when the thread
            // resumes, and SIGSTOP comes from the watchdog.
            libc::SIGSEGV | libc::SIGBUS | libc::SIGFPE | libc::SIGILL | libc::SIGSTOP => {}
            // Send any other signal again, because resuming the thread would discard it.
            signal => sys::signal(stopped.process, Some(id), signal)?,
        }
        Ok(None)
    }
}
