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
#[non_exhaustive]
pub enum Kind {
    /// A regular file.
    File,
    /// A directory.
    Folder,
    /// A symbolic link. Its content is the target.
    Symlink,
    /// A Unix socket.
    Socket,
    /// A named pipe.
    Fifo,
}

/// A byte range that covers any file.
pub const WHOLE_FILE: Range<u64> = 0..i64::MAX as u64;

/// A name in a directory.
pub type Name = (Inode, OsString);

/// An operation that has succeeded. The same ops in the same order lead to the same state.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Op {
    /// Creates [the next inode](super::FileSystem::next_inode).
    Create {
        /// Its name; none for `O_TMPFILE`.
        name: Option<Name>,
        /// The file type.
        kind: Kind,
        /// Its permissions.
        mode: u16,
        /// The target of a symbolic link; otherwise empty.
        target: Vec<u8>,
    },
    /// Gives a file another name.
    Link(Inode, Name),
    /// Removes the name of a file or of an empty directory.
    Remove(Name),
    /// Moves the first name to the second one, which it may replace.
    Rename(Name, Name),
    /// Swaps what two names refer to.
    Exchange(Name, Name),
    /// Writes at least one byte at an offset.
    Write(Inode, u64, Arc<[u8]>),
    /// Writes pages of a mapped file. The stores may predate writes to these pages that were recorded
    /// earlier.
    Store(Inode, u64, Arc<[u8]>),
    /// Sets the length of a file.
    Resize(Inode, u64),
    /// Sets permissions. In the `posix` model, they are durable immediately.
    SetMode(Inode, u16),
    /// Sets the modification time, measured from the Unix epoch. It is durable immediately.
    SetTime(Inode, Duration),
    /// `fallocate`: reserves or frees the blocks of these bytes. Other ops change the data and the length.
    Allocate(Inode, Range<u64>),
    /// `fsync` of a file or directory.
    Sync(Inode),
    /// `fdatasync` or `msync`, or the end of a write with `O_DSYNC` or `O_SYNC`.
    PartialSync {
        /// The file.
        inode: Inode,
        /// The bytes whose pages it writes.
        bytes: Range<u64>,
        /// Whether it leaves out the metadata that is not needed to read them.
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
    /// Whether it makes earlier ops durable.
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
