//! Recovers the byte range of an `fsync` that was submitted through `io_uring`.
//!
//! Linux syncs only the requested range, but a FUSE request doesn't include it. The submission is still in
//! the program's queue, though, until a later one reuses its slot. So the range is only recovered if the sync
//! is the program's one request in flight. Nothing says which entry the kernel is executing, so the result
//! covers the ranges of all entries that may be a sync of this file. Both rules can hide a bug, but they keep
//! the harness from blaming a correct program.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::ops::Range;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::str::FromStr;
use std::thread;
use std::time::{Duration, Instant};

use crate::mappings::read;
use crate::model::content::index;
use crate::model::{Inode, WHOLE_FILE};

/// The name that `/proc` shows for a ring.
const RING: &str = "anon_inode:[io_uring]";
/// The offset of the mapping that holds a ring's submissions (`IORING_OFF_SQES`), as `maps` prints it.
const SUBMISSIONS_OFFSET: &str = "10000000";
/// The size of `struct io_uring_sqe`.
const ENTRY_SIZE: usize = 64;
const IORING_OP_FSYNC: u8 = 3;
const IOSQE_FIXED_FILE: u8 = 1;
/// How long to wait for the counters of a ring. The kernel omits them while a thread is submitting to it.
const TIMEOUT: Duration = Duration::from_secs(2);
const POLL: Duration = Duration::from_micros(100);

/// True if this thread is one of the kernel's workers, which execute every `fsync` of a ring. `thread` is its
/// directory in `/proc`.
pub(crate) fn is_worker(thread: &Path) -> bool {
    read(&thread.join("comm")).starts_with("iou-wrk-")
}

/// Returns the bytes of a file that a worker may be syncing, or `None` if its submission can't be found.
pub(crate) fn bytes_of_fsync(worker: &Path, inode: Inode) -> Option<Range<u64>> {
    let memory = File::open(worker.join("mem")).ok()?;
    let mut syncs = Vec::new();
    for addresses in read(&worker.join("maps")).lines().filter_map(submission_queue) {
        let mut queue = vec![0; index(addresses.end - addresses.start)];
        memory.read_exact_at(&mut queue, addresses.start).ok()?;
        syncs.extend(queue.as_chunks().0.iter().filter_map(Fsync::parse));
    }
    // Check this last, so that it also covers the submissions that were made while the queues were read.
    if requests_in_flight(worker)? != 1 {
        return None;
    }
    syncs.retain(|sync| sync.descriptor.is_none_or(|descriptor| may_refer_to(worker, descriptor, inode)));
    syncs.into_iter().map(|sync| sync.bytes).reduce(|a, b| a.start.min(b.start)..a.end.max(b.end))
}

/// Returns the addresses in a line of `maps`, if it describes the submissions of a ring.
fn submission_queue(line: &str) -> Option<Range<u64>> {
    let words: Vec<&str> = line.split_whitespace().collect();
    let [addresses, _, SUBMISSIONS_OFFSET, _, _, RING] = words[..] else { return None };
    let (start, end) = addresses.split_once('-')?;
    Some(u64::from_str_radix(start, 16).ok()?..u64::from_str_radix(end, 16).ok()?)
}

/// Returns the number of requests that the process has submitted to its rings, and that haven't completed.
fn requests_in_flight(thread: &Path) -> Option<u32> {
    // Key the counts by inode, because a ring can have several descriptors.
    let mut rings: BTreeMap<u64, u32> = BTreeMap::new();
    for descriptor in fs::read_dir(thread.join("fd")).ok()?.flatten() {
        if !fs::read_link(descriptor.path()).is_ok_and(|target| target == Path::new(RING)) {
            continue;
        }
        let began = Instant::now();
        let info = loop {
            let info = read(&thread.join("fdinfo").join(descriptor.file_name()));
            if info.contains("SqTail:") || info.is_empty() || began.elapsed() > TIMEOUT {
                break info;
            }
            thread::sleep(POLL);
        };
        let submitted: u32 = field(&info, "SqTail:")?;
        rings.insert(field(&info, "ino:")?, submitted.wrapping_sub(field(&info, "CqTail:")?));
    }
    Some(rings.into_values().fold(0, u32::saturating_add))
}

/// Returns the number in a line of an `fdinfo` file.
fn field<T: FromStr>(info: &str, label: &str) -> Option<T> {
    info.lines().find_map(|line| line.strip_prefix(label)?.trim().parse().ok())
}

/// False if the descriptor is open, and refers to another file.
fn may_refer_to(thread: &Path, descriptor: i32, inode: Inode) -> bool {
    let info = read(&thread.join("fdinfo").join(descriptor.to_string()));
    field(&info, "ino:").is_none_or(|number: u64| number == inode.0)
}

/// A submitted `fsync`.
struct Fsync {
    /// The file descriptor, or `None` for a file that is registered with the ring.
    descriptor: Option<i32>,
    bytes: Range<u64>,
}

impl Fsync {
    fn parse(entry: &[u8; ENTRY_SIZE]) -> Option<Fsync> {
        let [opcode, flags, ..] = *entry;
        if opcode != IORING_OP_FSYNC {
            return None;
        }
        let descriptor = i32::from_ne_bytes(*entry[4..].first_chunk()?);
        let offset = u64::from_ne_bytes(*entry[8..].first_chunk()?);
        let len = u32::from_ne_bytes(*entry[24..].first_chunk()?);

        // The kernel passes `offset + len` as the last byte to sync, so the range includes that byte.
        let end = if len == 0 { WHOLE_FILE.end } else { offset.saturating_add(u64::from(len) + 1) };
        Some(Fsync {
            descriptor: (flags & IOSQE_FIXED_FILE == 0).then_some(descriptor),
            bytes: offset.min(WHOLE_FILE.end)..end.min(WHOLE_FILE.end),
        })
    }
}
