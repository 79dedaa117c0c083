//! Writes the data folder of a node whose cluster begins with an existing state.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

/// A new data folder under a temporary name. A partial folder would look like a node without data, so it gets its name only
/// when it is complete. Otherwise it is removed: when this value is dropped, or by the next attempt.
#[derive(Debug)]
pub struct DraftFolder {
    draft: PathBuf,
    target: PathBuf,
}

impl DraftFolder {
    /// Creates the draft of this folder.
    ///
    /// # Errors
    /// The draft cannot be created.
    pub fn of(target: &Path) -> io::Result<DraftFolder> {
        // Without a trailing slash, or the draft would be inside the folder.
        let target: PathBuf = target.components().collect();
        let draft = target.with_added_extension("draft");
        if draft.exists() {
            fs::remove_dir_all(&draft)?;
        }
        // This creates it as a node would, and syncs its parents.
        wal::FolderDisk::open(&draft, |_, _| {}).map_err(io::Error::other)?;
        Ok(DraftFolder { draft, target })
    }

    /// Where the files are written.
    pub fn path(&self) -> &Path {
        &self.draft
    }

    /// Gives the folder its name. Its files must be synced.
    ///
    /// # Errors
    /// It cannot be renamed.
    pub fn finish(self) -> io::Result<()> {
        fs::rename(&self.draft, &self.target)?;
        let parent = self.target.parent().filter(|parent| !parent.as_os_str().is_empty());
        File::open(parent.unwrap_or(Path::new(".")))?.sync_all()
    }
}

impl Drop for DraftFolder {
    fn drop(&mut self) {
        // After `finish`, there is nothing to remove.
        let _ = fs::remove_dir_all(&self.draft);
    }
}
