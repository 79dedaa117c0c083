//! A copy-on-write list: items are added at the end and removed at the beginning.

use std::collections::VecDeque;
use std::sync::Arc;

/// The number of items in a full chunk. Only the last chunk has fewer.
const ITEMS: usize = 1024;

/// A list whose clones share their chunks.
#[derive(Clone, Debug)]
pub struct List<T> {
    chunks: Arc<VecDeque<Arc<Vec<T>>>>,
    /// The number of items that were popped but are still stored in the first chunk. It is always less than
    /// that chunk's length.
    gone: usize,
}

impl<T> Default for List<T> {
    fn default() -> List<T> {
        List { chunks: Arc::default(), gone: 0 }
    }
}

impl<T: PartialEq> PartialEq for List<T> {
    fn eq(&self, other: &List<T>) -> bool {
        self.iter().eq(other.iter())
    }
}

impl<T: Eq> Eq for List<T> {}

impl<T> List<T> {
    /// The number of items.
    pub fn len(&self) -> usize {
        let last = self.chunks.back().map_or(0, |last| last.len());
        (self.chunks.len().saturating_sub(1) * ITEMS + last) - self.gone
    }

    /// Whether the list has no items.
    pub fn is_empty(&self) -> bool {
        self.chunks.is_empty()
    }

    /// The item at this index, counted from 0.
    pub fn get(&self, place: usize) -> Option<&T> {
        let place = place.checked_add(self.gone)?;
        self.chunks.get(place / ITEMS)?.get(place % ITEMS)
    }

    /// The oldest item.
    pub fn first(&self) -> Option<&T> {
        self.get(0)
    }

    /// All items, oldest first.
    pub fn iter(&self) -> impl Iterator<Item = &T> {
        self.chunks.iter().flat_map(|chunk| chunk.iter()).skip(self.gone)
    }

    /// Counts the items that satisfy `is_before` by binary search, so those items must come first in the
    /// list.
    pub fn partition_point(&self, is_before: impl Fn(&T) -> bool) -> usize {
        let full = self.chunks.partition_point(|chunk| chunk.last().is_some_and(&is_before));
        let Some(chunk) = self.chunks.get(full) else { return self.len() };
        (full * ITEMS + chunk.partition_point(is_before)).saturating_sub(self.gone)
    }

    /// Iterates from the first item for which `is_before` is false. The list must be partitioned, as for
    /// [`partition_point`](List::partition_point).
    pub fn behind(&self, is_before: impl Fn(&T) -> bool) -> impl Iterator<Item = &T> {
        let old = self.chunks.partition_point(|chunk| chunk.last().is_some_and(&is_before));
        let skipped = if old == 0 { self.gone } else { 0 };
        let rest = self.chunks.range(old..).flat_map(|chunk| chunk.iter()).skip(skipped);
        rest.skip_while(move |item| is_before(item))
    }

    /// Returns the chunks, and the number of items to skip in the first chunk because they have been popped.
    pub fn chunks(&self) -> (VecDeque<Arc<Vec<T>>>, usize) {
        (VecDeque::clone(&self.chunks), self.gone)
    }
}

impl<T: Clone> List<T> {
    /// Adds an item at the end.
    pub fn push(&mut self, item: T) {
        let chunks = Arc::make_mut(&mut self.chunks);
        match chunks.back_mut() {
            Some(last) if last.len() < ITEMS => Arc::make_mut(last).push(item),
            _ => chunks.push_back(Arc::new(vec![item])),
        }
    }

    /// Removes the oldest item, and returns it.
    pub fn pop_first(&mut self) -> Option<T> {
        let chunk = self.chunks.front()?;
        let item = chunk[self.gone].clone();
        self.gone += 1;
        if self.gone == chunk.len() {
            Arc::make_mut(&mut self.chunks).pop_front();
            self.gone = 0;
        }
        Some(item)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn list_keeps_items_in_order() {
        let mut list = List::default();
        for item in 0..2500 {
            list.push(item);
        }
        for item in 0..1500 {
            assert_eq!((list.first(), list.len()), (Some(&item), 2500 - item));
            assert_eq!(list.pop_first(), Some(item));
        }
        for place in [0, 523, 524, 999, 1000, usize::MAX] {
            assert_eq!(
                list.get(place),
                Some(1500).and_then(|gone| place.checked_add(gone)).filter(|item| *item < 2500).as_ref()
            );
        }
        for last in [0, 1499, 1500, 2047, 2048, 2300, 2499, 9000] {
            let behind: Vec<usize> = list.behind(|item| *item <= last).copied().collect();
            assert_eq!(behind, ((last + 1).max(1500)..2500).collect::<Vec<_>>(), "behind {last}");
            assert_eq!(list.partition_point(|item| *item <= last), 1000 - behind.len(), "up to {last}");
        }
    }

    #[test]
    fn clone_does_not_see_later_changes() {
        let mut list = List::default();
        (0..10).for_each(|item| list.push(item));
        let frozen = list.clone();
        list.push(10);
        list.pop_first();
        assert!(frozen.iter().copied().eq(0..10) && list.iter().copied().eq(1..11));
    }
}
