//! Emulates the `futex` system call, which underlies mutexes and condition variables. The scheduler holds the
//! queue of waiters.

use nix::errno::Errno;
use nix::libc;

use super::Tracer;
use super::call::{Call, CallResult, Reply, int};
use super::clocks::{NANOSECOND, read_time};
use super::waits::Wait;
use crate::scheduler::{Futex, Time};

impl Tracer {
    pub(super) fn futex(&mut self, call: &Call) -> CallResult {
        let [address, operation, value, timeout, ..] = call.arguments();
        let operation = int(operation);
        let is_private = operation & libc::FUTEX_PRIVATE_FLAG != 0;
        let futex =
            if is_private { Futex { process: Some(call.process), address } } else { Futex::shared(address) };

        match operation & libc::FUTEX_CMD_MASK {
            libc::FUTEX_WAIT => {
                let deadline = read_time(call, timeout, NANOSECOND)?.map(|delay| self.after(delay));
                self.wait_on_futex(call, futex, deadline)
            }
            libc::FUTEX_WAIT_BITSET => {
                let is_wall = operation & libc::FUTEX_CLOCK_REALTIME != 0;
                let clock = if is_wall { libc::CLOCK_REALTIME } else { libc::CLOCK_MONOTONIC };
                let origin = self.origin_for(call.process, clock);
                let deadline = read_time(call, timeout, NANOSECOND)?.map(|time| time.saturating_sub(origin));
                self.wait_on_futex(call, futex, deadline)
            }
            // Wake all waiters of a shared futex. It is only identified by its page offset, so waking just
            // one could pick a waiter on an unrelated futex.
            libc::FUTEX_WAKE if !is_private => {
                Ok(Reply::Value(self.scheduler.wake_futex(futex, usize::MAX).min(1) as u64))
            }
            libc::FUTEX_WAKE => {
                let limit = usize::try_from(int(value)).unwrap_or(1);
                Ok(Reply::Value(self.scheduler.wake_futex(futex, limit) as u64))
            }
            // These operations wake or requeue some waiters. Spurious wakeups are allowed, so wake them all.
            libc::FUTEX_WAKE_BITSET | libc::FUTEX_REQUEUE | libc::FUTEX_CMP_REQUEUE => {
                Ok(Reply::Value(self.scheduler.wake_futex(futex, usize::MAX) as u64))
            }
            libc::FUTEX_WAKE_OP => self.reject(call, "FUTEX_WAKE_OP", Errno::ENOSYS),
            _ => self.reject(call, "futexes with priority inheritance", Errno::ENOSYS),
        }
    }

    fn wait_on_futex(&mut self, call: &Call, futex: Futex, deadline: Option<Time>) -> CallResult {
        if has_changed(call)? {
            return Err(Errno::EAGAIN);
        }
        self.scheduler.wait_on_futex(call.thread, futex, deadline);
        Ok(Reply::Wait(Wait::Futex))
    }

    /// Wakes the waiters of robust mutexes whose owner has just exited. The kernel sets `FUTEX_OWNER_DIED`,
    /// but can't wake the waiters, because their waits are emulated.
    pub(super) fn wake_for_dead_owner(&mut self) {
        for thread in &self.threads {
            if let Some((call, Wait::Futex)) = &thread.stopped_in
                && int(call.arguments()[1]) & libc::FUTEX_PRIVATE_FLAG == 0
                && read_word(call).is_ok_and(|word| word & libc::FUTEX_OWNER_DIED != 0)
                && has_changed(call) == Ok(true)
            {
                self.scheduler.wake(thread.id);
            }
        }
    }
}

fn read_word(call: &Call) -> Result<u32, Errno> {
    let mut word = [0; 4];
    call.read(call.arguments()[0], &mut word)?;
    Ok(u32::from_ne_bytes(word))
}

/// True if the futex's value differs from the value that a `FUTEX_WAIT` call expects.
fn has_changed(call: &Call) -> Result<bool, Errno> {
    Ok(read_word(call)?.cast_signed() != int(call.arguments()[2]))
}
