//! Streaming statistics for a history that is too long to keep in memory.
//!
//! The HTML report of a long run receives the ops of only a few keys. It takes its charts and counts from
//! [`Totals`], which sees every op once and has a bounded size.

use checker_core::scan::{Loss, succeeded};
use hdrhistogram::Histogram;
use history::{Attempt, History, Moment, Operation, Untyped};
use serde_json::{Value, json};

use super::charts::MAX_COLUMNS;
use super::impact::Outage;

/// Latencies are recorded with this many significant digits, which keeps them accurate to 1%.
const LATENCY_DIGITS: u8 = 2;

/// The counts and charts of a whole history.
#[derive(Clone, Debug, Default)]
pub struct Totals {
    pub(super) ops: usize,
    /// The op counts and latencies for the charts, bucketed by completion time.
    columns: Bins<Column>,
    /// The counts of ops by outcome, binned by invocation line.
    density: Bins<Outcomes>,
    outages: Outages,
    /// The number of keys whose ops were dropped from memory and aren't passed to the report.
    pub(super) omitted_keys: usize,
    /// The number of acknowledged writes to the omitted keys. `omitted_kept` counts those that the last reads
    /// confirm.
    omitted_writes: usize,
    omitted_kept: usize,
}

/// The effect of an op, as far as the charts show it.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Effect {
    Written,
    Read,
    Rejected,
    Failed,
    Unknown,
}

impl Totals {
    /// Counts an op. Ops must come in the order in which they ended.
    pub fn add<O: Operation>(&mut self, attempt: &Attempt<O, O::Ret>) {
        let is_write = attempt.op.is_write();
        let effect = match succeeded(attempt) {
            Some(_) if is_write => Effect::Written,
            Some(_) => Effect::Read,
            None if attempt.failed() => Effect::Failed,
            None if attempt.is_open() => Effect::Unknown,
            None => Effect::Rejected,
        };
        self.count(attempt.invoked, attempt.completed, effect, is_write);
    }

    fn count(&mut self, invoked: Moment, completed: Option<Moment>, effect: Effect, is_write: bool) {
        self.ops += 1;
        let outcome = match effect {
            Effect::Written | Effect::Read | Effect::Rejected => 0,
            Effect::Failed => 1,
            Effect::Unknown => 2,
        };
        self.density.at(invoked.index).0[outcome] += 1;

        let Some(Moment { time: ended, .. }) = completed else { return };
        let column = self.columns.at(ended);
        let latency = ended.saturating_sub(invoked.time) / 1_000;
        match effect {
            Effect::Written => column.writes.add(latency),
            Effect::Read => column.reads.add(latency),
            Effect::Failed => column.fail += 1,
            Effect::Unknown => column.info += 1,
            Effect::Rejected => {}
        }
        if effect == Effect::Read {
            self.outages.add_read(invoked.time);
        } else if is_write && effect != Effect::Rejected {
            self.outages.add_write(invoked.time, ended, effect == Effect::Written);
        }
    }

    /// Counts the writes of a key whose ops won't be passed to the report. `history` must contain all ops of
    /// that key.
    pub fn omit_key(&mut self, history: &History<Untyped<'_>, ()>) {
        let loss = Loss::from_history(history, false);
        self.omitted_keys += 1;
        self.omitted_writes += loss.acknowledged;
        self.omitted_kept += loss.kept;
    }

    /// Adds the write counts of the omitted keys to `loss`, which covers only the keys that were kept in
    /// memory.
    pub(crate) fn complete(&self, loss: Loss) -> Loss {
        Loss {
            acknowledged: loss.acknowledged + self.omitted_writes,
            kept: loss.kept + self.omitted_kept,
            ..loss
        }
    }

    pub(crate) fn longest_outage(&self) -> Option<Outage> {
        self.outages.longest.into_iter().chain(self.outages.current).max_by_key(Outage::duration)
    }

    /// Returns the last time that the charts cover, and their columns.
    pub(super) fn columns(&self) -> (u64, Vec<Value>) {
        let columns = self.columns.all.iter().map(|Column { writes, reads, fail, info }| {
            json!({ "writes": writes.series(), "reads": reads.series(), "fail": fail, "info": info })
        });
        (self.columns.last(), columns.collect())
    }

    pub(super) fn density(&self) -> Vec<[u32; 3]> {
        self.density.all.iter().map(|outcomes| outcomes.0).collect()
    }
}

/// The contents of a bin, which can be merged with an adjacent bin when [`Bins`] doubles its width.
trait Merge: Default {
    fn merge(&mut self, other: Self);
}

/// Bins of equal width that start at 0. Their width doubles whenever there would be too many.
#[derive(Clone, Debug, Default)]
struct Bins<T> {
    doublings: u32,
    all: Vec<T>,
}

