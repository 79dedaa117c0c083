//! Reads and writes a backup's `state` file, which has this format:
//!
//! ```text
//! event-store backup 1\n
//! length u32, bytes        each piece of the snapshot
//! SHA-256                  of all preceding bytes
//! ```

use std::fs::{self, File};
use std::io::{self, BufWriter, Write as _};
use std::path::Path;

use bytes::{Buf as _, Bytes};
use events::Store;
use raft::StateMachine as _;
use sha2::{Digest as _, Sha256};

use super::at;
use crate::client::SubcommandError;

pub(super) const FILE: &str = "state";
/// The temporary name of the `state` file while the backup is incomplete.
pub(super) const DRAFT: &str = "state.part";
const HEAD: &[u8] = b"event-store backup 1\n";
/// The length of the checksum.
const SUM: usize = 32;

/// A `state` file that is being written, with its running checksum.
pub(super) struct Draft {
    file: BufWriter<File>,
    sum: Sha256,
}

impl Draft {
    pub(super) fn create(path: &Path) -> io::Result<Draft> {
        let mut draft = Draft { file: BufWriter::new(File::create(path)?), sum: Sha256::new() };
        draft.write(HEAD)?;
        Ok(draft)
    }

    fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.sum.update(bytes);
        self.file.write_all(bytes)
    }

    pub(super) fn add(&mut self, piece: &[u8]) -> io::Result<()> {
        let length = u32::try_from(piece.len()).map_err(io::Error::other)?;
        self.write(&length.to_le_bytes())?;
        self.write(piece)
    }

    pub(super) fn finish(mut self) -> io::Result<()> {
        self.file.write_all(&self.sum.finalize())?;
        self.file.into_inner()?.sync_all()
    }
}

/// Reads a backup's `state` file, verifies its checksum, and decodes the store.
pub(super) fn read(path: &Path) -> Result<Store, SubcommandError> {
    let bytes = Bytes::from(fs::read(path).map_err(at(path))?);
    let damaged = |why: &str| SubcommandError::damaged(format!("{}: {why}", path.display()));
    let end = bytes.len().saturating_sub(SUM);
    if Sha256::digest(&bytes[..end])[..] != bytes[end..] {
        return Err(damaged("wrong checksum: the backup is damaged or incomplete"));
    }
    if !bytes[..end].starts_with(HEAD) {
        return Err(at(path)("this backup needs a later version of event-store"));
    }

    let mut rest = bytes.slice(HEAD.len()..end);
    let mut pieces = std::iter::from_fn(|| {
        let length = rest.try_get_u32_le().ok()? as usize;
        (length <= rest.len()).then(|| rest.split_to(length))
    });
    let mut store = Store::new();
    store.restore(&mut pieces).map_err(|why| damaged(&why.0))?;
    Ok(store)
}
