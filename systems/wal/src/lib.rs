//! A write-ahead log with snapshots that survives crashes, and the interface to the disk.
//!
//! # The problem
//! A node may acknowledge an entry only if the entry would survive a power failure in the next instant. Disks
//! make that hard. Data that was written but not synced may be kept, lost, or kept in part, in any order. A
//! sync that failed may succeed when it is repeated although the data is lost (the kernel drops pages that it
//! could not write), so a failed sync is final here. And stored bits may change.
//!
//! # The idea
//! Entries are appended as records to *segments*. All requests that arrive while a sync is under way form the
//! next [`Group`]: one write, one sync ([`Wal::append`], [`Wal::completed`]). At most one group is unsynced
//! at any time. So after a crash, damage that has nothing of a *later* group behind it can only be in the
//! group that was not acknowledged yet: it is **torn**, and is cut off. Any other damage is in data that was
//! synced and acknowledged: it is **corrupt**, and a node that has lost acknowledged entries must not vote as
//! if it had them. [`recovery`] tells the two cases apart.
//!
//! The term and the vote are in a small file of their own ([`hard`]), together with a *mark*: the position up
//! to which the log was synced. It reveals damage to the last group, which has nothing behind it.
//!
//! The log does not grow for ever. Entries that a [`snapshot`] covers are not needed: segments that end
//! before it are removed ([`Wal::forget`]), and when a node has fetched a snapshot, its log starts over after
//! it.
//!
//! # Left out
//! A leader could repair the corrupt log of a voter. Instead, such a log refuses to open
//! ([`OpenError::Corrupt`]) and is not changed; the node can be replaced by a new member.
#![forbid(unsafe_code)]

pub mod attachment;
pub mod disk;
mod error;
mod failures;
mod files;
mod folder;
mod group;
pub mod hard;
mod hardware;
mod histogram;
mod identity;
mod log;
pub mod lossy;
mod memory;
pub mod record;
pub mod recovery;
pub mod segment;
pub mod snapshot;

pub use disk::{Disk, FileId, Ticket};
pub use error::{Corrupt, Failure, OpenError, Reason, is_for_lack_of_room};
pub use folder::{FolderDisk, FolderError, SyncTimes};
pub use group::Group;
pub use hard::Mark;
pub use hardware::Hardware;
pub use histogram::Histogram;
pub use identity::Identity;
pub use log::{Completion, GroupNumber, Options, Wal};
pub use lossy::LossyDisk;
pub use memory::{MemoryDisk, Operation};
pub use recovery::Recovered;
pub use segment::{Chain, SegmentNumber};
pub use snapshot::{Pieces, Source};
