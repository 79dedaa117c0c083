//! A compact set of the configurations that the WGL search has visited (Lowe's memoization).
//!
//! A configuration is the set of linearized ops and the resulting state. Copying a bitset of all ops at each
//! step would take quadratic time and memory. But the search linearizes ops roughly in history order, so the
//! bitset of *required* (acknowledged) ops is a run of ones followed by a short mixed window of concurrent
//! ops. Only that window and the number of full words before it are stored. *Open* ops may be linearized at
//! any time. There are few of them, so they have a separate bitset.
//!
//! All entries are in one buffer, and the hash table holds only their positions. So all memory can be
//! reserved in the meter *before* it is allocated.

use std::hash::Hasher;

use hashbrown::HashTable;
use rustc_hash::FxHasher;

use crate::engine::meter::{Meter, Reserved, Stop, table_bytes};
use crate::verdict::Why;

/// A bitset that is optimized for a long run of ones at the start.
#[derive(Debug)]
pub(crate) struct Bits {
    words: Vec<u64>,
    /// All words before this one are full.
    low: usize,
    /// All words from this one on are empty.
    top: usize,
}

impl Bits {
    pub(crate) fn new(size: usize) -> Bits {
        Bits { words: vec![0; size.div_ceil(64)], low: 0, top: 0 }
    }

    pub(crate) fn insert(&mut self, number: usize) {
        let word = number / 64;
        self.words[word] |= 1 << (number % 64);
        self.top = self.top.max(word + 1);
        while self.low < self.top && self.words[self.low] == u64::MAX {
            self.low += 1;
        }
    }

    pub(crate) fn remove(&mut self, number: usize) {
        let word = number / 64;
        self.words[word] &= !(1 << (number % 64));
        self.low = self.low.min(word);
        while self.top > 0 && self.words[self.top - 1] == 0 {
            self.top -= 1;
        }
    }

    /// Returns the words between the leading all-ones words and the trailing zero words. Together with `low`,
    /// they identify the set.
    fn window(&self) -> &[u64] {
        &self.words[self.low..self.top.max(self.low)]
    }
}

/// The visited configurations.
#[derive(Debug)]
pub(crate) struct Memo<'m> {
    reserved: Reserved<'m>,
    /// The position of each entry in `entries`.
    table: HashTable<u32>,
    /// The encoded configurations. Each starts with two header words: the state and the number of leading
    /// all-ones words, then the lengths of the two bitsets. The bitsets of the required ops and the open ops
    /// follow.
    entries: Vec<u64>,
    scratch: Vec<u64>,
}

impl Memo<'_> {
    pub(crate) fn new(meter: &Meter) -> Memo<'_> {
        Memo {
            reserved: Reserved::none(meter),
            table: HashTable::new(),
            entries: Vec::new(),
            scratch: Vec::new(),
        }
    }

    /// Records a configuration. Returns false if it was already visited.
    pub(crate) fn insert(&mut self, state: u32, required: &Bits, open: &Bits) -> Result<bool, Stop> {
        self.scratch.clear();
        self.scratch.push(pack(state as usize, required.low));
        self.scratch.push(pack(required.window().len(), open.words[..open.top].len()));
        self.scratch.extend_from_slice(required.window());
        self.scratch.extend_from_slice(&open.words[..open.top]);
        let hash = hash_of(&self.scratch);
        let entries = &self.entries;
        let scratch = &self.scratch;
        if self.table.find(hash, |&at| entry(entries, at) == scratch.as_slice()).is_some() {
            return Ok(false);
        }
        self.make_room()?;
        let at = u32::try_from(self.entries.len()).map_err(|_| Stop::Budget(Why::OutOfMemory))?;
        self.entries.extend_from_slice(&self.scratch);
        let entries = &self.entries;
        self.table.insert_unique(hash, at, |&at| hash_of(entry(entries, at)));
        Ok(true)
    }

    /// Grows the buffers to fit the next entry. The new size is charged before the old size is released,
    /// because both allocations exist while a buffer grows.
    fn make_room(&mut self) -> Result<(), Stop> {
        let needed = self.entries.len() + self.scratch.len();
        if needed > self.entries.capacity() {
            let old = self.entries.capacity();
            let new = needed.max(2 * old).max(256);
            self.reserved.charge(8 * new)?;
            self.entries.reserve_exact(new - self.entries.len());
            self.reserved.release(8 * old);
        }
        if self.table.len() == self.table.capacity() {
            let old = table_bytes::<u32>(self.table.capacity());
            let new = (2 * self.table.capacity()).max(56);
            self.reserved.charge(table_bytes::<u32>(new))?;
            let entries = &self.entries;
            self.table.reserve(new - self.table.len(), |&at| hash_of(entry(entries, at)));
            self.reserved.release(old);
        }
        Ok(())
    }
}

