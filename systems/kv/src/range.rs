//! Reading a range of keys.

use std::cmp::Ordering;

use crate::command::{Order, Range, Revision, Sort, SortBy};
use crate::reply::{KeyValue, KvError, Kvs};
use crate::store::Store;

impl Store {
    /// Reads keys. `now` is the latest revision that the reader can see.
    pub(crate) fn range(&self, range: &Range, now: Revision) -> Result<Kvs, KvError> {
        self.check_revision(range.revision, now)?;
        let mut count: i64 = 0;
        let mut kvs = Vec::new();
        // Without a sort, collect only `limit + 1` keys. The extra key shows whether the result is truncated.
        // With a sort, all keys must be collected first.
        let enough = limit(range).filter(|_| range.sort.is_none()).map_or(usize::MAX, |limit| limit + 1);
        for (key, history) in self.histories(&range.keys) {
            let past = range.revision > Revision(0);
            let found = if past { history.at(range.revision) } else { history.now() };
            let Some((modified, live)) = found else { continue };
            count += 1;
            if range.count_only || kvs.len() >= enough || !is_within_bounds(range, live.create, modified) {
                continue;
            }
            kvs.push(live.show(key, modified));
        }
        let more = sort_and_limit(range, &mut kvs);
        Ok(Kvs { kvs, more, count })
    }

    /// Checks that `revision` is neither compacted nor later than `now`.
    pub(crate) fn check_revision(&self, revision: Revision, now: Revision) -> Result<(), KvError> {
        if revision <= Revision(0) {
            return Ok(());
        }
        if revision > now {
            return Err(KvError::FutureRevision);
        }
        if revision < self.compacted() {
            return Err(KvError::Compacted);
        }
        Ok(())
    }
}

fn limit(range: &Range) -> Option<usize> {
    usize::try_from(range.limit).ok().filter(|limit| *limit > 0)
}

/// Whether the key is within the requested bounds on revisions.
fn is_within_bounds(range: &Range, create: Revision, modified: Revision) -> bool {
    let none = Revision(0);
    let above = |min: Revision, value: Revision| min == none || value >= min;
    let below = |max: Revision, value: Revision| max == none || value <= max;
    above(range.min_mod, modified)
        && below(range.max_mod, modified)
        && above(range.min_create, create)
        && below(range.max_create, create)
}

/// Sorts the keys, applies the limit, and removes values if only keys were requested. Returns true if the
/// limit truncated the result.
fn sort_and_limit(range: &Range, kvs: &mut Vec<KeyValue>) -> bool {
    if let Some(sort) = range.sort {
        kvs.sort_by(|one, other| compare(sort, one, other));
    }
    let more = limit(range).is_some_and(|limit| kvs.len() > limit);
    if let Some(limit) = limit(range) {
        kvs.truncate(limit);
    }
    if range.keys_only {
        for kv in &mut *kvs {
            kv.value.clear();
        }
    }
    more
}

fn compare(sort: Sort, one: &KeyValue, other: &KeyValue) -> Ordering {
    let ascending = match sort.by {
        SortBy::Key => one.key.cmp(&other.key),
        SortBy::Version => one.version.cmp(&other.version),
        SortBy::Create => one.create.cmp(&other.create),
        SortBy::Mod => one.modified.cmp(&other.modified),
        SortBy::Value => one.value.cmp(&other.value),
    };
    match sort.order {
        Order::Ascending => ascending,
        Order::Descending => ascending.reverse(),
    }
}
