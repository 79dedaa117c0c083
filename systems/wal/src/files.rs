//! Reads or creates two files on startup: `identity`, which names the node that owns the directory, and
//! `hard`, which holds the Raft term and vote.

use bytes::Bytes;

use crate::disk::{Disk, FileId};
use crate::error::{Corrupt, DiskError, OpenError, Reason};
use crate::hard::{self, Hard};
use crate::identity::Identity;
use crate::recovery;
use crate::segment::SegmentNumber;

pub(crate) fn corrupt(file: &str, reason: Reason) -> Corrupt {
    Corrupt { file: file.to_owned(), offset: 0, entry: None, reason }
}

fn exists<D: Disk>(disk: &D, name: &str) -> Result<bool, DiskError> {
    let names = disk.list().map_err(|error| DiskError::new("listing the data directory", &error))?;
    Ok(names.iter().any(|there| there == name))
}

pub(crate) fn find_identity<D: Disk>(disk: &mut D) -> Result<Option<Identity>, OpenError> {
    if !exists(disk, Identity::FILE)? {
        return Ok(None);
    }
    let (file, bytes) = recovery::read_file(disk, Identity::FILE)?;
    disk.close(file);
    let identity = std::str::from_utf8(&bytes).ok().and_then(Identity::from_text);
    identity.map(Some).ok_or_else(|| corrupt(Identity::FILE, Reason::Identity).into())
}

/// Reads the `hard` file, which stores the term and vote in two redundant slots. Returns the file's handle,
/// the newest state, and true if either slot alone is enough to recover safely.
pub(crate) fn read_hard<D: Disk>(disk: &mut D) -> Result<(FileId, Hard, bool), OpenError> {
    if !exists(disk, hard::FILE)? {
        return Err(corrupt(hard::FILE, Reason::Missing).into());
    }
    let (file, bytes) = recovery::read_file(disk, hard::FILE)?;
    match Hard::newest(&bytes) {
        Ok(Some(hard)) => Ok((file, hard, Hard::is_held_twice(&bytes))),
        Ok(None) | Err(hard::NoSoundSlot) => Err(corrupt(hard::FILE, Reason::HardState).into()),
    }
}

/// Initializes an unused data directory. Returns the same values as [`read_hard`].
///
/// The identity file is created last, by renaming a temporary file. If the process crashes before the rename,
/// the next start still treats the directory as unused. Directory entries can reach the disk in any order, so
/// the directory is synced both before and after the rename.
pub(crate) fn create<D: Disk>(disk: &mut D, identity: &Identity) -> Result<(FileId, Hard, bool), OpenError> {
    let making = |error| DiskError::new("creating the data directory", &error);
    let names = disk.list().map_err(making)?;
    let has_log = names.iter().any(|name| SegmentNumber::from_file_name(name).is_some());
    let was_used = exists(disk, hard::FILE)? && {
        let (_, bytes) = recovery::read_file(disk, hard::FILE)?;
        matches!(Hard::newest(&bytes), Ok(Some(hard)) if hard.sequence > 1)
    };
    if has_log || was_used {
        return Err(corrupt(Identity::FILE, Reason::Missing).into());
    }
    let first = Hard { sequence: 1, ..Hard::default() };
    let mut bytes = vec![0; hard::LENGTH];
    let slot = usize::try_from(first.offset()).expect("a slot is within its file");
    bytes.splice(slot..slot + first.encode().len(), first.encode());
    let file = disk.open(hard::FILE).map_err(making)?;
    disk.write_at(file, 0, Bytes::from(bytes));
    disk.sync(file);
    let draft = disk.open(Identity::DRAFT).map_err(making)?;
    disk.set_len(draft, 0);
    disk.write_at(draft, 0, Bytes::from(identity.to_text()));
    disk.sync(draft);
    let ready = disk.sync_dir();
    disk.wait(ready).map_err(making)?;
    disk.close(draft);
    disk.rename(Identity::DRAFT, Identity::FILE);
    let named = disk.sync_dir();
    disk.wait(named).map_err(making)?;
    Ok((file, first, true))
}
