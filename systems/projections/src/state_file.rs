//! State files, which save a projection's state at one position so that earlier events needn't be replayed.
//!
//! The contents depend only on the events and the definition, so they are the same on every node. All numbers
//! are little-endian:
//!
//! ```text
//! header   magic "evt-proj", version u16, SHA-256 of the definition (32), position u64,
//!          ID (16) and time u64 (ns) of the event at that position
//!          versions 2 and 3 add: number of emitted events u64, position u64 after which the output
//!          begins (2^64-1 if it hasn't begun)
//! blocks   about 16 KiB each: records in key order, see `codec`
//! marks    the block index; per block: offset u64, length u32, CRC-32C u32, first key (u32 + bytes)
//! footer   offset of the marks u64, number of blocks u32, number of records u64, digest (32),
//!          CRC-32C u32 of the header, the marks and the footer so far, magic "evt-last"
//! ```
//!
//! The *digest* is the SHA-256 of the position, the number of emitted events (from version 2 on), and all
//! records. Nodes with equal states have equal digests.
//!
//! A file has version 1 if the projection can't emit events, version 2 if its rules can, and version 3 if it
//! is written in Rust. Older releases wrote version 2 for Rust projections too. Such a state is
//! [outdated](Fold::is_outdated), and keeps version 2 until it is rebuilt.

use std::io;
use std::sync::Arc;

use bytes::{Buf as _, BufMut as _, Bytes};
use events::EventId;
use raft::Wall;
use raft::chunks::Map;
use sha2::{Digest as _, Sha256};

use crate::codec::{self, Malformed};
use crate::definition::Definition;
use crate::fold::{Fold, Record, State};
use crate::memory;
use crate::scope::Scope;
use crate::version::Version;

const MAGIC: [u8; 8] = *b"evt-proj";
const END: [u8; 8] = *b"evt-last";
/// The format versions.
const WITHOUT_OUTPUT: u16 = 1;
const WITH_OUTPUT: u16 = 2;
const OF_CODE: u16 = 3;
const HEADER: usize = 8 + 2 + 32 + 8 + 16 + 8;
const FOOTER: usize = 8 + 4 + 4 + 8 + 32 + 8;
/// The target block size in bytes. A block's last record may extend past it.
const BLOCK: usize = 16 << 10;

/// The SHA-256 of a state.
pub type Digest = [u8; 32];

fn begin_digest(fold: &Fold) -> Sha256 {
    let hash = Sha256::new().chain_update(fold.position().to_le_bytes());
    if fold.definition().emits() { hash.chain_update(fold.emitted().to_le_bytes()) } else { hash }
}

/// Computes the SHA-256 digest of a projection's state, which covers its position and all of its records.
pub fn digest(fold: &Fold) -> Digest {
    let mut hash = begin_digest(fold);
    let mut bytes = Vec::new();
    for (key, record) in fold.records().iter() {
        bytes.clear();
        codec::put(key, record, &mut bytes);
        hash.update(&bytes);
    }
    hash.finalize().into()
}

fn format_version(fold: &Fold) -> u16 {
    if fold.definition().is_code() && !fold.is_outdated() {
        OF_CODE
    } else if fold.definition().emits() {
        WITH_OUTPUT
    } else {
        WITHOUT_OUTPUT
    }
}

