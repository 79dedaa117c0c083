//! Parses the option files of MySQL and MariaDB, such as `~/.my.cnf`.
//!
//! Like the `mysql` client, this parser reads bytes, not characters. A comment may have any encoding, only a
//! line feed ends a line, and a byte order mark is an error. A file that `mysql` rejects is rejected here
//! too.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::{fs, io};

use itertools::Itertools as _;

use crate::url::environment::Environment;
use crate::url::error::{LineError, Problem};

/// The maximum nesting depth of `!include` directives, as in the `mysql` client.
const MAX_DEPTH: usize = 10;
/// The maximum line length, in bytes. Longer lines are rejected, because the `mysql` client would split them.
const MAX_LINE_LENGTH: usize = 4094;

/// One option from an option file. It doesn't implement `Debug`, because the value may be a password.
pub(super) struct FileOption {
    pub(super) file: PathBuf,
    /// The `[group]` that contains the option, in lower case.
    pub(super) group: String,
    /// The name, in lower case and with `-` for `_`.
    pub(super) name: String,
    pub(super) value: Option<Vec<u8>>,
}

/// The options of a file, and of the files that it includes.
pub(super) fn read(path: &Path, environment: &Environment) -> Result<Vec<FileOption>, Problem> {
    let mut reader = Reader { environment, options: Vec::new() };
    reader.read_file(path, 0)?;
    Ok(reader.options)
}

struct Reader<'a> {
    environment: &'a Environment,
    options: Vec<FileOption>,
}

impl Reader<'_> {
    fn read_file(&mut self, path: &Path, depth: usize) -> Result<(), Problem> {
        if depth > MAX_DEPTH {
            return Err(Problem::IncludeDepth { file: path.to_owned(), max: MAX_DEPTH });
        }
        let content = content_of(path)?;
        let mut group = None;
        for (line, number) in content.split(|byte| *byte == b'\n').zip(1..) {
            let error = |why| Problem::FileLine { file: path.to_owned(), line: number, why };
            match Line::parse(line).map_err(error)? {
                Line::Ignored => {}
                Line::Include(file) => {
                    let file = self.expand_home(file).map_err(error)?;
                    self.read_file(&file, depth + 1)?;
                }
                Line::IncludeDirectory(directory) => {
                    for file in option_files_in(directory)? {
                        self.read_file(&file, depth + 1)?;
                    }
                }
                Line::Group(name) => group = Some(name),
                Line::Option { name, value } => {
                    let group = group.clone().ok_or_else(|| error(LineError::NoGroup))?;
                    self.options.push(FileOption { file: path.to_owned(), group, name, value });
                }
            }
        }
        Ok(())
    }

    fn expand_home(&self, path: &Path) -> Result<PathBuf, LineError> {
        if !path.as_os_str().as_bytes().starts_with(b"~") {
            return Ok(path.to_owned());
        }
        let in_home = path.strip_prefix("~").ok().and_then(|rest| self.environment.in_home(rest));
        in_home.ok_or(LineError::UnknownHome)
    }
}

/// Reads an option file. Like the `mysql` client, treats a missing, inaccessible or world-writable file as
/// empty.
fn content_of(path: &Path) -> Result<Vec<u8>, Problem> {
    let is_world_writable = |about: fs::Metadata| about.is_file() && about.permissions().mode() & 0o002 != 0;
    if fs::metadata(path).is_ok_and(is_world_writable) {
        return Ok(Vec::new());
    }
    match fs::read(path) {
        Err(error) if [io::ErrorKind::NotFound, io::ErrorKind::PermissionDenied].contains(&error.kind()) => {
            Ok(Vec::new())
        }
        content => content.map_err(|why| Problem::UnreadableFile { file: path.to_owned(), why }),
    }
}

fn option_files_in(directory: &Path) -> Result<Vec<PathBuf>, Problem> {
    let entries = fs::read_dir(directory)
        .map_err(|why| Problem::UnreadableIncludeDirectory { directory: directory.to_owned(), why })?;
    let paths = entries.flatten().map(|entry| entry.path());
    Ok(paths.filter(|path| path.as_os_str().as_bytes().ends_with(b".cnf")).sorted().collect())
}

