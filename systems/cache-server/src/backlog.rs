//! Buffers the requests of a client that keeps sending without reading its replies.
//!
//! Many clients send a whole pipeline before they read any reply. If the server stopped reading until they
//! did, both sides would deadlock. The server therefore keeps reading into a *backlog*.
//!
//! All backlogs share one memory limit, at which the server stops reading. A client that reads its replies is
//! then only slowed down. A client that doesn't is disconnected.

use std::collections::VecDeque;
use std::io::Read as _;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

/// While the backlog memory is exhausted, a client that has read no reply for this long may be disconnected.
pub(crate) const STALL_TIMEOUT: Duration = Duration::from_secs(5);

/// The memory for the backlogs of all clients.
#[derive(Debug)]
pub(crate) struct Budget {
    pub(crate) limit: usize,
    used: AtomicUsize,
}

impl Budget {
    /// Creates a budget of `limit` bytes. The default is 512 MiB or an eighth of the machine's memory,
    /// whichever is less.
    pub(crate) fn new(limit: Option<usize>) -> Arc<Budget> {
        let default = || usize::try_from(node::memory() / 8).unwrap_or(usize::MAX).min(512 << 20);
        Arc::new(Budget { limit: limit.unwrap_or_else(default), used: AtomicUsize::new(0) })
    }

    pub(crate) fn has_room(&self) -> bool {
        self.used.load(Relaxed) < self.limit
    }
}

/// The bytes that were read from one client but haven't been parsed yet.
#[derive(Debug)]
pub(crate) struct Backlog {
    bytes: VecDeque<u8>,
    budget: Arc<Budget>,
}

impl Backlog {
    pub(crate) fn new(budget: Arc<Budget>) -> Backlog {
        Backlog { bytes: VecDeque::new(), budget }
    }

    pub(crate) fn len(&self) -> usize {
        self.bytes.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.bytes.is_empty()
    }

    pub(crate) fn has_room(&self) -> bool {
        self.budget.has_room()
    }

    pub(crate) fn push(&mut self, bytes: &[u8]) {
        self.bytes.extend(bytes);
        self.budget.used.fetch_add(bytes.len(), Relaxed);
    }

    /// Moves the oldest bytes into `piece`, and returns their number.
    pub(crate) fn pop(&mut self, piece: &mut [u8]) -> usize {
        let length = self.bytes.read(piece).expect("memory can be read");
        self.budget.used.fetch_sub(length, Relaxed);
        // Release spare capacity, because the budget only counts the bytes in use.
        if self.bytes.len() < self.bytes.capacity() / 4 {
            self.bytes.shrink_to_fit();
        }
        length
    }
}

impl Drop for Backlog {
    fn drop(&mut self) {
        self.budget.used.fetch_sub(self.bytes.len(), Relaxed);
    }
}
