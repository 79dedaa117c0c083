//! An output file, together with the differences between it and the real output.
//!
//! Most output has no secrets, so the file holds nearly all of it. Only the parts that were redacted or left
//! out stay in memory, as *patches*. Applying the patches to the file restores the real output.

use std::collections::{HashSet, VecDeque};
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::PathBuf;
use std::sync::Arc;

use super::Replacement;

/// The memory for the distinct bytes of one file's patches. Beyond it, the oldest output can no longer be
/// restored.
const MAX_PATCH_BYTES: usize = 64 << 20;
/// The number of patches at which the same happens. Each takes 32 bytes, which is far less than an op.
const MAX_PATCHES: usize = 1 << 24;
const OMISSION: &str = "[output omitted, because the disk is nearly full]\n";

/// Offsets of the same point in the real output and in the file.
#[derive(Clone, Copy, Default)]
struct Position {
    real: u64,
    file: u64,
}

/// A part of the real output that the file doesn't have.
struct Patch {
    real: Arc<[u8]>,
    end: Position,
}

pub(super) struct OutputFile {
    pub(super) path: PathBuf,
    patches: VecDeque<Patch>,
    /// The redacted secrets. Patches share them, because a node may log a token in every line.
    secrets: HashSet<Arc<[u8]>>,
    patch_bytes: usize,
    /// The earliest point that can be restored.
    start: Position,
    end: Position,
    /// True if the file ends with a note that output was omitted.
    is_omitting: bool,
}

impl OutputFile {
    /// Prepares to append to a file that already has `length` bytes.
    pub(super) fn new(path: PathBuf, length: u64) -> OutputFile {
        let start = Position { real: 0, file: length };
        OutputFile {
            path,
            patches: VecDeque::new(),
            secrets: HashSet::new(),
            patch_bytes: 0,
            start,
            end: start,
            is_omitting: false,
        }
    }

    /// Returns the offset of the earliest real output that can be read.
    pub(super) fn start(&self) -> u64 {
        self.start.real
    }

    /// Returns the number of bytes of real output so far.
    pub(super) fn end(&self) -> u64 {
        self.end.real
    }

    pub(super) fn file_length(&self) -> u64 {
        self.end.file
    }

    /// Appends output with its secrets replaced. If the write fails, the output counts as omitted.
    pub(super) fn append(&mut self, real: &[u8], secrets: &[Replacement]) {
        let mut redacted = Vec::with_capacity(real.len());
        let mut patches = Vec::new();
        let mut copied = 0;
        for (range, replacement) in secrets {
            redacted.extend_from_slice(&real[copied..range.start]);
            redacted.extend_from_slice(replacement.as_bytes());
            copied = range.end;
            let end =
                Position { real: self.end.real + copied as u64, file: self.end.file + redacted.len() as u64 };
            patches.push((&real[range.clone()], end));
        }
        redacted.extend_from_slice(&real[copied..]);

        if self.write(&redacted).is_err() {
            self.omit(real);
            return;
        }
        self.is_omitting = false;
        self.end.real += real.len() as u64;
        for (secret, end) in patches {
            let real = self.shared(secret);
            self.add_patch(Patch { real, end });
        }
    }

    /// Keeps output only in memory, and marks the gap in the file.
    pub(super) fn omit(&mut self, real: &[u8]) {
        if !self.is_omitting {
            self.is_omitting = self.write(OMISSION.as_bytes()).is_ok();
        }
        self.end.real += real.len() as u64;
        self.patch_bytes += real.len();
        self.add_patch(Patch { real: real.into(), end: self.end });
    }

    fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        let file = File::options().write(true).open(&self.path)?;
        // Remove a partial write, which would be mistaken for the output that follows.
        file.write_all_at(bytes, self.end.file).inspect_err(|_| drop(file.set_len(self.end.file)))?;
        self.end.file += bytes.len() as u64;
        Ok(())
    }

    /// Returns the one copy of a secret's text.
    fn shared(&mut self, secret: &[u8]) -> Arc<[u8]> {
        if let Some(known) = self.secrets.get(secret) {
            return Arc::clone(known);
        }
        let new = Arc::<[u8]>::from(secret);
        self.patch_bytes += secret.len();
        self.secrets.insert(Arc::clone(&new));
        new
    }

    fn add_patch(&mut self, patch: Patch) {
        self.patches.push_back(patch);
        while (self.patch_bytes > MAX_PATCH_BYTES || self.patches.len() > MAX_PATCHES)
            && let Some(oldest) = self.patches.pop_front()
        {
            // Forget a secret if only this patch and the set still refer to it.
            if Arc::strong_count(&oldest.real) == 2 {
                self.secrets.remove(&*oldest.real);
            }
            if Arc::strong_count(&oldest.real) == 1 {
                self.patch_bytes -= oldest.real.len();
            }
            self.start = oldest.end;
        }
    }

    /// Fills `buffer` with the real output at `offset`, without going past [`OutputFile::end`]. Fails
    /// if that output is lost, for example because a node has deleted the file.
    pub(super) fn read(&self, mut offset: u64, mut buffer: &mut [u8]) -> io::Result<()> {
        if offset < self.start.real {
            return Err(io::ErrorKind::NotFound.into());
        }
        let mut file: Option<File> = None;
        let mut next = self.patches.partition_point(|patch| patch.end.real <= offset);
        while !buffer.is_empty() {
            // Alternate between the patches and the parts of the file between them.
            let patch = self.patches.get(next);
            let patch_start = patch.map_or(u64::MAX, |patch| patch.end.real - patch.real.len() as u64);
            let length = if let Some(patch) = patch
                && offset >= patch_start
            {
                let rest = &patch.real[to_usize(offset - patch_start)..];
                let length = rest.len().min(buffer.len());
                buffer[..length].copy_from_slice(&rest[..length]);
                next += 1;
                length
            } else {
                let previous = next.checked_sub(1).map_or(self.start, |index| self.patches[index].end);
                let length = to_usize(patch_start - offset).min(buffer.len());
                let opened = file.take().map_or_else(|| File::open(&self.path), Ok)?;
                opened.read_exact_at(&mut buffer[..length], previous.file + (offset - previous.real))?;
                file = Some(opened);
                length
            };
            offset += length as u64;
            buffer = &mut buffer[length..];
        }
        Ok(())
    }

    /// Creates an empty file that can take this one's place. Output that is already lost stays lost.
    pub(super) fn successor(&self) -> io::Result<OutputFile> {
        let path = self.path.with_added_extension("new");
        File::create(&path)?;
        let start = Position { real: self.start.real, file: 0 };
        Ok(OutputFile { start, end: start, ..OutputFile::new(path, 0) })
    }
}

pub(super) fn to_usize(length: u64) -> usize {
    usize::try_from(length).unwrap_or(usize::MAX)
}
