//! Protects the files in a run directory that don't hold [captured](crate::capture) output.
//!
//! Data, configuration and captured packets must stay intact, so they are made readable only by their owner.
//! That happens when the run ends, because a node may switch to another user who needs its configuration. A
//! log that a node has opened itself is redacted at that point. If the run is killed, a helper process makes
//! all of these private instead.

use std::fs::{self, File, Permissions};
use std::io::{self, Write as _};
use std::os::unix::fs::{OpenOptionsExt as _, PermissionsExt as _};
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use super::{NODES, ONE_SHOT};

/// The extensions of the harness's own files. They are redacted field by field when they are written, so that
/// they still parse.
const OWN_EXTENSIONS: [&str; 4] = ["json", "jsonl", "toml", "html"];

/// The helper's shell script. Unless it receives a line first, it protects the run directory `$1` when its
/// standard input closes.
const GUARD: &str = r#"read -r line && exit
cd "$1" || exit
find nodes one-shot -mindepth 2 -maxdepth 2 ! -type l ! -name stdout ! -name stderr -exec chmod go-rwx {} +
chmod go-rwx ./*.pcapng"#;

/// Creates a file that only its owner can read.
pub(crate) fn create_private(path: &Path) -> io::Result<File> {
    File::options().write(true).create(true).truncate(true).mode(0o600).open(path)
}

/// A helper process that makes the unredacted files of a run private, if this process is killed or drops it.
pub(crate) struct PrivacyGuard(Child);

impl PrivacyGuard {
    pub(crate) fn start(run: &Path) -> io::Result<PrivacyGuard> {
        let mut command = Command::new("/bin/sh");
        // Give the helper its own process group, so that Ctrl-C doesn't kill it.
        command.args(["-c", GUARD, "privacy"]).arg(run).process_group(0);
        command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null()).spawn().map(PrivacyGuard)
    }

    /// Stops the helper without any effect. Call this after [`protect_files`].
    pub(crate) fn dismiss(mut self) {
        if let Some(input) = &mut self.0.stdin {
            drop(writeln!(input));
        }
    }
}

impl Drop for PrivacyGuard {
    fn drop(&mut self) {
        // `wait` closes the helper's standard input.
        drop(self.0.wait());
    }
}

/// Makes the files that programs have written into a run directory private, except for the logs that `redact`
/// accepts. `redact` returns true if it has made a log safe to upload.
pub(crate) fn protect_files(run: &Path, redact: &dyn Fn(&Path) -> bool) {
    let list = |directory: &Path| -> Vec<_> {
        fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path()).collect()
    };
    let is_own = |path: &Path| {
        path.ends_with("nodes.log") || OWN_EXTENSIONS.iter().any(|own| path.extension() == Some(own.as_ref()))
    };
    let of_run = list(run).into_iter().filter(|path| path.is_file() && !is_own(path));
    let nodes = [NODES, ONE_SHOT].into_iter().flat_map(|name| list(&run.join(name)));
    for path in of_run.chain(nodes.flat_map(|node| list(&node))).filter(|path| !path.is_symlink()) {
        let is_log = path.is_file() && path.extension() != Some("pcapng".as_ref());
        if is_log && redact(&path) {
            continue;
        }
        let mode = if path.is_dir() { 0o700 } else { 0o600 };
        if let Err(error) = fs::set_permissions(&path, Permissions::from_mode(mode)) {
            tracing::warn!("can't protect the secrets in {}: {error}", path.display());
        }
    }
}
