//! The real output of the programs that share one output file.
//!
//! The older part is in the [file](OutputFile), and the newer part is in the [inbox](Inbox). Locks are taken
//! in the order of the fields of [`Transcript`].

use std::fs::{self, File};
use std::io::{self, PipeReader, Read};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant};

use super::blocks::{BLOCK, Block, Finder, for_each_block, has_secrets};
use super::file::{OutputFile, to_usize};
use super::inbox::{Inbox, Received};
use super::space::Room;
use super::{Redactor, lock, pipe};

/// The size of the inbox at which a program has to wait for the file to catch up.
const MAX_INBOX: u64 = 64 << 20;
const BACKOFF: Duration = Duration::from_millis(5);
/// The number of reads that empty the largest pipe and then see its end.
const MAX_READS: usize = 18;
/// The amount of output at the start and at the end that is written even if the disk is nearly full.
const EDGE: u64 = 2 * BLOCK as u64;
/// The number of bytes per second that are searched again for secrets that were learned later.
const RESCAN_RATE: u64 = 1 << 20;

/// The part of the inbox to write.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Flush {
    OlderThan(Duration),
    Everything,
}

/// The output that belongs to one file, as the programs printed it.
pub(crate) struct Transcript {
    path: PathBuf,
    is_strict: AtomicBool,
    /// Lets only one thread write to the file. `None` until the file has been created.
    writer: Mutex<Option<LastScan>>,
    file: Mutex<OutputFile>,
    inbox: Mutex<Inbox>,
}

/// The last time that the whole file was known to be free of secrets, and the number of secrets at that time.
struct LastScan {
    time: Instant,
    secrets: usize,
}

impl Transcript {
    pub(crate) fn new(path: &Path) -> Transcript {
        Transcript {
            path: path.to_owned(),
            is_strict: AtomicBool::new(false),
            writer: Mutex::default(),
            file: Mutex::new(OutputFile::new(path.to_owned(), 0)),
            inbox: Mutex::default(),
        }
    }

    /// Returns the path of the redacted file.
    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Also redacts short and truncated secrets in the file.
    pub(crate) fn set_strict(&self) {
        self.is_strict.store(true, Ordering::Relaxed);
    }

    /// Returns the number of bytes that have arrived.
    pub(crate) fn end(&self) -> u64 {
        lock(&self.inbox).end()
    }

    /// Returns the offset of the earliest output that can still be read.
    pub(crate) fn start(&self) -> u64 {
        lock(&self.file).start()
    }

    /// Returns the time at which the first program started.
    pub(crate) fn created(&self) -> Option<Instant> {
        lock(&self.inbox).created
    }

    /// Returns the length of the output over time, in ascending order.
    pub(crate) fn samples(&self) -> Vec<(Instant, u64)> {
        lock(&self.inbox).samples.clone()
    }

    /// Returns the time of the latest output.
    pub(crate) fn last_arrival(&self) -> Option<Instant> {
        lock(&self.inbox).samples.last().map(|(time, _)| *time)
    }

    /// Takes in everything that programs have printed so far, and returns the length of the output. Call this
    /// before reading the last words of a program.
    pub(crate) fn catch_up(&self) -> u64 {
        let mut inbox = lock(&self.inbox);
        for pipe in inbox.pipes.clone() {
            // Limit the reads, because a program that is still running may never stop printing.
            for _ in 0..MAX_READS {
                if inbox.read_from(&pipe) != Received::Bytes {
                    break;
                }
            }
        }
        inbox.end()
    }

    /// Appends output that doesn't come from a pipe.
    pub(crate) fn append(&self, now: Instant, bytes: &[u8]) {
        lock(&self.inbox).push(now, bytes);
        self.wait_for_room();
    }

    /// Calls `copy`, during which an unfinished line isn't written, because `copy` may append more to it.
    pub(crate) fn while_streaming<T>(&self, copy: impl FnOnce() -> T) -> T {
        lock(&self.inbox).streams += 1;
        let result = copy();
        lock(&self.inbox).streams -= 1;
        result
    }

    /// Deletes the output so far.
    pub(crate) fn clear(&self) {
        let _writer = lock(&self.writer);
        let mut file = lock(&self.file);
        // Ignore errors, because the file may not exist yet.
        drop(File::options().write(true).truncate(true).open(&self.path));
        *file = OutputFile::new(self.path.clone(), 0);
        lock(&self.inbox).clear();
    }

    /// Lets the background processes of a command keep printing after the harness has exited. That output is
    /// discarded, because nothing could redact it.
    pub(crate) fn outlive_harness(&self) -> io::Result<()> {
        self.catch_up();
        let pipes = lock(&self.inbox).pipes.clone();
        pipes.iter().try_for_each(|reader| pipe::keep_open(reader))
    }

    /// Returns a reader that starts at `offset`.
    pub(crate) fn reader(self: &Arc<Self>, offset: u64) -> Reader {
        Reader { transcript: Arc::clone(self), offset }
    }

