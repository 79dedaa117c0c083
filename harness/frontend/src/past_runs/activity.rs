//! Detects the runs that are in progress.

use std::cell::OnceCell;
use std::fs::{self, File, TryLockError};
use std::path::{Path, PathBuf};

/// True if a process holds the lock of a run, a search or a part.
pub(super) fn is_locked(directory: &Path) -> bool {
    // A part locks a file, and the others lock the directory itself. The probe is shared, so that two
    // listings don't mistake each other for a run.
    let is_held = |path: &Path| {
        File::open(path).is_ok_and(|file| matches!(file.try_lock_shared(), Err(TryLockError::WouldBlock)))
    };
    let lock_file = directory.join("lock");
    is_held(directory) || (lock_file.is_file() && is_held(&lock_file))
}

/// The files that processes on this machine are writing. Earlier releases don't lock their directories, and
/// some filesystems have no locks, but a run always has its history or the output of its nodes open.
#[derive(Debug, Default)]
pub(super) struct Activity(OnceCell<Vec<PathBuf>>);

impl Activity {
    pub(super) fn has_open_file_in(&self, directory: &Path) -> bool {
        let Ok(directory) = directory.canonicalize() else { return false };
        self.0.get_or_init(files_being_written).iter().any(|file| file.starts_with(&directory))
    }
}

fn files_being_written() -> Vec<PathBuf> {
    let entries = |directory: PathBuf| fs::read_dir(directory).into_iter().flatten().flatten();
    let descriptors = entries("/proc".into()).flat_map(|process| entries(process.path().join("fd")));
    // The permissions of such a link show the mode in which the file was opened. A user who reads a log
    // doesn't count.
    let writable =
        descriptors.filter(|link| link.metadata().is_ok_and(|metadata| !metadata.permissions().readonly()));
    writable.filter_map(|link| fs::read_link(link.path()).ok()).collect()
}