enum Line<'a> {
    /// An empty line, a comment or an unknown directive.
    Ignored,
    Include(&'a Path),
    IncludeDirectory(&'a Path),
    Group(String),
    Option {
        name: String,
        value: Option<Vec<u8>>,
    },
}

impl Line<'_> {
    fn parse(line: &[u8]) -> Result<Line<'_>, LineError> {
        if line.contains(&0) || line.starts_with("\u{feff}".as_bytes()) {
            return Err(LineError::Encoding);
        }
        if line.len() > MAX_LINE_LENGTH {
            return Err(LineError::TooLong { max: MAX_LINE_LENGTH });
        }
        match trim(line) {
            [] | [b'#' | b';', ..] => Ok(Line::Ignored),
            [b'!', directive @ ..] => Line::parse_directive(trim(directive)),
            [b'[', rest @ ..] => {
                let (name, _) = split_once(rest, |byte| byte == b']').ok_or(LineError::UnclosedGroup)?;
                Ok(Line::Group(lowercase(trim_end(name))))
            }
            option => {
                let option = strip_comment(option);
                let (name, value) = match split_once(option, |byte| byte == b'=') {
                    Some((name, value)) => (name, Some(unescape(unquote(trim(value))))),
                    None => (option, None),
                };
                Ok(Line::Option { name: lowercase(trim(name)).replace('_', "-"), value })
            }
        }
    }

    /// Parses an `!include` or `!includedir` directive. The path is the whole rest of the line, including any
    /// quotes and `#`.
    fn parse_directive(directive: &[u8]) -> Result<Line<'_>, LineError> {
        let (keyword, path) = split_once(directive, is_space).unwrap_or((directive, b""));
        let path = Path::new(OsStr::from_bytes(trim(path)));
        match keyword {
            b"include" | b"includedir" if path.as_os_str().is_empty() => Err(LineError::NoPath),
            b"include" => Ok(Line::Include(path)),
            b"includedir" => Ok(Line::IncludeDirectory(path)),
            _ => Ok(Line::Ignored),
        }
    }
}

/// Cuts the line at the first `#` outside of quotes. A quote may begin anywhere, so `it's#1` has no comment.
fn strip_comment(line: &[u8]) -> &[u8] {
    let mut quote = None;
    let mut is_escaped = false;
    for (position, &byte) in line.iter().enumerate() {
        match (byte, quote) {
            (b'#', None) => return &line[..position],
            (b'\'' | b'"', None) => quote = Some(byte),
            _ if quote == Some(byte) && !is_escaped => quote = None,
            _ => {}
        }
        is_escaped = quote.is_some() && byte == b'\\' && !is_escaped;
    }
    line
}

/// Removes quotes only if they are the first and the last byte.
fn unquote(value: &[u8]) -> &[u8] {
    match value {
        [b'\'', inside @ .., b'\''] | [b'"', inside @ .., b'"'] => inside,
        _ => value,
    }
}

fn unescape(value: &[u8]) -> Vec<u8> {
    let mut bytes = value.iter().copied();
    let mut unescaped = Vec::new();
    while let Some(byte) = bytes.next() {
        if byte != b'\\' {
            unescaped.push(byte);
            continue;
        }
        match bytes.next() {
            Some(b's') => unescaped.push(b' '),
            Some(b't') => unescaped.push(b'\t'),
            Some(b'n') => unescaped.push(b'\n'),
            Some(b'r') => unescaped.push(b'\r'),
            Some(b'b') => unescaped.push(b'\x08'),
            Some(escaped @ (b'"' | b'\'' | b'\\')) => unescaped.push(escaped),
            other => unescaped.extend(b"\\".iter().copied().chain(other)),
        }
    }
    unescaped
}

/// True if `byte` is white space in Latin-1, the encoding that `mysql` assumes for option files.
fn is_space(byte: u8) -> bool {
    matches!(byte, b'\t'..=b'\r' | b' ' | 0xa0)
}

fn trim(bytes: &[u8]) -> &[u8] {
    let spaces = bytes.iter().take_while(|byte| is_space(**byte)).count();
    trim_end(&bytes[spaces..])
}

fn trim_end(bytes: &[u8]) -> &[u8] {
    let spaces = bytes.iter().rev().take_while(|byte| is_space(**byte)).count();
    &bytes[..bytes.len() - spaces]
}

fn split_once(bytes: &[u8], is_separator: impl Fn(u8) -> bool) -> Option<(&[u8], &[u8])> {
    let position = bytes.iter().position(|byte| is_separator(*byte))?;
    Some((&bytes[..position], &bytes[position + 1..]))
}

fn lowercase(name: &[u8]) -> String {
    String::from_utf8_lossy(name).to_ascii_lowercase()
}
