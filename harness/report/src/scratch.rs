//! A temporary directory that is deleted even if the harness is killed.

use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::{fs, io};

/// A shell script that waits for the harness to close the pipe, and then deletes the directory. It retries
/// once, in case a program made a directory read-only or was still being killed.
const CLEANER: &str = r#"read -r _; rm -rf "$1" || { sleep 1; chmod -R u+rwx "$1"; rm -rf "$1"; }"#;

/// A temporary directory. A separate process deletes it when this value is dropped or the harness exits.
pub struct Scratch {
    path: PathBuf,
    cleaner: Child,
}

impl Scratch {
    /// Creates a directory in `parent` whose name starts with `prefix`.
    pub fn create(parent: &Path, prefix: &str) -> io::Result<Scratch> {
        let private = fs::Permissions::from_mode(0o700);
        let directory = tempfile::Builder::new().prefix(prefix).permissions(private).tempdir_in(parent)?;

        // Run the cleaner in its own process group, so that Ctrl-C doesn't kill it.
        let cleaner = Command::new("/bin/sh")
            .args(["-c", CLEANER, "cleaner"])
            .arg(directory.path())
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .process_group(0)
            .spawn()?;
        Ok(Scratch { path: directory.keep(), cleaner })
    }

    /// Returns the path of the directory.
    pub fn path(&self) -> &Path {
        &self.path
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        // `wait` closes the cleaner's stdin first, which triggers the deletion.
        let _ = self.cleaner.wait();
    }
}
