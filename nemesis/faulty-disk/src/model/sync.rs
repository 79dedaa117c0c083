//! Decides what a sync or background writeback makes durable (rules 2, 5 and 9 in `docs/testing/disks.md`).
//!
//! ext4 and XFS remember the last journal transaction that changed an inode, and a sync waits only for that
//! transaction. Usually it is still open, so it also commits all later changes. But the kernel may have
//! committed it already, so nothing after the inode's last change is guaranteed. An overwrite only changes
//! the inode's modification time, and doesn't change the inode at all within the same clock tick.

use std::ops::Range;
use std::time::Duration;

use super::{FileSystem, Inode, Kind, NameModel, WHOLE_FILE};

/// The default ages at which Linux writes back file data and directory changes without a sync.
const MAX_AGE_OF_DATA: Duration = Duration::from_secs(35);
const MAX_AGE_OF_NAMES: Duration = Duration::from_secs(5);
/// The amount of unsynced data, in bytes, above which writeback starts early. Linux has a similar limit on
/// dirty pages.
pub(super) const MAX_UNSYNCED: u64 = 64 << 20;

impl FileSystem {
    /// Syncs the pages of a file that overlap `bytes`, or the entries of a directory.
    pub(super) fn sync(&mut self, inode: Inode, bytes: Range<u64>, is_data_only: bool) {
        let node = self.node_mut(inode);
        let mut last_needed = node.file.sync(bytes).max(node.last_allocation);
        if !is_data_only {
            last_needed = last_needed.max(node.last_change);
        }
        let is_directory = node.kind == Kind::Directory;
        if node.file.dirty_since.is_none() {
            self.dirty.remove(&inode);
        }
        self.resized.remove(&inode);

        match self.rules.names {
            NameModel::Journal => self.commit_journal(last_needed),
            NameModel::Posix if is_directory => self.names.commit_directory(inode),
            NameModel::Posix => {}
        }
    }

    pub(super) fn sync_all(&mut self) {
        for inode in self.dirty.clone() {
            self.sync(inode, WHOLE_FILE, false);
        }
        self.commit_names();
    }

    /// Makes all directory changes durable. The kernel does this periodically, and when it needs the space of
    /// deleted files.
    pub(crate) fn commit_names(&mut self) {
        match self.rules.names {
            NameModel::Journal => self.commit_journal(self.ops),
            NameModel::Posix => self.names.commit_until(self.ops),
        }
    }

    /// Makes the names, permissions and truncations up to this op durable.
    fn commit_journal(&mut self, last_op: u64) {
        self.names.commit_until(last_op);
        for inode in std::mem::take(&mut self.resized) {
            let file = &mut self.node_mut(inode).file;
            file.commit_resizes(last_op);
            if file.resizes().next().is_some() {
                self.resized.insert(inode);
            }
        }
    }

    /// Simulates the kernel's background writeback, which makes old changes durable without a sync (rule 9 in
    /// `docs/testing/disks.md`).
    pub(crate) fn write_back(&mut self, now: Duration) {
        if self.names.pending.first().is_some_and(|oldest| oldest.time + MAX_AGE_OF_NAMES <= now) {
            self.commit_names();
        }

        // As in Linux, write back whole files, starting with the file that has been dirty the longest.
        let files = self.dirty.iter().map(|inode| (*inode, &self.node(*inode).file));
        let mut files: Vec<_> = files.map(|(inode, file)| (file.dirty_since, file.unsynced, inode)).collect();
        files.sort_unstable();
        let mut unsynced: u64 = files.iter().map(|(_, bytes, _)| bytes).sum();
        for (since, bytes, inode) in files {
            if since.is_some_and(|since| now < since + MAX_AGE_OF_DATA) && unsynced <= MAX_UNSYNCED {
                break;
            }
            self.sync(inode, WHOLE_FILE, true);
            unsynced -= bytes;
        }
    }
}
