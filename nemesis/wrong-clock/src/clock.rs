//! A skewed clock, stored in a memory-mapped file that is shared with the programs that read it.

use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::io;
use std::path::{self, Path, PathBuf};
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};

use crate::helper::Scope;
use crate::sys::Mapping;

/// The layout of the clock file. The assembly in `stubs.s` accesses these fields too.
#[repr(C)]
pub(crate) struct Shared {
    /// How far the clock is ahead, in nanoseconds.
    pub(crate) offset: AtomicI64,
    /// The number of clock reads.
    pub(crate) count: AtomicU64,
    /// The offset that was applied to the last read.
    pub(crate) last_offset: AtomicI64,
}

/// A wall clock with an adjustable offset, which processes share through a memory-mapped file.
#[derive(Debug)]
pub struct Clock {
    path: PathBuf,
    shared: Mapping,
}

/// Read statistics for a [`Clock`], recorded by the programs that use it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Readings {
    /// The number of readings since the file was created.
    pub count: u64,
    /// The offset that was applied to the last read, in nanoseconds.
    pub last_offset: i64,
}

impl Clock {
    /// Opens or creates a clock file. A new clock has an offset of zero.
    pub fn open(path: &Path) -> io::Result<Clock> {
        let file = File::options().read(true).write(true).create(true).truncate(false).open(path)?;
        Ok(Clock { path: path::absolute(path)?, shared: Mapping::from_file(&file)? })
    }

    /// Returns the arguments that make [`HELPER`](crate::HELPER) run `program` with this clock and with
    /// `name` as `argv[0]`. Append the program's own arguments to them.
    pub fn helper_arguments(&self, scope: Scope, program: &Path, name: &OsStr) -> Vec<OsString> {
        vec![scope.word().into(), self.path.clone().into(), program.into(), name.into()]
    }

    /// Sets the clock `offset` nanoseconds ahead of real time. It never reports a time before 1970.
    pub fn set_offset(&self, offset: i64) {
        self.shared.get().offset.store(offset, Ordering::SeqCst);
    }

    /// Returns how often programs have read this clock, and the offset of the last read.
    pub fn readings(&self) -> Readings {
        let Shared { count, last_offset, .. } = self.shared.get();
        // Load the count first. Programs store the offset before the count, so the offset is then at least as
        // recent as the count.
        let count = count.load(Ordering::SeqCst);
        Readings { count, last_offset: last_offset.load(Ordering::SeqCst) }
    }
}