    /// Reads the output at `offset`, and returns the number of bytes, which is 0 at the end.
    pub(crate) fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
        let file = lock(&self.file);
        if offset < file.end() {
            let length = to_usize(file.end() - offset).min(buffer.len());
            return file.read(offset, &mut buffer[..length]).map(|()| length);
        }
        let inbox = lock(&self.inbox);
        let length = to_usize(inbox.end().saturating_sub(offset)).min(buffer.len());
        if length > 0 {
            inbox.copy(offset, &mut buffer[..length]);
        }
        Ok(length)
    }

    pub(super) fn create_file(&self, redactor: &dyn Redactor) -> io::Result<()> {
        if self.created().is_some() {
            return Ok(());
        }
        let mut writer = lock(&self.writer);
        if writer.is_none() {
            match File::options().append(true).create(true).open(&self.path) {
                Ok(file) => *lock(&self.file) = OutputFile::new(self.path.clone(), file.metadata()?.len()),
                // Run the program without a file, because it may be the command that heals a fault.
                Err(error) if error.kind() == io::ErrorKind::StorageFull => {}
                Err(error) => return Err(error),
            }
            let now = Instant::now();
            *writer = Some(LastScan { time: now, secrets: redactor.count() });
            lock(&self.inbox).created = Some(now);
        }
        Ok(())
    }

    /// Discards all further output, for example from a background process that outlives its run.
    pub(super) fn close(&self) {
        lock(&self.inbox).is_discarding = true;
    }

    pub(super) fn add_pipe(&self, pipe: Arc<PipeReader>) {
        lock(&self.inbox).pipes.push(pipe);
    }

    /// Reads from a pipe once. Returns false at its end.
    pub(super) fn receive(&self, pipe: &Arc<PipeReader>) -> bool {
        let received = lock(&self.inbox).read_from(pipe);
        self.wait_for_room();
        received != Received::End
    }

    fn wait_for_room(&self) {
        let is_full = || {
            let inbox = lock(&self.inbox);
            inbox.end() - inbox.start() > MAX_INBOX
        };
        while is_full() {
            thread::sleep(BACKOFF);
        }
    }

    /// Moves output from the inbox to the file.
    pub(super) fn flush(&self, redactor: &dyn Redactor, flush: Flush) {
        let mut writer = lock(&self.writer);
        let Some(last_scan) = &mut *writer else { return };
        let finder = Finder { redactor, is_strict: self.is_strict.load(Ordering::Relaxed) };
        self.redact_new_secrets(last_scan, &finder, flush);

        let inbox = lock(&self.inbox);
        let mut offset = inbox.start();
        let end = inbox.end();
        if offset == end {
            return;
        }
        let due = match flush {
            Flush::Everything => end,
            // Shorten the delay for a flood of output, which would otherwise block its program.
            Flush::OlderThan(age) => inbox.end_before(age).max(end.saturating_sub(MAX_INBOX / 2)),
        };
        let is_complete = flush == Flush::Everything || (due == end && inbox.is_closed());
        drop(inbox);

        while offset < due {
            let file_length = lock(&self.file).file_length();
            let is_near_end = due - offset <= EDGE;
            let has_room = match Room::for_file(&self.path, file_length) {
                Room::Everything => true,
                Room::FirstAndLastLines if file_length < EDGE => true,
                // Hold the latest lines back. If the program crashes, they are the ones to keep.
                Room::FirstAndLastLines if is_near_end && !is_complete => return,
                Room::FirstAndLastLines => is_near_end,
                Room::Nothing => false,
            };
            let mut output = vec![0; to_usize(due - offset).min(BLOCK)];
            lock(&self.inbox).copy(offset, &mut output);
            let is_last = is_complete && offset + output.len() as u64 == end;
            let Some(Block { length, secrets }) = Block::first(&output, is_last, &finder) else { return };

            let mut file = lock(&self.file);
            if has_room {
                file.append(&output[..length], &secrets);
            } else {
                file.omit(&output[..length]);
            }
            lock(&self.inbox).consume(length);
            offset += length as u64;
        }
    }

    /// Writes the file again if it contains a secret that became known after its line was written. For
    /// example, a node may log a token at startup and return it much later.
    fn redact_new_secrets(&self, last_scan: &mut LastScan, finder: &Finder<'_>, flush: Flush) {
        let secrets = finder.redactor.count();
        if secrets == last_scan.secrets {
            return;
        }
        // Scan a large file less often, because every response may add a secret.
        let length = lock(&self.file).file_length();
        let pause = Duration::from_millis(1000 * length / RESCAN_RATE).max(Duration::from_millis(500));
        if flush != Flush::Everything && last_scan.time.elapsed() < pause {
            return;
        }
        let is_stale = File::open(&self.path).is_ok_and(|file| has_secrets(&file, length, finder));
        if is_stale && self.rewrite(finder).is_err() {
            // Lose the file rather than leak. Its output then counts as not searched.
            drop(fs::remove_file(self.path.with_added_extension("new")));
            drop(fs::remove_file(&self.path));
        }
        *last_scan = LastScan { time: Instant::now(), secrets };
    }

    fn rewrite(&self, finder: &Finder<'_>) -> io::Result<()> {
        let mut new = lock(&self.file).successor()?;
        let start = new.end();
        let end = lock(&self.file).end();
        let read = |offset, buffer: &mut [u8]| lock(&self.file).read(offset, buffer);
        for_each_block(start, end, finder, &read, &mut |output, secrets| match Room::for_file(
            &self.path,
            new.file_length(),
        ) {
            Room::Everything => new.append(output, secrets),
            Room::FirstAndLastLines if new.file_length() < EDGE => new.append(output, secrets),
            _ => new.omit(output),
        })?;
        let mut file = lock(&self.file);
        fs::rename(&new.path, &self.path)?;
        new.path.clone_from(&self.path);
        *file = new;
        Ok(())
    }
}

/// Reads a [`Transcript`] like a file.
pub(crate) struct Reader {
    transcript: Arc<Transcript>,
    offset: u64,
}

impl Read for Reader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.transcript.read_at(self.offset, buffer)?;
        self.offset += length as u64;
        Ok(length)
    }
}
