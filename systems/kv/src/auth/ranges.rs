//! Sets of keys, stored as ranges.

use bytes::Bytes;

use crate::command::Keys;

/// The exclusive end of a range.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum End {
    Before(Bytes),
    Unbounded,
}

impl End {
    fn from_keys(keys: &Keys) -> End {
        match keys {
            // The single key `a` equals the range `[a, a\0)`, because no key sorts between those bounds.
            Keys::One(key) => End::Before([key, &[0][..]].concat().into()),
            Keys::Between(_, end) => End::Before(end.clone()),
            Keys::From(_) => End::Unbounded,
        }
    }

    fn is_after(&self, key: &[u8]) -> bool {
        match self {
            End::Before(end) => key < &end[..],
            End::Unbounded => true,
        }
    }
}

/// Sorted ranges that neither overlap nor touch.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct KeyRanges(Vec<(Bytes, End)>);

impl KeyRanges {
    /// Merges keys and ranges. For example, `[a, c)` and `[c, e)` become `[a, e)`.
    pub(super) fn merge<'a>(all: impl Iterator<Item = &'a Keys>) -> KeyRanges {
        let mut sorted: Vec<_> = all.map(|keys| (keys.first().clone(), End::from_keys(keys))).collect();
        sorted.sort();

        let mut merged: Vec<(Bytes, End)> = Vec::new();
        for (start, end) in sorted {
            match merged.last_mut() {
                Some((_, last_end)) if End::Before(start.clone()) <= *last_end => {
                    *last_end = end.max(last_end.clone());
                }
                _ => merged.push((start, end)),
            }
        }
        KeyRanges(merged)
    }

    /// Returns the end of the range that contains this key, if there is such a range.
    pub(super) fn end_of_range_with(&self, key: &[u8]) -> Option<&End> {
        let earlier_ranges = self.0.partition_point(|(start, _)| &start[..] <= key);
        let (_, end) = self.0[..earlier_ranges].last()?;
        end.is_after(key).then_some(end)
    }
}
