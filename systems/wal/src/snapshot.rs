//! Snapshots on disk: the state of the state machine at some entry of the log.
//!
//! Each snapshot is one file, `<index>-<term>.snap`. It contains nothing about the node that wrote it, so it
//! is sent unchanged to a peer that lacks the beginning of the log.
//!
//! ```text
//! header   magic "raft-snp", version u16, length of the checkpoint u16, cluster (16), checkpoint,
//!          crc32c of the preceding fields
//! pieces   length u32 (never 0), crc32c of the piece, the piece; repeated for each piece
//! footer   0 u32, length of the whole file u64, crc32c of everything before
//! ```
//!
//! # The order of writes
//! 1. The file is written and synced under a temporary name, as a *draft*. After a crash, the next start
//!    removes the draft.
//! 2. The file is renamed, and the directory is synced. Until then, recovery can still use the previous
//!    snapshot and the log after it.
//! 3. Only then are the previous snapshot and the covered log segments removed.
//!
//! The latest file with a final name is therefore complete, unless it was corrupted later. In that case, the
//! node fails to start. It can't fall back to an older snapshot, because step 3 removes the log entries that
//! it would need.
//!
//! The log and the drafts share one disk queue. A draft is synced periodically as it grows, because one large
//! sync at the end would delay log writes.
//!
//! Nothing depends on a draft. If it can't be written, for example because the disk is full, it is abandoned
//! and the log keeps working.
//!
//! # Damage while the node runs
//! A peer may fetch a snapshot months after it was written, so each 16 KiB block is verified against a
//! checksum in memory before it is sent. On a mismatch, the snapshot is marked as damaged and is no longer
//! sent. The node's in-memory state is unaffected, and the caller must write a replacement. The replacement
//! has the same name if no entries have been applied since.

use std::collections::BTreeSet;

use bytes::{Buf, BufMut, Bytes};
use raft::{Checkpoint, EntryId, codec};

use crate::disk::{Disk, FileId, Ticket};
use crate::error::{Corrupt, DiskError, OpenError, Reason};
use crate::log::{Completion, Wal};

/// The origin of a snapshot or attachment. The log can write one snapshot and one attachment per source
/// concurrently.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Source {
    /// Taken from this node's own state.
    Taken,
    /// Fetched from a peer.
    Fetched,
}

impl Source {
    fn draft(self) -> &'static str {
        match self {
            Source::Taken => "taken.part",
            Source::Fetched => "fetched.part",
        }
    }

    /// Returns the number of unsynced bytes after which a file from this source is synced. The threshold is
    /// higher for fetched files, because a fetch pauses during each sync.
    pub(crate) fn unsynced(self) -> u64 {
        match self {
            Source::Taken => 256 << 10,
            Source::Fetched => 2 << 20,
        }
    }
}

const MAGIC: [u8; 8] = *b"raft-snp";
const VERSION: u16 = 1;
/// The size in bytes of the header's fixed fields: magic, version, checkpoint length and cluster hash.
const PREAMBLE: usize = 8 + 2 + 2 + 16;
/// The size in bytes of the length and checksum fields that precede each piece of a snapshot file.
const PIECE_HEADER: u64 = 4 + 4;
const FOOTER: u64 = 4 + 8 + 4;
/// The size of each read when verifying a snapshot, in bytes.
const READ_BYTES: usize = 1 << 20;
/// The number of bytes that each block checksum covers, in snapshots and attachments.
pub(crate) const BLOCK: usize = 16 << 10;

/// A complete, durable snapshot file.
pub(crate) struct Stored {
    pub(crate) checkpoint: Checkpoint,
    pub(crate) file: FileId,
    length: u64,
    blocks: Vec<u32>,
    /// Whether the file was found to be damaged.
    damaged: bool,
}

/// A snapshot that is being written.
pub(crate) struct Draft {
    checkpoint: Checkpoint,
    file: FileId,
    /// The header that the file must start with. A fetched snapshot is rejected if its header differs.
    header: Bytes,
    header_matches: bool,
    sum: Sum,
    /// How many bytes have been synced.
    synced: u64,
    waiting: BTreeSet<Ticket>,
    whole: bool,
}

/// The running length and checksums of a byte stream. `crc` excludes the last four bytes, which may be the
/// stored checksum. `blocks` has one checksum per block.
#[derive(Default)]
struct Sum {
    length: u64,
    crc: u32,
    last: Vec<u8>,
    blocks: Vec<u32>,
}

