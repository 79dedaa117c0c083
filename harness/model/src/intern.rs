//! Interning: states hold small handles instead of large values.
//!
//! There are many states, but few different parts: the same node occurs in a hundred thousand states, and so
//! does the same message. So each value is kept once, in a [`Pool`], and a state holds only its [`Handle`].
//! That makes states small and cheap to compare. It also allows each transition to be computed once: the
//! outcome of a delivery depends only on the node's state and the message, so the result is kept in a
//! [`Memo`].
//!
//! A handle is a hash. A collision would merge two values and could hide a bug, so a pool compares each value
//! with the stored one, and panics if they differ. No collision has been observed.

use std::collections::HashMap;
use std::hash::{BuildHasher, BuildHasherDefault, Hash, Hasher};
use std::sync::{Arc, PoisonError, RwLock};

/// A hash of a whole value. Equal values have equal handles, in every build and on every machine of the same
/// word size.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub(crate) struct Handle(pub(crate) u64);

/// The mask for a handle's tag bits. The tag exposes some properties of a value without a pool lookup.
const TAG: u64 = 0xff;

impl Handle {
    /// The handle of `value`, with `tag` in its low bits.
    pub(crate) fn from_value(value: &impl Hash, tag: u8) -> Handle {
        let mut mixer = Mixer::default();
        value.hash(&mut mixer);
        Handle(mixer.finish() & !TAG | u64::from(tag))
    }

    /// Returns the tag stored in the handle's low bits.
    pub(crate) fn tag(self) -> u8 {
        (self.0 & TAG) as u8
    }
}

/// A fast, deterministic hasher based on folded multiplication. Flipping one input bit changes about half of
/// the output bits.
#[derive(Clone, Copy)]
pub(crate) struct Mixer(u64);

impl Default for Mixer {
    fn default() -> Mixer {
        Mixer(0x243f_6a88_85a3_08d3)
    }
}

fn fold(a: u64, b: u64) -> u64 {
    let (low, high) = a.carrying_mul(b, 0);
    low ^ high
}

impl Hasher for Mixer {
    fn finish(&self) -> u64 {
        fold(self.0 ^ 0x9e37_79b9_7f4a_7c15, 0xa076_1d64_78bd_642f)
    }

    fn write(&mut self, bytes: &[u8]) {
        for chunk in bytes.chunks(8) {
            let mut word = [0; 8];
            word[..chunk.len()].copy_from_slice(chunk);
            self.write_u64(u64::from_le_bytes(word));
        }
    }

    fn write_u8(&mut self, number: u8) {
        self.write_u64(number.into());
    }

    fn write_u16(&mut self, number: u16) {
        self.write_u64(number.into());
    }

    fn write_u32(&mut self, number: u32) {
        self.write_u64(number.into());
    }

    fn write_u64(&mut self, number: u64) {
        self.0 = fold(self.0.rotate_left(29) ^ number, 0xe703_7ed1_a0b4_28db).wrapping_add(number);
    }

    fn write_usize(&mut self, number: usize) {
        self.write_u64(number as u64);
    }
}

/// A hasher for maps whose iteration order is never observed.
pub(crate) type BuildMixer = BuildHasherDefault<Mixer>;

/// The number of separately locked shards in a `ShardedMap`, which keeps lock contention low.
const SHARDS: usize = 64;

/// A map that several threads read and write.
struct ShardedMap<K, V>(Vec<RwLock<HashMap<K, V, BuildMixer>>>);

impl<K: Hash + Eq, V: Clone> ShardedMap<K, V> {
    fn new() -> ShardedMap<K, V> {
        ShardedMap((0..SHARDS).map(|_| RwLock::default()).collect())
    }

    fn shard(&self, key: &K) -> &RwLock<HashMap<K, V, BuildMixer>> {
        let number = BuildMixer::default().hash_one(key);
        // Use the middle bits, because `HashMap` itself uses the highest and lowest bits.
        &self.0[(number >> 24) as usize % SHARDS]
    }

    fn get(&self, key: &K) -> Option<V> {
        self.shard(key).read().unwrap_or_else(PoisonError::into_inner).get(key).cloned()
    }

    fn put(&self, key: K, value: V) -> V {
        let mut map = self.shard(&key).write().unwrap_or_else(PoisonError::into_inner);
        map.entry(key).or_insert(value).clone()
    }

