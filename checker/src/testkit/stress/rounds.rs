//! Checks each round (one run of a scenario), and counts the rounds in which threads really ran in parallel.
//!
//! Overlapping call intervals don't prove parallelism. They also occur on a single core, when a thread is
//! preempted between its timestamp and its call. So a round counts only if two overlapping calls also started
//! closer together than a context switch allows. The real clock affects only this count, never the order of a
//! history.

use std::hash::Hash;
use std::ops::Range;
use std::time::{Duration, Instant};

use history::{Attempt, History, Moment, Outcome, Process};
use rustc_hash::FxHashMap;

use super::failure::Cause;
use super::scenario::Scenario;
use crate::testkit::{CheckError, Model};

/// The maximum gap between the starts of two calls that count as parallel. It is about two cache misses,
/// which is close enough to often hit even a race between adjacent instructions.
const MAX_START_GAP: Duration = Duration::from_nanos(250);

/// One worker's record of a batch (repeated rounds of one scenario).
pub(super) struct Log<Ret> {
    /// The calls of all rounds, concatenated. Every round has the same number of calls.
    pub calls: Vec<Call<Ret>>,
    /// For each round, the timing of this thread's first call in the concurrent part of the scenario. `None`
    /// if it made no such call.
    pub starts: Vec<Option<Start>>,
}

#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) struct Call<Ret> {
    /// The position of the operation in the scenario.
    pub index: usize,
    pub invoked: u64,
    pub completed: u64,
    pub result: Ret,
}

pub(super) struct Start {
    pub time: Instant,
    pub interval: Range<u64>,
}

impl Start {
    fn overlaps(&self, other: &Start) -> bool {
        let gap = self.time.max(other.time) - self.time.min(other.time);
        gap <= MAX_START_GAP
            && self.interval.start < other.interval.end
            && other.interval.start < self.interval.end
    }
}

/// Checks every round, and returns the number of rounds that had an overlap.
///
/// A round that the model finds inconclusive doesn't count, and the reason is saved in `inconclusive_reason`.
pub(super) fn check<Op: Clone, Ret: Clone + Eq + Hash>(
    scenario: &Scenario<Op>,
    logs: &[Log<Ret>],
    model: &Model<Op, Ret>,
    inconclusive_reason: &mut Option<String>,
) -> Result<u64, Cause<Ret>> {
    let rounds = logs[0].starts.len();
    let mut overlaps = 0;
    // Cache the outcome per distinct history. Checking a round costs much more than running it, and most
    // rounds repeat an earlier history.
    let mut conclusive = FxHashMap::default();
    for round in 0..rounds {
        let by_thread = logs.iter().map(|log| {
            let length = log.calls.len() / rounds;
            &log.calls[round * length..][..length]
        });
        let by_thread: Vec<_> = by_thread.collect();
        let is_conclusive = if let Some(&known) = conclusive.get(&by_thread) {
            known
        } else {
            let calls = by_thread.concat();
            let is_conclusive = match model.is_linearizable(&history(scenario, &calls)) {
                Ok(true) => true,
                Ok(false) => return Err(Cause::NotLinearizable(calls)),
                // The round tested too little to count, for example because every compare-and-set was
                // rejected.
                Err(CheckError::Inconclusive(reason)) => {
                    *inconclusive_reason = Some(reason);
                    false
                }
                Err(CheckError::NothingSucceeded) => false,
                Err(error) => return Err(Cause::Unchecked(error)),
            };
            conclusive.insert(by_thread, is_conclusive);
            is_conclusive
        };

        let starts: Vec<_> = logs.iter().filter_map(|log| log.starts[round].as_ref()).collect();
        let has_overlap =
            (1..starts.len()).any(|i| starts[..i].iter().any(|other| other.overlaps(starts[i])));
        overlaps += u64::from(is_conclusive && has_overlap);
    }
    Ok(overlaps)
}

pub(super) fn history<Op: Clone, Ret: Clone>(
    scenario: &Scenario<Op>,
    calls: &[Call<Ret>],
) -> History<Op, Ret> {
    // Replace each timestamp with its rank, because history indexes must be consecutive.
    let mut timestamps: Vec<u64> = calls.iter().flat_map(|call| [call.invoked, call.completed]).collect();
    timestamps.sort_unstable();
    let moment = |timestamp| Moment { index: timestamps.partition_point(|&t| t < timestamp) as u64, time: 0 };

    let attempts = calls.iter().map(|call| {
        let (part, op) = &scenario.ops[call.index];
        Attempt {
            process: Process(part.thread() as u64),
            node: None,
            key: None,
            op: op.clone(),
            invoked: moment(call.invoked),
            completed: Some(moment(call.completed)),
            outcome: Outcome::Ok(call.result.clone()),
        }
    });
    let mut attempts: Vec<_> = attempts.collect();
    attempts.sort_by_key(|attempt| attempt.invoked.index);
    History { attempts, lines: timestamps.len() as u64, ..History::default() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn overlap_needs_close_starts_and_overlapping_intervals() {
        let now = Instant::now();
        let start = |nanos, interval| Start { time: now + Duration::from_nanos(nanos), interval };
        assert!(start(0, 0..4).overlaps(&start(50, 2..6)));
        // No overlap: the intervals are nested but start 2 µs apart, as when a thread is preempted.
        assert!(!start(0, 0..6).overlaps(&start(2000, 2..4)));
        assert!(!start(2000, 2..4).overlaps(&start(0, 0..6)));
        // No overlap: a coarse clock shows equal start times, but the intervals are disjoint.
        assert!(!start(0, 0..2).overlaps(&start(0, 4..6)));
    }
}
