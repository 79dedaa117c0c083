//! Implements the file system calls that can fail, or that translate to several ops on the in-memory file
//! system model.

use std::ffi::OsString;
use std::ops::Range;

use nix::errno::Errno;
use nix::libc;

use crate::model::content::{PAGE, index, pages_of, pieces};
use crate::model::{Inode, Kind, Name, Op};
use crate::state::State;

/// The maximum length of a file name, in bytes.
pub(crate) const MAX_NAME: usize = 255;

/// The entries of a directory.
pub(crate) type Listing = Vec<(OsString, Inode, Kind)>;

pub(crate) fn create(
    state: &mut State,
    name: Option<Name>,
    kind: Kind,
    mode: u16,
    target: &[u8],
) -> Result<Inode, Errno> {
    state.claim_blocks(|_| true)?;
    state.claim_memory(PAGE)?;
    let inode = state.files.next_inode();
    state.apply(&Op::Create { name, kind, mode, target: target.to_vec() });
    Ok(inode)
}

pub(crate) fn remove(state: &mut State, name: Name) -> Result<(), Errno> {
    if has_entries(state, &name) {
        return Err(Errno::ENOTEMPTY);
    }
    state.apply(&Op::Remove(name));
    Ok(())
}

/// Whether this is a directory that is not empty.
pub(crate) fn has_entries(state: &State, name: &Name) -> bool {
    state.files.find(name).is_some_and(|inode| !state.files.entries(inode).is_empty())
}

/// The entries of a directory, with `.` and `..`.
pub(crate) fn list(state: &State, directory: Inode) -> Listing {
    let parent = state.files.node(directory).name.as_ref().map_or(Inode::ROOT, |(parent, _)| *parent);
    let mut listing = vec![(".".into(), directory, Kind::Directory), ("..".into(), parent, Kind::Directory)];
    for (name, inode) in state.files.entries(directory) {
        listing.push((name.clone(), *inode, state.files.node(*inode).kind));
    }
    listing
}

pub(crate) fn read(state: &mut State, inode: Inode, offset: u64, size: u64) -> Vec<u8> {
    if state.flips.iter().any(|flip| flip.is_within(inode, &(offset..offset + size))) {
        state.counts.flipped_reads += 1;
    }
    if state.marked.contains(&inode) {
        state.counts.marked_reads += 1;
    }
    state.files.node(inode).content().read(offset, size)
}

/// Checks that there is space for a write. On a full disk, a file can still use its existing blocks (rule 8
/// in `docs/testing/disks.md`).
pub(crate) fn claim_space_for_write(state: &mut State, inode: Inode, bytes: Range<u64>) -> Result<(), Errno> {
    state.claim_blocks(|files| !files.is_allocated(inode, bytes.clone()))?;
    claim_memory(state, inode, bytes)
}

/// Checks that the disk's capacity allows writing these bytes.
///
/// This is the only check for a write-back from a memory-mapped file. A real file system allocates the block
/// when the program first touches the page, so the write-back doesn't fail if the disk has filled up since.
pub(crate) fn claim_memory(state: &mut State, inode: Inode, bytes: Range<u64>) -> Result<(), Errno> {
    let pages = pages_of(bytes.clone());
    let new_pages = pages.end - pages.start - state.files.node(inode).content().pages(bytes).count() as u64;
    state.claim_memory(new_pages * PAGE)
}

/// Handles a write-back from a memory-mapped file, by recording each page whose content has changed.
pub(crate) fn store(state: &mut State, inode: Inode, offset: u64, data: &[u8]) -> Result<(), Errno> {
    state.note_mapped(inode);
    for page in pieces(offset..offset + data.len() as u64, PAGE) {
        let stored = &data[index(page.start - offset)..index(page.end - offset)];
        if state.files.node(inode).content().read(page.start, page.end - page.start) != stored {
            claim_memory(state, inode, page.clone())?;
            state.apply(&Op::Store(inode, page.start, stored.into()));
        }
    }
    Ok(())
}

/// Implements `fallocate`. Preallocated space uses no memory, so it doesn't count towards the disk's
/// capacity.
pub(crate) fn allocate(state: &mut State, inode: Inode, bytes: Range<u64>, mode: i32) -> Result<(), Errno> {
    let len = state.files.node(inode).content().len();
    if mode & libc::FALLOC_FL_PUNCH_HOLE == 0 {
        state.claim_blocks(|files| !files.is_allocated(inode, bytes.clone()))?;
        state.files.reserve(inode, bytes.clone());
    } else {
        state.files.release(inode, bytes.clone());
    }

    if mode & (libc::FALLOC_FL_PUNCH_HOLE | libc::FALLOC_FL_ZERO_RANGE) != 0 {
        let pages = state.files.node(inode).content().pages(bytes.clone());
        let parts =
            pages.map(|(start, page)| bytes.start.max(start)..bytes.end.min(start + page.len() as u64));
        let parts: Vec<Range<u64>> = parts.filter(|part| !part.is_empty()).collect();
        for part in parts {
            state.apply(&Op::Write(inode, part.start, vec![0; index(part.end - part.start)].into()));
        }
    }
    if bytes.end > len && mode & libc::FALLOC_FL_KEEP_SIZE == 0 {
        state.apply(&Op::Resize(inode, bytes.end));
    }
    state.apply(&Op::Allocate(inode, bytes));
    Ok(())
}