impl Sum {
    fn add(&mut self, bytes: &[u8]) {
        extend_block_sums(&mut self.blocks, self.length, bytes);
        self.length += bytes.len() as u64;
        self.last.extend_from_slice(bytes);
        let settled = self.last.len().saturating_sub(4);
        self.crc = crc32c::crc32c_append(self.crc, &self.last[..settled]);
        self.last.drain(..settled);
    }

    /// The checksum of all bytes.
    fn of_all(&self) -> u32 {
        crc32c::crc32c_append(self.crc, &self.last)
    }

    /// Whether the last four bytes are the checksum of those before them.
    fn has_valid_checksum(&self) -> bool {
        <[u8; 4]>::try_from(&*self.last).is_ok_and(|last| u32::from_le_bytes(last) == self.crc)
    }
}

/// Updates the per-block checksums of a file of `length` bytes, after `bytes` were appended to it.
pub(crate) fn extend_block_sums(sums: &mut Vec<u32>, length: u64, mut bytes: &[u8]) {
    let mut filled = usize::try_from(length % BLOCK as u64).expect("a block fits into memory");
    while !bytes.is_empty() {
        if filled == 0 {
            sums.push(0);
        }
        let (block, beyond) = bytes.split_at(bytes.len().min(BLOCK - filled));
        let open = sums.last_mut().expect("the first byte of a block opens it");
        *open = crc32c::crc32c_append(*open, block);
        bytes = beyond;
        filled = 0;
    }
}

fn file_name(id: EntryId) -> String {
    format!("{:020}-{}.snap", id.index.0, id.term.0)
}

fn from_file_name(name: &str) -> Option<EntryId> {
    let (index, term) = name.strip_suffix(".snap")?.split_once('-')?;
    let id = EntryId::new(index.parse().ok()?, term.parse().ok()?);
    (file_name(id) == name).then_some(id)
}

fn header(cluster: [u8; 16], checkpoint: &Checkpoint) -> Bytes {
    let mut encoded = Vec::new();
    codec::encode_checkpoint(checkpoint, &mut encoded);
    let mut out = Vec::with_capacity(PREAMBLE + encoded.len() + 4);
    out.put_slice(&MAGIC);
    out.put_u16_le(VERSION);
    out.put_u16_le(u16::try_from(encoded.len()).expect("a checkpoint names a few members"));
    out.put_slice(&cluster);
    out.put_slice(&encoded);
    out.put_u32_le(crc32c::crc32c(&out));
    Bytes::from(out)
}

fn framed(piece: &[u8]) -> Bytes {
    let mut out = Vec::with_capacity(piece.len() + 8);
    out.put_u32_le(u32::try_from(piece.len()).expect("a piece is far below 4 GiB"));
    out.put_u32_le(crc32c::crc32c(piece));
    out.put_slice(piece);
    Bytes::from(out)
}

/// Decodes a snapshot's header. Returns the cluster hash, the checkpoint, and the header's length in bytes.
fn read_header(bytes: &[u8]) -> Result<([u8; 16], Checkpoint, u64), Reason> {
    let mut rest = bytes.get(..PREAMBLE).ok_or(Reason::Snapshot)?;
    let mut magic = [0; 8];
    rest.copy_to_slice(&mut magic);
    let version = rest.get_u16_le();
    let length = PREAMBLE + usize::from(rest.get_u16_le());
    let mut cluster = [0; 16];
    rest.copy_to_slice(&mut cluster);
    let mut checksum = bytes.get(length..length + 4).ok_or(Reason::Snapshot)?;
    if magic != MAGIC || checksum.get_u32_le() != crc32c::crc32c(&bytes[..length]) {
        return Err(Reason::Snapshot);
    }
    if version != VERSION {
        return Err(Reason::Version(version));
    }
    let mut encoded = Bytes::copy_from_slice(&bytes[PREAMBLE..length]);
    Ok((cluster, codec::decode_checkpoint(&mut encoded)?, length as u64 + 4))
}

/// The latest snapshot in the directory, and the files that are no longer needed.
pub(crate) struct Found {
    pub(crate) latest: Option<Stored>,
    pub(crate) obsolete: Vec<String>,
}

