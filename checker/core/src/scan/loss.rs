//! Counts acknowledged writes that are gone at the end of a history.
//!
//! Each write is compared with the last read of its key, if that read began after the acknowledgement:
//!
//! - An element of a set, list, log or stream is kept if the read shows it, and missing if not.
//! - A write to a register is missing if the read shows an older value. It is never known to be kept, since a
//!   later write would have hidden its loss.
//! - A counter that is too low has lost adds. We can't tell which, so we count the fewest that explain the
//!   sum.
//!
//! A read may be stale, so *missing* is not yet *lost*. A write is lost if the [final
//! reads](super::final_reads) miss it at every node that they ask. Some models allow even a final read to be
//! stale, or a key to have another initial value. So transactions, registers and counters lose writes only in
//! an invalid run.

use std::collections::BTreeMap;

use history::{Attempt, History, Key, Moment, Operation, Untyped};
use rustc_hash::{FxHashMap, FxHashSet};
use serde_json::Value;

use super::accesses::{Change, LastRead, Place, changes, key_of, last_reads};
use super::{final_reads_start, succeeded};
use crate::assessment::Fates;

/// Counts of acknowledged writes by outcome. A write that isn't counted in `kept`, `doubtful` or `lost` could
/// not be checked.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Loss {
    /// The number of acknowledged writes.
    pub acknowledged: usize,
    /// The number of writes that the last reads show.
    pub kept: usize,
    /// The number of writes that are missing from a possibly stale read.
    pub doubtful: usize,
    /// The number of lost writes.
    pub lost: usize,
    /// The sorted moments at which the lost writes were acknowledged. Excludes adds to counters.
    pub moments: Vec<Moment>,
    /// How many keys have lost writes.
    pub keys: usize,
    /// True if the history has no final reads, so that a write which the last reads show may still be lost
    /// later.
    pub lacks_final_reads: bool,
}

/// An acknowledged write and a final read that misses it.
pub struct LostWrite {
    /// The location that was written.
    pub place: Place,
    /// The line that invokes the write.
    pub write: u64,
    /// The value that the write assigns or adds.
    pub value: Value,
    /// The line that invokes the read.
    pub read: u64,
}

/// Returns one example of a lost write for each key that lost writes. Assumes that the history is invalid.
pub fn lost_writes(history: &History<Untyped<'_>, ()>, initial: &Value) -> Vec<LostWrite> {
    Loss::count(history, true, initial).1
}

/// The outcome of a change, from best to worst. An op with several changes gets the worst of their outcomes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Fate {
    Kept,
    Unchecked,
    Doubtful,
    Lost,
}

impl Loss {
    /// Returns the checker's own counts of kept and lost writes (`fates`) if it has them, and otherwise
    /// counts the writes in the history.
    pub fn assessed(
        history: &History<Untyped<'_>, ()>,
        is_invalid: bool,
        fates: Option<&Fates>,
        initial: &Value,
    ) -> Loss {
        let Some(Fates { acknowledged, kept, lost }) = fates else {
            return Loss::count(history, is_invalid, initial).0;
        };
        let mut moments = lost.clone();
        moments.sort_unstable();
        Loss { acknowledged: *acknowledged, kept: *kept, lost: lost.len(), moments, ..Loss::default() }
    }

    /// Counts the writes, assuming that keys start empty. `is_invalid` is true if the run is invalid.
    pub fn from_history(history: &History<Untyped<'_>, ()>, is_invalid: bool) -> Loss {
        Loss::count(history, is_invalid, &Value::Null).0
    }

