//! Reads lines from standard input, and edits the current line in a terminal.

use std::collections::VecDeque;
use std::io::{ErrorKind, Read as _};

use tokio::sync::mpsc;

/// The maximum length of an input line, in bytes. The rest of a longer line is dropped.
const MAX_LINE: usize = 200;
/// The maximum number of unprocessed input lines. Reading from stdin pauses at this limit.
const MAX_QUEUED: usize = 64;

const CTRL_D: u8 = 4;
const BACKSPACE: u8 = 8;
const CTRL_U: u8 = 21;
const ESCAPE: u8 = 27;
const DELETE: u8 = 127;

pub(super) struct Input {
    /// Receives bytes from the thread that reads stdin. `None` after end of input.
    chunks: Option<mpsc::Receiver<Vec<u8>>>,
    current: Vec<u8>,
    lines: VecDeque<String>,
}

impl Input {
    /// Reads standard input on its own thread, because a read from a terminal or a file can't be cancelled.
    pub(super) fn from_stdin() -> std::io::Result<Input> {
        let (sender, chunks) = mpsc::channel(1);
        std::thread::Builder::new().name("input".to_owned()).spawn(move || {
            let mut buffer = [0; 256];
            loop {
                let length = match std::io::stdin().read(&mut buffer) {
                    Err(error) if error.kind() == ErrorKind::Interrupted => continue,
                    Ok(0) | Err(_) => return,
                    Ok(length) => length,
                };
                if sender.blocking_send(buffer[..length].to_vec()).is_err() {
                    return;
                }
            }
        })?;
        Ok(Input { chunks: Some(chunks), ..Input::empty() })
    }

    pub(super) fn empty() -> Input {
        Input { chunks: None, current: Vec::new(), lines: VecDeque::new() }
    }

    /// Waits for more input. After the end of the input it waits forever, so that the cluster keeps running.
    pub(super) async fn read(&mut self) {
        let has_room = self.lines.len() < MAX_QUEUED;
        let (Some(chunks), true) = (&mut self.chunks, has_room) else { return std::future::pending().await };
        if let Some(chunk) = chunks.recv().await {
            self.edit(&chunk);
        } else {
            self.chunks = None;
            self.end_line();
        }
    }

    fn edit(&mut self, chunk: &[u8]) {
        for &byte in chunk {
            match byte {
                b'\n' | b'\r' => self.end_line(),
                BACKSPACE | DELETE => drop(self.current.pop()),
                CTRL_U => self.current.clear(),
                CTRL_D if self.current.is_empty() => self.lines.push_back("quit".to_owned()),
                // Discard escape sequences, such as those from arrow keys. A terminal delivers each sequence
                // as one chunk.
                ESCAPE if !chunk.contains(&b'\n') => return,
                _ if self.current.len() < MAX_LINE => self.current.push(byte),
                _ => {}
            }
        }
    }

    fn end_line(&mut self) {
        // Strip the byte order mark that Windows editors put at the start of a script.
        let line = self.typed().trim_start_matches('\u{feff}').to_owned();
        self.lines.push_back(line);
        self.current.clear();
    }

    /// The text typed so far on the current line.
    pub(super) fn typed(&self) -> String {
        String::from_utf8_lossy(&self.current).into_owned()
    }

    pub(super) fn next_line(&mut self) -> Option<String> {
        self.lines.pop_front()
    }
}
