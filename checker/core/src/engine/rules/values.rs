//! Assigns consecutive IDs to values in order of first occurrence.

use rustc_hash::FxHashMap;

use super::NONE;

/// A map from values to IDs. Most workloads count up from about zero, so small values index directly into a
/// table, which is fast enough for a million ops.
pub(super) struct Values {
    table: Vec<u32>,
    /// The maximum length of `table`. Values at or above this limit go in `hashed`.
    limit: usize,
    hashed: FxHashMap<u64, u32>,
    next: u32,
}

impl Values {
    /// The maximum memory needed per op, in bytes.
    pub(super) const BYTES: usize = 4 * WIDTH + 16 * 2;

    /// Creates a map sized for `ops` operations. IDs start at `first`.
    pub(super) fn new(ops: usize, first: u32) -> Values {
        Values { table: Vec::new(), limit: WIDTH * ops, hashed: FxHashMap::default(), next: first }
    }

    /// Returns the ID of `value`, assigning the next ID if the value is new.
    pub(super) fn number(&mut self, value: u64) -> Number {
        let place = usize::try_from(value).ok().filter(|&place| place < self.limit);
        let slot = match place {
            Some(place) => {
                if place >= self.table.len() {
                    self.table.resize(place + 1, NONE);
                }
                &mut self.table[place]
            }
            None => self.hashed.entry(value).or_insert(NONE),
        };
        if *slot != NONE {
            return Number::Known(*slot);
        }
        *slot = self.next;
        self.next += 1;
        Number::New(*slot)
    }
}

/// The ID of a value.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Number {
    /// The value occurred before.
    Known(u32),
    /// The value is new.
    New(u32),
}

/// The maximum number of table entries per op.
const WIDTH: usize = 4;
