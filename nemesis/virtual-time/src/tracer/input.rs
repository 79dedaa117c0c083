//! A program's standard input: a pipe, and a queue for bytes that don't fit in it yet.

use std::collections::VecDeque;
use std::io::{self, PipeWriter, Write as _};

use nix::fcntl::{FcntlArg, OFlag, fcntl};

pub(super) struct Input {
    pipe: Option<PipeWriter>,
    queue: VecDeque<u8>,
    is_closed: bool,
    has_changed: bool,
}

impl Input {
    pub(super) fn new(pipe: PipeWriter) -> io::Result<Input> {
        fcntl(&pipe, FcntlArg::F_SETFL(OFlag::O_NONBLOCK))?;
        Ok(Input { pipe: Some(pipe), queue: VecDeque::new(), is_closed: false, has_changed: false })
    }

    pub(super) fn push(&mut self, bytes: &[u8]) {
        if !self.is_closed {
            self.queue.extend(bytes);
            self.has_changed = true;
        }
    }

    pub(super) fn close(&mut self) {
        self.is_closed = true;
        self.has_changed = true;
    }

    pub(super) fn backlog(&self) -> usize {
        self.queue.len()
    }

    /// True if the input was extended or closed since the pipe was last filled.
    pub(super) fn has_changed(&self) -> bool {
        self.has_changed
    }

    pub(super) fn fill_pipe(&mut self) {
        self.has_changed = false;
        let Some(pipe) = &mut self.pipe else { return };
        while !self.queue.is_empty() {
            match pipe.write(self.queue.as_slices().0) {
                Ok(written) => drop(self.queue.drain(..written)),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return,
                // The program has closed its standard input, so discard the rest.
                Err(_) => self.queue.clear(),
            }
        }
        if self.is_closed {
            self.pipe = None;
        }
    }
}
