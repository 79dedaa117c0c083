//! Injects disk latency and faults for benchmarks and tests.

// Sleeping is allowed here, because it only blocks a disk's worker thread.
#![expect(clippy::disallowed_methods, reason = "the thread of a slow disk sleeps")]

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use hooks::disk::{FaultyDisk, Request};

use crate::directory::DataDirectoryError;

/// The latency and faults to inject into a disk. The default injects nothing.
#[derive(Clone, Debug, Default)]
pub struct Hardware {
    sync_delay: Duration,
    faults: Option<Arc<FaultyDisk>>,
}

impl Hardware {
    /// Adds `sync_delay` to each file sync, and injects the faults that a test harness requests through the
    /// `faults` directory.
    ///
    /// # Errors
    /// Fails if the `faults` directory can't be used.
    pub fn new(sync_delay: Duration, faults: Option<&Path>) -> Result<Hardware, DataDirectoryError> {
        let open = |directory: &Path| {
            let disk = FaultyDisk::open(directory);
            disk.map(Arc::new)
                .map_err(|error| DataDirectoryError::Io { directory: directory.to_owned(), error })
        };
        Ok(Hardware { sync_delay, faults: faults.map(open).transpose()? })
    }

    /// Sleeps for the sync delay.
    pub(crate) fn delay(&self) {
        std::thread::sleep(self.sync_delay);
    }

    /// Blocks until a change may proceed. Returns immediately unless an injected fault slows the disk down.
    ///
    /// # Errors
    /// Returns an injected error. The caller must not execute the change.
    pub(crate) fn admit(&self, request: impl FnOnce() -> Request, is_draft: bool) -> io::Result<()> {
        self.faults.as_ref().map_or(Ok(()), |faults| faults.admit(request(), is_draft))
    }

    /// Unblocks a stalled disk so that it can shut down.
    pub(crate) fn give_up(&self) {
        self.faults.iter().for_each(|faults| faults.give_up());
    }
}
