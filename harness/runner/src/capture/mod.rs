//! Captures the output of nodes and commands, and redacts it before it reaches a file.
//!
//! A program writes to a pipe, so it can't truncate its log, and no secret is on disk if the harness is
//! killed. One thread per pipe moves the bytes into a [`Transcript`]. Another thread redacts them and writes
//! the files, so that a slow disk or a costly search for secrets doesn't hold up a node.
//!
//! The files are only for people. Anything that affects a verdict reads the transcript, which returns the
//! bytes that the program really printed, even if the file has placeholders or the disk had no room for them.
//!
//! In virtual time these threads run under the tracer like all others. They must therefore never depend on
//! the state of the machine there, such as its free disk space.

mod blocks;
mod file;
mod inbox;
mod other_files;
mod pipe;
mod space;
#[cfg(test)]
mod tests;
mod transcript;

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;
use std::{fmt, io, thread};

use nemesis_net::process::is_in_virtual_time;
use nemesis_net::{Launch, LaunchError};

pub(crate) use self::space::free_space;
pub use self::space::is_disk_nearly_full;
use self::transcript::Flush;
pub(crate) use self::transcript::{Reader, Transcript};

/// The interval at which captured output is written to its file.
const WRITE_INTERVAL: Duration = Duration::from_millis(20);
/// The write interval in virtual time, where system calls are much more expensive.
const VIRTUAL_WRITE_INTERVAL: Duration = Duration::from_millis(200);

/// A byte range of some text, and the string to write in its place.
pub(crate) type Replacement = (Range<usize>, String);

/// Decides which parts of a program's output must not be written.
pub(crate) trait Redactor: Send + Sync {
    /// Returns the secrets in `text`, in order and without overlaps. With `is_strict`, also returns short and
    /// truncated secrets.
    fn find(&self, text: &str, is_strict: bool) -> Vec<Replacement>;

    /// Returns the number of known secrets, which grows when a response reveals a new one.
    fn count(&self) -> usize;
}

struct NoSecrets;

impl Redactor for NoSecrets {
    fn find(&self, _: &str, _: bool) -> Vec<Replacement> {
        Vec::new()
    }

    fn count(&self) -> usize {
        0
    }
}

/// The output of all programs of a run. Clones share it, and dropping the last one completes the files.
#[derive(Clone)]
pub(crate) struct Capture(Arc<Owner>);

/// Separates the handles from the background thread, so that the last handle completes the files even while
/// the thread is using them.
struct Owner(Arc<Files>);

struct Files {
    redactor: Arc<dyn Redactor>,
    delay: Duration,
    transcripts: Mutex<BTreeMap<PathBuf, Arc<Transcript>>>,
    has_thread: Mutex<bool>,
}

impl Capture {
    /// Creates a capture that writes each line once it is `delay` old. A delay is needed if a node can log a
    /// token before the harness learns it from a response.
    pub(crate) fn new(redactor: Arc<dyn Redactor>, delay: Duration) -> Capture {
        let files = Files { redactor, delay, transcripts: Mutex::default(), has_thread: Mutex::default() };
        Capture(Arc::new(Owner(Arc::new(files))))
    }

    /// Returns the transcript that belongs to the file at `path`. It is empty until a program has started.
    pub(crate) fn transcript(&self, path: &Path) -> Arc<Transcript> {
        let mut transcripts = lock(&self.files().transcripts);
        Arc::clone(transcripts.entry(path.to_owned()).or_insert_with(|| Arc::new(Transcript::new(path))))
    }

    /// Creates the file at `path`, and returns its transcript for appending.
    pub(crate) fn open(&self, path: &Path) -> io::Result<Arc<Transcript>> {
        let mut has_thread = lock(&self.files().has_thread);
        if !*has_thread {
            let files = Arc::downgrade(self.files());
            thread::Builder::new().name("output files".to_owned()).spawn(move || write_files(&files))?;
            *has_thread = true;
        }
        drop(has_thread);
        let transcript = self.transcript(path);
        transcript.create_file(&*self.files().redactor)?;
        Ok(transcript)
    }

    /// Replaces the output files of `launch` with pipes, and calls `start` to start the program.
    pub(crate) fn start<T>(
        &self,
        mut launch: Launch,
        start: impl FnOnce(Launch) -> Result<T, LaunchError>,
    ) -> Result<T, LaunchError> {
        let connect = |path: &Path| {
            let writer = self.open(path).and_then(pipe::connect);
            writer.map_err(|source| LaunchError::Output { path: path.to_owned(), source })
        };
        let stderr = connect(&launch.stderr)?;
        // Use one pipe for both streams if they share a file, which keeps their lines in order.
        let has_own_stdout = launch.stdout != launch.stderr;
        let stdout = has_own_stdout.then(|| connect(&launch.stdout)).transpose()?;
        launch.stdout = pipe::path_of(stdout.as_ref().unwrap_or(&stderr));
        launch.stderr = pipe::path_of(&stderr);
        start(launch)
    }

    /// Writes all complete lines to their files now, without the usual delay.
    pub(crate) fn flush(&self) {
        for transcript in self.files().all() {
            transcript.catch_up();
            transcript.flush(&*self.files().redactor, Flush::OlderThan(Duration::ZERO));
        }
    }

    /// Completes the files. Call this after the programs have exited.
    pub(crate) fn finish(&self) {
        self.files().finish();
    }

    fn files(&self) -> &Arc<Files> {
        &self.0.0
    }
}

impl Files {
    fn all(&self) -> Vec<Arc<Transcript>> {
        lock(&self.transcripts).values().cloned().collect()
    }

    fn finish(&self) {
        for transcript in self.all() {
            transcript.catch_up();
            transcript.flush(&*self.redactor, Flush::Everything);
        }
    }
}

/// Keeps the files up to date until their capture is dropped.
fn write_files(files: &Weak<Files>) {
    let interval = if is_in_virtual_time() { VIRTUAL_WRITE_INTERVAL } else { WRITE_INTERVAL };
    loop {
        thread::sleep(interval);
        let Some(files) = files.upgrade() else { return };
        for transcript in files.all() {
            transcript.flush(&*files.redactor, Flush::OlderThan(files.delay));
        }
    }
}

impl Drop for Owner {
    fn drop(&mut self) {
        self.0.finish();
        self.0.all().iter().for_each(|transcript| transcript.close());
    }
}

impl Default for Capture {
    /// Creates a capture that redacts nothing.
    fn default() -> Capture {
        Capture::new(Arc::new(NoSecrets), Duration::ZERO)
    }
}

impl fmt::Debug for Capture {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Capture").finish_non_exhaustive()
    }
}

/// Ignores lock poisoning, so that a run that has panicked still gets its files.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
