//! Finds writes to memory-mapped files (*stores*) that the kernel has not written back yet.
//!
//! FUSE only sees a store when its page is written back. This module therefore reads the pages from the
//! processes' memory, and compares them with the model. Forcing a writeback would be simpler, but the kernel
//! would then wait for this process in a call that SIGKILL can't interrupt.
//!
//! To avoid deadlocks, never read `/proc` here while holding the disk's state lock, or on the FUSE thread. A
//! process can hold the lock on its address space while it waits for the disk.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io;
use std::ops::Range;
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::os::unix::fs::{DirEntryExt as _, FileExt as _};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

use nix::libc;

use crate::calls;
use crate::cause::SystemCall;
use crate::model::Inode;
use crate::model::content::{Content, index};
use crate::state::{MountId, Shared};

/// The size of a `/proc/PID/pagemap` entry in bytes. An entry has the `PRESENT` bit set if its page is in
/// memory.
const ENTRY: usize = 8;
const PRESENT: u64 = 1 << 63;
/// The number of `pagemap` entries to read per call.
const CHUNK: u64 = 8192;
/// The maximum number of attempts to read a page that other threads keep modifying.
const MAX_READS: usize = 10;

/// The processes that can map the files of one mount.
pub(crate) struct Processes {
    /// The `/proc` directory that these processes see. Its PIDs match the PIDs in FUSE requests.
    proc: OwnedFd,
    /// The minor number of the mount's device. The major number is 0.
    device: u32,
    /// A cache of the processes that can't see the mount. A process only gets the mount from its parent, so
    /// these processes will never see it. The mutex also serializes calls to `collect_stores`.
    unrelated: Mutex<BTreeSet<Process>>,
}

/// Identifies a process by its `/proc` directory and that directory's inode number. The inode number
/// distinguishes processes that reuse a PID.
type Process = (PathBuf, u64);

/// A shared mapping of a file on the disk.
struct Mapping {
    addresses: Range<u64>,
    inode: Inode,
    offset: u64,
    /// The page size. This and the next two fields are in bytes, and are 0 unless the mapping was read from
    /// `smaps`.
    page_size: u64,
    resident: u64,
    dirty: u64,
}

impl Processes {
    pub(crate) fn new(proc: OwnedFd, device: u32) -> Processes {
        Processes { proc, device, unrelated: Mutex::default() }
    }

    /// Records all pending changes to memory-mapped files in the model, as unsynced writes.
    pub(crate) fn collect_stores(&self, shared: &Shared, mount: MountId) {
        let mut unrelated = self.unrelated.lock().unwrap_or_else(PoisonError::into_inner);
        for (process, _) in self.members(&mut unrelated) {
            // Check `maps` first, because reading `smaps` is much slower.
            if self.mappings(&process.join("maps")).is_empty() {
                continue;
            }
            for mapping in self.mappings(&process.join("smaps")).iter().filter(|mapping| mapping.dirty > 0) {
                // Ignore errors. If the process has exited or unmapped the file, the kernel has written its
                // pages back.
                drop(mapping.collect(&process, shared, mount));
            }
        }
    }

    /// Returns the byte range of the file that a thread is syncing with `msync`, or `None` if the thread is
    /// in a different system call.
    pub(crate) fn bytes_of_msync(&self, thread: u32, inode: Inode) -> Option<Range<u64>> {
        let thread = self.thread(thread);
        let call = SystemCall::from_thread(&thread).filter(|call| call.number == libc::SYS_msync)?;
        let [start, len, ..] = call.arguments;
        let parts = self.mappings(&thread.join("maps")).into_iter().filter_map(|mapping| {
            let Range { start: first, end } = mapping.addresses;
            let synced = start.max(first)..start.saturating_add(len).min(end);
            (mapping.inode == inode && !synced.is_empty())
                .then(|| mapping.offset_of(synced.start)..mapping.offset_of(synced.end))
        });
        parts.reduce(|a, b| a.start.min(b.start)..a.end.max(b.end))
    }

    /// Returns a thread's directory in `/proc`.
    pub(crate) fn thread(&self, id: u32) -> PathBuf {
        self.top().join(id.to_string())
    }

    fn top(&self) -> PathBuf {
        Path::new("/proc/self/fd").join(self.proc.as_raw_fd().to_string())
    }

    /// The processes that see the mount.
    fn members(&self, unrelated: &mut BTreeSet<Process>) -> Vec<Process> {
        let entries = fs::read_dir(self.top()).into_iter().flatten().flatten();
        let is_process = |entry: &fs::DirEntry| entry.file_name().as_encoded_bytes()[0].is_ascii_digit();
        let all = entries.filter(is_process).map(|entry| (entry.path(), entry.ino()));

        let device = format!("0:{}", self.device);
        let sees_mount = |process: &Path| {
            let mounts = read(&process.join("mountinfo"));
            mounts.lines().any(|line| line.split(' ').nth(2) == Some(&device))
        };
        let (members, others): (Vec<_>, Vec<_>) =
            all.partition(|process| !unrelated.contains(process) && sees_mount(&process.0));
        *unrelated = others.into_iter().collect();
        members
    }

