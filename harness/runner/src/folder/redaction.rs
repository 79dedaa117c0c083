//! Makes the files that other programs have written into a run directory safe to upload.
//!
//! Nodes and commands write straight to their output files, because a pipe would change their timing and
//! could lose their final output. So these files are redacted when the run ends. Data, configuration and
//! captured packets must stay intact, so they are made readable only by their owner instead.

use std::fs::{self, File, Permissions};
use std::io::{self, BufRead as _, BufReader, BufWriter, Read as _, Write as _};
use std::os::unix::fs::{OpenOptionsExt as _, PermissionsExt as _};
use std::path::Path;

use super::{NODES, ONE_SHOT};
use crate::settings::secrets::Secrets;

/// The extensions of the harness's own files, which are skipped here. They are redacted field by field when
/// they are written, so that they still parse.
const OWN_EXTENSIONS: [&str; 5] = ["json", "jsonl", "toml", "html", "log"];
/// The block size for redacting a file. Each block is extended to the next newline, by at most `MAX_LINE`
/// bytes, so that it doesn't split a secret.
const BLOCK: u64 = 16 << 10;
const MAX_LINE: u64 = 16 << 20;

/// Creates a file that only its owner can read.
pub(crate) fn create_private(path: &Path) -> io::Result<File> {
    File::options().write(true).create(true).truncate(true).mode(0o600).open(path)
}

/// Redacts the output files in a run directory, and makes the files that can't be redacted private.
pub(crate) fn redact_output(run: &Path, secrets: &Secrets) {
    let list = |directory: &Path| -> Vec<_> {
        fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path()).collect()
    };
    let is_own = |path: &Path| OWN_EXTENSIONS.iter().any(|own| path.extension() == Some(own.as_ref()));
    let of_run = list(run).into_iter().filter(|path| path.is_file() && !is_own(path));
    let nodes = [NODES, ONE_SHOT].into_iter().flat_map(|name| list(&run.join(name)));
    for path in of_run.chain(nodes.flat_map(|node| list(&node))).filter(|path| !path.is_symlink()) {
        let result = if path.is_dir() {
            fs::set_permissions(&path, Permissions::from_mode(0o700))
        } else if path.extension() == Some("pcapng".as_ref()) {
            fs::set_permissions(&path, Permissions::from_mode(0o600))
        } else if path.is_file() && secrets.affects_logs() {
            let temporary = path.with_added_extension("new");
            redact_file(&path, &temporary, secrets).inspect_err(|_| {
                // If redaction fails, for example on a full disk, keep the log but make it private.
                drop(fs::remove_file(&temporary));
                drop(fs::set_permissions(&path, Permissions::from_mode(0o600)));
            })
        } else {
            continue;
        };
        if let Err(error) = result {
            tracing::warn!("can't protect the secrets in {}: {error}", path.display());
        }
    }
}

fn redact_file(path: &Path, temporary: &Path, secrets: &Secrets) -> io::Result<()> {
    let mut reader = BufReader::with_capacity(1 << 18, File::open(path)?);
    // Create the redacted copy only when the first secret is found, because most files contain none.
    let mut copy: Option<BufWriter<File>> = None;
    let mut offset = 0;
    loop {
        let mut block = Vec::new();
        reader.by_ref().take(BLOCK).read_to_end(&mut block)?;
        reader.by_ref().take(MAX_LINE).read_until(b'\n', &mut block)?;
        if block.is_empty() {
            let Some(mut copy) = copy else { return Ok(()) };
            copy.flush()?;
            fs::set_permissions(temporary, fs::metadata(path)?.permissions())?;
            return fs::rename(temporary, path);
        }
        let text = String::from_utf8_lossy(&block);
        let redacted = secrets.concealed_log(&text);
        let is_changed = redacted != text;
        if is_changed && copy.is_none() {
            let mut unchanged = File::open(path)?.take(offset);
            io::copy(
                &mut unchanged,
                copy.insert(BufWriter::with_capacity(1 << 18, create_private(temporary)?)),
            )?;
        }
        if let Some(copy) = &mut copy {
            copy.write_all(if is_changed { redacted.as_bytes() } else { &block })?;
        }
        offset += block.len() as u64;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secret_across_a_block_boundary_is_replaced_and_the_rest_is_kept() {
        let secrets = Secrets::default();
        secrets.learn_password("hush-hush-hush");
        let block = usize::try_from(BLOCK).unwrap();
        let content = |word: &str| {
            [&vec![0xff; block][..], b"\n", &vec![b' '; block - 5], word.as_bytes(), b"\nno newline"].concat()
        };
        let run = tempfile::tempdir().unwrap();
        let path = run.path().join("setup");
        fs::write(&path, content("hush-hush-hush")).unwrap();

        redact_output(run.path(), &secrets);
        assert!(fs::read(path).unwrap() == content("[redacted]"));
    }
}
