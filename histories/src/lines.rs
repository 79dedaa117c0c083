//! Reads lines of limited length.
//!
//! A file that is not a history may be endless or contain no newlines. Without a limit, the reader would run
//! out of memory before it could report an error.

use std::io::{self, BufRead};

/// The line length limit, about a thousand times the longest line seen in a real history.
pub(crate) const MAX_LINE_BYTES: usize = 64 << 20;

/// Appends the next line and its newline to `bytes`, stopping after `max_bytes + 1` bytes. Returns the number
/// of bytes read.
pub(crate) fn read_line(from: &mut impl BufRead, bytes: &mut Vec<u8>, max_bytes: usize) -> io::Result<usize> {
    io::Read::take(from, max_bytes as u64 + 1).read_until(b'\n', bytes)
}
