//! Reduces a non-linearizable history to the few results that contradict each other.
//!
//! We first find the shortest non-linearizable prefix. Its last result is the *culprit*. We then ignore as
//! many other results as we can. Ignoring a result only allows more orders, so the remaining contradiction is
//! real.
//!
//! An operation whose result is ignored must still take effect within its interval. The reducer for built-in
//! models drops that constraint too, but for an arbitrary model the search would explode: twenty unordered
//! pushes give a queue 20! states.

mod correction;

use std::time::Duration;

pub use self::correction::Correction;
use super::problem::{Call, Decision, Expect, Partition};
use super::search::{Refuted, Search};
use crate::engine::meter::Meter;
use crate::interface::Budget;

/// The time limit for the whole reduction.
const TIME_LIMIT: Duration = Duration::from_secs(10);
/// How many more rounds a search during reduction gets than the original search took. Ignoring results allows
/// more orders, so there is more to search.
const EXTRA_ROUNDS: u32 = 4;
/// How many of the latest operations are tested for inclusion in `Blame::related`. At most `MAX_RELATED` are
/// included.
const RELATED_CANDIDATES: usize = 32;
const MAX_RELATED: usize = 3;

/// A reduced contradiction. Operations are identified by the index of their invocation.
pub struct Contradiction {
    /// The last history index of the non-linearizable prefix.
    pub end: u64,
    /// The operations that contradict the prefix's last result. `None` if the budget ran out before the
    /// shortest prefix was found.
    pub blame: Option<Blame>,
}

/// The operations that explain why the last result of a prefix is impossible.
pub struct Blame {
    /// The operations whose results contradict the prefix's last result, regardless of all other results.
    pub conflicting: Vec<u64>,
    /// True if none of the `conflicting` results can be ignored.
    pub is_minimal: bool,
    /// Other operations worth showing: the prefix would be linearizable if any one of them had timed out.
    pub related: Vec<u64>,
    /// A replacement for the prefix's last result that would make the prefix linearizable.
    pub correction: Option<Correction>,
}

pub(super) fn reduce(
    partition: &dyn Partition,
    calls: &[Call],
    refuted: &Refuted,
    budget: Budget,
) -> Contradiction {
    let clock = Meter::new(&Budget { time: TIME_LIMIT, ..budget });
    let reducer = Reducer { partition, clock, memory: budget.memory, rounds: refuted.rounds + EXTRA_ROUNDS };
    let (end, is_shortest) = reducer.shortest_prefix(calls, refuted.stuck);
    Contradiction { end, blame: is_shortest.then(|| reducer.blame(&prefix(calls, end))) }
}

/// Truncates the history at index `end`. Later calls are removed, and calls still in flight get an unknown
/// outcome.
fn prefix(calls: &[Call], end: u64) -> Vec<Call> {
    let invoked = calls.iter().take_while(|call| call.invoked < end);
    invoked.map(|&call| if call.deadline > Some(end) { call.with_unknown_outcome() } else { call }).collect()
}

fn ignoring_results(calls: &[Call], positions: &[usize]) -> Vec<Call> {
    let mut calls = calls.to_vec();
    for &position in positions {
        calls[position].expect = Expect::AnyResult;
    }
    calls
}

struct Reducer<'a> {
    partition: &'a dyn Partition,
    clock: Meter,
    memory: usize,
    rounds: u32,
}

impl Reducer<'_> {
    /// Decides whether `calls` are linearizable. Returns `None` if the budget ran out.
    fn probe(&self, calls: Vec<Call>) -> Option<Decision> {
        let mut search = Search::new(self.partition, calls);
        for _ in 0..self.rounds {
            if let Some(decision) = search.round(&self.clock, self.memory).ok()? {
                return Some(decision);
            }
        }
        None
    }

    /// Returns the last index of a non-linearizable prefix, and whether that prefix is known to be the
    /// shortest.
    fn shortest_prefix(&self, calls: &[Call], stuck: u64) -> (u64, bool) {
        let mut ends: Vec<u64> =
            calls.iter().filter_map(|call| call.deadline).filter(|&end| end >= stuck).collect();
        ends.sort_unstable();
        let mut low = 0;
        let mut high = ends.len() - 1;
        let mut is_shortest = true;
        while low < high {
            // The prefix usually ends where the search got stuck, so start there and double the distance.
            let middle = low.midpoint(high).min(2 * low);
            match self.probe(prefix(calls, ends[middle])) {
                Some(Decision::NoOrder { .. }) => high = middle,
                decision => {
                    low = middle + 1;
                    is_shortest = decision.is_some();
                }
            }
        }
        (ends[high], is_shortest)
    }

    fn blame(&self, calls: &[Call]) -> Blame {
        let mut earlier: Vec<usize> = (0..calls.len()).filter(|&op| calls[op].deadline.is_some()).collect();
        earlier.sort_by_key(|&op| calls[op].deadline);
        let culprit = earlier.pop().expect("the prefix ends with a result");
        let correction = match self.probe(ignoring_results(calls, &[culprit])) {
            Some(Decision::Order(order)) => {
                // Give only a quarter of the remaining time to deriving what the culprit should have
                // returned. That is slow for large states, and the reduction below matters more.
                let budget = Budget { time: self.clock.left() / 4, memory: self.memory, ..Budget::default() };
                correction::derive(self.partition, calls, &order, culprit, &Meter::new(&budget))
            }
            _ => None,
        };

        let mut reduced = calls.to_vec();
        let is_minimal = self.ignore_unneeded(&mut reduced, &earlier);
        let (conflicting, ignored): (Vec<usize>, Vec<usize>) =
            earlier.iter().partition(|&&op| reduced[op].expect == Expect::RecordedResult);

        // Also find operations whose effect matters although their result doesn't, such as the write that a
        // stale read missed.
        let candidates = ignored.into_iter().rev().take(RELATED_CANDIDATES);
        let related = candidates.filter(|&op| self.has_order_without_outcome(calls, op)).take(MAX_RELATED);
        Blame {
            conflicting: conflicting.into_iter().map(|op| calls[op].invoked).collect(),
            is_minimal,
            related: related.map(|op| calls[op].invoked).collect(),
            correction,
        }
    }

    /// Relaxes `calls` to ignore as many of the candidates' results as possible, oldest first, while staying
    /// non-linearizable. Returns true if every remaining result was shown to be necessary.
    fn ignore_unneeded(&self, calls: &mut Vec<Call>, candidates: &[usize]) -> bool {
        if candidates.is_empty() || self.clock.left().is_zero() {
            return candidates.is_empty();
        }
        let weaker = ignoring_results(calls, candidates);
        match self.probe(weaker.clone()) {
            Some(Decision::NoOrder { .. }) => {
                *calls = weaker;
                true
            }
            decision if candidates.len() == 1 => decision.is_some(),
            _ => {
                let (older, newer) = candidates.split_at(candidates.len() / 2);
                let older_are_minimal = self.ignore_unneeded(calls, older);
                let newer_are_minimal = self.ignore_unneeded(calls, newer);
                older_are_minimal && newer_are_minimal
            }
        }
    }

    fn has_order_without_outcome(&self, calls: &[Call], position: usize) -> bool {
        let mut calls = calls.to_vec();
        calls[position] = calls[position].with_unknown_outcome();
        matches!(self.probe(calls), Some(Decision::Order(_)))
    }
}
