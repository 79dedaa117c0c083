//! Writes the files that a verdict doesn't depend on, so that a full disk can't cost a run its verdict.

use std::collections::BTreeMap;
use std::fs;
use std::io::ErrorKind;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use super::RealRunDirectory;
use crate::capture::free_space;
use crate::error::Error;

/// The name and latest content of each file that could not be written yet.
#[derive(Clone, Debug, Default)]
pub(super) struct Unwritten(Arc<Mutex<BTreeMap<&'static str, Vec<u8>>>>);

impl Unwritten {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<&'static str, Vec<u8>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl RealRunDirectory {
    /// Replaces a file atomically. If the disk is full, keeps the content for
    /// [`RealRunDirectory::write_deferred`].
    pub(crate) fn write_or_defer(&self, name: &'static str, content: String) -> Result<(), Error> {
        let mut unwritten = self.unwritten.lock();
        unwritten.remove(name);
        match self.write_or_clean_up(name, content.as_bytes()) {
            Err(Error::File { source, .. })
                if matches!(source.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded) =>
            {
                unwritten.insert(name, content.into_bytes());
                Ok(())
            }
            other => other,
        }
    }

    /// Tries again to write the files that have failed, and warns about those that still do.
    pub(crate) fn write_deferred(&self) {
        let unwritten = std::mem::take(&mut *self.unwritten.lock());
        for (name, content) in unwritten {
            self.write_optional(name, &content);
        }
    }

    /// Replaces a file atomically, and only warns if that fails.
    pub(crate) fn write_optional(&self, name: &str, content: &[u8]) {
        if let Err(error) = self.write_or_clean_up(name, content) {
            tracing::warn!("{name} was not written: {error}");
        }
    }

    /// Replaces a file atomically. Deletes the partial file after an error, because it takes up the last
    /// space.
    fn write_or_clean_up(&self, name: &str, content: &[u8]) -> Result<(), Error> {
        self.write(name, content)
            .inspect_err(|_| drop(fs::remove_file(self.file(name).with_added_extension("new"))))
    }
}

/// Writes as much of the end of `content` as fits into a quarter of the free space.
pub(super) fn write_end(path: &Path, content: &[u8]) {
    let free = path.parent().and_then(free_space).unwrap_or(u64::MAX);
    let room = usize::try_from(free / 4).unwrap_or(usize::MAX);
    drop(fs::write(path, &content[content.len().saturating_sub(room)..]));
}
