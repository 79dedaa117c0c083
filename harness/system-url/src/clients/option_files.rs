//! The option files of MySQL and MariaDB, such as `~/.my.cnf`.

use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::{fs, io};

use itertools::Itertools as _;

use crate::error::Problem;

/// How deeply files may include each other, as in the client.
const MAX_DEPTH: usize = 10;

/// A line of a file. It may be a password, so it cannot be printed.
pub(super) struct FileOption {
    pub(super) file: PathBuf,
    pub(super) group: String,
    pub(super) name: String,
    pub(super) value: Option<String>,
}

/// The options of a file, and of the files that it includes.
pub(super) fn read(path: &Path) -> Result<Vec<FileOption>, Problem> {
    let mut options = Vec::new();
    read_into(path, 0, &mut options)?;
    Ok(options)
}

fn read_into(path: &Path, depth: usize, options: &mut Vec<FileOption>) -> Result<(), Problem> {
    if depth > MAX_DEPTH {
        return Err(Problem::IncludeDepth { file: path.to_owned(), max: MAX_DEPTH });
    }
    // The client ignores a file that every user can change.
    if fs::metadata(path).is_ok_and(|about| about.is_file() && about.permissions().mode() & 0o002 != 0) {
        return Ok(());
    }
    let text = match history::read_text(path) {
        Ok(text) => text,
        // The client skips a file that it cannot open, too.
        Err(error) if [io::ErrorKind::NotFound, io::ErrorKind::PermissionDenied].contains(&error.kind()) => {
            return Ok(());
        }
        Err(why) => return Err(Problem::UnreadableFile { file: path.to_owned(), why }),
    };
    let mut group = String::new();
    for line in text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with(['#', ';'])) {
        if let Some(folder) = line.strip_prefix("!includedir") {
            for file in files_in(Path::new(folder.trim())) {
                read_into(&file, depth + 1, options)?;
            }
        } else if let Some(file) = line.strip_prefix("!include") {
            read_into(Path::new(file.trim()), depth + 1, options)?;
        } else if let Some(rest) = line.strip_prefix('[') {
            group = rest.split(']').next().unwrap_or_default().trim().to_lowercase();
        } else {
            let (name, value) = name_and_value(line);
            options.push(FileOption { file: path.to_owned(), group: group.clone(), name, value });
        }
    }
    Ok(())
}

fn files_in(folder: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    let paths = fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path());
    paths.filter(|path| path.extension().is_some_and(|ending| ending == "cnf")).sorted()
}

/// `skip-ssl` is `ssl=0`, and `loose-` only says that an option may be unknown.
fn name_and_value(line: &str) -> (String, Option<String>) {
    let (name, value) = match line.split_once('=').filter(|(name, _)| !name.contains('#')) {
        Some((name, value)) => (name, Some(unquoted(value.trim()))),
        None => (line.split('#').next().unwrap_or_default(), None),
    };
    let name = name.trim().replace('_', "-");
    let name = name.strip_prefix("loose-").unwrap_or(&name);
    match name.strip_prefix("skip-").or(name.strip_prefix("disable-")) {
        Some(switch) if switch.starts_with("ssl") => (switch.to_owned(), Some("0".to_owned())),
        _ => (name.strip_prefix("enable-").unwrap_or(name).to_owned(), value),
    }
}

/// Outside of quotes, `#` begins a comment.
fn unquoted(text: &str) -> String {
    let quoted =
        ['"', '\''].into_iter().find_map(|quote| Some(text.strip_prefix(quote)?.rsplit_once(quote)?.0));
    let mut letters = quoted.unwrap_or_else(|| text.split('#').next().unwrap_or_default().trim_end()).chars();
    let mut value = String::new();
    while let Some(letter) = letters.next() {
        if letter != '\\' {
            value.push(letter);
            continue;
        }
        match letters.next() {
            Some('s') => value.push(' '),
            Some('t') => value.push('\t'),
            Some('n') => value.push('\n'),
            Some('r') => value.push('\r'),
            Some('b') => value.push('\x08'),
            Some(escaped @ ('"' | '\'' | '\\')) => value.push(escaped),
            other => value.extend(['\\'].into_iter().chain(other)),
        }
    }
    value
}

/// The value of a switch as `1` or `0`. Any other value stays as it is.
pub(super) fn as_digit(value: &str) -> &str {
    match value.to_lowercase().as_str() {
        "on" | "true" => "1",
        "off" | "false" => "0",
        _ => value,
    }
}
