//! Keeps bit rot faults away from the bytes whose corruption no write-ahead log could detect.
//!
//! Damage at the end of a log is either a torn write or bit rot in the last group of writes. Only the
//! persisted sync position (the [mark](mod@wal::hard)) distinguishes them, and it is written after the log
//! has been idle for ten milliseconds. Until then, corruption looks like a torn write, so recovery truncates
//! an acknowledged group. No implementation could avoid that, so such a run would prove nothing.
//!
//! All other data may be corrupted. Older groups are followed by later groups, snapshots have checksums, and
//! `hard` stores two copies of the term and vote. It stores the mark only once, however, and falls back to
//! the previous mark if that copy is corrupt. The mark is therefore also protected once the disk has been
//! corrupted, since it may be the only evidence.
//!
//! Event files may be corrupted too, and a read that detects this returns an error. Nodes don't repair these
//! files, so the simulator repairs them before the final reads.

use wal::SegmentNumber;
use wal::hard::{self, Hard, Position};

use crate::cluster::disk::SimDisk;

/// Returns a predicate for [`SimDisk::flip_bit`] that protects the log bytes after the persisted sync
/// position. If the disk is already corrupt (`has_flipped_bit`), it also protects the file that stores that
/// position.
pub fn is_protected(disk: &SimDisk, has_flipped_bit: bool) -> impl Fn(&str, usize) -> bool + use<> {
    let hard = disk.durable(hard::FILE).and_then(|bytes| Hard::newest(&bytes).ok().flatten());
    let marked = hard.unwrap_or_default().mark.synced;
    move |file, at| match SegmentNumber::from_file_name(file) {
        Some(segment) => Position { segment, offset: at as u64 } >= marked,
        None => has_flipped_bit && file == hard::FILE,
    }
}
