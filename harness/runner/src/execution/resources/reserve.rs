//! Reserves disk space for the end of a run, because another program can fill the disk at any moment.
//!
//! The space is allocated beyond the end of `history.jsonl`, without changing the file's length. The history
//! can then still grow while the run stops and does its final reads. What remains is released for the
//! results.

use std::fs::File;
use std::path::Path;

use nix::fcntl::{FallocateFlags, fallocate};

use crate::capture::free_space;

/// The size of the reserve, which is enough for about 70,000 operations.
const RESERVE: u64 = 16 << 20;

/// Fills up the reserve, using at most a quarter of the free space. Ignores errors, because some file systems
/// can't reserve space.
pub(super) fn extend(history: &Path) {
    let Some(free) = free_space(history) else { return };
    if let Ok(file) = File::options().write(true).open(history)
        && let Ok(metadata) = file.metadata()
        && let Ok(end) = metadata.len().try_into()
        && let Ok(length) = RESERVE.min(free / 4).try_into()
    {
        let _ = fallocate(&file, FallocateFlags::FALLOC_FL_KEEP_SIZE, end, length);
    }
}

/// Releases the unused part of the reserve. Call this after the last line of the history.
pub(crate) fn release(history: &Path) {
    // Truncating a file to its own length frees the blocks beyond its end.
    drop(File::options().write(true).open(history).and_then(|file| file.set_len(file.metadata()?.len())));
}
