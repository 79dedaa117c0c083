//! Limits the long-running calls on a connection: streams, and calls that wait for a lock.
//!
//! A client queues new calls while [`MAX_STREAMS`] calls are open on the connection. If all of them were
//! waiting for a lock, the holder's `Unlock` would never be sent. To prevent this deadlock, some streams are
//! reserved for short calls, and excess long-running calls are rejected.

use std::sync::Arc;

use replica::Failed;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tonic::{Extensions, Status};

use crate::outgoing::Unsent;
use crate::rejection;
use crate::serve::MAX_STREAMS;

/// How many streams of a connection are reserved for short calls.
const RESERVED: u32 = 24;

/// A semaphore that limits one connection's long-running calls, such as watches and lock waits.
#[derive(Debug)]
pub(crate) struct LongCalls(Arc<Semaphore>);

impl Default for LongCalls {
    fn default() -> LongCalls {
        LongCalls(Arc::new(Semaphore::new((MAX_STREAMS - RESERVED) as usize)))
    }
}

/// Takes a permit for a long-running call. Fails if the request's connection already has too many of them.
pub(super) fn admit(request: &Extensions) -> Result<OwnedSemaphorePermit, Status> {
    let permits = Arc::clone(&Unsent::from_request(request).long_calls.0);
    permits.try_acquire_owned().map_err(|_| rejection::failed(Failed::Busy))
}
