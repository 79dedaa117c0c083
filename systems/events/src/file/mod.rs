//! Immutable event files, each written when the in-memory buffer of recent events (the tail) is full.
//!
//! The content depends only on the events, the number of the file and the file before, so it is the same on
//! every node. All numbers are little-endian:
//!
//! ```text
//! header   magic "evt-file", level u16, number u64, first position u64, SHA-256 of the file before (32)
//! records  as in the tail, in order; see `Event::encode`
//! streams  in the order of their names: name u16 + bytes, first revision u64, count u32,
//!          length u32 of the positions;
//!          positions as LEB128 deltas, starting from the file's first position
//! filter   Bloom filter over the names: words u64
//! marks    number u32; for every 16 KiB of records: offset u64, position u64, stamp u64
//!          number u32; for every 16 KiB of streams: offset u64, name u16 + bytes
//! footer   offsets of streams, filter and marks (u64 each), number of events u64, last position u64,
//!          last stamp u64, number of streams u64, magic "evt-last"
//! ```

pub(crate) mod cache;
mod filter;
mod index;
mod write;

use std::sync::Arc;

use bytes::Bytes;
use raft::machine::Attachment;

use crate::event::Event;
use crate::links;
use cache::Cache;
use filter::Filter;
use index::Index;

pub(crate) use write::Writing;

const MAGIC: [u8; 8] = *b"evt-file";
const END: [u8; 8] = *b"evt-last";
/// The version of the format that this build writes.
const LEVEL: u16 = 1;
const HEADER: usize = 8 + 2 + 8 + 8 + 32;
const FOOTER: usize = 7 * 8 + 8;
/// The size at which a block ends, in bytes. The sparse index has one entry (a mark) per block.
const BLOCK: u64 = 16 << 10;
/// The memory limits for cached sparse indexes and for cached Bloom filters, in bytes.
const MARKS: usize = 32 << 20;
const FILTERS: usize = 64 << 20;

/// Access to the content of event files.
pub trait Files {
    /// Reads exactly `length` bytes at `offset` from event file `number`. An implementation must return an
    /// error instead of corrupt data.
    ///
    /// # Errors
    /// The part is missing or damaged, or cannot be read now.
    fn read(&self, number: u64, offset: u64, length: usize) -> Result<Bytes, Damaged>;

    /// Loads a file that `save_index` stored, if it exists. The content isn't verified, and may be corrupt.
    fn load_index(&self, _name: &str) -> Option<Bytes> {
        None
    }

    /// Tries to store an index file. It need not survive a crash, because missing index files are rebuilt.
    fn save_index(&self, _name: &str, _content: &[u8]) {}
}

/// An event file cannot be read on this node.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("event file {number} cannot be read: {why}")]
pub struct Damaged {
    /// The number of the file, from 1.
    pub number: u64,
    /// The cause.
    pub why: String,
    /// True if the error is transient rather than a sign of corruption.
    pub is_passing: bool,
}

impl Damaged {
    /// Creates a permanent error.
    pub fn new(number: u64, why: impl Into<String>) -> Damaged {
        Damaged { number, why: why.into(), is_passing: false }
    }
}

/// A [`Files`] implementation on which every read fails. Use it to read only the events that are in memory.
#[derive(Clone, Copy, Debug)]
pub struct NoFiles;

impl Files for NoFiles {
    fn read(&self, number: u64, _: u64, _: usize) -> Result<Bytes, Damaged> {
        Err(Damaged { is_passing: true, ..Damaged::new(number, "there are no files here") })
    }
}

/// An event file that is stored on disk.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Stored {
    pub(crate) attachment: Attachment,
    /// The position of its last event.
    pub(crate) last: u64,
}

/// The event files, with a cache for the indexes and filters of recently used ones.
#[derive(Debug)]
pub struct Archive<F> {
    files: F,
    indexes: Cache<Index>,
    filters: Cache<Filter>,
    pub(crate) links: links::index::Index,
}

impl<F: Files> Archive<F> {
    /// Creates an archive that reads from `files`, with empty caches.
    pub fn new(files: F) -> Archive<F> {
        let links = links::index::Index::default();
        Archive { files, indexes: Cache::new(MARKS), filters: Cache::new(FILTERS), links }
    }

    /// Returns the underlying event files, bypassing the caches.
    pub fn files(&self) -> &F {
        &self.files
    }

    fn index(&self, number: u64, stored: &Stored) -> Result<Arc<Index>, Damaged> {
        self.indexes.get(number, || {
            let index = Index::read(&self.files, number, stored.attachment.length)?;
            let size = index.size();
            Ok((index, size))
        })
    }

    /// Reads the events for a prefix of the positions in `at`, which must be ascending or descending and must
    /// start in this file. Reads at least one event. If `at` is ascending, continues through consecutive
    /// blocks up to about `enough` bytes.
    pub(crate) fn events(
        &self,
        number: u64,
        stored: &Stored,
        at: &[u64],
        enough: usize,
    ) -> Result<Vec<Event>, Damaged> {
        let here = at.iter().take_while(|at| **at <= stored.last).count();
        self.index(number, stored)?.events(&self.files, &at[..here], enough)
    }

    /// The first revision and the positions of a stream's events in this file. None if the file has no events
    /// of the stream.
    pub(crate) fn stream(
        &self,
        number: u64,
        stored: &Stored,
        name: &[u8],
    ) -> Result<Option<(u64, Vec<u64>)>, Damaged> {
        let filter = self.filters.get(number, || {
            let filter = index::filter(&self.files, number, stored.attachment.length)?;
            let size = 8 * filter.words().len();
            Ok((filter, size))
        });
        if filter?.may_have(name) { self.index(number, stored)?.stream(&self.files, name) } else { Ok(None) }
    }
}
