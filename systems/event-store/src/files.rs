//! Reads event files, while the node writes new ones.
//!
//! The node never changes a file once it has its final name, so readers open files on their own. Events in
//! memory are read directly. Reads that need a file run on other threads, at most [`READERS`] at a time. Long
//! operations and index operations have separate limits.

use std::collections::{BTreeSet, VecDeque};
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use bytes::Bytes;
use events::{Archive, Damaged, Files, NoFiles};
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;
use wal::attachment::{Sums, file_name};

use crate::errors::{Error, broken};

/// The maximum number of cached open files.
const MAX_OPEN_FILES: usize = 64;
/// The maximum number of threads for ordinary file reads.
const READERS: usize = 16;
/// The maximum number of concurrent long operations. They have a separate limit so that they don't block
/// reads.
const MAX_LONG_OPERATIONS: usize = 4;

/// The maximum number of concurrent operations on the category and type index. They can be slow, because they
/// may have to build the index first.
const MAX_INDEX_OPERATIONS: usize = 4;
/// The index's subdirectory in the data directory.
const INDEX: &str = "index";

/// The event files in a directory.
#[derive(Debug)]
pub(crate) struct EventDirectory {
    path: PathBuf,
    open: Mutex<VecDeque<(u64, Arc<Open>)>>,
    /// The numbers of damaged files that were already logged.
    damaged: Mutex<BTreeSet<u64>>,
}

#[derive(Debug)]
struct Open {
    file: File,
    sums: Sums,
}

impl Open {
    fn read(&self, offset: u64, length: usize) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; length];
        self.file.read_exact_at(&mut bytes, offset)?;
        Ok(bytes)
    }
}

impl EventDirectory {
    fn open(&self, number: u64) -> io::Result<Arc<Open>> {
        let lock = || self.open.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((_, open)) = lock().iter().find(|(known, _)| *known == number) {
            return Ok(Arc::clone(open));
        }
        // Open the file without holding the lock, so that other threads can keep reading.
        let file = File::open(self.path.join(file_name(number)))?;
        let sums = Sums::read(file.metadata()?.len(), |offset, length| {
            let mut bytes = vec![0; length];
            file.read_exact_at(&mut bytes, offset).map(|()| bytes)
        })?;
        let open = Arc::new(Open { file, sums });
        let mut all = lock();
        if all.len() == MAX_OPEN_FILES {
            all.pop_front();
        }
        all.push_back((number, Arc::clone(&open)));
        Ok(open)
    }

    /// Converts a read error to [`Damaged`], which is marked as transient unless the file is corrupt or
    /// missing. A corrupt or missing file is logged once and evicted from the cache, so that the next read
    /// picks up a repaired copy.
    fn read_error(&self, number: u64, why: &io::Error) -> Damaged {
        use io::ErrorKind::{InvalidData, NotFound, UnexpectedEof};
        if !matches!(why.kind(), InvalidData | NotFound | UnexpectedEof) {
            return Damaged { is_passing: true, ..Damaged::new(number, why.to_string()) };
        }
        self.open.lock().unwrap_or_else(PoisonError::into_inner).retain(|(known, _)| *known != number);
        if self.damaged.lock().unwrap_or_else(PoisonError::into_inner).insert(number) {
            let file = self.path.join(file_name(number));
            tracing::error!(file = %file.display(), error = %why, "an event file is damaged, and its events cannot be read here. To repair it, stop this node and copy the file from another node");
        }
        Damaged::new(number, why.to_string())
    }
}

impl Files for EventDirectory {
    fn read(&self, number: u64, offset: u64, length: usize) -> Result<Bytes, Damaged> {
        let read = self
            .open(number)
            .and_then(|open| open.sums.part(offset, length, |offset, length| open.read(offset, length)));
        read.map_err(|why| self.read_error(number, &why))
    }

    fn load_index(&self, name: &str) -> Option<Bytes> {
        std::fs::read(self.path.join(INDEX).join(name)).ok().map(Bytes::from)
    }

    fn save_index(&self, name: &str, content: &[u8]) {
        let directory = self.path.join(INDEX);
        let saved =
            std::fs::create_dir_all(&directory).and_then(|()| std::fs::write(directory.join(name), content));
        if let Err(why) = saved {
            tracing::warn!(name, error = %why, "an index file could not be stored, so category reads are slower");
        }
    }
}

/// The event files of a node. Clones share the cache and the limit on threads.
#[derive(Clone, Debug)]
pub(crate) struct EventFiles {
    archive: Arc<Archive<EventDirectory>>,
    readers: Arc<Semaphore>,
    long: Arc<Semaphore>,
    indexed: Arc<Semaphore>,
}

/// An operation that reads events. Unless it uses the index, it is first tried on the events in memory. If it
/// needs the index or an event file, it runs on a blocking thread.
pub(crate) trait Job: Clone + Send + 'static {
    type Found: Send + 'static;

    fn read(&mut self, archive: &Archive<impl Files>) -> Result<Self::Found, Damaged>;

    /// True if the job needs the category and type index, which is only available with the event files.
    fn uses_index(&self) -> bool {
        false
    }
}