/// Writes the state file of a fold, and returns its size.
///
/// # Errors
/// The file cannot be written.
pub fn write(fold: &Fold, out: &mut impl io::Write) -> io::Result<u64> {
    let mut header = Vec::with_capacity(HEADER);
    header.put_slice(&MAGIC);
    header.put_u16_le(format_version(fold));
    header.put_slice(&fold.definition().hash());
    header.put_u64_le(fold.position());
    header.put_slice(&fold.last().0.0);
    header.put_u64_le(fold.last().1.0);
    if fold.definition().emits() {
        header.put_u64_le(fold.emitted());
        header.put_u64_le(fold.version().emits.after.unwrap_or(u64::MAX));
    }
    out.write_all(&header)?;
    let mut hash = begin_digest(fold);
    let mut offset = header.len() as u64;
    let mut marks = Vec::new();
    let mut count = 0_u32;
    let (mut block, mut first): (Vec<u8>, Option<&Bytes>) = (Vec::new(), None);
    let mut rows = fold.records().iter().peekable();
    while let Some((key, record)) = rows.next() {
        let lowest = *first.get_or_insert(key);
        codec::put(key, record, &mut block);
        if block.len() < BLOCK && rows.peek().is_some() {
            continue;
        }
        let length = u32::try_from(block.len()).map_err(io::Error::other)?;
        marks.put_u64_le(offset);
        marks.put_u32_le(length);
        marks.put_u32_le(crc32c::crc32c(&block));
        marks.put_u32_le(u32::try_from(lowest.len()).map_err(io::Error::other)?);
        marks.put_slice(lowest);
        hash.update(&block);
        out.write_all(&block)?;
        offset += u64::from(length);
        count += 1;
        block.clear();
        first = None;
    }
    let mut footer = Vec::with_capacity(FOOTER);
    footer.put_u64_le(offset);
    footer.put_u32_le(count);
    footer.put_u64_le(fold.records().len() as u64);
    footer.put_slice(&hash.finalize());
    footer.put_u32_le(checksum([&header, &marks, &footer]));
    footer.put_slice(&END);
    out.write_all(&marks)?;
    out.write_all(&footer)?;
    Ok(offset + marks.len() as u64 + FOOTER as u64)
}

fn checksum(parts: [&[u8]; 3]) -> u32 {
    parts.iter().fold(0, |sum, part| crc32c::crc32c_append(sum, part))
}

/// Access to the content of a file.
pub trait ReadAt {
    /// Reads exactly `length` bytes at `offset`.
    ///
    /// # Errors
    /// The part cannot be read.
    fn read_at(&self, offset: u64, length: usize) -> io::Result<Vec<u8>>;
}

/// A state file that can be read.
#[derive(Debug)]
pub struct StateFile<F> {
    file: F,
    format_version: u16,
    size: u64,
    position: u64,
    last: (EventId, Wall),
    emitted: u64,
    /// The input position after which the projection emits output, or `None` if it wasn't emitting.
    after: Option<u64>,
    records: u64,
    digest: Digest,
    blocks: Vec<Block>,
}

#[derive(Debug)]
struct Block {
    offset: u64,
    length: usize,
    checksum: u32,
    first: Bytes,
}

fn damaged(why: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, why.into())
}

impl From<Malformed> for io::Error {
    fn from(why: Malformed) -> io::Error {
        damaged(why.to_string())
    }
}

fn blocks(marks: &mut Bytes, count: u32) -> Result<Vec<Block>, Malformed> {
    let block = |_| {
        let (offset, length) = (marks.try_get_u64_le()?, marks.try_get_u32_le()?);
        let (checksum, name) = (marks.try_get_u32_le()?, marks.try_get_u32_le()?);
        let name = usize::try_from(name).ok().filter(|name| *name <= marks.len()).ok_or(Malformed)?;
        let length = usize::try_from(length).map_err(|_| Malformed)?;
        Ok(Block { offset, length, checksum, first: marks.split_to(name) })
    };
    (0..count).map(block).collect()
}