    /// Counts the writes by outcome, given that every key starts with the value `initial`. Also returns one
    /// example of a lost write for each key that lost writes.
    fn count(
        history: &History<Untyped<'_>, ()>,
        is_invalid: bool,
        initial: &Value,
    ) -> (Loss, Vec<LostWrite>) {
        let writes: Vec<_> = history.attempts.iter().filter(|attempt| attempt.op.is_write()).collect();
        let end = End::new(history, &writes, is_invalid, initial);
        let mut loss =
            Loss { lacks_final_reads: !end.reads.values().any(LastRead::is_final), ..Loss::default() };
        let mut lossy: FxHashSet<Place> = FxHashSet::default();
        let mut examples = Vec::new();

        for write in writes {
            let Some(acknowledged) = succeeded(write) else { continue };
            loss.acknowledged += 1;
            let mut worst = None;
            for (place, change) in changes(write) {
                let fate = end.fate(&place, &change, write.invoked.index, acknowledged.index);
                worst = worst.max(Some(fate));
                if fate == Fate::Lost
                    && lossy.insert(place.clone())
                    && let Some(read) = end.last_read(&place)
                    && let Change::Add(value) | Change::Assign(value) = change
                {
                    examples.push(LostWrite { place, write: write.invoked.index, value, read: read.began });
                }
            }
            match worst {
                Some(Fate::Kept) => loss.kept += 1,
                Some(Fate::Doubtful) => loss.doubtful += 1,
                Some(Fate::Lost) => loss.moments.push(acknowledged),
                Some(Fate::Unchecked) | None => {}
            }
        }
        loss.moments.sort_unstable();
        loss.lost = loss.moments.len();
        loss.keys = lossy.len();

        // A read of a counter doesn't show individual adds, so compare its sum with the expected sum.
        for (place, counter) in &end.counters {
            let read = &end.reads[place];
            let missing = counter.fewest_missing(read);
            if counter.is_complete(read) {
                loss.kept += counter.adds;
            } else if missing > 0 && is_invalid && read.is_final() {
                loss.lost += missing;
                loss.keys += 1;
                let (write, amount) = counter.last_add;
                examples.push(LostWrite {
                    place: place.clone(),
                    write,
                    value: amount.into(),
                    read: read.began,
                });
            } else {
                loss.doubtful += missing;
            }
        }
        (loss, examples)
    }

    /// Whether every acknowledged write is known to be kept or lost.
    pub fn is_exact(&self) -> bool {
        self.kept + self.moments.len() == self.acknowledged
    }
}

/// Returns the keys that have an unconfirmed write, each with the latest acknowledgement time of such a
/// write. A write is unconfirmed if the final reads miss it, disagree about its key, or skip its key.
pub fn unsettled_keys(history: &History<Untyped<'_>, ()>) -> BTreeMap<Key, u64> {
    let mut keys = BTreeMap::new();
    if final_reads_start(history).is_none() {
        return keys;
    }
    let writes: Vec<_> = history.attempts.iter().filter(|attempt| attempt.op.is_write()).collect();
    let end = End::new(history, &writes, true, &Value::Null);
    for write in writes {
        let Some(acknowledged) = succeeded(write) else { continue };
        for (place, change) in changes(write) {
            let is_lost = end.fate(&place, &change, write.invoked.index, acknowledged.index) == Fate::Lost;
            if (is_lost || !end.is_settled(&place))
                && let Some(key) = key_of(&place)
            {
                let newest = keys.entry(key).or_default();
                *newest = acknowledged.time.max(*newest);
            }
        }
    }
    keys
}

/// The state observed at the end of a history.
struct End {
    reads: FxHashMap<Place, LastRead>,
    /// An event store's `$all` stream, which contains the events of all streams.
    all_streams: Place,
    is_invalid: bool,
    initial: Value,
    /// The streams whose events may have been hidden by a `delete` or `set-metadata` op.
    hidden: FxHashSet<Place>,
    /// For each register, the last line at which the value of its last read may have been written.
    written_until: FxHashMap<Place, u64>,
    counters: FxHashMap<Place, Counter>,
}

impl End {
    fn new<O: Operation>(
        history: &History<O, O::Ret>,
        writes: &[&Attempt<O, O::Ret>],
        is_invalid: bool,
        initial: &Value,
    ) -> End {
        let mut end = End {
            reads: last_reads(history, final_reads_start(history)),
            all_streams: (Some(Key::new("$all")), None),
            is_invalid,
            initial: initial.clone(),
            hidden: FxHashSet::default(),
            written_until: FxHashMap::default(),
            counters: FxHashMap::default(),
        };
        for write in writes.iter().filter(|write| !write.failed()) {
            let acknowledged = succeeded(write).map(|at| at.index);
            let is_rejected = write.ret().is_some() && acknowledged.is_none();
            if !is_rejected {
                for (place, change) in changes(write) {
                    end.note(place, &change, write.invoked.index, acknowledged);
                }
            }
        }
        end
    }

