//! Storage for state files, which are snapshots of a projection's state at one event position.
//!
//! A state file can always be recomputed, so a missing or corrupt file costs time but never causes a wrong
//! result.

use std::collections::BTreeSet;
use std::io;

use events::{Archive, Bug, Files, View};

use crate::fold::{Fold, FoldError};
use crate::scope::Scope;
use crate::state_file::{self, ReadAt, StateFile};
use crate::version::{Id, Version};

/// A callback that writes a state file's content and returns its size.
pub type Content<'a> = &'a dyn Fn(&mut dyn io::Write) -> io::Result<u64>;

/// The state files of a node.
pub trait Storage {
    /// An open file.
    type File: ReadAt;

    /// The positions of all state files of a version, in any order.
    fn positions(&self, id: &Id) -> Vec<u64>;

    /// Opens a file. Also returns its size.
    ///
    /// # Errors
    /// The file cannot be opened.
    fn open(&self, id: &Id, position: u64) -> io::Result<(Self::File, u64)>;

    /// Writes a file atomically.
    ///
    /// # Errors
    /// The file cannot be written.
    fn write(&self, id: &Id, position: u64, content: Content<'_>) -> io::Result<()>;

    /// Removes the files of every version for which `is_gone(name, version)` is true.
    fn retain(&self, is_gone: &dyn Fn(&str, u64) -> bool);

    /// Returns the position of the event that requested a projection version's last [finished
    /// rebuild](Storage::finish_rebuild). The default implementation returns `None`, so the rebuild is
    /// repeated after every restart.
    fn last_rebuild(&self, _id: &Id) -> Option<u64> {
        None
    }

    /// Writes a state file during a rebuild. It stays invisible until
    /// [`finish_rebuild`](Storage::finish_rebuild), because the rebuild may still fail. The default
    /// implementation discards the file.
    ///
    /// # Errors
    /// The file cannot be written.
    fn stage(&self, _id: &Id, _position: u64, content: Content<'_>) -> io::Result<()> {
        content(&mut io::sink()).map(drop)
    }

    /// Replaces a projection version's state files with the files that a rebuild staged at the given
    /// positions. Then records the rebuild request as done. The default implementation only removes the
    /// version's files.
    ///
    /// # Errors
    /// A file cannot be removed, or the request cannot be recorded.
    fn finish_rebuild(&self, id: &Id, _request: u64, _staged: &BTreeSet<u64>) -> io::Result<()> {
        self.retain(&|name, version| name == id.0 && version == id.1);
        Ok(())
    }
}

/// The reason why an explicitly requested state file wasn't written.
#[derive(Debug, thiserror::Error)]
pub enum SnapshotError {
    /// The version does not exist.
    #[error("it was replaced or deleted")]
    Gone,
    /// The projection has failed.
    #[error("it has {0}")]
    Stopped(FoldError),
    /// The output stream contains an event that the projection didn't emit, so the projection couldn't resume
    /// from a saved state.
    #[error("its output stream contains an event that it did not emit")]
    OutputBlocked,
    /// The file cannot be written.
    #[error("cannot write the file: {0}")]
    Io(#[from] io::Error),
}

/// The positions of all state files of a version, the latest first.
pub(crate) fn positions(files: &impl Storage, id: &Id) -> Vec<u64> {
    let mut positions = files.positions(id);
    positions.sort_unstable_by(|one, other| other.cmp(one));
    positions
}

/// Loads a version's state file at `position`, with only the records in `scope`.
pub(crate) fn read(
    files: &impl Storage,
    version: &Version,
    position: u64,
    scope: &Scope,
) -> io::Result<Fold> {
    let (file, size) = files.open(&version.id(), position)?;
    StateFile::open(file, size, &version.definition)?.resume(version.clone(), scope.clone())
}

/// Loads the latest state file at or before `upto` that is consistent with the view. Returns the empty state
/// if there is none.
pub(crate) fn latest(
    files: &impl Storage,
    version: &Version,
    (view, archive): (&View, &Archive<impl Files>),
    upto: u64,
    scope: &Scope,
) -> Fold {
    let (id, upto) = (version.id(), upto.min(view.position()));
    for position in positions(files, &id).into_iter().filter(|position| *position <= upto) {
        let read = read(files, version, position, scope).and_then(|fold| {
            let output = view.revision(version.output().as_bytes()).map_or(0, |last| last + 1);
            if output < fold.emitted() && !view.bugs().has(Bug::StateFileBeforeEmitted) {
                return Err(io::Error::new(io::ErrorKind::InvalidData, "its emitted events are not stored"));
            }
            // Check that the state's last event matches the store. After a restore from backup, the state may
            // come from events that no longer exist. If the event is unreadable, assume that the state is
            // valid.
            match view.stored_event(archive, position).ok().flatten() {
                Some(event) if (event.sent.id, event.stamp) != fold.last() => {
                    Err(io::Error::new(io::ErrorKind::InvalidData, "it was computed from different events"))
                }
                _ => Ok(fold),
            }
        });
        match read {
            Ok(fold) => return fold,
            Err(why) => {
                let (projection, version) = &id;
                tracing::warn!(projection, version, position, %why, "a state file cannot be used; its events are applied again");
            }
        }
    }
    Fold::new(version.clone()).within(scope.clone())
}

/// Writes the state file of a fold, and returns its size.
pub(crate) fn write(files: &impl Storage, fold: &Fold) -> io::Result<u64> {
    write_with(fold, |content| files.write(&fold.version().id(), fold.position(), content))
}

/// Writes a state file that stays invisible until the projection's rebuild finishes. Returns the file's size.
pub(crate) fn stage(files: &impl Storage, fold: &Fold) -> io::Result<u64> {
    write_with(fold, |content| files.stage(&fold.version().id(), fold.position(), content))
}

fn write_with(fold: &Fold, write: impl FnOnce(Content<'_>) -> io::Result<()>) -> io::Result<u64> {
    let size = std::cell::Cell::new(0);
    let content = |mut out: &mut dyn io::Write| {
        size.set(state_file::write(fold, &mut out)?);
        Ok(size.get())
    };
    write(&content)?;
    Ok(size.get())
}

/// Writes a state file and returns its size. If the write fails, logs a warning and returns the size that the
/// file would have had.
pub(crate) fn store(files: &impl Storage, fold: &Fold) -> u64 {
    write(files, fold).unwrap_or_else(|why| {
        let (projection, version) = fold.version().id();
        tracing::warn!(projection, version, position = fold.position(), %why, "a state file cannot be written; the projection continues without it");
        state_file::write(fold, &mut io::sink()).unwrap_or(0)
    })
}
