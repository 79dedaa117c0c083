//! An LRU cache for data derived from event files.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, PoisonError};

use super::Damaged;

/// An LRU cache that holds one item per event file, with a limit on the items' total size.
#[derive(Debug)]
pub(crate) struct Cache<T> {
    /// The largest total size of all items, in bytes.
    max: usize,
    /// Entries of file number, size and item, with the least recently used first.
    known: Mutex<VecDeque<(u64, usize, Arc<T>)>>,
}

impl<T> Cache<T> {
    pub(crate) fn new(max: usize) -> Cache<T> {
        Cache { max, known: Mutex::default() }
    }

    /// Returns a file's item. On a cache miss, calls `read` to load the item and its size.
    pub(crate) fn get(
        &self,
        number: u64,
        read: impl FnOnce() -> Result<(T, usize), Damaged>,
    ) -> Result<Arc<T>, Damaged> {
        let lock = || self.known.lock().unwrap_or_else(PoisonError::into_inner);
        let take = |known: &mut VecDeque<(u64, usize, Arc<T>)>| {
            let place = known.iter().position(|(other, ..)| *other == number)?;
            known.remove(place)
        };
        let mut known = lock();
        if let Some(found) = take(&mut known) {
            let item = Arc::clone(&found.2);
            known.push_back(found);
            return Ok(item);
        }
        // Release the lock, because reading is slow. Two threads may therefore load the same item
        // concurrently.
        drop(known);
        let (item, size) = read()?;
        let item = Arc::new(item);
        let mut known = lock();
        take(&mut known);
        known.push_back((number, size, Arc::clone(&item)));
        let mut all: usize = known.iter().map(|(_, size, _)| size).sum();
        while all > self.max
            && let Some((_, size, _)) = known.pop_front()
        {
            all -= size;
        }
        Ok(item)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cache_drops_least_recently_used_file() {
        let cache = Cache::new(30);
        let read = |number| *cache.get(number, || Ok((true, 10))).unwrap();
        // Tests whether an item is cached, by passing a loader that always fails.
        let knows = |number| cache.get(number, || Err(Damaged::new(number, "unknown"))).is_ok();
        assert!(read(1) && read(2) && read(3) && read(1) && read(4));
        assert!(knows(1) && !knows(2) && knows(3) && knows(4));
        assert!(*cache.get(5, || Ok((true, 99))).unwrap(), "an oversized item is still returned");
        assert!(!knows(5) && !knows(1));
    }
}
