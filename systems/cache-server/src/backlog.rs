//! The requests of a client that is still sending while its replies wait.
//!
//! Many clients send a whole pipeline before they read a reply. If the server stopped reading until they take
//! their replies, both would wait for ever. So it reads on, and keeps the requests here. All clients share
//! one limit. At that limit the server stops reading, which only slows a client that reads, too. One that
//! does not is disconnected.

use std::collections::VecDeque;
use std::io::Read as _;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

/// At the limit, a client is disconnected once it has taken no reply for this long.
pub(crate) const STALL_TIMEOUT: Duration = Duration::from_secs(5);

/// The memory for the backlogs of all clients.
#[derive(Debug)]
pub(crate) struct Budget {
    pub(crate) limit: usize,
    used: AtomicUsize,
}

impl Budget {
    /// Without a limit, it is 512 MiB or an eighth of the memory, whichever is less.
    pub(crate) fn new(limit: Option<usize>) -> Arc<Budget> {
        let default = || usize::try_from(node::memory() / 8).unwrap_or(usize::MAX).min(512 << 20);
        Arc::new(Budget { limit: limit.unwrap_or_else(default), used: AtomicUsize::new(0) })
    }

    pub(crate) fn has_room(&self) -> bool {
        self.used.load(Relaxed) < self.limit
    }
}

/// What was read from a client, and is yet to be parsed.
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
        // The budget counts only the bytes, so a connection must not keep much more.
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
