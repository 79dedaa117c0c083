//! A disk that can lose power, fail, fill up and hang, for any program. It starts no programs and chooses no faults.
//!
//! The kernel keeps what a killed process has written, so a kill never shows a missing `fsync`. Here a program's folder
//! is a FUSE file system whose files are in this process, which knows what has been synced. That works for static
//! programs, mapped files and `io_uring`, and needs no privileges.
//!
//! ```text
//! this process                          the program, in a user and a mount namespace of its own
//! Disk ─ state ─ model ◀─ fuse ◀─────── calls on files in the folder
//!                      ◀─ server ◀───── `sync` and `syncfs`, reported by seccomp
//!                      ◀─ mappings ◀─── stores into mapped files, read from its memory
//! ```
//!
//! A program that uses this crate begins its `main` with [`helper`], opens a [`Disk`], and starts itself as [`HELPER`]
//! with [`Disk::helper_arguments`].
//!
//! Where to read: [`model`] decides what a power failure can leave, and does no I/O. All `unsafe` code is in `sys`.
//!
//! Left out: extended attributes, several owners, and the alignment that `O_DIRECT` requires.
#![warn(clippy::exhaustive_enums, clippy::exhaustive_structs)]
#![cfg_attr(not(feature = "fuse"), allow(dead_code, reason = "only a mount uses most of the crate"))]

mod bit_flip;
mod calls;
mod cause;
mod disk;
mod folder;
#[cfg(feature = "fuse")]
mod fuse;
mod mappings;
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
pub use disk::{Counts, Disk, Guard, Settings};
pub use mount::{HELPER, check_machine, helper};
pub use trap::{Call, Trap};

#[cfg(not(feature = "fuse"))]
mod fuse {
    use std::io;
    use std::os::fd::OwnedFd;
    use std::sync::Arc;

    use crate::mappings::Processes;
    use crate::state::{MountId, Shared};

    pub(crate) fn serve(
        _: Arc<Shared>,
        _: MountId,
        _: (u32, u32),
        _: Arc<Processes>,
        _: OwnedFd,
    ) -> io::Result<()> {
        Err(io::Error::other("this program was built without the feature `fuse` of `faulty-disk`"))
    }
}

/// For `map_err`: says what could not be done.
fn cannot<E: Into<io::Error>>(what: &str) -> impl FnOnce(E) -> io::Error {
    move |error| {
        let error: io::Error = error.into();
        io::Error::new(error.kind(), format!("cannot {what}: {error}"))
    }
}
