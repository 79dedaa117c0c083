//! Runs `harness check` within a unit test.

use std::ffi::OsString;
use std::fs;
use std::path::PathBuf;

use checker::Budget;

use super::{check_files, output};
use crate::command_line::{Command, Harness};

/// Checks files with these contents as one history. Returns the output, or the error message.
pub(super) fn check(files: &[impl AsRef<[u8]>], flags: &str) -> String {
    let directory = tempfile::tempdir().unwrap();
    let mut paths = Vec::new();
    for (number, content) in files.iter().enumerate() {
        let path = directory.path().join(number.to_string());
        fs::write(&path, content).unwrap();
        paths.push(path);
    }
    check_paths(&paths, flags)
}

/// Checks these files or directories as one history. Returns the output, or the error message.
pub(super) fn check_paths(paths: &[PathBuf], flags: &str) -> String {
    let mut words: Vec<OsString> = vec!["harness".into(), "check".into()];
    words.extend(paths.iter().map(OsString::from));
    words.extend(flags.split_whitespace().map(OsString::from));
    let Command::Check(args) = Harness::parse_from_words(&words).unwrap().command else { unreachable!() };
    match check_files(&args.files, &args, &Budget::default()) {
        Ok(checked) => output::details(&checked) + &output::terminal_summary("history", &checked).to_string(),
        Err(error) => error.why().to_owned(),
    }
}