    /// Parses a `maps` or `smaps` file, and returns the shared mappings of files on this disk. In `smaps`,
    /// each mapping's line is followed by statistics such as `Rss: 8 kB`.
    fn mappings(&self, list: &Path) -> Vec<Mapping> {
        let device = format!("00:{:02x}", self.device);
        let mut mappings: Vec<Option<Mapping>> = Vec::new();
        for line in read(list).lines() {
            let words: Vec<&str> = line.split_whitespace().take(5).collect();
            match (&words[..], mappings.last_mut()) {
                ([name, kilobytes, "kB"], Some(Some(mapping))) => {
                    let bytes = kilobytes.parse::<u64>().unwrap_or_default() << 10;
                    match *name {
                        "KernelPageSize:" => mapping.page_size = bytes,
                        "Rss:" => mapping.resident = bytes,
                        "Shared_Dirty:" | "Private_Dirty:" => mapping.dirty += bytes,
                        _ => {}
                    }
                }
                ([name, ..], _) if name.ends_with(':') => {}
                _ => mappings.push(Mapping::parse(&words, &device)),
            }
        }
        mappings.into_iter().flatten().collect()
    }
}

impl Mapping {
    /// Parses the fields of a line in `maps`. Returns `None` unless it is a shared mapping of a file on
    /// `of_device`.
    fn parse(words: &[&str], of_device: &str) -> Option<Mapping> {
        let [addresses, access, offset, device, inode] = words else { return None };
        if !access.ends_with('s') || *device != of_device {
            return None;
        }
        let hex = |digits| u64::from_str_radix(digits, 16).ok();
        let (start, end) = addresses.split_once('-')?;
        Some(Mapping {
            addresses: hex(start)?..hex(end)?,
            inode: Inode(inode.parse().ok()?),
            offset: hex(offset)?,
            page_size: 0,
            resident: 0,
            dirty: 0,
        })
    }

    fn collect(&self, process: &Path, shared: &Shared, mount: MountId) -> io::Result<()> {
        let memory = File::open(process.join("mem"))?;
        let mut addresses = self.resident_pages(process)?;
        for _ in 0..MAX_READS {
            let mut state = shared.lock();
            let Some(known) = state.content_in_use(mount, self.inode).cloned() else { break };
            state.overtaken = Some(Vec::new());
            drop(state);
            let changed: Vec<_> =
                addresses.drain(..).filter_map(|at| Some((at, self.change(&memory, at, &known)?))).collect();

            // If a FUSE request changed a page while the lock was released, our copy may be stale. Read such
            // pages again instead of storing them.
            let mut state = shared.lock();
            let overtaken = state.overtaken.take().unwrap_or_default();
            if state.content_in_use(mount, self.inode).is_none() {
                break;
            }
            for (address, page) in changed {
                let offset = self.offset_of(address);
                let overlaps =
                    |bytes: &Range<u64>| bytes.start < offset + self.page_size && offset < bytes.end;
                if overtaken.iter().any(|(inode, bytes)| *inode == self.inode && overlaps(bytes)) {
                    addresses.push(address);
                } else {
                    // Ignore the error. Exceeding the capacity is reported separately, through
                    // `has_overflowed`.
                    let _ = calls::store(&mut state, self.inode, offset, &page);
                }
            }
            if addresses.is_empty() {
                break;
            }
        }
        Ok(())
    }

    fn offset_of(&self, address: u64) -> u64 {
        self.offset + (address - self.addresses.start)
    }

    /// Reads the page at `address`, and returns it if it differs from the file content `known`. Returns
    /// `None` if the page can't be read, for example after a truncation.
    fn change(&self, memory: &File, address: u64, known: &Content) -> Option<Vec<u8>> {
        let before = known.read(self.offset_of(address), self.page_size);
        let mut page = vec![0; before.len()];
        memory.read_exact_at(&mut page, address).ok()?;
        (page != before).then_some(page)
    }

    /// Returns the addresses of the mapping's resident pages. Reading any other page would cause a page fault
    /// and send a request to the disk.
    fn resident_pages(&self, process: &Path) -> io::Result<Vec<u64>> {
        let table = File::open(process.join("pagemap"))?;
        let mut pages = self.addresses.start / self.page_size..self.addresses.end / self.page_size;
        let mut resident = Vec::new();
        // Stop early, because a database may map a terabyte and use only the start. The resident size from
        // `smaps` may be out of date, so stop only once it is reached and a whole chunk has no resident
        // pages.
        let mut has_found = true;
        while !pages.is_empty() && (has_found || (resident.len() as u64) < self.resident / self.page_size) {
            let count = CHUNK.min(pages.end - pages.start);
            let mut entries = vec![0; index(count) * ENTRY];
            table.read_exact_at(&mut entries, pages.start * ENTRY as u64)?;
            let numbered = pages.clone().zip(entries.as_chunks::<ENTRY>().0);
            let present = numbered.filter(|(_, entry)| u64::from_ne_bytes(**entry) & PRESENT != 0);

            let found_before = resident.len();
            resident.extend(present.map(|(page, _)| page * self.page_size));
            has_found = resident.len() > found_before;
            pages.start += count;
        }
        Ok(resident)
    }
}

/// Reads a `/proc` file, replacing invalid UTF-8. Returns an empty string if the process has exited.
pub(crate) fn read(path: &Path) -> String {
    String::from_utf8_lossy(&fs::read(path).unwrap_or_default()).into_owned()
}
