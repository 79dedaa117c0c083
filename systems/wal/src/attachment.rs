//! The on-disk format of attachments, which are immutable parts of the state machine's data that are stored
//! outside its snapshots, such as the event store's event files.
//!
//! ```text
//! content
//! sums     crc32c for each 16 KiB of the content
//! end      SHA-256 of the content (32), its length u64, crc32c of sums and end up to here
//! ```
//!
//! An attachment is written under a temporary name (as a *draft*), synced and renamed, and then the directory
//! is synced. A file with its final name is therefore complete, unless it was corrupted later. Corruption is
//! detected on read, and affects only that attachment, not the log. Attachments are opened lazily, so they
//! don't slow down startup.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use bytes::{Buf as _, BufMut as _, Bytes};
use raft::machine::Attachment;

use crate::deferred::Deferred;
use crate::disk::{Disk, FileId, Ticket};
use crate::error::DiskError;
use crate::log::{Completion, Wal};
use crate::sha256::Sha256;
use crate::snapshot::{BLOCK, Source, extend_block_sums};

/// The extension of an attachment's file. Only the event store has attachments.
pub const SUFFIX: &str = ".events";
/// The size in bytes of the trailer after the block checksums: SHA-256, content length and CRC.
const TRAILER_BYTES: usize = 32 + 8 + 4;
/// The maximum number of attachment files that are kept open for reading.
const MAX_OPEN_FILES: usize = 4;

/// The name of an attachment's file.
pub fn file_name(number: u64) -> String {
    format!("{number:012}{SUFFIX}")
}

fn draft(source: Source) -> &'static str {
    match source {
        Source::Taken => "own-events.part",
        Source::Fetched => "fetched-events.part",
    }
}

/// An attachment's block checksums, which allow any range to be verified separately.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Sums {
    attachment: Attachment,
    blocks: Vec<u32>,
}

/// The error for a file that is damaged.
fn damaged(why: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, why)
}

impl Sums {
    fn encode(&self) -> Bytes {
        let mut out = Vec::with_capacity(4 * self.blocks.len() + TRAILER_BYTES);
        for sum in &self.blocks {
            out.put_u32_le(*sum);
        }
        out.put_slice(&self.attachment.hash);
        out.put_u64_le(self.attachment.length);
        out.put_u32_le(crc32c::crc32c(&out));
        out.into()
    }

    /// Reads the checksums from the end of a file of `length` bytes. `read(offset, n)` returns up to `n`
    /// bytes of the file.
    ///
    /// # Errors
    /// The file cannot be read, or is damaged.
    pub fn read(length: u64, read: impl Fn(u64, usize) -> io::Result<Vec<u8>>) -> io::Result<Sums> {
        let short = || damaged("the file is too short");
        let end = length.checked_sub(TRAILER_BYTES as u64).ok_or_else(short)?;
        let bytes = Bytes::from(read(end, TRAILER_BYTES)?);
        if bytes.len() != TRAILER_BYTES {
            return Err(short());
        }
        let mut hash = [0; 32];
        let mut rest = bytes;
        rest.copy_to_slice(&mut hash);
        let attachment = Attachment { length: rest.get_u64_le(), hash };
        let count = attachment.length.div_ceil(BLOCK as u64);
        if count.checked_mul(4).and_then(|sums| sums.checked_add(attachment.length)) != Some(end) {
            return Err(damaged("the end of the file is damaged"));
        }
        let count = usize::try_from(count).map_err(|_| short())?;
        let sums = Bytes::from(read(attachment.length, 4 * count + TRAILER_BYTES)?);
        let (summed, sum) = sums.split_at_checked(4 * count + TRAILER_BYTES - 4).ok_or_else(short)?;
        if crc32c::crc32c(summed).to_le_bytes() != *sum {
            return Err(damaged("the end of the file is damaged"));
        }
        let mut sums = sums.slice(..4 * count);
        Ok(Sums { attachment, blocks: (0..count).map(|_| sums.get_u32_le()).collect() })
    }

    /// Reads `length` bytes of content at `offset`, and verifies their block checksums.
    ///
    /// # Errors
    /// Fails if the range is unreadable, corrupt or out of bounds.
    pub fn part(
        &self,
        offset: u64,
        length: usize,
        read: impl Fn(u64, usize) -> io::Result<Vec<u8>>,
    ) -> io::Result<Bytes> {
        let end = offset.saturating_add(length as u64);
        if end > self.attachment.length {
            return Err(damaged("the file is shorter than that"));
        }
        let block = BLOCK as u64;
        let first = offset / block;
        let behind = end.div_ceil(block);
        let begin = first * block;
        let upto = (behind * block).min(self.attachment.length);
        let place = |number: u64| usize::try_from(number).unwrap_or(usize::MAX);
        let bytes = Bytes::from(read(begin, place(upto - begin))?);
        let sums = &self.blocks[place(first)..place(behind).max(place(first))];
        let is_sound = bytes.chunks(BLOCK).map(crc32c::crc32c).eq(sums.iter().copied());
        if !is_sound {
            return Err(damaged("wrong checksum"));
        }
        let skip = place(offset - begin);
        Ok(bytes.slice(skip..skip + length))
    }
}

