//! Delta debugging: reduces a list to a small subset that still causes a failure.
//!
//! The algorithm tries to remove large chunks first, and halves the chunk size until it reaches single items.
//! The caller decides what the items are and how to test a list. The result is small, but not necessarily the
//! smallest possible.

/// Removes as many items as possible while `fails` returns true: chunks first, then single items (Zeller
/// 1999). Nothing is returned, so `fails` must save the last failing list.
pub(crate) fn reduce<T: Clone>(items: &[T], fails: &mut dyn FnMut(&[T]) -> bool) {
    let mut items = items.to_vec();
    if items.is_empty() || fails(&[]) {
        return;
    }
    let mut chunk = items.len().div_ceil(2);
    loop {
        let mut place = items.len();
        while place > 0 {
            let from = place.saturating_sub(chunk);
            let fewer: Vec<T> = items[..from].iter().chain(&items[place..]).cloned().collect();
            if fewer.len() < items.len() && !fewer.is_empty() && fails(&fewer) {
                items = fewer;
            }
            place = from;
        }
        if chunk == 1 {
            return;
        }
        chunk = chunk.div_ceil(2).min(items.len().max(1));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_needed_items_remain() {
        let items: Vec<u32> = (0..100).collect();
        let mut kept = items.clone();
        reduce(&items, &mut |left| {
            let fails = [3, 50, 51, 97].iter().all(|needed| left.contains(needed));
            if fails {
                kept = left.to_vec();
            }
            fails
        });
        assert_eq!(kept, [3, 50, 51, 97]);
        reduce(&items, &mut |left| {
            kept = left.to_vec();
            true
        });
        assert_eq!(kept, [0; 0], "the empty list is tried first");
    }
}
