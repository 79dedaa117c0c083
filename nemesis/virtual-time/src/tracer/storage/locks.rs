//! Emulates blocking file locks (`flock` and `fcntl`).

use nix::libc::{self, user_regs_struct};

use crate::tracer::Tracer;
use crate::tracer::call::{Call, CallResult, Reply, int};
use crate::tracer::returns::Return;

/// Pairs of a blocking `fcntl` lock command and its nonblocking equivalent.
pub(in crate::tracer) const LOCK_COMMANDS: [(i32, i32); 2] =
    [(libc::F_SETLKW, libc::F_SETLK), (libc::F_OFD_SETLKW, libc::F_OFD_SETLK)];

impl Tracer {
    /// Turns a blocking lock call into repeated nonblocking attempts. Blocking in the kernel would deadlock,
    /// because the lock's holder can't run in the meantime.
    pub(in crate::tracer) fn lock(&mut self, call: &Call) -> CallResult {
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
