//! A running hash of everything that happens in a run.
//!
//! Two runs with the same seed must be identical. Comparing digests checks this, and is cheap enough for
//! every run. To locate a difference, compare traces.
//!
//! The digest is the same in every build and on every machine, which the standard library does not promise
//! for its hashers: numbers are hashed by value, and lengths are 64 bits wide.

use std::fmt;
use std::hash::Hasher;

/// A running hash of a run's events, which is the same on every platform.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Digest(u64);

impl Default for Digest {
    fn default() -> Digest {
        Digest(0x9e37_79b9_7f4a_7c15)
    }
}

impl Digest {
    /// Mixes these numbers into the hash.
    pub(crate) fn mix(&mut self, numbers: &[u64]) {
        for number in numbers {
            self.take(*number);
        }
    }

    fn take(&mut self, number: u64) {
        self.0 = (self.0 ^ number).wrapping_mul(0xff51_afd7_ed55_8ccd);
        self.0 ^= self.0 >> 32;
    }

    /// The current value.
    pub(crate) fn value(self) -> u64 {
        self.0
    }
}

impl Hasher for Digest {
    fn finish(&self) -> u64 {
        self.0
    }

    fn write(&mut self, bytes: &[u8]) {
        let (words, rest) = bytes.as_chunks();
        for word in words {
            self.take(u64::from_le_bytes(*word));
        }
        let mut last = [0; 8];
        last[..rest.len()].copy_from_slice(rest);
        // Hash the length too, to distinguish trailing zeros from padding.
        self.mix(&[u64::from_le_bytes(last), bytes.len() as u64]);
    }

    fn write_u8(&mut self, number: u8) {
        self.take(number.into());
    }

    fn write_u16(&mut self, number: u16) {
        self.take(number.into());
    }

    fn write_u32(&mut self, number: u32) {
        self.take(number.into());
    }

    fn write_u64(&mut self, number: u64) {
        self.take(number);
    }

    fn write_usize(&mut self, number: usize) {
        self.take(number as u64);
    }

    fn write_i64(&mut self, number: i64) {
        self.take(number.cast_unsigned());
    }

    /// Hashes an `isize` as 64 bits on every platform. `derive(Hash)` uses this method for enum
    /// discriminants.
    fn write_isize(&mut self, number: isize) {
        self.write_i64(number as i64);
    }
}

impl fmt::Write for Digest {
    /// Hashes formatted output, for types that don't implement `Hash`. The result depends on how the output
    /// is split across calls.
    fn write_str(&mut self, text: &str) -> fmt::Result {
        self.write(text.as_bytes());
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::hash::Hash;

    use raft::{EntryId, Envelope, Message, NodeId, Term};

    use super::*;

    #[test]
    fn digest_depends_on_every_number_and_order() {
        let of = |numbers: &[u64]| {
            let mut digest = Digest::default();
            digest.mix(numbers);
            digest.value()
        };
        assert_eq!(of(&[1, 2]), of(&[1, 2]));
        assert_ne!(of(&[1, 2]), of(&[2, 1]));
        assert_ne!(of(&[1, 2]), of(&[1, 2, 0]));
        assert_ne!(of(&[1]), of(&[1 << 63 | 1]));
    }

    #[test]
    fn digest_depends_on_every_byte_and_length() {
        let of = |bytes: &[u8]| {
            let mut digest = Digest::default();
            digest.write(bytes);
            digest.value()
        };
        let bytes: Vec<u8> = (0..21).collect();
        for place in 0..bytes.len() {
            let mut other = bytes.clone();
            other[place] ^= 1;
            assert_ne!(of(&bytes), of(&other), "{place}");
        }
        assert_ne!(of(&[1, 0]), of(&[1]));
        assert_ne!(of(&[0]), of(&[]));
    }

    /// The digest depends on the message's content, and is pinned to a known value.
    #[test]
    fn digest_of_message_is_same_on_every_machine() {
        let of = |message: Message| {
            let mut digest = Digest::default();
            Envelope { from: NodeId(1), to: NodeId(2), term: Term(3), message }.hash(&mut digest);
            digest.value()
        };
        let asks = |index| Message::RequestVote { last: EntryId::new(index, 2), called: false };
        assert_ne!(of(asks(7)), of(asks(8)));
        assert_ne!(of(asks(7)), of(Message::RequestPreVote { last: EntryId::new(7, 2) }));
        assert_eq!(of(asks(7)), 3_965_585_740_710_893_558);
    }
}
