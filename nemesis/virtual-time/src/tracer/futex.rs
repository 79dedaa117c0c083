//! Futexes, on which all locks and condition variables are built. The queue of waiters is in the scheduler.

use nix::errno::Errno;
use nix::libc;

use super::Tracer;
use super::call::{Answer, Call, Reply, int};
use super::clocks::{NANOSECOND, origin, read_time};
use super::waits::Wait;
use crate::scheduler::{Futex, Time};

impl Tracer {
    pub(super) fn futex(&mut self, call: &Call) -> Answer {
        let [address, operation, value, timeout, ..] = call.arguments();
        let operation = int(operation);
        let is_private = operation & libc::FUTEX_PRIVATE_FLAG != 0;
        let futex = Futex { process: is_private.then_some(call.process), address };

        match operation & libc::FUTEX_CMD_MASK {
            libc::FUTEX_WAIT => {
                let deadline = read_time(call, timeout, NANOSECOND)?.map(|delay| self.after(delay));
                self.wait_on_futex(call, futex, int(value), deadline)
            }
            libc::FUTEX_WAIT_BITSET => {
                let is_wall = operation & libc::FUTEX_CLOCK_REALTIME != 0;
                let origin = origin(if is_wall { libc::CLOCK_REALTIME } else { libc::CLOCK_MONOTONIC });
                let deadline = read_time(call, timeout, NANOSECOND)?.map(|time| time.saturating_sub(origin));
                self.wait_on_futex(call, futex, int(value), deadline)
            }
            // Other programs of a cluster have other words at this address, and must not use up the wakeup.
            libc::FUTEX_WAKE if !is_private && self.hosts.is_some() => {
                Ok(Reply::Value(self.scheduler.wake_futex(futex, usize::MAX).min(1) as u64))
            }
            libc::FUTEX_WAKE => {
                let limit = usize::try_from(int(value)).unwrap_or(1);
                Ok(Reply::Value(self.scheduler.wake_futex(futex, limit) as u64))
            }
            // These wake some waiters and move others. A waiter must expect to wake for no reason, so all are woken.
            libc::FUTEX_WAKE_BITSET | libc::FUTEX_REQUEUE | libc::FUTEX_CMP_REQUEUE => {
                Ok(Reply::Value(self.scheduler.wake_futex(futex, usize::MAX) as u64))
            }
            // The rest is for priority inheritance, which a kernel need not have.
            _ => Err(Errno::ENOSYS),
        }
    }

    fn wait_on_futex(&mut self, call: &Call, futex: Futex, expected: i32, deadline: Option<Time>) -> Answer {
        let mut value = [0; 4];
        call.read(futex.address, &mut value)?;
        if i32::from_ne_bytes(value) != expected {
            return Err(Errno::EAGAIN);
        }
        self.scheduler.wait_on_futex(call.thread, futex, deadline);
        Ok(Reply::Wait(Wait::Futex))
    }
}
