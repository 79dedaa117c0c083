//! The pipes through which programs write their output.

use std::fs::File;
use std::io::{self, PipeReader, PipeWriter};
use std::os::fd::{AsFd as _, AsRawFd};
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::thread;

use nix::fcntl::{FcntlArg, OFlag, fcntl};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::stat::{Mode, fchmod};

use super::Transcript;

/// A script that waits for its standard input to close, and then discards what arrives on the pipe that it
/// was given as standard output.
const DISCARD_LATER: &str = "read -r line; exec cat <&1 >/dev/null";

/// Creates a pipe, and starts a thread that appends its content to `transcript` until all writers have closed
/// it.
pub(super) fn connect(transcript: Arc<Transcript>) -> io::Result<PipeWriter> {
    let (reader, writer) = io::pipe()?;
    fcntl(&reader, FcntlArg::F_SETFL(OFlag::O_NONBLOCK))?;
    // Let a node that has switched to another user reopen `/dev/stderr`. Other users still can't reach the
    // pipe, because they have no access to our entries in `/proc`.
    fchmod(&writer, Mode::from_bits_truncate(0o622))?;

    let reader = Arc::new(reader);
    transcript.add_pipe(Arc::clone(&reader));
    thread::Builder::new().name("output".to_owned()).spawn(move || {
        loop {
            // Ignore errors such as an interruption, because the read doesn't block anyway.
            let _ = poll(&mut [PollFd::new(reader.as_fd(), PollFlags::POLLIN)], PollTimeout::NONE);
            if !transcript.receive(&reader) {
                return;
            }
        }
    })?;
    Ok(writer)
}

/// Returns the path at which this process can open one of its pipes again.
pub(super) fn path_of(pipe: &impl AsRawFd) -> PathBuf {
    format!("/proc/self/fd/{}", pipe.as_raw_fd()).into()
}

/// Starts a helper process that takes over a pipe when the harness exits. Without a reader, the next write
/// would kill the writer with SIGPIPE.
pub(super) fn keep_open(reader: &PipeReader) -> io::Result<()> {
    // Open the pipe again, because the helper needs blocking reads. Hold a writer meanwhile, since opening a
    // pipe without one would block.
    let _writer = File::options().write(true).open(path_of(reader))?;
    let blocking = File::open(path_of(reader))?;
    let mut command = Command::new("/bin/sh");
    command.args(["-c", DISCARD_LATER, "discard"]).current_dir("/").process_group(0);
    let mut helper = command.stdin(Stdio::piped()).stdout(blocking).stderr(Stdio::null()).spawn()?;

    // Release the helper early if the writers exit before the harness does. With no events requested, `poll`
    // only reports that.
    let watched = reader.try_clone()?;
    thread::Builder::new().name("output".to_owned()).spawn(move || {
        while poll(&mut [PollFd::new(watched.as_fd(), PollFlags::empty())], PollTimeout::NONE).is_err() {}
        // `wait` closes the helper's standard input.
        drop(helper.wait());
    })?;
    Ok(())
}
