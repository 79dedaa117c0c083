//! Caches historical projection states, and limits their memory.
//!
//! The result of a large range query has several pages, which must all come from the same state. The client
//! therefore requests later pages at the first page's position. Recomputing that state for each page would
//! cost more than the listing itself, so it is cached briefly. A cache miss only makes the response slower.
//!
//! Each state can be as large as the memory limit for a projection. That limit also applies to all cached
//! states together, and separately to all states that are being computed.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use projections::{Fold, Id, Scope};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, sleep_until};

/// How long a state stays cached after its last use. This is short because a cached state shares records with
/// the live state, which must then copy them on write.
const CACHE_TTL: Duration = Duration::from_secs(10);
/// The minimum size charged for a cached state, in bytes. This bounds the number of states.
const MIN_ENTRY_SIZE: u64 = 1 << 20;

/// A cache of recently used states, oldest first. Clones share the cache.
#[derive(Clone)]
pub(crate) struct Listings {
    kept: Arc<Mutex<VecDeque<(Fold, Instant)>>>,
    /// The cache's memory limit, in bytes.
    max: u64,
    /// The memory budget for computing historical states, with one permit per MiB.
    room: Arc<Semaphore>,
}

/// Converts bytes to MiB, with a minimum of 1.
fn mebibytes(bytes: u64) -> u32 {
    u32::try_from(bytes >> 20).unwrap_or(u32::MAX).max(1)
}

impl Listings {
    /// Creates an empty cache. `max` is the memory limit for a projection's state, in bytes.
    pub(crate) fn new(max: u64) -> Listings {
        let room = Arc::new(Semaphore::new(mebibytes(max) as usize));
        Listings { kept: Arc::default(), max, room }
    }

    fn all(&self) -> MutexGuard<'_, VecDeque<(Fold, Instant)>> {
        self.kept.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Reserves memory to compute a state, waiting if necessary. If `size` is unknown, reserves the maximum.
    pub(super) async fn room(&self, size: Option<u64>) -> Option<OwnedSemaphorePermit> {
        let size = size.unwrap_or(self.max).min(self.max);
        Arc::clone(&self.room).acquire_many_owned(mebibytes(size)).await.ok()
    }

    /// Returns the cached state of projection version `id` at `position`, if it includes the keys in `scope`.
    pub(super) fn find(&self, id: &Id, position: u64, scope: &Scope) -> Option<Fold> {
        let all = self.all();
        let is_it = |(fold, _): &&(Fold, Instant)| {
            fold.position() == position
                && [&Scope::All, scope].contains(&fold.scope())
                && fold.version().id() == *id
        };
        all.iter().find(is_it).map(|(fold, _)| fold.clone())
    }

    /// Caches a state for the next page, if there is room. Evicting other states instead would make two
    /// concurrent listings recompute their states for every page.
    pub(super) fn keep(&self, fold: Fold) {
        let until = Instant::now() + CACHE_TTL;
        let is_it = |(other, _): &(Fold, Instant)| {
            (other.position(), other.scope()) == (fold.position(), fold.scope())
                && other.version().id() == fold.version().id()
        };
        let mut all = self.all();
        let before = all.iter().position(is_it).and_then(|at| all.remove(at));
        let size = |fold: &Fold| fold.memory().max(MIN_ENTRY_SIZE);
        let taken: u64 = all.iter().map(|(other, _)| size(other)).sum();
        let has_room = taken.saturating_add(size(&fold)) <= self.max;
        let rejected = if has_room {
            all.push_back((fold, until));
            None
        } else {
            Some(fold)
        };
        drop(all);
        // Free the discarded states outside the lock, because freeing a large state is slow.
        drop((before, rejected));
        let listings = self.clone();
        tokio::spawn(async move {
            sleep_until(until).await;
            let mut all = listings.all();
            let old = all.partition_point(|(_, end)| *end <= until);
            let gone: Vec<(Fold, Instant)> = all.drain(..old).collect();
            drop(all);
            drop(gone);
        });
    }
}

#[cfg(test)]
mod tests {
    use events::{Event, EventId, NewEvent};
    use projections::{Definition, Version};
    use raft::Wall;

    use super::*;

    /// Builds a projection state at `position` that uses about `size` MiB.
    fn state(position: u64, size: usize) -> Fold {
        let rule = "name = 'notes'\n[[rule]]\nset.text = 'data'";
        let mut fold = Fold::new(Version::new(1, Definition::parse(rule).unwrap()));
        let data = format!("\"{}\"", "x".repeat(size << 20)).into();
        let sent = NewEvent { id: EventId([1; 16]), kind: "noted".into(), data, ..NewEvent::default() };
        let (stamp, stream) = (Wall(0), "notes".into());
        fold.apply(&Event { position, revision: 0, stamp, stream, is_last: true, sent });
        fold
    }

    #[tokio::test]
    async fn kept_states_are_bounded_by_their_memory() {
        let listings = Listings::new(10 << 20);
        let kept = || {
            let all = listings.all();
            all.iter().map(|(fold, _)| fold.position()).collect::<Vec<u64>>()
        };
        for (position, size, expected) in
            [(1, 4, &[1][..]), (2, 4, &[1, 2]), (3, 4, &[1, 2]), (1, 4, &[2, 1]), (4, 0, &[2, 1, 4])]
        {
            listings.keep(state(position, size));
            assert_eq!(kept(), expected, "after {position}");
        }
    }
}
