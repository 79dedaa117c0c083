//! The operations that change a file system.

use std::ffi::OsString;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

/// The identity of a file or folder. Numbers are not reused.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Inode(pub(crate) u64);

impl Inode {
    /// The folder at the top.
    pub const ROOT: Inode = Inode(1);
}

/// What an inode is.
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

/// All bytes that a file can have.
pub const WHOLE_FILE: Range<u64> = 0..i64::MAX as u64;

/// A name in a folder.
pub type Name = (Inode, OsString);

/// An operation that has succeeded. The same ops in the same order lead to the same state.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Op {
    /// Creates [the next inode](super::FileSystem::next_inode).
    Create {
        /// Its name; none for `O_TMPFILE`.
        name: Option<Name>,
        /// What it is.
        kind: Kind,
        /// Its permissions.
        mode: u16,
        /// The target of a symbolic link; otherwise empty.
        target: Vec<u8>,
    },
    /// Gives a file another name.
    Link(Inode, Name),
    /// Removes the name of a file or of an empty folder.
    Remove(Name),
    /// Moves the first name to the second one, which it may replace.
    Rename(Name, Name),
    /// Swaps what two names refer to.
    Exchange(Name, Name),
    /// Writes at least one byte at an offset.
    Write(Inode, u64, Arc<[u8]>),
    /// The same, for pages of a mapped file. Their stores may be older than earlier writes to them.
    Store(Inode, u64, Arc<[u8]>),
    /// Sets the length of a file.
    Resize(Inode, u64),
    /// Sets permissions. In the model `posix`, they are durable at once.
    SetMode(Inode, u16),
    /// Sets the time of the last modification, since the Unix epoch. It is durable at once.
    SetTime(Inode, Duration),
    /// `fallocate`: reserves or frees the blocks of these bytes. Other ops change the data and the length.
    Allocate(Inode, Range<u64>),
    /// `fsync` of a file or folder.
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
    /// A sync of a file or folder that fails.
    FailedSync(Inode),
    /// `sync` or `syncfs`.
    SyncAll,
    /// The same call, if a signal ended it before it reached the disk. Its program takes it for done, and may have made
    /// other calls since then.
    LateSyncAll,
}

impl Op {
    /// Whether it makes earlier ops durable.
    pub fn is_sync(&self) -> bool {
        self.synced_inode().is_some() || matches!(self, Op::SyncAll | Op::LateSyncAll)
    }

    /// The file or folder, if it syncs only one.
    pub fn synced_inode(&self) -> Option<Inode> {
        match self {
            Op::Sync(inode) | Op::PartialSync { inode, .. } => Some(*inode),
            _ => None,
        }
    }
}
