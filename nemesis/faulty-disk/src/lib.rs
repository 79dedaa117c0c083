//! A simulated disk that can lose power, return errors, fill up and hang. It works with any program. The
//! caller starts the program and chooses the faults.
//!
//! Killing a process never exposes a missing `fsync`, because the kernel keeps the written data. This crate
//! instead mounts a FUSE file system on the program's data directory, and tracks which data has been synced.
//! This needs no privileges, and works with static binaries, memory-mapped files and `io_uring`.
//!
//! ```text
//! this process                          the program, in its own user and mount namespaces
//! Disk ─ state ─ model ◀─ fuse ◀─────── file system calls in the directory
//!                      ◀─ server ◀───── `sync` and `syncfs`, reported by seccomp
//!                      ◀─ mappings ◀─── stores into mapped files, read from its memory
//! ```
//!
//! To use this crate, call [`helper`] at the start of `main` and open a [`Disk`]. To start a program on the
//! disk, run your own executable again as [`HELPER`], and pass it [`Disk::helper_arguments`].
//!
//! A caller that traces the program can use a [`Mirror`] instead, which needs no mount.
//!
//! Start reading at [`model`], which decides what survives a power failure and does no I/O. All `unsafe` code
//! is in `sys`.
//!
//! Extended attributes, multiple file owners and the alignment rules of `O_DIRECT` aren't modeled.

mod bit_flip;
mod calls;
mod cause;
mod disk;
mod fuse;
mod image_io;
mod io_uring;
mod mappings;
mod mirror;
pub mod model;
mod mount;
mod server;
mod startup;
mod state;
mod sys;
mod trap;

use std::io;

pub use bit_flip::Flip;
pub use cause::Cause;
pub use disk::{Counts, Disk, DiskSettings, Guard};
pub use mirror::Mirror;
pub use mount::{HELPER, check_machine, helper};
pub use trap::{Call, Trap};

/// Returns a function for `map_err` that prefixes an error with the action that failed.
fn cannot<E: Into<io::Error>>(what: &str) -> impl FnOnce(E) -> io::Error {
    move |error| {
        let error: io::Error = error.into();
        io::Error::new(error.kind(), format!("cannot {what}: {error}"))
    }
}
