//! Fair queueing for password checks, so that one client's attempts can't lock the others out.
//!
//! A request first waits behind the other requests from its own address, and then behind at most one request
//! from each other address. Both queues are bounded.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, PoisonError, Weak};

use tokio::sync::{Mutex as AsyncMutex, OwnedMutexGuard};

/// The maximum number of password checks that one client address can have running or queued.
const MAX_REQUESTS_PER_ADDRESS: usize = 256;
const MAX_ADDRESSES: usize = 256;

/// The password check queues, one per client address with requests in progress. Requests with no known
/// address share the key `None`.
#[derive(Default)]
pub(super) struct Turns(Mutex<HashMap<Option<IpAddr>, Weak<AsyncMutex<()>>>>);

/// The right to hash a password for an address. The address's next request waits until this is dropped.
pub(super) type Turn = OwnedMutexGuard<()>;

impl Turns {
    /// Joins the queue of an address. Returns `None` if there is no room.
    pub(super) fn join(&self, client: Option<IpAddr>) -> Option<impl Future<Output = Turn> + use<>> {
        let mut queues = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        // Remove empty queues. Each pending request holds an `Arc` to its queue, so the strong count is the
        // queue's length, even after cancellations.
        queues.retain(|_, queue| queue.strong_count() > 0);
        if !queues.contains_key(&client) && queues.len() >= MAX_ADDRESSES {
            return None;
        }
        let entry = queues.entry(client).or_default();
        if entry.strong_count() >= MAX_REQUESTS_PER_ADDRESS {
            return None;
        }
        let queue = entry.upgrade().unwrap_or_default();
        *entry = Arc::downgrade(&queue);
        Some(queue.lock_owned())
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    fn address(number: usize) -> IpAddr {
        std::net::Ipv6Addr::from_bits(number as u128).into()
    }

    #[test]
    fn full_queue_of_one_address_does_not_delay_another() {
        let turns = Turns::default();
        let join = |number| turns.join(Some(address(number)));
        let _first = join(1).unwrap().now_or_never().unwrap();
        let mut waiting: Vec<_> = (1..MAX_REQUESTS_PER_ADDRESS).map(|_| join(1).unwrap()).collect();
        assert!(join(1).is_none());
        assert!(join(2).unwrap().now_or_never().is_some());

        assert!(waiting.pop().unwrap().now_or_never().is_none(), "the first request still has the turn");
        assert!(join(1).is_some(), "the cancelled request has freed its place");
    }

    #[test]
    fn number_of_addresses_is_limited() {
        let turns = Turns::default();
        let mut waiting: Vec<_> =
            (0..MAX_ADDRESSES).map(|number| turns.join(Some(address(number)))).collect();
        assert!(waiting.iter().all(Option::is_some));
        assert!(turns.join(None).is_none());
        waiting.pop();
        assert!(turns.join(None).is_some());
    }
}