impl<F: ReadAt> StateFile<F> {
    /// Opens a state file of `size` bytes, and checks that it was written for `definition`.
    ///
    /// # Errors
    /// The file is damaged, has a later format, or belongs to another definition.
    pub fn open(file: F, size: u64, definition: &Definition) -> io::Result<StateFile<F>> {
        let length = usize::try_from(size).map_err(io::Error::other)?;
        let end = length
            .checked_sub(FOOTER)
            .filter(|end| *end >= HEADER)
            .ok_or_else(|| damaged("it is truncated"))?;
        // Read enough for a version 2 header, which has 16 extra bytes. This also works for a version 1 file,
        // because at least the footer follows its header.
        let mut head = file.read_at(0, HEADER + 16)?;
        let mut header = Bytes::from(head.clone());
        let tail = file.read_at(end as u64, FOOTER)?;
        let mut footer = Bytes::from(tail.clone());
        if *header.split_to(8) != MAGIC || footer[FOOTER - 8..] != END {
            return Err(damaged("it is not a state file, or it is truncated"));
        }
        let version = header.get_u16_le();
        if !(WITHOUT_OUTPUT..=OF_CODE).contains(&version) {
            return Err(damaged(format!(
                "it has format {version}, but this program supports 1 to {OF_CODE}"
            )));
        }
        let hash = header.split_to(32);
        let position = header.get_u64_le();
        let mut id = EventId::default();
        header.copy_to_slice(&mut id.0);
        let last = (id, Wall(header.get_u64_le()));
        let has_output = version >= WITH_OUTPUT;
        let (emitted, after) =
            if has_output { (header.get_u64_le(), header.get_u64_le()) } else { (0, u64::MAX) };
        let after = Some(after).filter(|after| *after < u64::MAX);
        head.truncate(head.len() - header.len());
        let marks_at = footer.get_u64_le();
        let count = footer.get_u32_le();
        let records = footer.get_u64_le();
        let mut digest = Digest::default();
        footer.copy_to_slice(&mut digest);
        let begin = usize::try_from(marks_at).ok().filter(|begin| *begin <= end);
        let begin = begin.ok_or_else(|| damaged("its marks are missing"))?;
        let marks = file.read_at(marks_at, end - begin)?;
        if checksum([&head, &marks, &tail[..FOOTER - 12]]) != footer.get_u32_le() {
            return Err(damaged("its header, marks or footer are damaged"));
        }
        if *hash != definition.hash() {
            return Err(damaged("it belongs to another definition"));
        }
        let blocks = blocks(&mut Bytes::from(marks), count)?;
        Ok(StateFile {
            file,
            format_version: version,
            size,
            position,
            last,
            emitted,
            after,
            records,
            digest,
            blocks,
        })
    }

    /// The position of the last event that the saved state includes.
    pub fn position(&self) -> u64 {
        self.position
    }

    /// The time of the last event that the state includes.
    pub fn time(&self) -> Wall {
        self.last.1
    }

    /// The number of records.
    pub fn records(&self) -> u64 {
        self.records
    }

    /// The digest of the state.
    pub fn digest(&self) -> Digest {
        self.digest
    }

    /// Restores a fold with the records in `scope`, reading only the blocks that may contain them.
    ///
    /// # Errors
    /// A block is unreadable or corrupt, the state exceeds the memory limit, or its output doesn't match the
    /// version's.
    pub fn resume(&self, version: Version, scope: Scope) -> io::Result<Fold> {
        let scope = scope.for_definition(&version.definition);
        if version.definition.emits() && !version.continues(self.position, self.after) {
            let why = "it is from before the version began to emit events";
            return Err(io::Error::new(io::ErrorKind::NotFound, why));
        }
        let (mut records, mut memory): (Map<Arc<Record>>, u64) = (Map::default(), 0);
        let behind = self.blocks.partition_point(|block| &block.first[..] <= scope.first().as_bytes());
        'blocks: for block in &self.blocks[behind.saturating_sub(1)..] {
            let bytes = self.file.read_at(block.offset, block.length)?;
            if crc32c::crc32c(&bytes) != block.checksum {
                return Err(damaged(format!("the records at offset {} are damaged", block.offset)));
            }
            let mut rest = Bytes::from(bytes);
            while !rest.is_empty() {
                let (key, record) = codec::get(&mut rest)?;
                if scope.has(&key) {
                    memory += memory::of_record(&key, &record);
                    if memory > version.max_memory {
                        let why = "its state takes more memory than this node allows";
                        return Err(io::Error::new(io::ErrorKind::OutOfMemory, why));
                    }
                    records.insert(Bytes::from(key), record);
                } else if &key[..] > scope.first() {
                    break 'blocks;
                }
            }
        }
        if scope == Scope::All && records.len() as u64 != self.records {
            return Err(damaged("some of its records are missing"));
        }
        let (position, last, emitted) = (self.position, self.last, self.emitted);
        let is_outdated = version.definition.is_code() && self.format_version < OF_CODE;
        let state = State { position, last, emitted, records, memory, size: self.size, is_outdated };
        Ok(Fold::resume(version, state, scope))
    }
}
