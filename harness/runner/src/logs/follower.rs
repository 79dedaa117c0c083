//! Polls the sizes of the nodes' output files, so that their lines can be timestamped later.

use std::path::PathBuf;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant, SystemTime};
use std::{fs, io};

use nemesis::NodeId;
use nemesis_net::process::is_in_virtual_time;

/// The polling interval, which determines the precision of the timestamps.
const INTERVAL: Duration = Duration::from_millis(10);
/// The polling interval in virtual time, where system calls are much more expensive.
const VIRTUAL_INTERVAL: Duration = Duration::from_millis(40);
/// The maximum number of size samples per file. At this limit, every second sample is dropped.
const MAX_SAMPLES: usize = 1 << 17;

/// The size of a node's output file over time.
pub(crate) struct Growth {
    pub(super) node: NodeId,
    pub(super) path: PathBuf,
    /// When the file was first seen, which is when the node was started.
    pub(super) created: Option<Instant>,
    /// The observed file sizes in ascending order, each with the time at which it was reached.
    pub(super) samples: Vec<(Instant, u64)>,
    /// The number of bytes that were lost because the node truncated the file.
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

    /// Samples the file's size. `interval` is the time since the previous sample.
    pub(crate) fn look(&mut self, now: Instant, interval: Duration) {
        let Ok(file) = fs::metadata(&self.path) else { return };
        // Use the file's modification time, which is more precise than `now`, especially if a busy machine
        // delayed this poll.
        let age = file.modified().ok().and_then(|written| SystemTime::now().duration_since(written).ok());
        let length = file.len();
        let seen = now.checked_sub(age.unwrap_or_default().min(interval)).unwrap_or(now);
        self.created.get_or_insert(seen);
        // Start over if the file was truncated, for example by `> /dev/stderr` in a shell script.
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

/// A background thread that polls the sizes of output files until it is finished or dropped.
pub(crate) struct Follower {
    /// Dropping this sender stops the thread.
    stop: mpsc::Sender<()>,
    thread: JoinHandle<Vec<Growth>>,
}

impl Follower {
    /// Starts polling these files, which don't have to exist yet.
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

    /// Polls one last time, stops the thread, and returns the samples.
    pub(crate) fn finish(self) -> Vec<Growth> {
        drop(self.stop);
        self.thread.join().expect("the follower does not panic")
    }
}
