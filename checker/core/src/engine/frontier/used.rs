//! Tracks which unanswered ops (ops with unknown outcomes) a search configuration has applied. Identical ops
//! form a *class*, and are only counted.
//!
//! Most configurations have used the same ops, so each multiset of classes is interned. ID 0 is the empty
//! multiset.

use rustc_hash::FxHashMap;
use smallvec::SmallVec;

use crate::engine::meter::{Meter, Reserved, Stop};

/// The ID of an interned multiset of classes.
pub(crate) type UsedId = u32;

/// The empty multiset.
pub(crate) const NONE_USED: UsedId = 0;

/// Classes with their counts, sorted by class; no count is zero.
type Counts = SmallVec<(u32, u32), 4>;

pub(crate) struct UsedSets<'m> {
    reserved: Reserved<'m>,
    known: Vec<Counts>,
    numbers: FxHashMap<Counts, UsedId>,
    /// Caches the result of adding one op of a class to a multiset.
    more: FxHashMap<(UsedId, u32), UsedId>,
}

/// The estimated fixed cost of a multiset in bytes: two copies, and its entries in two hash tables.
const BYTES: usize = 192;

impl<'m> UsedSets<'m> {
    pub(crate) fn new(meter: &'m Meter) -> UsedSets<'m> {
        let mut numbers = FxHashMap::default();
        numbers.insert(Counts::new(), NONE_USED);
        UsedSets {
            reserved: Reserved::none(meter),
            known: vec![Counts::new()],
            numbers,
            more: FxHashMap::default(),
        }
    }

    /// How many ops of a class are in a multiset.
    pub(crate) fn count(&self, used: UsedId, class: u32) -> u32 {
        let counts = &self.known[used as usize];
        counts.iter().find(|&&(of, _)| of == class).map_or(0, |&(_, count)| count)
    }

    /// Returns the multiset `used` plus one op of this class.
    pub(crate) fn and(&mut self, used: UsedId, class: u32) -> Result<UsedId, Stop> {
        if let Some(&known) = self.more.get(&(used, class)) {
            return Ok(known);
        }
        let mut counts = self.known[used as usize].clone();
        if let Some((_, count)) = counts.iter_mut().find(|(of, _)| *of == class) {
            *count += 1;
        } else {
            let place = counts.partition_point(|&(of, _)| of < class);
            counts.insert(place, (class, 1));
        }
        let bytes = BYTES + 2 * counts.len() * size_of::<(u32, u32)>();
        self.reserved.charge(bytes)?;
        let next = UsedId::try_from(self.known.len()).map_err(|_| Stop::out_of_memory())?;
        let number = *self.numbers.entry(counts.clone()).or_insert(next);
        if number == next {
            self.known.push(counts);
        }
        self.more.insert((used, class), number);
        Ok(number)
    }

    /// Whether `one` is a subset of `two`.
    pub(crate) fn within(&self, one: UsedId, two: UsedId) -> bool {
        if one == two || one == NONE_USED {
            return true;
        }
        let mut others = self.known[two as usize].iter();
        self.known[one as usize].iter().all(|&(class, count)| {
            others.find(|&&(of, _)| of >= class).is_some_and(|&(of, max)| of == class && max >= count)
        })
    }
}
