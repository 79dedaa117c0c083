//! Errors from the write-ahead log.

use std::fmt;
use std::io;

use raft::Index;

use crate::identity::Identity;

/// An error from opening a log. A log that is corrupt or belongs to another node is left unchanged.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// The data directory belongs to another node.
    #[error("the data directory belongs to {found}, but this node is {wanted}")]
    WrongIdentity {
        /// The node that owns the directory.
        found: Box<Identity>,
        /// The node that tried to open it.
        wanted: Box<Identity>,
    },
    /// Data that was once synced is damaged or missing.
    #[error(transparent)]
    Corrupt(#[from] Corrupt),
    /// The disk failed.
    #[error(transparent)]
    Disk(#[from] DiskError),
}

/// Corruption of data that the node may have acknowledged. The node fails to start, because voting or
/// counting toward a quorum without that data could lose committed entries.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("corrupt: {file} at byte {offset}{}: {reason}", At(*.entry))]
pub struct Corrupt {
    /// The name of the corrupt file.
    pub file: String,
    /// The byte offset of the corruption.
    pub offset: u64,
    /// The index of the entry that was expected at `offset`, if known.
    pub entry: Option<Index>,
    /// The kind of damage.
    pub reason: Reason,
}

struct At(Option<Index>);

impl fmt::Display for At {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.map_or(Ok(()), |index| write!(f, ", where entry {index} should be"))
    }
}

/// A kind of damage.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Reason {
    /// There are zeros instead of data.
    #[error("there are only zeros")]
    Blank,
    /// The bytes aren't a record, or the checksum is wrong.
    #[error("the record is damaged")]
    Damaged,
    /// The record is left over from before the log was truncated.
    #[error("the record is left over from before a truncation")]
    Leftover,
    /// The record is valid, but its index or term doesn't follow the previous record's.
    #[error("the record does not continue the log")]
    Discontinuous,
    /// The checksum is valid, but the log entry or the snapshot's checkpoint cannot be decoded.
    #[error("the entry cannot be decoded: {0}")]
    Entry(#[from] raft::codec::Malformed),
    /// The header of a segment is damaged.
    #[error("the segment's header is damaged")]
    Header,
    /// The segment belongs to another cluster.
    #[error("the segment belongs to another cluster")]
    ForeignSegment,
    /// The format version is unknown.
    #[error("the format has version {0}, which this build does not support")]
    Version(u16),
    /// The segment's first index or hash chain doesn't match the end of the previous segment.
    #[error("the segment does not continue the one before it")]
    DetachedSegment,
    /// The file does not exist.
    #[error("the file is missing")]
    Missing,
    /// The header or the contents of a snapshot are damaged.
    #[error("the snapshot is damaged")]
    Snapshot,
    /// The snapshot belongs to another cluster.
    #[error("the snapshot belongs to another cluster")]
    ForeignSnapshot,
    /// Neither copy of the term and the vote is valid.
    #[error("there is no valid copy of the term and the vote")]
    HardState,
    /// The log has an entry whose term is greater than the persisted current term.
    #[error("the log is ahead of the term on disk: the term, and perhaps a vote, was lost")]
    TermBehindLog,
    /// The identity file is damaged.
    #[error("the identity of the node cannot be read")]
    Identity,
}

/// True if the error means that the disk is full or the user's quota is exceeded.
pub fn is_for_lack_of_room(kind: io::ErrorKind) -> bool {
    matches!(kind, io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

/// A failed disk operation. It may have taken effect completely, in part or not at all.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{what}: {error}")]
pub struct DiskError {
    /// A description of the failed operation, such as "creating taken.part".
    pub(crate) what: String,
    /// The operating system's error message.
    pub(crate) error: String,
    /// The kind of error.
    pub(crate) kind: io::ErrorKind,
}

impl DiskError {
    pub(crate) fn new(what: impl Into<String>, error: &io::Error) -> DiskError {
        DiskError { what: what.into(), error: error.to_string(), kind: error.kind() }
    }

    /// True if the disk is full or the user's quota is exceeded.
    pub fn is_for_lack_of_room(&self) -> bool {
        is_for_lack_of_room(self.kind)
    }
}
