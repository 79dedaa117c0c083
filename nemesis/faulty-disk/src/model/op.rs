//! The operations that change a file system.

use std::ffi::OsString;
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
    /// Sets the length of a file.
    Resize(Inode, u64),
    /// Sets permissions. In the model `posix`, they are durable at once.
    SetMode(Inode, u16),
    /// Sets the time of the last modification, since the Unix epoch. It is durable at once.
    SetTime(Inode, Duration),
    /// `fsync`, `fdatasync` or `msync` of a file or folder.
    Sync(Inode),
    /// The same call, if it fails.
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
        matches!(self, Op::Sync(_) | Op::SyncAll | Op::LateSyncAll)
    }
}
