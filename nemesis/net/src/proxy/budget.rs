//! Limits the memory for data that latency toxics are delaying, across all connections.
//!
//! A fixed limit for each connection would either cap its throughput at that limit per delay, or let many
//! connections exhaust the memory. Instead, a connection may hold as much as is still free. The first busy
//! connection can then use half of the budget, and there is always some left for the next one.

use std::sync::atomic::{AtomicUsize, Ordering};

/// The budget of all proxies in this process.
pub(super) static IN_TRANSIT: Budget = Budget::new(512 << 20);

/// An amount of memory that connections share.
pub(super) struct Budget {
    limit: usize,
    used: AtomicUsize,
}

/// The part of a [`Budget`] that one direction of a connection uses. Dropping it frees that part.
pub(super) struct Share<'a> {
    budget: &'a Budget,
    bytes: usize,
}

impl Budget {
    const fn new(limit: usize) -> Budget {
        Budget { limit, used: AtomicUsize::new(0) }
    }

    pub(super) fn share(&self) -> Share<'_> {
        Share { budget: self, bytes: 0 }
    }
}

impl Share<'_> {
    /// Records how many bytes the connection holds now.
    pub(super) fn set(&mut self, bytes: usize) {
        if bytes > self.bytes {
            self.budget.used.fetch_add(bytes - self.bytes, Ordering::Relaxed);
        } else if bytes < self.bytes {
            self.budget.used.fetch_sub(self.bytes - bytes, Ordering::Relaxed);
        }
        self.bytes = bytes;
    }

    /// True if the connection may take more memory.
    pub(super) fn may_grow(&self) -> bool {
        self.bytes < self.budget.limit.saturating_sub(self.budget.used.load(Ordering::Relaxed))
    }
}

impl Drop for Share<'_> {
    fn drop(&mut self) {
        self.set(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fill(share: &mut Share<'_>) -> usize {
        while share.may_grow() {
            share.set(share.bytes + 1);
        }
        share.bytes
    }

    #[test]
    fn each_connection_gets_half_of_what_the_others_leave() {
        let budget = Budget::new(100);
        let mut first = budget.share();
        let mut second = budget.share();
        assert_eq!(fill(&mut first), 50);
        assert_eq!(fill(&mut second), 25);
        drop(first);
        assert_eq!(fill(&mut second), 50);
    }
}