/// Writes the content of an attachment and its checksums, for tools that work without a log. The caller syncs
/// the file.
///
/// # Errors
/// A write has failed.
pub fn write(content: impl Iterator<Item = Bytes>, out: &mut impl io::Write) -> io::Result<Attachment> {
    let mut running = RunningSums::default();
    for piece in content {
        running.add(&piece);
        out.write_all(&piece)?;
    }
    let sums = running.finish();
    out.write_all(&sums.encode())?;
    Ok(sums.attachment)
}

/// Computes the [`Sums`] of content that arrives in pieces.
#[derive(Default)]
struct RunningSums {
    length: u64,
    blocks: Vec<u32>,
    hash: Sha256,
}

impl RunningSums {
    fn add(&mut self, piece: &[u8]) {
        extend_block_sums(&mut self.blocks, self.length, piece);
        self.length += piece.len() as u64;
        self.hash.update(piece);
    }

    fn finish(self) -> Sums {
        let attachment = Attachment { length: self.length, hash: self.hash.finish() };
        Sums { attachment, blocks: self.blocks }
    }
}

/// An attachment that is being written.
pub(crate) struct Writing {
    number: u64,
    file: FileId,
    length: u64,
    sums: Deferred<RunningSums>,
    /// How many bytes have been synced.
    synced: u64,
    waiting: BTreeSet<Ticket>,
    whole: Option<Attachment>,
}

/// The attachments that are open or being written.
#[derive(Default)]
pub(crate) struct Attachments {
    writing: BTreeMap<Source, Writing>,
    /// The files that are open for reading, oldest first: attachment number, handle and checksums.
    open: Vec<(u64, FileId, Sums)>,
    /// The names of all attachment files, cached on first use.
    names: Option<BTreeSet<String>>,
}

/// Returns the file names in `names` that are temporary attachment files left by a crash.
pub(crate) fn obsolete(names: &[String]) -> impl Iterator<Item = String> {
    let drafts = [Source::Taken, Source::Fetched].map(draft);
    names.iter().filter(move |name| drafts.contains(&name.as_str())).cloned()
}

/// Methods for writing and reading attachments, the immutable files that snapshots refer to.
impl<D: Disk> Wal<D> {
    /// True if an attachment from `source` (this node or a peer) is currently being written.
    pub fn files_attachment(&self, source: Source) -> bool {
        self.attachments.writing.contains_key(&source)
    }

    /// Starts to write attachment `number` to a temporary file (a *draft*). Each source can have only one
    /// draft at a time. [`Completion::Filed`] reports when more data can be added.
    ///
    /// # Errors
    /// Fails if the file can't be created.
    pub fn begin_attachment(&mut self, source: Source, number: u64) -> Result<(), DiskError> {
        assert!(!self.files_attachment(source), "one draft of each kind at a time");
        let name = draft(source);
        let file =
            self.disk.open(name).map_err(|error| DiskError::new(format!("creating {name}"), &error))?;
        let waiting = BTreeSet::from([self.disk.set_len(file, 0)]);
        let sums = Deferred::new(RunningSums::default(), RunningSums::add);
        let writing = Writing { number, file, length: 0, sums, synced: 0, waiting, whole: None };
        self.attachments.writing.insert(source, writing);
        Ok(())
    }

    /// Appends `bytes` to the attachment that is being written, and returns its new length.
    pub fn add_to_attachment(&mut self, source: Source, bytes: Bytes) -> u64 {
        let draft_file = self.attachments.writing.get_mut(&source).expect("the draft was begun");
        let offset = draft_file.length;
        draft_file.length += bytes.len() as u64;
        draft_file.waiting.insert(self.disk.write_at(draft_file.file, offset, bytes.clone()));
        draft_file.sums.add(bytes, &mut self.disk);
        draft_file.length
    }

    /// Syncs the attachment's temporary file if enough unsynced data has accumulated.
    ///
    /// Call this after adding a batch of data, before waiting for [`Completion::Filed`]. Syncing within a
    /// batch would only be slower, because log writes queue behind the whole batch anyway.
    pub fn sync_attachment(&mut self, source: Source) {
        let draft_file = self.attachments.writing.get_mut(&source).expect("the draft was begun");
        if draft_file.length - draft_file.synced >= source.unsynced() {
            draft_file.synced = draft_file.length;
            draft_file.waiting.insert(self.disk.sync(draft_file.file));
        }
    }

    /// Finishes the attachment's temporary file (its *draft*). [`Completion::Attached`] reports when the file
    /// has been synced and renamed.
    ///
    /// # Errors
    /// Fails and abandons the draft if its length or hash doesn't match `expected`.
    pub fn finish_attachment(
        &mut self,
        source: Source,
        expected: Option<Attachment>,
    ) -> Result<(), io::Error> {
        let draft_file = self.attachments.writing.get_mut(&source).expect("the draft was begun");
        let sums = std::mem::take(&mut *draft_file.sums.get()).finish();
        let attachment = sums.attachment;
        if expected.is_some_and(|expected| expected != attachment) {
            self.give_up_attachment(source);
            return Err(damaged("the received file is not the expected one"));
        }
        draft_file.whole = Some(attachment);
        draft_file.waiting.insert(self.disk.write_at(draft_file.file, attachment.length, sums.encode()));
        draft_file.waiting.insert(self.disk.sync(draft_file.file));
        Ok(())
    }