impl EventFiles {
    pub(crate) fn new(path: &Path) -> EventFiles {
        let directory =
            EventDirectory { path: path.to_owned(), open: Mutex::default(), damaged: Mutex::default() };
        EventFiles {
            archive: Arc::new(Archive::new(directory)),
            readers: Arc::new(Semaphore::new(READERS)),
            long: Arc::new(Semaphore::new(MAX_LONG_OPERATIONS)),
            indexed: Arc::new(Semaphore::new(MAX_INDEX_OPERATIONS)),
        }
    }

    /// How many files were found to be damaged or missing when they were read.
    pub(crate) fn damaged(&self) -> usize {
        self.archive.files().damaged.lock().unwrap_or_else(PoisonError::into_inner).len()
    }

    /// Returns the event files. Reading them blocks, so don't read them on the async runtime.
    pub(crate) fn archive(&self) -> &Archive<EventDirectory> {
        &self.archive
    }

    /// Runs a long operation on another thread. The token is cancelled when the caller stops waiting for the
    /// result.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        operation: impl FnOnce(&Archive<EventDirectory>, &CancellationToken) -> T + Send + 'static,
    ) -> Result<T, Error> {
        let cancelled = CancellationToken::new();
        let _guard = cancelled.clone().drop_guard();
        self.run_with(&self.long, move |archive| operation(archive, &cancelled)).await
    }

    /// Runs `operation` on a blocking thread. If `uses_index` is true, it counts toward the concurrency limit
    /// for index operations instead of the limit for ordinary reads.
    pub(crate) async fn on_thread<T: Send + 'static>(
        &self,
        uses_index: bool,
        operation: impl FnOnce(&Archive<EventDirectory>) -> T + Send + 'static,
    ) -> Result<T, Error> {
        self.run_with(if uses_index { &self.indexed } else { &self.readers }, operation).await
    }

    async fn run_with<T: Send + 'static>(
        &self,
        permits: &Arc<Semaphore>,
        operation: impl FnOnce(&Archive<EventDirectory>) -> T + Send + 'static,
    ) -> Result<T, Error> {
        let permit = Arc::clone(permits).acquire_owned().await.map_err(|why| broken(&why))?;
        let archive = Arc::clone(&self.archive);
        let run = tokio::task::spawn_blocking(move || {
            // Hold the permit until the operation ends, even if the caller stops waiting.
            let _permit = permit;
            operation(&archive)
        });
        run.await.map_err(|why| broken(&why))
    }

    /// Runs `job` on the events in memory if possible, and otherwise on a blocking thread. Either way, `job`
    /// keeps any changes that it makes to itself.
    pub(crate) async fn read<J: Job>(&self, job: &mut J) -> Result<J::Found, Error> {
        let uses_index = job.uses_index();
        if !uses_index && let Ok(found) = job.read(&Archive::new(NoFiles)) {
            return Ok(found);
        }
        let mut copy = job.clone();
        let (found, copy) = self.on_thread(uses_index, move |archive| (copy.read(archive), copy)).await?;
        *job = copy;
        Ok(found?)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use wal::{Completion, DirectoryDisk, Source, Wal};

    use super::*;

    #[test]
    fn damaged_file_is_reported_and_its_replacement_is_read() {
        let directory = tempfile::tempdir().unwrap();
        let (sender, receiver) = std::sync::mpsc::channel();
        let report = move |ticket, result| drop(sender.send((ticket, result)));
        let disk = DirectoryDisk::open(directory.path(), report).unwrap();
        let identity = wal::Identity {
            cluster: "test".into(),
            name: "n1".into(),
            node: raft::NodeId(1),
            members: Vec::new(),
        };
        let (mut wal, _) = Wal::open(disk, &identity, wal::Options::default()).unwrap();
        wal.begin_attachment(Source::Taken, 3).unwrap();
        wal.add_to_attachment(Source::Taken, Bytes::from_static(b"what was written"));
        wal.finish_attachment(Source::Taken, None).unwrap();
        loop {
            let (ticket, result) = receiver.recv_timeout(Duration::from_mins(1)).unwrap();
            if matches!(wal.completed(ticket, result), Some(Completion::Attached(..))) {
                break;
            }
        }
        let open = || EventDirectory {
            path: directory.path().to_owned(),
            open: Mutex::default(),
            damaged: Mutex::default(),
        };
        let (files, name) = (open(), directory.path().join(file_name(3)));
        assert_eq!(files.read(3, 5, 3).unwrap(), "was");
        assert_eq!(files.read(3, 5, 30).unwrap_err().number, 3);
        assert_eq!(files.read(4, 0, 1).unwrap_err().number, 4);
        let sound = std::fs::read(&name).unwrap();
        let mut damaged = sound.clone();
        damaged[7] ^= 1;
        std::fs::write(&name, damaged).unwrap();
        files.read(3, 5, 3).unwrap_err();
        std::fs::remove_file(&name).unwrap();
        std::fs::write(&name, sound).unwrap();
        assert_eq!(files.read(3, 5, 3).unwrap(), "was");
    }
}
