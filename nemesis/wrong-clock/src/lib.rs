//! Skews the wall clock of programs, such as Go programs and static binaries, that read the time without
//! going through a dynamically linked libc. The caller decides when to skew the clock, and by how much.
//!
//! `LD_PRELOAD` has no effect on such programs. However, they look up the clock functions in the vDSO, a
//! small library that the kernel maps into every process. A tracer stops the process at `exec`, before its
//! first instruction, and redirects those symbols to stubs. Each stub calls the kernel's function, adds an
//! offset to the result, and counts the call. The offset and the counter are in a shared memory-mapped file,
//! so a new offset takes effect immediately and still applies after the program restarts.
//!
//! To use this crate, call [`helper`] at the start of `main` and open a [`Clock`]. Then run your own
//! executable again as [`HELPER`], with the arguments from [`Clock::helper_arguments`]. This second process
//! launches the target program.
//!
//! Start reading at `tracer`, which traces the processes. `tracer::patch` injects the code in `stubs.s` into
//! a process. All `unsafe` code is in `sys`.
//!
//! Only x86-64 is supported. The offset doesn't affect the monotonic clock, or programs that bypass the vDSO
//! and read the time with a system call. The kernel also keeps using the real time, for example for file
//! timestamps and absolute timeouts.
#![cfg_attr(not(target_arch = "x86_64"), allow(dead_code, reason = "there is no tracer"))]

mod clock;
mod helper;
mod program;
mod sys;
#[cfg(target_arch = "x86_64")]
mod tracer;

use std::io;

pub use clock::{Clock, Readings};
pub use helper::{HELPER, Scope, check_machine, helper};
pub use program::bypasses_libc;

/// Returns a `map_err` closure that adds the failed action to the message.
fn cannot<E: Into<io::Error>>(what: &str) -> impl FnOnce(E) -> io::Error {
    move |error| {
        let error: io::Error = error.into();
        io::Error::new(error.kind(), format!("cannot {what}: {error}"))
    }
}
