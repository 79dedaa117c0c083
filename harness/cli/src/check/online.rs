//! `harness check --online`: checks history lines as they arrive, and measures how long each line waits to be
//! checked.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use checker::proof::Excerpt;
use checker::{Assessment, Budget, Checker, Verdict};
use hdrhistogram::Histogram;
use history::{History, Kind, Line, Observation, Operation, ReadError};

/// The precision of [`Lag`]. With two digits, a percentile is at most 1% too high.
const SIGNIFICANT_DIGITS: u8 = 2;

/// The result of checking line by line.
pub(crate) struct Watched<O: Operation> {
    pub(crate) verdict: Verdict,
    /// Additional notes from the checker.
    pub(crate) remarks: Vec<String>,
    /// The number of lines.
    pub(crate) lines: u64,
    /// The number of ops.
    pub(crate) ops: usize,
    /// The part of the history that is needed to decide whether a valid verdict is conclusive.
    pub(crate) excerpt: History<O, O::Ret>,
    /// How long lines waited for their verdict.
    pub(crate) lag: Lag,
}

/// Checks lines as they arrive. Returns an error at the first malformed line.
pub(crate) fn watch<O: Operation>(
    checker: &dyn Checker<O, O::Ret>,
    lines: impl Iterator<Item = Result<Line<O, O::Ret>, ReadError>>,
    memory: usize,
    mut inspect: impl FnMut(&Line<O, O::Ret>),
) -> Result<Watched<O>, ReadError> {
    let pending = std::cell::RefCell::new(Pending::default());
    let mut broken = None;
    let mut count = 0;
    let mut ops = 0;
    let mut excerpt = if checker.audit().is_some() { Excerpt::whole() } else { Excerpt::small() };
    let mut sound = lines.map_while(|line| match line {
        Ok(line) => {
            ops += usize::from(matches!(line, Line::Client(Observation { kind: Kind::Invoke(_), .. })));
            excerpt.push(&line);
            inspect(&line);
            let index = match &line {
                Line::Client(seen) => seen.index,
                Line::Nemesis(op) => op.index,
            };
            count += 1;
            pending.borrow_mut().arrived(index, Instant::now());
            Some(line)
        }
        Err(error) => {
            broken = Some(error);
            None
        }
    });
    let budget = Budget { time: Duration::MAX, memory, ..Budget::default() };
    let Assessment { verdict, remarks, .. } = checker.watch(&mut sound, &budget, &mut |line| {
        pending.borrow_mut().checked(line, Instant::now());
    });
    drop(sound);
    if let Some(error) = broken {
        return Err(error);
    }
    Ok(Watched {
        verdict,
        remarks,
        lines: count,
        ops,
        excerpt: excerpt.finish(),
        lag: pending.into_inner().lag,
    })
}

/// The arrival times of lines that are not checked yet.
#[derive(Default)]
struct Pending {
    /// The index and arrival time of each line, sorted by index. A checked line has `None`, and is removed
    /// once all earlier lines are checked.
    arrived: VecDeque<(u64, Option<Instant>)>,
    lag: Lag,
}

impl Pending {
    fn arrived(&mut self, index: u64, at: Instant) {
        self.arrived.push_back((index, Some(at)));
    }

    fn checked(&mut self, index: u64, at: Instant) {
        let place = self.arrived.binary_search_by_key(&index, |&(index, _)| index).ok();
        if let Some(arrived) = place.and_then(|place| self.arrived[place].1.take()) {
            self.lag.add(at.duration_since(arrived));
        }
        while let Some((_, None)) = self.arrived.front() {
            self.arrived.pop_front();
        }
    }
}

/// A histogram of how long lines waited to be checked.
#[derive(Clone, Debug)]
pub(crate) struct Lag {
    nanos: Histogram<u64>,
    /// The exact maximum, which the histogram rounds up.
    longest: Duration,
}

impl Default for Lag {
    fn default() -> Lag {
        let nanos = Histogram::new(SIGNIFICANT_DIGITS).expect("the precision is supported");
        Lag { nanos, longest: Duration::ZERO }
    }
}

impl Lag {
    fn add(&mut self, took: Duration) {
        let nanos = u64::try_from(took.as_nanos()).unwrap_or(u64::MAX);
        self.nanos.record(nanos).expect("the histogram grows as needed");
        self.longest = self.longest.max(took);
    }

    /// Returns the 99th percentile of the durations.
    pub(crate) fn p99(&self) -> Duration {
        Duration::from_nanos(self.nanos.value_at_quantile(0.99)).min(self.longest)
    }

    /// The longest duration.
    pub(crate) fn longest(&self) -> Duration {
        self.longest
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn p99_is_within_one_percent() {
        let mut lag = Lag::default();
        assert_eq!(lag.p99(), Duration::ZERO);
        (1..=1000).for_each(|micros| lag.add(Duration::from_micros(micros)));
        assert!((990..1000).contains(&lag.p99().as_micros()), "{:?}", lag.p99());
    }

    #[test]
    fn lines_checked_out_of_order_count_once() {
        let mut pending = Pending::default();
        let start = Instant::now();
        for index in [0, 1, 12] {
            pending.arrived(index, start);
        }
        for (index, after) in [(12, 2), (0, 0), (0, 0), (1, 1), (7, 7)] {
            pending.checked(index, start + Duration::from_millis(after));
        }
        assert_eq!(pending.arrived.len(), 0);
        assert_eq!(pending.lag.nanos.len(), 3);
        assert_eq!(pending.lag.longest(), Duration::from_millis(2));
    }
}
