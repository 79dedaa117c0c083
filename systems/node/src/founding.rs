//! Writes the data folder of a node whose cluster begins with an existing state.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

/// The file that marks a folder on which no node has run yet. It contains the name that the folder was made
/// for.
const UNSTARTED: &str = "unstarted";

/// Whether a folder was written by a [`DraftFolder`], and no node has run on it since.
pub(crate) fn is_unstarted(folder: &Path) -> bool {
    folder.join(UNSTARTED).exists()
}

/// Must be called before the node votes or acknowledges anything.
pub(crate) fn mark_started(folder: &Path) -> io::Result<()> {
    fs::remove_file(folder.join(UNSTARTED))?;
    File::open(folder)?.sync_all()
}

/// A new data folder under a temporary name. A partial folder would look like a node without data, so it gets
/// its name only when it is complete. Otherwise it is removed: when this value is dropped, or by the next
/// attempt.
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
        // The last step is a rename, which can neither follow a link nor replace a mount point. Without a
        // trailing slash, or the draft would be inside the folder.
        let target: PathBuf = fs::canonicalize(target).unwrap_or_else(|_| target.components().collect());
        let device = |folder: &Path| fs::metadata(folder).map(|metadata| metadata.dev()).ok();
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

        // This creates it as a node would, and syncs its parents.
        wal::FolderDisk::open(&draft, |_, _| {}).map_err(io::Error::other)?;
        fs::write(draft.join(UNSTARTED), name)?;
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
        File::open(&self.draft)?.sync_all()?;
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_earlier_draft_is_removed() {
        let parent = tempfile::tempdir().unwrap();
        let (target, draft) = (parent.path().join("data"), parent.path().join("data.draft"));
        fs::create_dir(&draft).unwrap();
        fs::write(draft.join("state"), "a backup").unwrap();
        assert!(DraftFolder::of(&target).unwrap_err().to_string().contains("in the way"));

        fs::remove_file(draft.join("state")).unwrap();
        std::mem::forget(DraftFolder::of(&target).unwrap());
        fs::write(draft.join("state"), "of a killed restore").unwrap();
        DraftFolder::of(&target).unwrap().finish().unwrap();
        assert!(is_unstarted(&target) && !target.join("state").exists());
    }

    #[test]
    fn link_to_an_empty_folder_is_followed() {
        let parent = tempfile::tempdir().unwrap();
        let (link, folder) = (parent.path().join("link"), parent.path().join("folder"));
        fs::create_dir(&folder).unwrap();
        std::os::unix::fs::symlink(&folder, &link).unwrap();
        DraftFolder::of(&link).unwrap().finish().unwrap();
        assert!(is_unstarted(&folder));
    }
}
