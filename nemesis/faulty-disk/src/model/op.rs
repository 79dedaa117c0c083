//! The operations that change a file system.

use std::ffi::OsString;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

/// The identity of a file or directory. Numbers are not reused.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Inode(pub(crate) u64);

impl Inode {
    /// The root directory.
    pub const ROOT: Inode = Inode(1);
}

/// The file type of an inode.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Kind {
    /// A regular file.
    File,
    /// A directory.
    Directory,
    /// A symbolic link. Its content is the target.
    Symlink,
    /// A Unix socket.
    Socket,
    /// A named pipe.
    Fifo,
}

/// A byte range that covers any file.
pub const WHOLE_FILE: Range<u64> = 0..i64::MAX as u64;

/// A directory entry: the inode of the directory, and the entry's name.
pub type Name = (Inode, OsString);

/// An operation that has succeeded, or a sync that has failed. The same ops in the same order lead to the
/// same state.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Op {
    /// Creates [the next inode](super::FileSystem::next_inode).
    Create {
        /// The new inode's name, or `None` for `O_TMPFILE`.
        name: Option<Name>,
        /// The file type.
        kind: Kind,
        /// The permission bits.
        mode: u16,
        /// The target of a symbolic link; otherwise empty.
        target: Vec<u8>,
    },
    /// Creates a hard link to a file.
    Link(Inode, Name),
    /// Removes the name of a file or of an empty directory.
    Remove(Name),
    /// Renames a file or directory from the first name to the second, replacing the destination if it exists.
    Rename(Name, Name),
    /// Swaps what two names refer to.
    Exchange(Name, Name),
    /// Writes at least one byte at an offset.
    Write(Inode, u64, Arc<[u8]>),
    /// Writes pages that were modified through a memory mapping. Such changes are noticed late, so they may
    /// predate a `Write` to the same pages that was recorded earlier.
    Store(Inode, u64, Arc<[u8]>),
    /// Sets the length of a file.
    Resize(Inode, u64),
    /// Sets permissions. In the `posix` model, they are durable immediately.
    SetMode(Inode, u16),
    /// Sets the modification time, measured from the Unix epoch. It is durable immediately.
    SetTime(Inode, Duration),
    /// An `fallocate` call, which reserves or frees the blocks in a byte range. Any resulting change to the
    /// data or length is recorded as a separate op.
    Allocate(Inode, Range<u64>),
    /// `fsync` of a file or directory.
    Sync(Inode),
    /// `fdatasync` or `msync`, or the end of a write with `O_DSYNC` or `O_SYNC`.
    PartialSync {
        /// The file to sync.
        inode: Inode,
        /// The byte range to sync, which is rounded out to whole pages.
        bytes: Range<u64>,
        /// True if the sync skips metadata that isn't needed to read the data, as `fdatasync` does.
        is_data_only: bool,
    },
    /// `sync_file_range`, which makes nothing durable.
    StartWriteback(Inode, Range<u64>),
    /// A sync of a file or directory that fails.
    FailedSync(Inode),
    /// `sync` or `syncfs`.
    SyncAll,
    /// A `sync` or `syncfs` that a signal interrupted before the disk received it. The program assumes that
    /// it completed, and may have made other calls since.
    LateSyncAll,
}

impl Op {
    /// True if this op is a successful sync of any kind.
    pub fn is_sync(&self) -> bool {
        self.synced_inode().is_some() || matches!(self, Op::SyncAll | Op::LateSyncAll)
    }

    /// Returns the target of an op that syncs a single file or directory.
    pub fn synced_inode(&self) -> Option<Inode> {
        match self {
            Op::Sync(inode) | Op::PartialSync { inode, .. } => Some(*inode),
            _ => None,
        }
    }
}
