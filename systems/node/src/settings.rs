//! Helpers for converting an etcd or Redis configuration to our servers' command-line flags.
//!
//! A setting becomes the flag of the same name, unless the command line has that flag. Each server decides
//! how to handle settings that have no matching flag.

use std::ffi::OsString;
use std::fs::File;
use std::io::Read as _;
use std::path::Path;

use clap::{Arg, Command};

/// The size limit for a configuration file, in MiB. A larger file was probably named by mistake.
const MAX_FILE_MIB: u64 = 16;

/// Finds a flag by its long name or an alias. Only flags that take a value are considered.
pub fn flag_named<'a>(command: &'a Command, name: &str) -> Option<&'a Arg> {
    let is_named = |flag: &&Arg| names_of(flag).any(|known| known == name);
    command.get_arguments().filter(|flag| flag.get_action().takes_values()).find(is_named)
}

/// Whether the command line has this flag.
pub fn is_given(flag: &Arg, arguments: &[OsString]) -> bool {
    arguments.iter().filter_map(name_in).any(|given| names_of(flag).any(|name| name == given))
}

/// The name in `--name` or `--name=value`.
pub fn name_in(argument: &OsString) -> Option<&str> {
    let flag = argument.as_encoded_bytes().strip_prefix(b"--")?;
    str::from_utf8(flag.split(|byte| *byte == b'=').next()?).ok()
}

fn names_of(flag: &Arg) -> impl Iterator<Item = &str> {
    flag.get_long().into_iter().chain(flag.get_all_aliases().unwrap_or_default())
}

/// Reads a configuration file.
///
/// # Errors
/// It cannot be read, is larger than 16 MiB, or is neither UTF-8 nor UTF-16. The message names the file.
pub fn read(path: &Path) -> Result<String, String> {
    let failure = |why: &dyn std::fmt::Display| format!("{}: {why}", path.display());
    let limit = MAX_FILE_MIB << 20;
    let mut bytes = Vec::new();
    let file = File::open(path).map_err(|why| failure(&why))?;
    file.take(limit + 1).read_to_end(&mut bytes).map_err(|why| failure(&why))?;
    if bytes.len() as u64 > limit {
        return Err(failure(&format!(
            "this file is larger than {MAX_FILE_MIB} MiB; is it the configuration file?"
        )));
    }
    decode(&bytes).ok_or_else(|| failure(&"this file is not UTF-8; save it in that encoding"))
}

/// Decodes a file that may contain a password. Returns `None` unless it is valid UTF-8, or valid UTF-16 with
/// a byte order mark.
pub(crate) fn decode(bytes: &[u8]) -> Option<String> {
    let text = history::text::decode(bytes).ok()?;
    // The decoder replaces invalid UTF-16 with U+FFFD, which would silently change a password.
    let is_altered = text.contains(char::REPLACEMENT_CHARACTER) && str::from_utf8(bytes).is_err();
    (!is_altered && !text.contains('\0')).then_some(text)
}