    /// Records a change that took effect or, if `acknowledged` is `None`, may have taken effect.
    fn note(&mut self, place: Place, change: &Change, invoked: u64, acknowledged: Option<u64>) {
        match (change, self.reads.get(&place)) {
            (Change::Hide, _) => {
                self.hidden.insert(place);
            }
            (Change::Assign(value), Some(read)) if read.values.contains(value) => {
                let until = self.written_until.entry(place).or_default();
                *until = acknowledged.unwrap_or(u64::MAX).max(*until);
            }
            (Change::Add(amount), Some(read)) if sum(read).is_some() => {
                let is_before_read = acknowledged.is_some_and(|line| line < read.began);
                let floor = self.initial.as_i64().unwrap_or(0).into();
                let counter = self.counters.entry(place).or_insert(Counter { floor, ..Counter::default() });
                counter.add(invoked, amount.as_i64().unwrap_or(0), is_before_read);
            }
            _ => {}
        }
    }

    fn last_read(&self, place: &Place) -> Option<&LastRead> {
        let reads = [place, &self.all_streams].into_iter().filter_map(|place| self.reads.get(place));
        reads.max_by_key(|read| read.began)
    }

    /// Decides whether a change was kept or lost. `invoked` and `acknowledged` are the line indexes of its
    /// op.
    fn fate(&self, place: &Place, change: &Change, invoked: u64, acknowledged: u64) -> Fate {
        let Some(read) = self.last_read(place) else { return Fate::Unchecked };
        let is_missing = match change {
            Change::Add(element) if read.elements.contains(element) => return Fate::Kept,
            Change::Add(_) => !self.hidden.contains(place) && sum(read).is_none(),
            Change::Assign(_) => match self.written_until.get(place) {
                Some(&until) => until < invoked,
                None => read.values.iter().all(|value| value.is_null() || *value == self.initial),
            },
            Change::Hide => false,
        };
        if !is_missing || acknowledged > read.began {
            return Fate::Unchecked;
        }
        let may_be_stale = place.1.is_some() || matches!(change, Change::Assign(_));
        if read.is_final() && (self.is_invalid || !may_be_stale) { Fate::Lost } else { Fate::Doubtful }
    }

    /// True if the final reads agree on this place and, for a counter, show a sum that is high enough.
    fn is_settled(&self, place: &Place) -> bool {
        let Some(read) = self.reads.get(place) else { return false };
        let is_too_low = self.counters.get(place).is_some_and(|counter| counter.fewest_missing(read) > 0);
        read.is_final() && !read.is_disputed() && !is_too_low
    }
}

/// The greatest sum that the last reads of a counter show; `None` for other data types.
fn sum(read: &LastRead) -> Option<i128> {
    read.values.iter().filter_map(Value::as_i64).max().map(i128::from)
}

/// The adds to one counter.
#[derive(Default)]
struct Counter {
    /// The number of adds that were acknowledged before the last read.
    adds: usize,
    /// The lowest sum that the last read may show.
    floor: i128,
    largest: i64,
    /// The invocation line and the amount of the last add counted in `adds`.
    last_add: (u64, i64),
    /// True if some add could mask a loss, because it is negative or the read may or may not include it.
    can_mask: bool,
}

impl Counter {
    fn add(&mut self, invoked: u64, amount: i64, is_before_read: bool) {
        if is_before_read {
            self.adds += 1;
            self.last_add = (invoked, amount);
            self.largest = self.largest.max(amount);
        }
        if is_before_read || amount < 0 {
            self.floor += i128::from(amount);
        }
        self.can_mask |= !is_before_read || amount < 0;
    }

    fn is_complete(&self, read: &LastRead) -> bool {
        !self.can_mask && sum(read) == Some(self.floor)
    }

    /// Returns a lower bound on the number of adds whose loss explains the sum that was read.
    fn fewest_missing(&self, read: &LastRead) -> usize {
        let shortfall = sum(read).and_then(|sum| u128::try_from(self.floor - sum).ok()).unwrap_or(0);
        let fewest = shortfall.div_ceil(u128::from(self.largest.max(1).unsigned_abs()));
        usize::try_from(fewest).map_or(self.adds, |fewest| fewest.min(self.adds))
    }
}
