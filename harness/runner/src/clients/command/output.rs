//! Runs a command with a timeout, and collects its output in bounded memory.
//!
//! The output bypasses the [capture](crate::capture), whose files would mix up concurrent commands.

use std::io::{self, PipeWriter};
use std::os::fd::AsRawFd as _;
use std::process::ExitStatus;
use std::time::Duration;

use nemesis_net::Launch;
use tokio::io::AsyncReadExt as _;
use tokio::net::unix::pipe::Receiver;
use tokio::task::spawn_blocking;

use crate::cluster::programs::{Programs, wait_for_exit};

/// The amount of standard output that is kept. It can be a result, such as a list of all orders.
const MAX_STDOUT_BYTES: usize = 64 << 20;
/// The amount of each stream that is kept to explain a failure.
const MAX_TAIL_BYTES: usize = 64 << 10;

/// The exit status of a command, and the last lines of its output.
pub(super) struct Output {
    /// `None` if the command timed out.
    pub(super) status: Option<ExitStatus>,
    pub(super) stdout: Vec<u8>,
    pub(super) stderr: Vec<u8>,
}

/// Runs a command until it exits or times out, and then kills the rest of its process group.
pub(super) async fn run(programs: &Programs, launch: Launch, limit: Duration) -> io::Result<Output> {
    let (mut stdout, stdout_writer) = Stream::new(MAX_STDOUT_BYTES)?;
    let (mut stderr, stderr_writer) = Stream::new(MAX_TAIL_BYTES)?;
    let programs = programs.clone();
    let start = move || {
        let path = |writer: &PipeWriter| format!("/proc/self/fd/{}", writer.as_raw_fd()).into();
        programs.spawn_uncaptured(Launch {
            stdout: path(&stdout_writer),
            stderr: path(&stderr_writer),
            ..launch
        })
    };
    let mut process = spawn_blocking(start).await?.map_err(io::Error::other)?;

    // Wait for the exit instead of the end of the output, because a background process may hold the pipes.
    let status = tokio::select! {
        biased;
        status = tokio::time::timeout(limit, wait_for_exit(&mut process)) => status.ok().transpose()?,
        Err(error) = stderr.read_to_end() => return Err(error),
        Err(error) = stdout.read_to_end() => return Err(error),
    };
    spawn_blocking(move || process.kill()).await??;
    Ok(Output { status, stdout: stdout.finish()?, stderr: stderr.finish()? })
}

/// Returns the end of a stream as text.
pub(super) fn tail(bytes: &[u8]) -> String {
    String::from_utf8_lossy(&bytes[start_of_tail(bytes, MAX_TAIL_BYTES)..]).into_owned()
}

/// Returns the offset of the whole lines that fit in the last `limit` bytes. Part of a line could pass for a
/// result, or contain part of a secret.
fn start_of_tail(bytes: &[u8], limit: usize) -> usize {
    let Some(cut) = bytes.len().checked_sub(limit + 1) else { return 0 };
    bytes[cut..].iter().position(|byte| *byte == b'\n').map_or(bytes.len(), |end| cut + end + 1)
}

/// The pipe of an output stream, and its latest bytes.
struct Stream {
    pipe: Receiver,
    bytes: Vec<u8>,
    limit: usize,
}

impl Stream {
    fn new(limit: usize) -> io::Result<(Stream, PipeWriter)> {
        let (reader, writer) = io::pipe()?;
        Ok((Stream { pipe: Receiver::from_owned_fd(reader.into())?, bytes: Vec::new(), limit }, writer))
    }

    async fn read_to_end(&mut self) -> io::Result<()> {
        while self.pipe.read_buf(&mut self.bytes).await? > 0 {
            // Keep more than the limit, so that `finish` notices the cut.
            if self.bytes.len() > 2 * self.limit {
                self.bytes.drain(..self.limit);
            }
        }
        Ok(())
    }

    /// Reads the bytes that are left in the pipe, and returns the lines that fit in the limit.
    fn finish(mut self) -> io::Result<Vec<u8>> {
        let length = usize::try_from(rustix::io::ioctl_fionread(&self.pipe)?).map_err(io::Error::other)?;
        let mut rest = vec![0; length];
        let length = rustix::io::read(&self.pipe, &mut rest[..])?;
        self.bytes.extend(&rest[..length]);
        self.bytes.drain(..start_of_tail(&self.bytes, self.limit));
        Ok(self.bytes)
    }
}