/// Finds the snapshot files, and verifies the header and checksum of the latest snapshot. Doesn't modify the
/// disk.
pub(crate) fn find<D: Disk>(disk: &mut D, cluster: [u8; 16]) -> Result<Found, OpenError> {
    let names = disk.list().map_err(|error| DiskError::new("listing the data directory", &error))?;
    let drafts = [Source::Taken, Source::Fetched].map(Source::draft);
    let mut ids: Vec<EntryId> = names.iter().filter_map(|name| from_file_name(name)).collect();
    ids.sort_unstable_by_key(|id| id.index);
    let latest = ids.pop();
    let old = ids.into_iter().map(file_name);
    let obsolete = names.iter().filter(|name| drafts.contains(&name.as_str())).cloned().chain(old);
    let obsolete = obsolete.chain(crate::attachment::obsolete(&names)).collect();
    let latest = latest.map(|id| check(disk, cluster, id)).transpose()?;
    Ok(Found { latest, obsolete })
}

fn check<D: Disk>(disk: &mut D, cluster: [u8; 16], id: EntryId) -> Result<Stored, OpenError> {
    let name = file_name(id);
    let reading = |error| DiskError::new(format!("reading {name}"), &error);
    let corruption = |offset, reason| Corrupt { file: name.clone(), offset, entry: None, reason };
    let file = disk.open(&name).map_err(reading)?;
    let length = disk.len(file).map_err(reading)?;
    let mut sum = Sum::default();
    let mut first = Vec::new();
    while sum.length < length {
        let bytes = disk.read_at(file, sum.length, READ_BYTES).map_err(reading)?;
        if bytes.is_empty() {
            break;
        }
        sum.add(&bytes);
        if first.is_empty() {
            first = bytes;
        }
    }
    let (of, checkpoint, _) = read_header(&first).map_err(|reason| corruption(0, reason))?;
    if of != cluster {
        return Err(corruption(0, Reason::ForeignSnapshot).into());
    }
    if checkpoint.id != id || !sum.has_valid_checksum() {
        return Err(corruption(length, Reason::Snapshot).into());
    }
    Ok(Stored { checkpoint, file, length, blocks: sum.blocks, damaged: false })
}

/// Methods for snapshots.
impl<D: Disk> Wal<D> {
    /// The latest snapshot on disk.
    pub fn snapshot(&self) -> Option<&Checkpoint> {
        self.snapshots.last().map(|stored| &stored.checkpoint)
    }

    /// The size of the latest snapshot in bytes; 0 if there is none.
    pub fn snapshot_size(&self) -> u64 {
        self.snapshots.last().map_or(0, |stored| stored.length)
    }

    /// Whether the latest snapshot was found to be damaged, and must be replaced.
    pub fn is_snapshot_damaged(&self) -> bool {
        self.snapshots.last().is_some_and(|stored| stored.damaged)
    }

    /// Returns the checkpoint of the snapshot that is being written from `source`, if any.
    pub fn draft(&self, source: Source) -> Option<&Checkpoint> {
        self.drafts.get(&source).map(|draft| &draft.checkpoint)
    }

    /// Starts to write a snapshot to a temporary file (a *draft*). Each source can have only one draft at a
    /// time. [`Completion::Written`] reports when more data can be added.
    ///
    /// # Errors
    /// The file cannot be created.
    pub fn begin_draft(&mut self, source: Source, checkpoint: &Checkpoint) -> Result<(), DiskError> {
        assert!(!self.drafts.contains_key(&source), "one draft of each kind at a time");
        let name = source.draft();
        let file =
            self.disk.open(name).map_err(|error| DiskError::new(format!("creating {name}"), &error))?;
        let cleared = self.disk.set_len(file, 0);
        let header = header(self.cluster, checkpoint);
        let draft = Draft {
            checkpoint: checkpoint.clone(),
            file,
            header: header.clone(),
            header_matches: true,
            sum: Sum::default(),
            synced: 0,
            waiting: BTreeSet::from([cleared]),
            whole: false,
        };
        self.drafts.insert(source, draft);
        if source == Source::Taken {
            self.put_into_draft(source, header);
        }
        Ok(())
    }

    /// Appends a piece of serialized state to the snapshot that this node is taking.
    pub fn add_state(&mut self, piece: &[u8]) {
        assert!(!piece.is_empty(), "an empty piece would end the file");
        self.put_into_draft(Source::Taken, framed(piece));
    }

