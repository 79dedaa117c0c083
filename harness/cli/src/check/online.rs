//! `harness check --online`: checks history lines as they arrive, and measures how long each line waits to be
//! checked.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use checker::proof::Excerpt;
use checker::{Assessment, Budget, Checker, Verdict};
use history::{History, Kind, Line, Observation, Operation, ReadError};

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
    mut look: impl FnMut(&Line<O, O::Ret>),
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
            look(&line);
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

/// A histogram of how long lines waited to be checked. It has eight buckets per power of two, so percentiles
/// are at most 12.5% too high.
#[derive(Clone, Debug)]
pub(crate) struct Lag {
    counts: Vec<u64>,
    longest: Duration,
}

/// The number of histogram buckets: eight for each of the 64 powers of two, in nanoseconds.
const STEPS: usize = 8 * 64;

impl Default for Lag {
    fn default() -> Lag {
        Lag { counts: vec![0; STEPS], longest: Duration::ZERO }
    }
}

impl Lag {
    fn add(&mut self, took: Duration) {
        let nanos = u64::try_from(took.as_nanos()).unwrap_or(u64::MAX).max(8);
        let doublings = nanos.ilog2() as usize;
        let eighth = usize::try_from(nanos >> (doublings - 3) & 7).expect("three bits");
        self.counts[8 * doublings + eighth] += 1;
        self.longest = self.longest.max(took);
    }

    /// Returns a percentile of the durations. `of_thousand` is in thousandths, so 990 gives p99.
    pub(crate) fn percentile(&self, of_thousand: u64) -> Duration {
        let all: u64 = self.counts.iter().sum();
        let mut rest = all - all * of_thousand / 1000;
        for (step, &count) in self.counts.iter().enumerate().rev() {
            if count > rest {
                let below = u32::try_from(step / 8).expect("few steps");
                let nanos = (9 + step as u64 % 8) << (below.max(3) - 3);
                return Duration::from_nanos(nanos).min(self.longest);
            }
            rest -= count;
        }
        Duration::ZERO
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
    fn percentiles_are_exact_to_an_eighth() {
        let mut lag = Lag::default();
        (1..=1000).for_each(|micros| lag.add(Duration::from_micros(micros)));
        let near = |thousandths, micros: u64| {
            let (found, exact) = (lag.percentile(thousandths), Duration::from_micros(micros));
            assert!(found >= exact && found <= exact * 9 / 8, "{found:?} for {exact:?}");
        };
        near(500, 500);
        near(990, 990);
        assert_eq!(lag.percentile(1000), Duration::from_millis(1));
        assert_eq!(Lag::default().percentile(990), Duration::ZERO);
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
        assert_eq!(pending.lag.counts.iter().sum::<u64>(), 3);
        assert_eq!(pending.lag.longest(), Duration::from_millis(2));
    }
}
