//! Writes the new backup directory that `event-store scavenge` produces.
//!
//! A directory is only a backup if it has a `state` file. That file gets its name last, after everything else
//! is durable, so `restore` rejects whatever a crash leaves behind. After an ordinary error, the partial
//! output is removed.

use std::cell::RefCell;
use std::fs::{self, File};
use std::path::{Path, PathBuf};

use events::Store;
use raft::StateMachine as _;
use raft::machine::{Attachment, Content};
use wal::attachment;

use super::{Error, lock_directory};
use crate::backup::state;

/// A new backup that is not complete yet.
pub(super) struct Output {
    path: PathBuf,
    /// The open directory, which also holds the lock.
    directory: File,
    /// The files to remove if the scavenge fails.
    partial_files: RefCell<Vec<PathBuf>>,
    /// True if we created the directory, and must therefore remove it if the scavenge fails.
    removes_directory: bool,
}

/// Checks that `new` can hold a copy of the backup in `old`, without writing anything.
pub(super) fn check_path(new: &Path, old: &Path) -> Result<(), Error> {
    let existing = match new.parent() {
        Some(parent) if !new.exists() && parent.as_os_str().is_empty() => Path::new("."),
        Some(parent) if !new.exists() => parent,
        _ => new,
    };
    if !existing.exists() {
        return Err(Error::NoDirectory(existing.to_owned()));
    }
    // Compare canonical paths, because symbolic links and `..` can hide that `new` is inside `old`.
    let resolve = |path: &Path| fs::canonicalize(path).map_err(Error::io(path));
    if resolve(existing)?.starts_with(resolve(old)?) {
        return Err(Error::InsideInput(new.to_owned()));
    }
    if new.exists() { require_empty(new) } else { Ok(()) }
}

fn require_empty(path: &Path) -> Result<(), Error> {
    let is_empty = path.is_dir() && fs::read_dir(path).map_err(Error::io(path))?.next().is_none();
    if is_empty { Ok(()) } else { Err(Error::NotEmpty(path.to_owned())) }
}

impl Output {
    pub(super) fn create(path: &Path) -> Result<Output, Error> {
        let is_missing = !path.exists();
        if is_missing {
            fs::create_dir(path).map_err(Error::io(path))?;
        }
        let directory = lock_directory(path, File::try_lock)?;
        // Check again under the lock, because another process may have written here since `check_path`.
        require_empty(path)?;
        Ok(Output {
            path: path.to_owned(),
            directory,
            partial_files: RefCell::default(),
            removes_directory: is_missing,
        })
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the path for a new file, and remembers it for the cleanup.
    fn add_file(&self, name: &str) -> PathBuf {
        let path = self.path.join(name);
        self.partial_files.borrow_mut().push(path.clone());
        path
    }

    pub(super) fn write_event_file(&self, number: u64, content: Content) -> Result<Attachment, Error> {
        let path = self.add_file(&attachment::file_name(number));
        let mut file = File::create(&path).map_err(Error::io(&path))?;
        let attachment = attachment::write(content, &mut file).map_err(Error::io(&path))?;
        file.sync_all().map_err(Error::io(&path))?;
        Ok(attachment)
    }

    /// Writes the state under a temporary name, and returns its path.
    pub(super) fn write_state(&self, store: &Store) -> Result<PathBuf, Error> {
        let path = self.add_file(state::DRAFT);
        let mut draft = state::Draft::create(&path).map_err(Error::io(&path))?;
        for piece in store.freeze() {
            draft.add(&piece).map_err(Error::io(&path))?;
        }
        draft.finish().map_err(Error::io(&path))?;
        Ok(path)
    }

    /// Turns the directory into a complete, durable backup.
    pub(super) fn commit(mut self) -> Result<(), Error> {
        let state = self.add_file(state::FILE);
        let publish = || {
            // Sync the directory before the rename, so that `state` never refers to event files that a crash
            // could lose.
            self.directory.sync_all()?;
            fs::rename(self.path.join(state::DRAFT), &state)?;
            self.directory.sync_all()?;
            File::open(self.path.join(".."))?.sync_all()
        };
        publish().map_err(Error::io(&self.path))?;
        self.partial_files.get_mut().clear();
        self.removes_directory = false;
        Ok(())
    }
}

impl Drop for Output {
    fn drop(&mut self) {
        // Remove the files in reverse order, so that `state` goes first. Without it, leftover files can't be
        // mistaken for a backup.
        for path in self.partial_files.get_mut().iter().rev() {
            let _ = fs::remove_file(path);
        }
        if self.removes_directory {
            let _ = fs::remove_dir(&self.path);
        }
    }
}
