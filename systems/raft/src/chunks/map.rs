//! A copy-on-write map, ordered by key.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;

/// A chunk with more keys than this is split.
const KEYS: usize = 256;

/// A contiguous range of a map's entries, which is the unit of copy-on-write.
pub type Chunk<V> = BTreeMap<Bytes, V>;

/// An ordered map whose clones share their chunks.
///
/// Each chunk is indexed by a lower bound, and holds the keys from that bound up to the next chunk's bound.
/// The first chunk's bound is the empty key. Only the first chunk may be empty.
#[derive(Clone, Debug)]
pub struct Map<V> {
    chunks: Arc<BTreeMap<Bytes, Arc<Chunk<V>>>>,
    /// The number of keys.
    length: usize,
}

impl<V> Default for Map<V> {
    fn default() -> Map<V> {
        let chunks = BTreeMap::from([(Bytes::new(), Arc::new(Chunk::new()))]);
        Map { chunks: Arc::new(chunks), length: 0 }
    }
}

/// Maps with the same entries are equal, however their keys are divided into chunks.
impl<V: PartialEq> PartialEq for Map<V> {
    fn eq(&self, other: &Map<V>) -> bool {
        self.iter().eq(other.iter())
    }
}

impl<V: Eq> Eq for Map<V> {}

impl<V> Map<V> {
    fn chunk(&self, key: &[u8]) -> &Chunk<V> {
        let upto = (Bound::Unbounded, Bound::Included(key));
        self.chunks.range::<[u8], _>(upto).next_back().expect("the first chunk's bound is the empty key").1
    }

    /// The number of keys.
    pub fn len(&self) -> usize {
        self.length
    }

    /// Whether the map has no keys.
    pub fn is_empty(&self) -> bool {
        self.length == 0
    }

    /// The value of a key.
    pub fn get(&self, key: &[u8]) -> Option<&V> {
        self.chunk(key).get(key)
    }

    /// Returns the stored key that equals `key`, if any, so that the caller can share its allocation.
    pub fn find(&self, key: &[u8]) -> Option<&Bytes> {
        self.chunk(key).get_key_value(key).map(|(key, _)| key)
    }

    /// All entries, in the order of their keys.
    pub fn iter(&self) -> impl Iterator<Item = (&Bytes, &V)> {
        self.chunks.values().flat_map(|chunk| chunk.iter())
    }

    /// The entries within these bounds, in order. The lower bound must not be greater than the upper one.
    pub fn range<'a>(
        &'a self,
        bounds: (Bound<&'a [u8]>, Bound<&'a [u8]>),
    ) -> impl Iterator<Item = (&'a Bytes, &'a V)> {
        let from = match bounds.0 {
            Bound::Included(key) | Bound::Excluded(key) => {
                let upto = (Bound::Unbounded, Bound::Included(key));
                self.chunks.range::<[u8], _>(upto).next_back().map_or(&[][..], |(under, _)| under)
            }
            Bound::Unbounded => &[],
        };
        let chunks = self.chunks.range::<[u8], _>((Bound::Included(from), bounds.1));
        chunks.flat_map(move |(_, chunk)| chunk.range::<[u8], _>(bounds))
    }

    /// The chunks, in order.
    pub fn chunks(&self) -> VecDeque<Arc<Chunk<V>>> {
        self.chunks.values().cloned().collect()
    }
}

impl<V: Clone> Map<V> {
    fn chunk_mut(&mut self, key: &[u8]) -> &mut Arc<Chunk<V>> {
        let upto = (Bound::Unbounded, Bound::Included(key));
        let chunks = Arc::make_mut(&mut self.chunks);
        chunks.range_mut::<[u8], _>(upto).next_back().expect("the first chunk's bound is the empty key").1
    }

    /// Returns the stored key and a mutable reference to its value, or `None` if the key is missing.
    pub fn find_mut(&mut self, key: &[u8]) -> Option<(&Bytes, &mut V)> {
        let from = (Bound::Included(key), Bound::Unbounded);
        self.chunk_to_change(key)?.range_mut::<[u8], _>(from).next().filter(|(found, _)| *found == key)
    }

