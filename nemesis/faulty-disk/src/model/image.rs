//! The files of a disk at one moment.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{Hash, Hasher};
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::content::Content;
use super::op::{Inode, Kind};

/// The files of a disk at one moment. It shares their pages with the file system that it was taken from.
#[derive(Clone, Debug, Default)]
pub struct Image {
    /// All files and directories. Each directory comes before its contents.
    pub(crate) entries: Vec<Entry>,
    /// The pages of each file that are all zeros but aren't holes. Only set for an image loaded from a
    /// directory.
    pub(crate) zeroed: BTreeMap<Inode, BTreeSet<u64>>,
    /// For each file with preallocated space, the number of bytes at its start that count as reserved. Only
    /// set for an image loaded from a directory.
    pub(crate) reserved: BTreeMap<Inode, u64>,
}

/// A file or directory in an image.
#[derive(Clone, Debug)]
pub(crate) struct Entry {
    pub(crate) path: PathBuf,
    /// Entries with the same inode are hard links.
    pub(crate) inode: Inode,
    pub(crate) kind: Kind,
    pub(crate) mode: u16,
    pub(crate) modified: Duration,
    pub(crate) content: Content,
}

impl Image {
    /// The paths of all files and directories, relative to the root.
    pub fn paths(&self) -> impl Iterator<Item = &Path> {
        self.entries.iter().map(|entry| entry.path.as_path())
    }

    /// Returns the contents of a file, or `None` if it does not exist.
    pub fn read(&self, path: impl AsRef<Path>) -> Option<Vec<u8>> {
        let entry = self.entries.iter().find(|entry| entry.path == path.as_ref())?;
        Some(entry.content.read(0, u64::MAX))
    }
}

/// Images with the same names, kinds, permissions and bytes have the same hash. Times and inode numbers do
/// not count.
impl Hash for Image {
    fn hash<H: Hasher>(&self, state: &mut H) {
        for Entry { path, kind, mode, content, .. } in &self.entries {
            (path, kind, mode, content).hash(state);
        }
    }
}