    /// Appends bytes from a peer to the snapshot that is being fetched, and returns the file's new length.
    pub fn add_bytes(&mut self, bytes: Bytes) -> u64 {
        self.put_into_draft(Source::Fetched, bytes);
        self.drafts[&Source::Fetched].sum.length
    }

    /// Reads the first piece of state from the snapshot that is being written. Returns `None` if the piece
    /// isn't written yet or is corrupt.
    pub fn first_piece(&self, source: Source) -> Option<Bytes> {
        let draft = self.drafts.get(&source)?;
        let begin = draft.header.len() as u64;
        let mut front = Bytes::from(self.disk.read_at(draft.file, begin, 8).ok()?);
        let (length, sum) = (front.try_get_u32_le().ok()?, front.try_get_u32_le().ok()?);
        if u64::from(length) > draft.sum.length {
            return None;
        }
        let bytes =
            self.disk.read_at(draft.file, begin + PIECE_HEADER, usize::try_from(length).ok()?).ok()?;
        (crc32c::crc32c(&bytes) == sum).then(|| bytes.into())
    }

    /// Finishes the snapshot's temporary file (its *draft*). [`Completion::Snapshot`] reports when the file
    /// has been synced and renamed.
    ///
    /// # Errors
    /// Fails and abandons the draft if a fetched file has the wrong header or checksum.
    pub fn finish_draft(&mut self, source: Source) -> Result<(), Reason> {
        if source == Source::Taken {
            let sum = &self.drafts[&source].sum;
            let mut end = Vec::with_capacity(16);
            end.put_u32_le(0);
            end.put_u64_le(sum.length + FOOTER);
            end.put_u32_le(crc32c::crc32c_append(sum.of_all(), &end));
            self.put_into_draft(source, Bytes::from(end));
        }
        let draft = self.drafts.get_mut(&source).expect("the draft was begun");
        let has_header = draft.sum.length >= draft.header.len() as u64 + FOOTER;
        if !has_header || !draft.header_matches || !draft.sum.has_valid_checksum() {
            self.give_up_draft(source);
            return Err(Reason::Snapshot);
        }
        draft.whole = true;
        let synced = self.disk.sync(draft.file);
        draft.waiting.insert(synced);
        Ok(())
    }

    /// Blocks until the next completion, for example when the draft's queued data is written, or the draft is
    /// renamed or abandoned. Returns `None` if there is nothing to wait for.
    pub fn settle_draft(&mut self, source: Source) -> Option<Completion> {
        loop {
            let of_draft = self.drafts.get(&source).and_then(|draft| draft.waiting.first().copied());
            let ticket = of_draft.or_else(|| self.first_waiting())?;
            let result = self.disk.wait(ticket);
            if let Some(completion) = self.completed(ticket, result) {
                return Some(completion);
            }
        }
    }

    /// Abandons the snapshot that is being written, unless its final rename is already queued.
    pub fn give_up_draft(&mut self, source: Source) {
        if self.is_renaming_snapshot(source) {
            return;
        }
        if let Some(draft) = self.drafts.remove(&source) {
            // Truncate the file instead of removing it. A removal would be queued behind other steps, and
            // could delete the next draft with this name.
            self.disk.set_len(draft.file, 0);
            self.disk.close(draft.file);
        }
    }

    /// Removes old snapshots. Keeps the latest snapshot, and any undamaged snapshot for which `wanted`
    /// returns true.
    pub fn drop_snapshots(&mut self, mut wanted: impl FnMut(EntryId) -> bool) {
        let latest = self.snapshot().map(|checkpoint| checkpoint.id);
        let (keep, old) = std::mem::take(&mut self.snapshots).into_iter().partition(|stored| {
            let id = stored.checkpoint.id;
            Some(id) == latest || (!stored.damaged && wanted(id))
        });
        self.snapshots = keep;
        let old: Vec<Stored> = old;
        let files = old.iter().map(|stored| (file_name(stored.checkpoint.id), Some(stored.file)));
        self.remove_later(files.collect());
    }

