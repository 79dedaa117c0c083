//! A wrong wall clock for programs that read the time without libc: those in Go, and static ones. It chooses no faults.
//!
//! No library can be preloaded into such a program. But it finds the functions that read the time in the vDSO, a small
//! library that the kernel maps into every process. A tracer stops the process at `exec`, before its first instruction,
//! and points the symbols of these functions at stubs. A stub calls the kernel's function, adds an offset, and counts
//! the reading. The offset and the count are in a file that all these processes map, so a change takes effect at once,
//! and outlasts a restart.
//!
//! A program that uses this crate begins its `main` with [`helper`], opens a [`Clock`], and starts itself as [`HELPER`]
//! with [`Clock::helper_arguments`].
//!
//! Where to read: `tracer` follows the processes, `tracer::patch` changes one, and `stubs.s` is the code that it gets.
//! All `unsafe` code is in `sys`.
//!
//! Left out: architectures other than x86-64, the monotonic clock, programs that make the system call themselves, and
//! the kernel's own view. Timestamps of files and absolute timeouts keep the true time.
#![warn(clippy::exhaustive_enums, clippy::exhaustive_structs)]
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

/// For `map_err`: says what could not be done.
fn cannot<E: Into<io::Error>>(what: &str) -> impl FnOnce(E) -> io::Error {
    move |error| {
        let error: io::Error = error.into();
        io::Error::new(error.kind(), format!("cannot {what}: {error}"))
    }
}