impl<T: Merge> Bins<T> {
    fn at(&mut self, position: u64) -> &mut T {
        while position >> self.doublings >= MAX_COLUMNS as u64 {
            let mut narrow = std::mem::take(&mut self.all).into_iter();
            while let Some(mut bin) = narrow.next() {
                bin.merge(narrow.next().unwrap_or_default());
                self.all.push(bin);
            }
            self.doublings += 1;
        }
        let bin = usize::try_from(position >> self.doublings).expect("there are few bins");
        if bin >= self.all.len() {
            self.all.resize_with(bin + 1, T::default);
        }
        &mut self.all[bin]
    }

    /// The last position that the bins cover.
    fn last(&self) -> u64 {
        ((self.all.len() as u64) << self.doublings).saturating_sub(1)
    }
}

/// The numbers of ops that ended with `ok`, `fail` and `info`.
#[derive(Clone, Debug, Default)]
struct Outcomes([u32; 3]);

impl Merge for Outcomes {
    fn merge(&mut self, other: Outcomes) {
        self.0 = std::array::from_fn(|outcome| self.0[outcome].saturating_add(other.0[outcome]));
    }
}

#[derive(Clone, Debug, Default)]
struct Column {
    writes: Latencies,
    reads: Latencies,
    fail: u64,
    info: u64,
}

impl Merge for Column {
    fn merge(&mut self, other: Column) {
        self.writes.merge(other.writes);
        self.reads.merge(other.reads);
        self.fail += other.fail;
        self.info += other.info;
    }
}

/// The latencies of ops, in microseconds.
#[derive(Clone, Debug)]
struct Latencies(Histogram<u64>);

impl Default for Latencies {
    fn default() -> Latencies {
        Latencies(Histogram::new(LATENCY_DIGITS).expect("the precision is supported"))
    }
}

impl Latencies {
    fn add(&mut self, latency: u64) {
        self.0.record(latency).expect("the histogram grows as needed");
    }

    fn series(&self) -> Value {
        let Latencies(histogram) = self;
        let quantile = |fraction: f64| {
            let rounded_down = histogram.lowest_equivalent(histogram.value_at_quantile(fraction));
            (!histogram.is_empty()).then_some(rounded_down)
        };
        json!({ "ok": histogram.len(), "p50": quantile(0.5), "p99": quantile(0.99) })
    }
}

impl Merge for Latencies {
    fn merge(&mut self, other: Latencies) {
        self.0.add(other.0).expect("the histogram grows as needed");
    }
}

/// Finds the longest time without a successful write in one pass.
#[derive(Clone, Debug, Default)]
struct Outages {
    longest: Option<Outage>,
    /// The ongoing outage. `None` unless a write has failed or timed out since the last successful write.
    current: Option<Outage>,
    last_success: u64,
    /// The number of successful reads since the last successful write.
    reads: usize,
}

impl Outages {
    fn add_read(&mut self, began: u64) {
        self.reads += usize::from(began >= self.last_success);
    }

    fn add_write(&mut self, began: u64, ended: u64, is_success: bool) {
        // Idle time doesn't count, so an outage begins with the first attempt to write.
        let first_attempt = self.current.take().map_or(began, |outage| outage.from.min(began));
        let from = first_attempt.max(self.last_success);
        let outage = Outage { from, to: ended, is_over: is_success, reads: self.reads };
        if is_success {
            self.longest = self.longest.into_iter().chain([outage]).max_by_key(Outage::duration);
            self.last_success = ended;
            self.reads = 0;
        } else {
            self.current = Some(outage);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::draw::testing::{SECOND, Script};
    use crate::register::Op;

    #[test]
    fn totals_agree_with_the_whole_history() {
        let mut script = Script::default();
        script.op([0, 1], "ok", "write", &json!(1)).op([1, 4], "info", "write", &json!(2));
        script.op([5, 6], "ok", "read", &json!(1)).op([7, 8], "fail", "write", &json!(3));
        script.op([16, 17], "ok", "write", &json!(4)).op([900, 901], "ok", "write", &json!(5));
        let history = script.history::<Op>();
        let mut totals = Totals::default();
        history.attempts.iter().for_each(|attempt| totals.add(attempt));

        assert_eq!(totals.longest_outage(), Outage::longest(&history));
        let (last, columns) = totals.columns();
        assert!((901 * SECOND..910 * SECOND).contains(&last) && columns.len() <= MAX_COLUMNS, "{last}");
        let sum = |path| columns.iter().filter_map(|column| column.pointer(path)?.as_u64()).sum::<u64>();
        assert_eq!(["/writes/ok", "/reads/ok", "/fail", "/info"].map(sum), [3, 1, 1, 1]);
        let median = columns.last().unwrap()["writes"]["p50"].as_u64().unwrap();
        assert!((990_000..=1_000_000).contains(&median), "{median}");
        assert_eq!(totals.density().iter().map(|[ok, ..]| ok).sum::<u32>(), 4);
    }
}
