//! Copies the output of a container to the files `stdout` and `stderr`, without the run's secrets.

use std::fs::File;
use std::io::{self, BufRead, Write as _};
use std::path::PathBuf;
use std::sync::Arc;

use crate::containers::copy_output;
use crate::settings::secrets::Secrets;

/// The maximum number of bytes to buffer for an unfinished line. A longer line is written in parts.
const MAX_LINE: usize = 1 << 20;

pub(super) struct Output {
    pub(super) directory: PathBuf,
    pub(super) secrets: Arc<Secrets>,
}

/// Buffers output and redacts it in whole lines, because a secret can be split across two reads.
struct LineWriter<'a> {
    output: &'a Output,
    file: File,
    unfinished: Vec<u8>,
}

impl Output {
    pub(super) fn files(&self) -> [PathBuf; 2] {
        ["stdout", "stderr"].map(|name| self.directory.join(name))
    }

    pub(super) fn concealed(&self, text: &str) -> String {
        self.secrets.concealed_output(text)
    }

    /// Appends a container's output stream to the files until the stream ends. With a terminal, stdout and
    /// stderr aren't multiplexed, so everything goes to `stdout`.
    pub(super) fn copy(&self, mut stream: impl BufRead, has_terminal: bool) -> io::Result<()> {
        let [stdout, stderr] = self.files().map(|path| File::options().append(true).create(true).open(path));
        let mut writers =
            [stdout?, stderr?].map(|file| LineWriter { output: self, file, unfinished: Vec::new() });
        if !has_terminal {
            return copy_output(stream, |is_stderr, bytes| writers[usize::from(is_stderr)].write(bytes));
        }
        loop {
            let bytes = stream.fill_buf()?;
            let length = bytes.len();
            if length == 0 {
                return Ok(());
            }
            writers[0].write(&bytes.iter().copied().filter(|byte| *byte != b'\r').collect::<Vec<_>>());
            stream.consume(length);
        }
    }

    /// Appends a message from the harness to the container's `stderr` file.
    pub(super) fn add_line(&self, line: &str) {
        let [_, stderr] = self.files();
        let _ = File::options().append(true).open(stderr).and_then(|mut file| writeln!(file, "{line}"));
    }
}

impl LineWriter<'_> {
    fn write(&mut self, bytes: &[u8]) {
        self.unfinished.extend(bytes);
        if let Some(newline) = bytes.iter().rposition(|byte| *byte == b'\n') {
            self.flush(self.unfinished.len() - bytes.len() + newline + 1);
        } else if self.unfinished.len() > MAX_LINE {
            self.flush(self.unfinished.len());
        }
    }

    fn flush(&mut self, length: usize) {
        let text = self.output.concealed(&String::from_utf8_lossy(&self.unfinished[..length]));
        self.unfinished.drain(..length);
        // Ignore write errors and keep reading, or the container would block. The run detects a full disk
        // separately.
        let _ = self.file.write_all(text.as_bytes());
    }
}

impl Drop for LineWriter<'_> {
    fn drop(&mut self) {
        self.flush(self.unfinished.len());
    }
}
