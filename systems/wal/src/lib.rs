//! A crash-safe write-ahead log with snapshots, and the disk interface that it uses.
//!
//! # The problem
//! A node may only acknowledge an entry once that entry would survive a power failure. Disks make this hard.
//! After a crash, any part of the unsynced data may be missing, regardless of the order of the writes. Stored
//! data can also be corrupted. Finally, retrying a failed sync can succeed even though the kernel has dropped
//! the data, so this crate treats a failed sync as fatal.
//!
//! # The approach
//! Entries are appended as records to *segment* files. All requests that arrive during a sync form the next
//! [`Group`], which is stored with one write and one sync ([`Wal::append`], [`Wal::completed`]). At most one
//! group is unsynced at any time. This lets [`recovery`] distinguish two kinds of damage after a crash:
//!
//! - A **torn** write affects only the last group, which was never synced or acknowledged. It is safe to
//!   truncate.
//! - Damage that is followed by a *later* group is **corruption** of synced data. The node may have
//!   acknowledged those entries, so it must not vote as if it had never had them.
//!
//! The term and vote are stored in a separate small file ([`hard`]). That file also has a *mark*, which
//! records how far the log has been synced. Damage before the mark is corruption too, even if no later group
//! follows it.
//!
//! Segments are deleted once a [`snapshot`] covers all of their entries ([`Wal::forget`]). When a node
//! fetches a snapshot from a peer, it starts a new log after that snapshot.
//!
//! # Out of scope
//! This crate doesn't repair a corrupt log, although the leader could in principle resend the entries. It
//! leaves the log unchanged and returns [`OpenError::Corrupt`]. The node can then be replaced with a new
//! member.
#![forbid(unsafe_code)]

pub mod attachment;
mod chains;
mod deferred;
mod directory;
pub mod disk;
mod error;
mod failures;
mod files;
mod group;
pub mod hard;
mod hardware;
mod histogram;
mod identity;
mod log;
mod lossy;
mod memory;
mod record;
mod recovery;
mod segment;
mod sha256;
mod snapshot;

pub use directory::{DataDirectoryError, DirectoryDisk, SyncTimes};
pub use disk::{Disk, FileId, Ticket};
pub use error::{Corrupt, DiskError, OpenError, Reason, is_for_lack_of_room};
pub use group::Group;
pub use hard::Mark;
pub use hardware::Hardware;
pub use histogram::Histogram;
pub use identity::Identity;
pub use log::{Completion, GroupNumber, Options, Wal};
pub use lossy::LossyDisk;
pub use memory::{MemoryDisk, Operation};
pub use recovery::{Cut, Recovered};
pub use segment::{Chain, SegmentNumber};
pub use snapshot::{Pieces, Source};
