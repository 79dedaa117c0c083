//! Passes the output of a container to the run's capture, which writes the files `stdout` and `stderr`.

use std::io::{self, BufRead};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Instant;

use crate::capture::{Capture, Transcript};
use crate::containers::copy_output;
use crate::settings::secrets::Secrets;

pub(super) struct Output {
    pub(super) directory: PathBuf,
    pub(super) secrets: Arc<Secrets>,
    pub(super) capture: Capture,
}

impl Output {
    /// Returns the container's standard output and standard error.
    pub(super) fn transcripts(&self) -> [Arc<Transcript>; 2] {
        ["stdout", "stderr"].map(|name| self.capture.transcript(&self.directory.join(name)))
    }

    pub(super) fn concealed(&self, text: &str) -> String {
        self.secrets.concealed_output(text)
    }

    /// Captures a container's output stream until it ends. With a terminal, stdout and stderr aren't
    /// multiplexed, so everything goes to `stdout`.
    pub(super) fn copy(&self, stream: impl BufRead, has_terminal: bool) -> io::Result<()> {
        let [stdout, stderr] = self.transcripts();
        for transcript in [&stdout, &stderr] {
            transcript.set_strict();
            self.capture.open(transcript.path())?;
        }
        let append = |is_stderr: bool, bytes: &[u8]| {
            let transcript = if is_stderr { &stderr } else { &stdout };
            transcript.append(Instant::now(), bytes);
        };
        let copy = || if has_terminal { copy_terminal(stream, &stdout) } else { copy_output(stream, append) };
        stdout.while_streaming(|| stderr.while_streaming(copy))
    }

    /// Appends a message from the harness to the container's standard error.
    pub(super) fn add_line(&self, line: &str) {
        let [_, stderr] = self.transcripts();
        stderr.append(Instant::now(), format!("{line}\n").as_bytes());
    }
}

fn copy_terminal(mut stream: impl BufRead, transcript: &Transcript) -> io::Result<()> {
    loop {
        let bytes = stream.fill_buf()?;
        let length = bytes.len();
        if length == 0 {
            return Ok(());
        }
        let without_returns: Vec<u8> = bytes.iter().copied().filter(|byte| *byte != b'\r').collect();
        transcript.append(Instant::now(), &without_returns);
        stream.consume(length);
    }
}
