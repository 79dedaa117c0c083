//! Limits the memory used by incomplete appends, across all calls on a node.
//!
//! Clients can start appends and never finish them, so waiting for memory could block forever. Instead, when
//! the limit is exceeded, the call that has been idle longest is cancelled.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio_util::sync::CancellationToken;
use tonic::Status;

/// The minimum value of the memory limit, in bytes. A single `BatchAppend` call may buffer up to four appends
/// of the maximum size.
const MIN_LIMIT: usize = 4 * crate::args::MAX_APPEND_SIZE;

/// Tracks the memory used by partially received appends. Clones share their state.
#[derive(Clone)]
pub(crate) struct Incomplete {
    calls: Arc<Mutex<Calls>>,
    /// The limit, in bytes.
    max: usize,
}

#[derive(Default)]
struct Calls {
    /// Each call's size in bytes and its cancellation token, with the longest idle call first.
    all: BTreeMap<u64, (usize, CancellationToken)>,
    size: usize,
    next: u64,
}

impl Default for Incomplete {
    fn default() -> Incomplete {
        let max = usize::try_from(node::memory() / 8).unwrap_or(usize::MAX).max(MIN_LIMIT);
        Incomplete { calls: Arc::default(), max }
    }
}

impl Incomplete {
    /// Returns a handle through which a new call reports its memory usage.
    pub(crate) fn share(&self) -> Share {
        Share { of: self.clone(), number: None, cancelled: CancellationToken::new() }
    }

    fn calls(&self) -> MutexGuard<'_, Calls> {
        self.calls.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Tracks how much memory one gRPC call uses for incomplete appends. Dropping it releases that amount.
pub(crate) struct Share {
    of: Incomplete,
    /// The call's key in `Calls::all`, if it holds any memory.
    number: Option<u64>,
    cancelled: CancellationToken,
}

impl Share {
    /// Sets the call's memory usage in bytes, and marks it as the most recently active call.
    pub(crate) fn set(&mut self, size: usize) {
        if size == 0 && self.number.is_none() {
            return;
        }
        let mut calls = self.of.calls();
        if let Some((before, _)) = self.number.take().and_then(|number| calls.all.remove(&number)) {
            calls.size -= before;
        }
        if size > 0 {
            let number = calls.next;
            calls.next += 1;
            calls.size += size;
            calls.all.insert(number, (size, self.cancelled.clone()));
            self.number = Some(number);
        }
        while calls.size > self.of.max
            && let Some((_, (size, call))) = calls.all.pop_first()
        {
            calls.size -= size;
            call.cancel();
        }
    }

    /// Awaits `wanted`, unless the call is cancelled first.
    ///
    /// # Errors
    /// Fails if the call was cancelled to free memory. Its incomplete appends have no effect.
    pub(crate) async fn wait<T>(&self, wanted: impl Future<Output = T>) -> Result<T, Status> {
        let why = "this node has no memory left for incomplete appends";
        let cancelled = self.cancelled.run_until_cancelled(wanted).await;
        cancelled.ok_or_else(|| Status::resource_exhausted(why))
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.set(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn longest_idle_call_is_cancelled() {
        let incomplete = Incomplete { calls: Arc::default(), max: 100 };
        let mut calls = [(); 3].map(|()| incomplete.share());
        for (call, size, expected) in [
            (0, 40, [false; 3]),
            (1, 40, [false; 3]),
            (0, 50, [false; 3]),
            (2, 20, [false, true, false]),
            (2, 30, [false, true, false]),
            (0, 0, [false, true, false]),
            (2, 100, [false, true, false]),
        ] {
            calls[call].set(size);
            assert_eq!(calls.each_ref().map(|call| call.cancelled.is_cancelled()), expected);
        }
        drop(calls);
        assert_eq!(incomplete.calls().size, 0);
    }
}
