//! A temporary folder that disappears even if the harness is killed.

use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::{env, fs, io};

use frontend::flags::quote;

/// Waits until the harness has closed the pipe, and deletes the folder. The second attempt is for folders that a check
/// has made read-only, and for checks that were still being killed.
const CLEANER: &str = r#"read -r _; rm -rf "$1" || { sleep 1; chmod -R u+rwx "$1"; rm -rf "$1"; }"#;

/// The folder. Its path needs no quotes in a shell, so a placeholder works both inside and outside of quotes.
pub(crate) struct Scratch {
    path: PathBuf,
    cleaner: Child,
}

impl Scratch {
    pub(crate) fn create() -> io::Result<Scratch> {
        let is_plain = |path: &PathBuf| path.to_str().is_some_and(|text| quote(text) == text);
        let parent = env::temp_dir().canonicalize().ok().filter(is_plain).unwrap_or_else(|| "/tmp".into());
        let private = fs::Permissions::from_mode(0o700);
        let folder =
            tempfile::Builder::new().prefix("harness-crash-").permissions(private).tempdir_in(parent)?;

        // In its own group, so Ctrl-C does not reach it.
        let cleaner = Command::new("/bin/sh")
            .args(["-c", CLEANER, "cleaner"])
            .arg(folder.path())
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .process_group(0)
            .spawn()?;
        Ok(Scratch { path: folder.keep(), cleaner })
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        // This closes the pipe first.
        let _ = self.cleaner.wait();
    }
}