fn pack(low: usize, high: usize) -> u64 {
    let half = |number| u64::from(u32::try_from(number).expect("IDs and lengths fit in 32 bits"));
    half(high) << 32 | half(low)
}

fn entry(entries: &[u64], at: u32) -> &[u64] {
    let at = at as usize;
    let lengths = entries[at + 1];
    let windows = (lengths & u64::from(u32::MAX)) + (lengths >> 32);
    &entries[at..at + 2 + usize::try_from(windows).expect("the length of a buffer in memory fits")]
}

fn hash_of(words: &[u64]) -> u64 {
    let mut hasher = FxHasher::default();
    for &word in words {
        hasher.write_u64(word);
    }
    hasher.finish()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use proptest::prelude::*;

    use super::*;
    use crate::interface::Budget;

    fn meter(memory: usize) -> Meter {
        Meter::new(&Budget { time: Duration::from_hours(1), memory, ..Budget::default() })
    }

    proptest! {
        /// Configurations are equal if and only if their sets and states are equal.
        #[test]
        fn configuration_is_new_once(
            places in proptest::collection::vec((0_u32..2, any::<[bool; 4]>(), any::<[bool; 2]>()), 1..40)
        ) {
            // Spread the bits out to cover different combinations of windows and full words.
            let far = [3, 64, 130, 191];
            let meter = meter(usize::MAX);
            let mut memo = Memo::new(&meter);
            let mut seen = std::collections::BTreeSet::new();
            for place in places {
                let (state, required, open) = place;
                let (mut bits, mut few) = (Bits::new(192), Bits::new(70));
                (0..if required[0] { 64 } else { 3 }).for_each(|number| bits.insert(number));
                far.iter().zip(required).filter(|&(_, set)| set).for_each(|(&number, _)| bits.insert(number));
                [1, 69].iter().zip(open).filter(|&(_, set)| set).for_each(|(&number, _)| few.insert(number));
                prop_assert_eq!(memo.insert(state, &bits, &few).unwrap(), seen.insert(place));
            }
        }

        /// After insertions and removals, the window is the same as that of a freshly built set.
        #[test]
        fn bits_do_not_depend_on_their_history(
            changes in proptest::collection::vec((0_usize..200, any::<bool>()), 0..300)
        ) {
            let mut bits = Bits::new(200);
            let mut set = std::collections::BTreeSet::new();
            for (number, put) in changes {
                if put { bits.insert(number) } else { bits.remove(number) }
                if put { set.insert(number) } else { set.remove(&number) };
            }
            let mut plain = Bits::new(200);
            for &number in &set {
                plain.insert(number);
            }
            prop_assert_eq!((bits.low, bits.window()), (plain.low, plain.window()));
        }
    }

    #[test]
    fn memory_is_reserved_before_use_and_returned() {
        let memory = 3 << 20;
        let meter = meter(memory);
        let mut memo = Memo::new(&meter);
        let none = Bits::new(0);
        let stopped = (0..1_000_000).find(|&state| {
            let full = memo.insert(state, &none, &none).is_err();
            let held = 8 * memo.entries.capacity() + memo.table.allocation_size();
            assert!(held <= memo.reserved.bytes, "holds {held} bytes, charged {}", memo.reserved.bytes);
            full
        });
        assert!(stopped.is_some_and(|places| places > 20_000));
        drop(memo);
        assert_eq!(meter.charge(memory), Ok(()), "all memory was released");
    }
}
