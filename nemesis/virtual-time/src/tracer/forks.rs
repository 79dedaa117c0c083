//! Keeps the start of one program from affecting the programs that other threads trace.
//!
//! A tracer holds descriptors for its program's files: the write end of its standard input, and a temporary
//! copy of each file that it reads, writes or polls. When another thread starts a program, the forked child
//! inherits all of them and keeps them open until its `exec`. For example, a shell that runs `$(command)`
//! would not see the end of the pipe when the command exits. Its tracer would find no runnable thread, and
//! report that the shell only waits for input.
//!
//! So a start holds a lock from `fork` until `exec` has finished, and a tracer waits for that lock before it
//! polls files or resumes a thread. A child that inherited a descriptor was forked before the tracer closed
//! that descriptor, so after the wait the child has closed it too. The tracer doesn't keep the lock, so a
//! running program never delays a start.
//!
//! Children that the caller spawns by other means, such as `std::process::Command`, are not covered.

use std::sync::{PoisonError, RwLock, RwLockWriteGuard};

static FORK_LOCK: RwLock<()> = RwLock::new(());

pub(super) type ForkGuard = RwLockWriteGuard<'static, ()>;

/// Blocks the other tracers in this process. Hold the guard from before `fork` until the child has finished
/// its `exec`.
pub(super) fn lock() -> ForkGuard {
    FORK_LOCK.write().unwrap_or_else(PoisonError::into_inner)
}

/// Waits until any child that another tracer has forked has finished its `exec`, which closes the descriptors
/// that it inherited from this process.
pub(super) fn wait_for_exec() {
    drop(FORK_LOCK.read());
}
