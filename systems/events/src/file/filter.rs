//! A Bloom filter over the names of streams. It tells whether a file may have events of a stream.

use bytes::{Buf as _, Bytes};

use crate::recent::hash;

/// The filter's size in bits per name, and the number of bits that each name sets. The false positive rate is
/// about 1%.
const BITS: usize = 10;
const SET: u64 = 7;

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Filter(Vec<u64>);

impl Filter {
    pub(super) fn new<'a>(names: impl ExactSizeIterator<Item = &'a Bytes>) -> Filter {
        let mut filter = Filter(vec![0; (names.len() * BITS).div_ceil(64).max(1)]);
        for name in names {
            for (word, bit) in filter.places(name) {
                filter.0[word] |= bit;
            }
        }
        filter
    }

    pub(super) fn read(mut bytes: Bytes) -> Filter {
        let words = bytes.len() / 8;
        Filter((0..words).map(|_| bytes.get_u64_le()).collect())
    }

    pub(super) fn words(&self) -> &[u64] {
        &self.0
    }

    pub(super) fn may_have(&self, name: &[u8]) -> bool {
        !self.0.is_empty() && self.places(name).into_iter().all(|(word, bit)| self.0[word] & bit != 0)
    }

    /// Returns the bits for a name, as pairs of word index and mask.
    fn places(&self, name: &[u8]) -> Vec<(usize, u64)> {
        // Mix the hash, because its upper bits are poorly distributed.
        let mut sum = hash(name);
        sum = (sum ^ (sum >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        sum = (sum ^ (sum >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        let (first, step) = (sum, sum.rotate_left(32) | 1);
        let bits = self.0.len() as u64 * 64;
        let place = |number: u64| {
            let bit = first.wrapping_add(number.wrapping_mul(step)) % bits;
            (usize::try_from(bit / 64).unwrap_or(0), 1 << (bit % 64))
        };
        (0..SET).map(place).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn filter_passes_all_names_and_few_others() {
        let name = |number: u32| Bytes::from(format!("order-{number}"));
        let names: Vec<Bytes> = (0..5000).map(name).collect();
        let filter = Filter::new(names.iter());
        assert!(names.iter().all(|name| filter.may_have(name)));
        let others = (5000..15_000).filter(|number| filter.may_have(&name(*number))).count();
        assert!(others < 200, "{others} of 10000");
        assert!(!Filter::new([].iter()).may_have(b"a"));
    }
}
