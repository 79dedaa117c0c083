//! The events that a stopped thread can wait for, and how its call completes.

use std::os::fd::OwnedFd;

use nix::errno::Errno;

use super::Tracer;
use super::call::{Call, CallResult, SUCCESS};
use super::clocks::{NANOSECOND, write_time};
use super::polling::FileWait;
use crate::scheduler::{Time, Wakeup};

pub(super) enum Wait {
    /// The thread was descheduled before its call was handled, and waits to run again.
    Turn,
    Yield,
    /// The end of a sleep. If a signal interrupts it, the remaining time is written to `remainder`.
    Sleep {
        deadline: Time,
        remainder: u64,
    },
    Futex,
    /// The completion of a sync or synchronous write. Holds a duplicate of the file's descriptor, because the
    /// program may close its own in the meantime.
    Sync(Option<OwnedFd>),
    Files(FileWait),
    /// The exit of a child process.
    Child,
    /// A signal. `blocked` is the signal mask during the wait, and `awaited` is the set that
    /// `rt_sigtimedwait` accepts.
    Signal {
        blocked: Option<u64>,
        awaited: u64,
    },
    /// The exit of all other threads, which an exiting main thread waits for.
    LastThread,
}

impl Wait {
    /// Returns the temporary signal mask for this wait, if the call installs one.
    pub(super) fn blocked_signals(&self) -> Option<u64> {
        match self {
            Wait::Signal { blocked, .. } => *blocked,
            Wait::Files(wait) => wait.blocked,
            _ => None,
        }
    }
}

impl Tracer {
    /// Completes the call of a thread that has been scheduled, or makes it wait again.
    pub(super) fn end_wait(&mut self, call: &Call, wait: Wait, wakeup: Wakeup) -> CallResult {
        let is_signalled = std::mem::take(&mut self.thread(call.thread).is_signalled);
        match (wait, wakeup) {
            (Wait::Files(wait), _) => self.end_file_wait(call, wait, wakeup, is_signalled),
            (Wait::Sync(file), _) => self.end_sync(call, file),
            (Wait::Futex, Wakeup::TimedOut) => Err(Errno::ETIMEDOUT),
            (Wait::Futex, Wakeup::Ready) if is_signalled => Err(Errno::EINTR),
            (Wait::Sleep { deadline, remainder }, Wakeup::Ready) => {
                write_time(call, remainder, self.time_left(deadline), NANOSECOND)?;
                Err(Errno::EINTR)
            }
            (Wait::Yield | Wait::Sleep { .. } | Wait::Futex, _) => SUCCESS,
            (Wait::Signal { .. }, Wakeup::TimedOut) => Err(Errno::EAGAIN),
            (Wait::Turn | Wait::Child | Wait::Signal { .. } | Wait::LastThread, _) => self.answer(call),
        }
    }
}