    /// Reads up to `length` bytes of a snapshot's file, and returns them with the length of the file. `None`
    /// if the snapshot does not exist (any more), or was found to be damaged; see
    /// [`is_snapshot_damaged`](Wal::is_snapshot_damaged).
    ///
    /// # Errors
    /// The file cannot be read.
    pub fn read_snapshot(
        &mut self,
        id: EntryId,
        offset: u64,
        length: usize,
    ) -> Result<Option<(u64, Bytes)>, DiskError> {
        let known = self.snapshots.iter_mut().find(|stored| stored.checkpoint.id == id);
        let Some(stored) = known.filter(|stored| !stored.damaged) else { return Ok(None) };
        let rest = usize::try_from(stored.length.saturating_sub(offset)).unwrap_or(usize::MAX);
        let skip = usize::try_from(offset % BLOCK as u64).expect("a block fits into memory");
        let length = length.min(rest);
        let whole = (skip + length).next_multiple_of(BLOCK);
        let read = self.disk.read_at(stored.file, offset - skip as u64, whole);
        let bytes = read.map_err(|error| DiskError::new(format!("reading {}", file_name(id)), &error))?;
        let first = usize::try_from(offset / BLOCK as u64).unwrap_or(usize::MAX);
        let sums = stored.blocks.iter().skip(first).take(whole / BLOCK);
        let sound = sums.copied().eq(bytes.chunks(BLOCK).map(crc32c::crc32c));
        if !sound {
            stored.damaged = true;
            return Ok(None);
        }
        let end = bytes.len().min(skip + length);
        Ok(Some((stored.length, Bytes::from(bytes).slice(skip.min(end)..end))))
    }

    /// Iterates over the latest snapshot's pieces (chunks of serialized state), in the order in which they
    /// were written.
    pub fn pieces(&self) -> Pieces<'_, D> {
        let offset = self.snapshots.last().map_or(0, |stored| {
            let header = header(self.cluster, &stored.checkpoint);
            header.len() as u64
        });
        Pieces { disk: &self.disk, stored: self.snapshots.last(), offset }
    }

    fn put_into_draft(&mut self, source: Source, bytes: Bytes) {
        let draft = self.drafts.get_mut(&source).expect("the draft was begun");
        let start = usize::try_from(draft.sum.length).unwrap_or(usize::MAX).min(draft.header.len());
        let expected = &draft.header[start..];
        let seen = expected.len().min(bytes.len());
        draft.header_matches &= expected[..seen] == bytes[..seen];
        let offset = draft.sum.length;
        draft.sum.add(&bytes);
        let written = self.disk.write_at(draft.file, offset, bytes);
        draft.waiting.insert(written);
        if draft.sum.length - draft.synced >= source.unsynced() {
            draft.synced = draft.sum.length;
            draft.waiting.insert(self.disk.sync(draft.file));
        }
    }

    /// If `ticket` identifies a pending disk operation on a snapshot, returns that snapshot's source.
    pub(crate) fn draft_of(&self, ticket: Ticket) -> Option<Source> {
        self.drafts.iter().find(|(_, draft)| draft.waiting.contains(&ticket)).map(|(source, _)| *source)
    }

    /// Handles the result of a disk operation on a snapshot's draft.
    pub(crate) fn draft_completed(
        &mut self,
        source: Source,
        ticket: Ticket,
        result: &std::io::Result<()>,
    ) -> Option<Completion> {
        let draft = self.drafts.get_mut(&source)?;
        draft.waiting.remove(&ticket);
        if let Err(error) = result {
            let failure = DiskError::new(format!("writing {}", source.draft()), error);
            self.give_up_draft(source);
            return Some(Completion::GivenUp(source, failure));
        }
        if !draft.waiting.is_empty() {
            return None;
        }
        if !draft.whole {
            return Some(Completion::Written(source));
        }
        let to = file_name(draft.checkpoint.id);
        self.queue_snapshot_rename(source, source.draft().to_owned(), to);
        None
    }

    /// Registers a new snapshot after its temporary file has been renamed.
    pub(crate) fn draft_named(&mut self, source: Source) -> Completion {
        let draft = self.drafts.remove(&source).expect("a renamed draft exists");
        let Draft { checkpoint, file, sum, .. } = draft;
        let done = Completion::Snapshot(source, checkpoint.clone());
        // If the new file replaced a snapshot with the same name, close the stale handle.
        if let Some(place) = self.snapshots.iter().position(|stored| stored.checkpoint.id == checkpoint.id) {
            self.disk.close(self.snapshots.remove(place).file);
        }
        self.snapshots.push(Stored {
            checkpoint,
            file,
            length: sum.length,
            blocks: sum.blocks,
            damaged: false,
        });
        self.snapshots.sort_by_key(|stored| stored.checkpoint.index());
        done
    }
}

