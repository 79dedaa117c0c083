//! File locks.

use nix::libc::{self, user_regs_struct};

use crate::tracer::Tracer;
use crate::tracer::call::{Answer, Call, Reply, int};
use crate::tracer::returns::Return;

/// The commands of `fcntl` that wait for a lock, each with the one that does not.
pub(in crate::tracer) const LOCK_COMMANDS: [(i32, i32); 2] =
    [(libc::F_SETLKW, libc::F_SETLK), (libc::F_OFD_SETLKW, libc::F_OFD_SETLK)];

impl Tracer {
    /// Turns a wait for a lock into attempts, since its holder cannot run while this thread is in the kernel.
    pub(in crate::tracer) fn lock(&mut self, call: &Call) -> Answer {
        let command = int(call.arguments()[1]);
        let attempt = if call.number() == libc::SYS_flock {
            (command & libc::LOCK_NB == 0).then_some(command | libc::LOCK_NB)
        } else {
            LOCK_COMMANDS.iter().find(|(waiting, _)| *waiting == command).map(|(_, attempt)| *attempt)
        };
        let Some(attempt) = attempt else { return Ok(Reply::Kernel) };
        self.follow(
            call,
            user_regs_struct { rsi: attempt.unsigned_abs().into(), ..call.registers() },
            Return::Lock,
        )
    }
}
