//! The server that these tests run, and scripts that start it.

use std::path::{Path, PathBuf};
use std::process::Command;

/// Returns the path of the in-memory test server from `examples/forgetful.rs`, which Cargo builds with the
/// tests.
pub(crate) fn forgetful() -> PathBuf {
    let tests = std::env::current_exe().unwrap();
    // The depth of a test program below the profile's directory is an implementation detail of Cargo.
    let mut candidates = tests.ancestors().map(|directory| directory.join("examples").join(crate::EXAMPLE));
    candidates.find(|path| path.is_file()).expect("Cargo has built the example")
}

/// Writes an executable script.
///
/// A subprocess writes the file to avoid `ETXTBSY`. If this process opened it, a child forked by another test
/// would hold it open until its `exec`, and the kernel won't execute a file that is open for writing.
pub(crate) fn write_script(path: &Path, text: &str) {
    let mut shell = Command::new("sh");
    shell.args(["-c", r#"printf %s "$1" >"$0" && chmod +x "$0""#]).arg(path).arg(text);
    assert!(shell.status().unwrap().success());
}
