//! Detects the runs that are in progress.

use std::cell::OnceCell;
use std::fs::{self, File, TryLockError};
use std::path::{Path, PathBuf};

/// True if a process holds the lock of this run, search or `--part` directory.
pub(super) fn is_locked(directory: &Path) -> bool {
    // A part locks its `lock` file, while runs and searches lock the directory. Probe with a shared lock, so
    // that concurrent listings don't mistake each other for a run.
    let is_held = |path: &Path| {
        File::open(path).is_ok_and(|file| matches!(file.try_lock_shared(), Err(TryLockError::WouldBlock)))
    };
    let lock_file = directory.join("lock");
    is_held(directory) || (lock_file.is_file() && is_held(&lock_file))
}

/// A cached list of the files that processes on this machine have open for writing. It is used to detect a
/// run in progress that holds no lock, as with an earlier release or a filesystem without locks.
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
    // Keep only descriptors that are open for writing, so that a user reading a log doesn't count. The
    // permissions of a `/proc/PID/fd` link show the open mode.
    let writable =
        descriptors.filter(|link| link.metadata().is_ok_and(|metadata| !metadata.permissions().readonly()));
    writable.filter_map(|link| fs::read_link(link.path()).ok()).collect()
}
