//! Reads an ACL file, which has one `user NAME RULE...` line per user.
//!
//! As in Redis, spaces separate the words and quotes have no special meaning. We also accept comment lines,
//! and the byte order mark and CRLF line endings that Windows editors write.

use std::fs;
use std::path::Path;

use super::{LoadError, UserError, Users};

/// The limit for the size of the file. It keeps `ACL LOAD` from stalling the event loop.
pub(super) const MAX_FILE_BYTES: u64 = 2 << 20;
const UTF8_BOM: &[u8] = b"\xef\xbb\xbf";

pub(super) fn read(path: &Path) -> Result<Users, LoadError> {
    let unreadable = |source| LoadError::Unreadable { path: path.to_owned(), source };
    // Accept only regular files, because reading a pipe could block forever.
    let metadata = fs::metadata(path).map_err(unreadable)?;
    if !metadata.is_file() || metadata.len() > MAX_FILE_BYTES {
        return Err(LoadError::InvalidFile(path.to_owned()));
    }
    parse(path, &fs::read(path).map_err(unreadable)?)
}

pub(super) fn parse(path: &Path, bytes: &[u8]) -> Result<Users, LoadError> {
    let bytes = bytes.strip_prefix(UTF8_BOM).unwrap_or(bytes);
    let mut users = Users::default();
    for (line, text) in (1..).zip(bytes.split(|byte| *byte == b'\n')) {
        parse_line(text.trim_ascii(), &mut users).map_err(|source| LoadError::Line {
            path: path.to_owned(),
            line,
            source,
        })?;
    }
    Ok(users)
}

fn parse_line(line: &[u8], users: &mut Users) -> Result<(), UserError> {
    // Check the encoding before skipping `#` lines. Otherwise, a UTF-16 file or one with CR line endings
    // could pass as one long comment that defines no users.
    if line.contains(&0) {
        return Err(UserError::NotUtf8);
    }
    if line.contains(&b'\r') {
        return Err(UserError::ControlCharacter);
    }
    if line.is_empty() || line.starts_with(b"#") {
        return Ok(());
    }

    // Reject control characters. Redis would treat a tab as part of a password or pattern, which is almost
    // certainly a mistake.
    if line.iter().any(u8::is_ascii_control) {
        return Err(UserError::ControlCharacter);
    }
    let line = str::from_utf8(line).map_err(|_| UserError::NotUtf8)?;
    let words: Vec<&str> = line.split_ascii_whitespace().collect();
    match &words[..] {
        ["user", definition @ ..] => users.define(definition),
        _ => Err(UserError::Syntax),
    }
}
