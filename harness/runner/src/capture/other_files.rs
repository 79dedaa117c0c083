//! Redacts the files that a program has opened itself, such as a log next to its data directory.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use super::blocks::{Finder, for_each_block, has_secrets};
use super::file::OutputFile;
use super::{Capture, lock};

impl Capture {
    /// Redacts a file in place, unless it holds captured output, which is already redacted.
    pub(crate) fn redact_other_file(&self, path: &Path) -> io::Result<()> {
        let files = self.files();
        if files.redactor.count() == 0 || lock(&files.transcripts).contains_key(path) {
            return Ok(());
        }
        let finder = Finder { redactor: &*files.redactor, is_strict: false };
        let file = File::open(path)?;
        let metadata = file.metadata()?;
        if !has_secrets(&file, metadata.len(), &finder) {
            return Ok(());
        }

        let mut copy = OutputFile::new(path.to_owned(), 0).successor()?;
        let read = |offset, buffer: &mut [u8]| file.read_exact_at(buffer, offset);
        for_each_block(0, metadata.len(), &finder, &read, &mut |text, secrets| copy.append(text, secrets))?;
        fs::set_permissions(&copy.path, metadata.permissions())?;
        fs::rename(&copy.path, path)
    }
}
