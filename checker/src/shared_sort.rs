//! A stable sort that is compiled only once.
//!
//! The standard library compiles several kilobytes of sorting code for each comparison closure, and this
//! crate is optimized in every build. These methods sort positions through a function pointer instead, and
//! then move the items. That is slower, so keep the standard sort in a search's inner loop, and for plain
//! integers, which share their code anyway.

use std::cmp::Ordering;

/// Equivalents of the standard library's `sort_by` and `sort_by_key`.
pub(crate) trait SharedSort<T> {
    fn shared_sort_by(&mut self, compare: impl Fn(&T, &T) -> Ordering);

    fn shared_sort_by_key<K: Ord>(&mut self, key: impl Fn(&T) -> K) {
        self.shared_sort_by(|one, other| key(one).cmp(&key(other)));
    }
}

impl<T> SharedSort<T> for [T] {
    fn shared_sort_by(&mut self, compare: impl Fn(&T, &T) -> Ordering) {
        let sources = sorted_positions(self.len(), &|one, other| compare(&self[one], &self[other]));
        permute(sources, &mut |one, other| self.swap(one, other));
    }
}

fn sorted_positions(len: usize, compare: &dyn Fn(usize, usize) -> Ordering) -> Vec<usize> {
    let mut positions: Vec<usize> = (0..len).collect();
    positions.sort_by(|&one, &other| compare(one, other));
    positions
}

/// Moves the item at `sources[i]` to position `i`, by following each cycle of the permutation.
fn permute(mut sources: Vec<usize>, swap: &mut dyn FnMut(usize, usize)) {
    for start in 0..sources.len() {
        let mut position = start;
        loop {
            // Mark the position as finished by making it its own source, so that no cycle is followed twice.
            let source = std::mem::replace(&mut sources[position], position);
            if source == start {
                break;
            }
            swap(position, source);
            position = source;
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn result_equals_the_standard_stable_sort(mut items in prop::collection::vec((0..8_u8, any::<u8>()), 0..100)) {
            let mut expected = items.clone();
            expected.sort_by_key(|item| item.0);
            items.shared_sort_by_key(|item| item.0);
            prop_assert_eq!(items, expected);
        }
    }
}
