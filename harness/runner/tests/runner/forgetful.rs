//! The server that these tests run, and scripts that start it.

use std::path::{Path, PathBuf};
use std::process::Command;

/// The server of `examples/forgetful.rs`, which cargo builds beside the tests.
pub(crate) fn forgetful() -> PathBuf {
    let tests = std::env::current_exe().unwrap();
    tests.ancestors().nth(2).unwrap().join("examples/forgetful")
}

/// Writes an executable script.
///
/// Another process writes it. If this one opened the file, a child that another test starts meanwhile would hold it open
/// until its `exec`, and the kernel runs no file that is open for writing.
pub(crate) fn write_script(path: &Path, text: &str) {
    let mut shell = Command::new("sh");
    shell.args(["-c", r#"printf %s "$1" >"$0" && chmod +x "$0""#]).arg(path).arg(text);
    assert!(shell.status().unwrap().success());
}
