//! Runs `harness check` within a unit test.

use std::ffi::OsString;
use std::fs;

use checker::Budget;

use super::{check_files, report};
use crate::command_line::{Command, Harness};

/// Checks files with these contents as one history. Returns the output, or the error message.
pub(super) fn check(files: &[impl AsRef<[u8]>], flags: &str) -> String {
    let directory = tempfile::tempdir().unwrap();
    let mut words: Vec<OsString> = vec!["harness".into(), "check".into()];
    for (number, content) in files.iter().enumerate() {
        let path = directory.path().join(number.to_string());
        fs::write(&path, content).unwrap();
        words.push(path.into());
    }
    words.extend(flags.split_whitespace().map(OsString::from));
    let Command::Check(args) = Harness::parse_from_words(words).unwrap().command else { unreachable!() };
    match check_files(&args.files, &args, &Budget::default()) {
        Ok(checked) => report::text("history", &checked),
        Err(error) => error.why().to_string(),
    }
}