    /// Returns the number and metadata of a complete draft that is waiting to be renamed.
    pub fn whole_attachment(&self, source: Source) -> Option<(u64, Attachment)> {
        let draft_file = self.attachments.writing.get(&source)?;
        Some((draft_file.number, draft_file.whole?))
    }

    /// Abandons the attachment that is being written, unless its final rename is already queued.
    pub fn give_up_attachment(&mut self, source: Source) {
        if self.is_renaming_attachment(source) {
            return;
        }
        if let Some(draft_file) = self.attachments.writing.remove(&source) {
            // Truncate the file instead of removing it. A removal would be queued behind other steps, and
            // could delete the next draft with this name.
            self.disk.set_len(draft_file.file, 0);
            self.disk.close(draft_file.file);
        }
    }

    /// True if the file with this number exists, and its trailer is valid and matches `attachment`.
    pub fn has_attachment(&mut self, number: u64, attachment: Attachment) -> bool {
        self.open_attachment(number)
            .is_ok_and(|place| self.attachments.open[place].2.attachment == attachment)
    }

    /// Reads a part of an attachment.
    ///
    /// # Errors
    /// Fails if the file is missing or unreadable, or the range is corrupt.
    pub fn read_attachment(&mut self, number: u64, offset: u64, length: usize) -> io::Result<Bytes> {
        let place = self.open_attachment(number)?;
        let (_, file, sums) = &self.attachments.open[place];
        let rest = usize::try_from(sums.attachment.length.saturating_sub(offset)).unwrap_or(usize::MAX);
        sums.part(offset, length.min(rest), |offset, length| self.disk.read_at(*file, offset, length))
    }

    fn open_attachment(&mut self, number: u64) -> io::Result<usize> {
        if let Some(place) = self.attachments.open.iter().position(|(known, ..)| *known == number) {
            return Ok(place);
        }
        let name = file_name(number);
        // Check that the file exists first, because `Disk::open` would create it.
        let names = match &mut self.attachments.names {
            Some(names) => names,
            names => {
                let all = self.disk.list()?.into_iter();
                names.insert(all.filter(|name| name.ends_with(SUFFIX)).collect())
            }
        };
        if !names.contains(&name) {
            return Err(io::ErrorKind::NotFound.into());
        }
        let file = self.disk.open(&name)?;
        let length = self.disk.len(file)?;
        let sums = match Sums::read(length, |offset, length| self.disk.read_at(file, offset, length)) {
            Ok(sums) => sums,
            Err(why) => {
                self.disk.close(file);
                return Err(why);
            }
        };
        if self.attachments.open.len() == MAX_OPEN_FILES {
            let (_, old, _) = self.attachments.open.remove(0);
            self.disk.close(old);
        }
        self.attachments.open.push((number, file, sums));
        Ok(self.attachments.open.len() - 1)
    }

    /// If `ticket` identifies a pending disk operation on an attachment, returns that attachment's source.
    pub(crate) fn attachment_source(&self, ticket: Ticket) -> Option<Source> {
        let mut writing = self.attachments.writing.iter();
        writing.find(|(_, draft_file)| draft_file.waiting.contains(&ticket)).map(|(source, _)| *source)
    }

    /// Handles the result of a disk operation on an attachment's draft.
    pub(crate) fn attachment_completed(
        &mut self,
        source: Source,
        ticket: Ticket,
        result: &io::Result<()>,
    ) -> Option<Completion> {
        let draft_file = self.attachments.writing.get_mut(&source)?;
        draft_file.waiting.remove(&ticket);
        if let Err(error) = result {
            let failure = DiskError::new(format!("writing {}", draft(source)), error);
            self.give_up_attachment(source);
            return Some(Completion::FilingGivenUp(source, failure));
        }
        if !draft_file.waiting.is_empty() {
            return None;
        }
        if draft_file.whole.is_none() {
            return Some(Completion::Filed(source));
        }
        let to = file_name(draft_file.number);
        self.queue_attachment_rename(source, draft(source).to_owned(), to);
        None
    }

    /// Finishes an attachment after its draft has been renamed.
    pub(crate) fn attachment_named(&mut self, source: Source) -> Completion {
        let draft_file = self.attachments.writing.remove(&source).expect("a renamed draft exists");
        self.disk.close(draft_file.file);
        if let Some(names) = &mut self.attachments.names {
            names.insert(file_name(draft_file.number));
        }
        // If the new file replaced an open file, close the stale handle.
        if let Some(place) =
            self.attachments.open.iter().position(|(number, ..)| *number == draft_file.number)
        {
            let (_, file, _) = self.attachments.open.remove(place);
            self.disk.close(file);
        }
        Completion::Attached(
            source,
            draft_file.number,
            draft_file.whole.expect("only complete drafts are renamed"),
        )
    }
}
