//! Cuts output into blocks that can be redacted one at a time, because no secret spans two of them.

use std::borrow::Cow;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;

use super::file::to_usize;
use super::{Redactor, Replacement};

/// The maximum size of a block.
pub(super) const BLOCK: usize = 64 << 10;
/// The number of bytes that are held back from a line that is longer than a block, because they may be the
/// start of a secret.
const OVERLAP: usize = 16 << 10;

/// The first `length` bytes of some output, with the secrets in them.
pub(super) struct Block {
    pub(super) length: usize,
    pub(super) secrets: Vec<Replacement>,
}

impl Block {
    /// Returns the block at the start of `output`, which has at most [`BLOCK`] bytes. Returns `None` if there
    /// is only an unfinished line, unless `is_last` says that nothing follows.
    pub(super) fn first(output: &[u8], is_last: bool, find: &Finder<'_>) -> Option<Block> {
        if output.contains(&b'\n') {
            let length = output.iter().rposition(|byte| *byte == b'\n')? + 1;
            return Some(Block { length, secrets: find.secrets(&output[..length]) });
        }
        if is_last && !output.is_empty() {
            // Search strictly, because a kill may have cut the line in the middle of a secret.
            let strict = Finder { is_strict: true, ..*find };
            return Some(Block { length: output.len(), secrets: strict.secrets(output) });
        }
        if output.len() < BLOCK {
            return None;
        }
        let mut secrets = find.secrets(output);
        secrets.retain(|(range, _)| range.start < BLOCK - OVERLAP);
        let length = secrets.last().map_or(0, |(range, _)| range.end).max(BLOCK - OVERLAP);
        Some(Block { length, secrets })
    }
}

/// Finds the secrets in the output of one program.
#[derive(Clone, Copy)]
pub(super) struct Finder<'a> {
    pub(super) redactor: &'a dyn Redactor,
    pub(super) is_strict: bool,
}

impl Finder<'_> {
    pub(super) fn secrets(&self, output: &[u8]) -> Vec<Replacement> {
        if self.redactor.count() == 0 {
            return Vec::new();
        }
        self.redactor.find(&as_text(output), self.is_strict)
    }
}

type ReadAt<'a> = dyn Fn(u64, &mut [u8]) -> io::Result<()> + 'a;
type Visit<'a> = dyn FnMut(&[u8], &[Replacement]) + 'a;

/// Calls `visit` with each block between two offsets, and with its secrets.
pub(super) fn for_each_block(
    mut offset: u64,
    end: u64,
    finder: &Finder<'_>,
    read: &ReadAt<'_>,
    visit: &mut Visit<'_>,
) -> io::Result<()> {
    loop {
        let mut output = vec![0; to_usize(end - offset).min(BLOCK)];
        read(offset, &mut output)?;
        let is_last = offset + output.len() as u64 == end;
        let Some(Block { length, secrets }) = Block::first(&output, is_last, finder) else { return Ok(()) };
        visit(&output[..length], &secrets);
        offset += length as u64;
    }
}

/// True if a file may hold a secret in its first `length` bytes.
pub(super) fn has_secrets(file: &File, length: u64, finder: &Finder<'_>) -> bool {
    let mut is_found = false;
    let read = |offset, buffer: &mut [u8]| file.read_exact_at(buffer, offset);
    let scanned = for_each_block(0, length, finder, &read, &mut |_, secrets| is_found |= !secrets.is_empty());
    is_found || scanned.is_err()
}

/// Converts output to text of the same length, with `?` for each byte that isn't valid UTF-8.
fn as_text(output: &[u8]) -> Cow<'_, str> {
    if let Ok(text) = str::from_utf8(output) {
        return Cow::Borrowed(text);
    }
    let mut text = String::with_capacity(output.len());
    for chunk in output.utf8_chunks() {
        text.push_str(chunk.valid());
        text.extend(chunk.invalid().iter().map(|_| '?'));
    }
    Cow::Owned(text)
}
