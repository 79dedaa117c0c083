//! Atomically creates the data directory for a node that starts from existing state, such as a restored
//! backup.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

/// The marker file in a prepared data directory that no node has run on yet. It contains the directory's
/// final name.
const UNSTARTED: &str = "unstarted";

/// True if the directory was created by a [`DraftDirectory`], and no node has run on it since.
pub(crate) fn is_unstarted(directory: &Path) -> bool {
    directory.join(UNSTARTED).exists()
}

/// Durably removes the `unstarted` marker. Must be called before the node votes or acknowledges anything.
pub(crate) fn mark_started(directory: &Path) -> io::Result<()> {
    fs::remove_file(directory.join(UNSTARTED))?;
    File::open(directory)?.sync_all()
}

/// A data directory that is built under a temporary name and renamed when complete, so that a node never
/// starts on partial data. An unfinished directory is removed on drop or, after a crash, by the next attempt.
#[derive(Debug)]
pub struct DraftDirectory {
    draft: PathBuf,
    target: PathBuf,
}

impl DraftDirectory {
    /// Creates the temporary directory `TARGET.draft`.
    ///
    /// # Errors
    /// The draft cannot be created.
    pub fn create(target: &Path) -> io::Result<DraftDirectory> {
        // Resolve symlinks and reject mount points, because the final rename can't handle either. Also strip
        // any trailing slash, so that the draft is a sibling of the target.
        let target: PathBuf = fs::canonicalize(target).unwrap_or_else(|_| target.components().collect());
        let device = |directory: &Path| fs::metadata(directory).map(|metadata| metadata.dev()).ok();
        if device(&target).is_some_and(|own| Some(own) != device(&target.join(".."))) {
            return Err(io::Error::other("this is a mount point; name a directory inside it"));
        }

        let draft = target.with_added_extension("draft");
        let name = target.file_name().unwrap_or_default().as_encoded_bytes();
        if draft.exists() {
            let has_only_lock = fs::read_dir(&draft)?.flatten().all(|entry| entry.file_name() == "lock");
            let mark = fs::read(draft.join(UNSTARTED));
            if !has_only_lock && !mark.is_ok_and(|mark| mark.is_empty() || mark == name) {
                return Err(io::Error::other(format!("{} is in the way; rename it", draft.display())));
            }
            fs::remove_dir_all(&draft)?;
        }

        // Create the directory the same way as a starting node, which also syncs the parent directories.
        wal::DirectoryDisk::open(&draft, |_, _| {}).map_err(io::Error::other)?;
        fs::write(draft.join(UNSTARTED), name)?;
        Ok(DraftDirectory { draft, target })
    }

    /// The temporary directory, into which the caller writes the files.
    pub fn path(&self) -> &Path {
        &self.draft
    }

    /// Renames the directory to its final name. The caller must have synced the files in it.
    ///
    /// # Errors
    /// The directory cannot be renamed or synced.
    pub fn finish(self) -> io::Result<()> {
        File::open(&self.draft)?.sync_all()?;
        fs::rename(&self.draft, &self.target)?;
        let parent = self.target.parent().filter(|parent| !parent.as_os_str().is_empty());
        File::open(parent.unwrap_or(Path::new(".")))?.sync_all()
    }
}

impl Drop for DraftDirectory {
    fn drop(&mut self) {
        // Remove an unfinished temporary directory. Ignore errors, because it no longer exists after
        // `finish`.
        let _ = fs::remove_dir_all(&self.draft);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_earlier_draft_is_removed() {
        let parent = tempfile::tempdir().unwrap();
        let target = parent.path().join("data");
        let draft = parent.path().join("data.draft");
        fs::create_dir(&draft).unwrap();
        fs::write(draft.join("state"), "a backup").unwrap();
        assert!(DraftDirectory::create(&target).unwrap_err().to_string().contains("in the way"));

        fs::remove_file(draft.join("state")).unwrap();
        std::mem::forget(DraftDirectory::create(&target).unwrap());
        fs::write(draft.join("state"), "of a killed restore").unwrap();
        DraftDirectory::create(&target).unwrap().finish().unwrap();
        assert!(is_unstarted(&target) && !target.join("state").exists());
    }

    #[test]
    fn symlink_to_an_empty_directory_is_followed() {
        let parent = tempfile::tempdir().unwrap();
        let link = parent.path().join("link");
        let directory = parent.path().join("folder");
        fs::create_dir(&directory).unwrap();
        std::os::unix::fs::symlink(&directory, &link).unwrap();
        DraftDirectory::create(&link).unwrap().finish().unwrap();
        assert!(is_unstarted(&directory));
    }
}
