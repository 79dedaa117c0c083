//! Decides how much of the disk the output of programs may use. The history and the results come first.

use std::path::Path;

use nemesis_net::process::is_in_virtual_time;
use nix::sys::statvfs::statvfs;

/// The free space that ordinary output leaves untouched.
const RESERVE: u64 = 32 << 20;
/// The free space that even the first and last lines of a file leave untouched.
const MIN_RESERVE: u64 = 1 << 20;

/// The part of a program's output that the disk has room for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Room {
    Everything,
    FirstAndLastLines,
    Nothing,
}

impl Room {
    /// Returns the room for the file at `path`, which already has `length` bytes.
    pub(super) fn for_file(path: &Path, length: u64) -> Room {
        if is_in_virtual_time() {
            return Room::Everything;
        }
        match path.parent().and_then(free_space) {
            Some(free) if free < MIN_RESERVE => Room::Nothing,
            // Leave as much as the file has taken, because a long run also has a long history.
            Some(free) if free < RESERVE.max(length) => Room::FirstAndLastLines,
            _ => Room::Everything,
        }
    }
}

/// True if the disk that holds `path` has no room left for ordinary output.
pub fn is_disk_nearly_full(path: &Path) -> bool {
    free_space(path).is_some_and(|free| free < RESERVE)
}

/// Returns the number of free bytes on the file system that holds `path`, if that is known.
pub(crate) fn free_space(path: &Path) -> Option<u64> {
    // Treat the free space as unknown if the file system reports a size of zero.
    let disk = statvfs(path).ok().filter(|disk| disk.blocks() > 0)?;
    Some(disk.blocks_available().saturating_mul(disk.fragment_size()))
}
