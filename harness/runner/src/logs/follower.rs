//! Notes when the output files of the nodes grow.

use std::path::PathBuf;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant, SystemTime};
use std::{fs, io};

use nemesis::NodeId;
use nemesis_net::process::is_in_virtual_time;

/// The time between two looks at the files, and so the precision of the times.
const INTERVAL: Duration = Duration::from_millis(10);
/// The same in virtual time, where each look costs far more.
const VIRTUAL_INTERVAL: Duration = Duration::from_millis(40);
/// The most lengths that are kept for one file. Beyond that, its times become coarser.
const MAX_SAMPLES: usize = 1 << 17;

/// How an output file has grown.
pub(crate) struct Growth {
    pub(super) node: NodeId,
    pub(super) path: PathBuf,
    /// When the file was first seen, which is when the node was started.
    pub(super) created: Option<Instant>,
    /// Its lengths, ascending, and when each was first seen.
    pub(super) samples: Vec<(Instant, u64)>,
    /// How many bytes the node has removed from it.
    pub(super) removed: u64,
}

impl Growth {
    pub(crate) fn new(node: NodeId, path: PathBuf) -> Growth {
        Growth { node, path, created: None, samples: Vec::new(), removed: 0 }
    }

    /// Whether the harness has started the node.
    pub(crate) fn exists(&self) -> bool {
        self.created.is_some()
    }

    /// Notes the file's length. It has grown within `interval` before `now`, if at all.
    pub(crate) fn look(&mut self, now: Instant, interval: Duration) {
        let Ok(file) = fs::metadata(&self.path) else { return };
        // The time of the last write is more precise, most of all if a busy machine has delayed this look.
        let age = file.modified().ok().and_then(|written| SystemTime::now().duration_since(written).ok());
        let (length, seen) =
            (file.len(), now.checked_sub(age.unwrap_or_default().min(interval)).unwrap_or(now));
        self.created.get_or_insert(seen);
        // A shell's `> /dev/stderr` empties the file.
        if length < self.length() {
            self.removed += self.length();
            self.samples.clear();
        }
        if length == self.length() {
            return;
        }
        if self.samples.len() == MAX_SAMPLES {
            self.samples = self.samples.iter().copied().skip(1).step_by(2).collect();
        }
        self.samples.push((seen, length));
    }

    pub(super) fn length(&self) -> u64 {
        self.samples.last().map_or(0, |(_, length)| *length)
    }
}

/// Looks at the files until it is finished or dropped.
pub(crate) struct Follower {
    /// The thread ends when this is dropped.
    stop: mpsc::Sender<()>,
    thread: JoinHandle<Vec<Growth>>,
}

impl Follower {
    /// The files need not exist yet.
    pub(crate) fn start(mut files: Vec<Growth>) -> io::Result<Follower> {
        let (stop, stopped) = mpsc::channel();
        let interval = if is_in_virtual_time() { VIRTUAL_INTERVAL } else { INTERVAL };
        let follow = move || {
            let mut previous = Instant::now();
            loop {
                let is_last = stopped.recv_timeout(interval) != Err(RecvTimeoutError::Timeout);
                let now = Instant::now();
                for file in &mut files {
                    file.look(now, now - previous);
                }
                previous = now;
                if is_last {
                    return files;
                }
            }
        };
        Ok(Follower { stop, thread: thread::Builder::new().name("logs".to_owned()).spawn(follow)? })
    }

    /// Looks once more, and returns what it has seen.
    pub(crate) fn finish(self) -> Vec<Growth> {
        drop(self.stop);
        self.thread.join().expect("the follower does not panic")
    }
}
