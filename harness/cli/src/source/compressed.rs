//! Reads compressed histories through the system's own `gzip`, `zstd`, `xz` or `bzip2`.

use std::fs::File;
use std::io::{self, Read};
use std::process::{Child, ChildStdout, Command, Stdio};

/// A compression format.
pub(super) struct Compression {
    /// The program that decompresses this format.
    pub(super) program: &'static str,
    pub(super) extension: &'static str,
    /// The magic bytes at the start of a file in this format.
    magic: &'static [u8],
}

pub(super) const COMPRESSIONS: [Compression; 4] = [
    Compression { program: "gzip", extension: "gz", magic: b"\x1F\x8B" },
    Compression { program: "zstd", extension: "zst", magic: b"\x28\xB5\x2F\xFD" },
    Compression { program: "xz", extension: "xz", magic: b"\xFD7zXZ\0" },
    Compression { program: "bzip2", extension: "bz2", magic: b"BZh" },
];

impl Compression {
    /// Recognizes a format by the first bytes of a file.
    pub(super) fn detect(start: &[u8]) -> Option<&'static Compression> {
        COMPRESSIONS.iter().find(|format| start.starts_with(format.magic))
    }

    /// Starts to decompress a file.
    pub(super) fn open(&self, file: File) -> io::Result<Decompressor> {
        let program = self.program;
        let mut command = Command::new(program);
        command.arg("-dc").stdin(file).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().map_err(|error| {
            io::Error::other(format!(
                "is compressed, and `{program}` could not be started ({error}): install it, or decompress the file first"
            ))
        })?;
        let output = child.stdout.take().expect("the output is piped");
        Ok(Decompressor { program, child, output })
    }
}

/// The decompressed content of a file.
pub(super) struct Decompressor {
    program: &'static str,
    child: Child,
    output: ChildStdout,
}

impl Read for Decompressor {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.output.read(buffer)?;
        // Check the exit status at the end of the output, so that a damaged archive isn't mistaken for a
        // shorter history.
        if length > 0 || buffer.is_empty() || self.child.wait()?.success() {
            return Ok(length);
        }
        let mut message = String::new();
        if let Some(errors) = &mut self.child.stderr {
            errors.read_to_string(&mut message)?;
        }
        let reason = message.trim().lines().next().map_or_default(|line| format!(" ({line})"));
        let program = self.program;
        Err(io::Error::other(format!(
            "`{program}` could not decompress the file, which may be truncated{reason}"
        )))
    }
}

impl Drop for Decompressor {
    fn drop(&mut self) {
        // Stop the program if it is still running, and reap it.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