    /// Returns a mutable reference to a key's value. No values are copied if the key is missing.
    pub fn get_mut(&mut self, key: &[u8]) -> Option<&mut V> {
        self.chunk_to_change(key)?.get_mut(key)
    }

    /// Returns a key's chunk for writing. If the chunk is shared and lacks the key, returns `None` to avoid
    /// copying it.
    fn chunk_to_change(&mut self, key: &[u8]) -> Option<&mut Chunk<V>> {
        let chunk = self.chunk_mut(key);
        // Only check for the key if the chunk is shared, because the caller searches the chunk again.
        if Arc::get_mut(chunk).is_none() && !chunk.contains_key(key) {
            return None;
        }
        Some(Arc::make_mut(chunk))
    }

    /// Sets the value of a key.
    pub fn insert(&mut self, key: Bytes, value: V) {
        let chunk = Arc::make_mut(self.chunk_mut(&key));
        let is_new = chunk.insert(key, value).is_none();
        if chunk.len() > KEYS {
            let middle = chunk.keys().nth(KEYS / 2).expect("the chunk is full").clone();
            let behind = chunk.split_off(&middle);
            Arc::make_mut(&mut self.chunks).insert(middle, Arc::new(behind));
        }
        self.length += usize::from(is_new);
    }

    /// Removes a key.
    pub fn remove(&mut self, key: &[u8]) {
        let upto = (Bound::Unbounded, Bound::Included(key));
        let chunks = Arc::make_mut(&mut self.chunks);
        let Some((under, chunk)) = chunks.range_mut::<[u8], _>(upto).next_back() else { return };
        let chunk = Arc::make_mut(chunk);
        self.length -= usize::from(chunk.remove(key).is_some());
        if chunk.is_empty() && !under.is_empty() {
            let under = under.clone();
            chunks.remove(&under);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(number: u32) -> Bytes {
        Bytes::copy_from_slice(&number.wrapping_mul(2_654_435_761).to_be_bytes())
    }

    #[test]
    fn map_agrees_with_btree_map() {
        let (mut chunks, mut map) = (Map::default(), BTreeMap::new());
        for number in 0..3000 {
            chunks.insert(key(number), number);
            map.insert(key(number), number);
            if number % 3 == 0 {
                chunks.remove(&key(number / 2));
                map.remove(&key(number / 2));
            }
        }
        assert!(chunks.chunks.len() > 5, "one chunk would prove nothing");
        assert!(chunks.iter().eq(map.iter()));
        assert_eq!(chunks.len(), map.len());
        for number in 0..3000 {
            assert_eq!(chunks.get(&key(number)), map.get(&key(number)));
            assert_eq!(chunks.get_mut(&key(number)), map.get_mut(&key(number)));
            let (from, to) = (key(number).min(key(number + 7)), key(number).max(key(number + 7)));
            let bounds = (Bound::Included(&from[..]), Bound::Excluded(&to[..]));
            assert!(chunks.range(bounds).eq(map.range::<[u8], _>(bounds)));
            let open = (Bound::Included(&from[..]), Bound::Unbounded);
            assert!(chunks.range(open).eq(map.range::<[u8], _>(open)));
        }
        for number in 0..3000 {
            chunks.remove(&key(number));
        }
        assert_eq!((chunks.iter().count(), chunks.chunks.len()), (0, 1));
    }

    #[test]
    fn clone_does_not_see_later_changes() {
        let mut chunks = Map::default();
        for number in 0..1000 {
            chunks.insert(key(number), 0);
        }
        let frozen = chunks.clone();
        *chunks.find_mut(&key(5)).unwrap().1 = 7;
        chunks.remove(&key(6));
        assert_eq!((frozen.get(&key(5)), chunks.get(&key(5))), (Some(&0), Some(&7)));
        assert_eq!((frozen.iter().count(), chunks.iter().count()), (1000, 999));
    }
}