    fn keys(&self) -> Vec<K>
    where
        K: Copy + Ord,
    {
        let read = |shard: &RwLock<HashMap<K, V, BuildMixer>>| {
            let map = shard.read().unwrap_or_else(PoisonError::into_inner);
            map.keys().copied().collect::<Vec<K>>()
        };
        let mut keys: Vec<K> = self.0.iter().flat_map(read).collect();
        keys.sort_unstable();
        keys
    }
}

/// A set of interned values, indexed by handle.
pub(crate) struct Pool<T>(ShardedMap<Handle, Arc<T>>);

impl<T: Hash + Eq> Pool<T> {
    pub(crate) fn new() -> Pool<T> {
        Pool(ShardedMap::new())
    }

    /// Stores `value` if it is new, and returns its handle with `tag` in the low bits.
    pub(crate) fn intern(&self, value: T, tag: u8) -> Handle {
        let handle = Handle::from_value(&value, tag);
        match self.0.get(&handle) {
            Some(kept) => assert!(*kept == value, "two values have the same handle"),
            None => self.insert(handle, value),
        }
        handle
    }

    /// Stores a value that a lookup didn't find. Another thread may have taken its handle since then.
    fn insert(&self, handle: Handle, value: T) {
        let value = Arc::new(value);
        let kept = self.0.put(handle, Arc::clone(&value));
        assert!(kept == value, "two values have the same handle");
    }

    /// Returns the interned value that `handle` identifies.
    pub(crate) fn get(&self, handle: Handle) -> Arc<T> {
        self.0.get(&handle).expect("a handle is created with its value")
    }

    /// The handles of all values, sorted.
    pub(crate) fn handles(&self) -> Vec<Handle> {
        self.0.keys()
    }
}

/// A memoization cache for a pure function.
pub(crate) struct Memo<K, V>(ShardedMap<K, V>);

impl<K: Hash + Eq, V: Clone> Memo<K, V> {
    pub(crate) fn new() -> Memo<K, V> {
        Memo(ShardedMap::new())
    }

    /// Returns the cached result for `key`, computing it on a miss. Two threads may compute it concurrently,
    /// which is harmless because the function is pure.
    pub(crate) fn get_or_compute(&self, key: K, compute: impl FnOnce(&K) -> V) -> V {
        if let Some(result) = self.0.get(&key) {
            return result;
        }
        let result = compute(&key);
        self.0.put(key, result)
    }

    /// Returns all cached keys, sorted.
    pub(crate) fn keys(&self) -> Vec<K>
    where
        K: Copy + Ord,
    {
        self.0.keys()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn value_is_kept_once_and_found_by_its_handle() {
        let pool = Pool::new();
        let one = pool.intern("one".to_owned(), 7);
        let other = pool.intern("other".to_owned(), 7);
        assert_eq!(pool.intern("one".to_owned(), 7), one);
        assert_ne!(one, other);
        assert_eq!((pool.handles().len(), one.tag()), (2, 7));
        assert_eq!(*pool.get(other), "other");
    }

    #[test]
    fn colliding_handles_panic() {
        #[derive(PartialEq, Eq)]
        struct Same(u8);
        impl Hash for Same {
            fn hash<H: Hasher>(&self, _: &mut H) {}
        }
        let pool = Pool::new();
        pool.intern(Same(1), 0);
        let other = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| pool.intern(Same(2), 0)));
        assert!(other.is_err());
    }

    #[test]
    #[should_panic(expected = "two values have the same handle")]
    fn collision_after_the_lookup_panics() {
        let pool = Pool::new();
        let handle = pool.intern("one", 0);
        pool.insert(handle, "other");
    }

    #[test]
    fn handles_of_similar_values_differ_in_many_bits() {
        let handles: Vec<u64> =
            (0..1000_u64).map(|number| Handle::from_value(&(number, 1_u8), 0).0).collect();
        for pair in handles.windows(2) {
            let moved = (pair[0] ^ pair[1]).count_ones();
            assert!((10..=46).contains(&moved), "{moved} of 56 bits");
        }
    }

    #[test]
    fn memo_computes_each_result_once() {
        let memo = Memo::new();
        assert_eq!(memo.get_or_compute(3, |number| number * 2), 6);
        assert_eq!(memo.get_or_compute(3, |_| unreachable!("it is known")), 6);
        assert_eq!(memo.keys(), [3]);
    }
}