/// Reads the pieces of a snapshot in order.
pub struct Pieces<'a, D: Disk> {
    disk: &'a D,
    stored: Option<&'a Stored>,
    offset: u64,
}

impl<D: Disk> Pieces<'_, D> {
    fn piece(&mut self, stored: &Stored) -> Result<Option<Bytes>, OpenError> {
        let name = file_name(stored.checkpoint.id);
        let reading = |error| DiskError::new(format!("reading {name}"), &error);
        let corruption =
            |offset| Corrupt { file: name.clone(), offset, entry: None, reason: Reason::Snapshot };
        let front = self.disk.read_at(stored.file, self.offset, 8).map_err(reading)?;
        let Ok(front) = <[u8; 8]>::try_from(front) else { return Err(corruption(self.offset).into()) };
        let mut front = &front[..];
        let (length, checksum) = (front.get_u32_le(), front.get_u32_le());
        if length == 0 {
            return Ok(None);
        }
        let end = self.offset + PIECE_HEADER + u64::from(length);
        if end > stored.length {
            return Err(corruption(self.offset).into());
        }
        let length = usize::try_from(length).expect("a piece fits into memory");
        let bytes = self.disk.read_at(stored.file, self.offset + PIECE_HEADER, length).map_err(reading)?;
        if bytes.len() != length || crc32c::crc32c(&bytes) != checksum {
            return Err(corruption(self.offset).into());
        }
        self.offset = end;
        Ok(Some(Bytes::from(bytes)))
    }
}

impl<D: Disk> Iterator for Pieces<'_, D> {
    type Item = Result<Bytes, OpenError>;

    fn next(&mut self) -> Option<Self::Item> {
        let stored = self.stored?;
        let piece = self.piece(stored).transpose();
        if !matches!(piece, Some(Ok(_))) {
            self.stored = None;
        }
        piece
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use raft::{Index, Membership, NodeId, Wall};

    fn checkpoint() -> Checkpoint {
        let membership = Membership::from_voters([1, 2, 3].map(NodeId)).into();
        Checkpoint { id: EntryId::new(7, 2), stamp: Wall(9), membership, since: Index(3) }
    }

    #[test]
    fn changed_header_is_detected() {
        let bytes = header([5; 16], &checkpoint());
        assert_eq!(read_header(&bytes), Ok(([5; 16], checkpoint(), bytes.len() as u64)));
        for place in 0..bytes.len() {
            let mut changed = bytes.to_vec();
            changed[place] ^= 4;
            assert_eq!(read_header(&changed), Err(Reason::Snapshot), "byte {place} changed");
        }
    }

    #[test]
    fn file_name_has_index_and_term() {
        let id = EntryId::new(12, 3);
        assert_eq!(file_name(id), "00000000000000000012-3.snap");
        assert_eq!(from_file_name(&file_name(id)), Some(id));
        assert_eq!(from_file_name("12-3.snap"), None);
        assert_eq!(from_file_name("taken.part"), None);
    }

    #[test]
    fn checksum_does_not_depend_on_chunks() {
        let mut whole = Vec::from(&b"some bytes of a file"[..]);
        whole.put_u32_le(crc32c::crc32c(&whole));
        for cut in 0..whole.len() {
            let mut sum = Sum::default();
            sum.add(&whole[..cut]);
            assert!(!sum.has_valid_checksum(), "{cut} bytes are not the whole file");
            sum.add(&whole[cut..]);
            assert!(sum.has_valid_checksum());
            assert_eq!(sum.length, whole.len() as u64);
        }
    }

    #[test]
    fn block_checksums_do_not_depend_on_chunks() {
        let whole: Vec<u8> = (0..=250).cycle().take(2 * BLOCK + 100).collect();
        let expected: Vec<u32> = whole.chunks(BLOCK).map(crc32c::crc32c).collect();
        for cut in [0, 1, BLOCK - 1, BLOCK, BLOCK + 1, 2 * BLOCK, whole.len()] {
            let mut sum = Sum::default();
            sum.add(&whole[..cut]);
            sum.add(&whole[cut..]);
            assert_eq!(sum.blocks, expected, "{cut} bytes first");
        }
    }
}
