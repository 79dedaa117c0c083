//! Divides the budget among keys and search strategies.
//!
//! We know nothing about a user's data type, so we can't predict which strategy will be fast or which key
//! will be hard. They all take turns instead, with a step limit that grows in each round. A hard key
//! therefore can't hide a simple violation on another key, and the winner doesn't depend on thread
//! scheduling.

use super::problem::{Call, Decision, Expect, Partition, solve};
use crate::engine::meter::{Meter, Stop};
use crate::engine::{frontier, wgl};
use crate::interface::Budget;
use crate::verdict::Why;

/// The first round's step limit, per operation.
const FIRST_STEPS_PER_OP: u64 = 64;
/// The factor by which the step limit grows in each round.
const GROWTH: u64 = 4;
/// A step of the frontier engine tries every pending operation, so it costs about this many depth-first
/// steps.
const FRONTIER_STEP_COST: u64 = 4;

#[derive(Clone, Copy)]
enum Strategy {
    /// Depth-first search, which is fast if there are many states, as in a queue.
    DepthFirst,
    /// The frontier engine, which is fast if there are few states and many timeouts, as in a register.
    Frontier,
    /// Assumes that a timed-out operation took effect within `grace` further events, or never, which shrinks
    /// the search space. A linearization found this way is valid, but finding none proves nothing.
    ExpiringTimeouts { grace: u64 },
}

/// The search for an order of one key's operations.
pub(super) struct Search<'a> {
    partition: &'a dyn Partition,
    calls: Vec<Call>,
    /// The strategies that may still reach a decision.
    strategies: Vec<Strategy>,
    steps: u64,
}

impl<'a> Search<'a> {
    pub(super) fn new(partition: &'a dyn Partition, calls: Vec<Call>) -> Search<'a> {
        let mut strategies = vec![Strategy::DepthFirst];
        if calls.iter().any(|call| call.deadline.is_none()) {
            strategies.extend([Strategy::ExpiringTimeouts { grace: 0 }, Strategy::Frontier]);
        }
        Search { partition, steps: FIRST_STEPS_PER_OP * calls.len() as u64, calls, strategies }
    }

    /// Runs each remaining strategy once, and raises the step limit. Returns `None` if another round is
    /// needed.
    pub(super) fn round(&mut self, clock: &Meter, memory: usize) -> Result<Option<Decision>, Why> {
        for mut strategy in std::mem::take(&mut self.strategies) {
            match self.run(&mut strategy, Budget { time: clock.left(), memory, steps: self.steps }) {
                Ok(Some(decision)) => return Ok(Some(decision)),
                Ok(None) | Err(Stop::Budget(Why::OutOfMemory)) => {}
                Err(_) if clock.left().is_zero() => return Err(Why::OutOfTime),
                Err(_) => self.strategies.push(strategy),
            }
        }
        self.steps = self.steps.saturating_mul(GROWTH);
        if self.strategies.is_empty() { Err(Why::OutOfMemory) } else { Ok(None) }
    }

    /// Runs one strategy within `budget`. Returns `Ok(None)` if even a larger budget wouldn't let it decide.
    fn run(&self, strategy: &mut Strategy, budget: Budget) -> Result<Option<Decision>, Stop> {
        match strategy {
            Strategy::DepthFirst => {
                solve(self.partition, &self.calls, wgl::search, &Meter::new(&budget)).map(Some)
            }
            Strategy::Frontier => {
                let meter = Meter::new(&Budget { steps: budget.steps / FRONTIER_STEP_COST, ..budget });
                solve(self.partition, &self.calls, frontier::search, &meter).map(Some)
            }
            Strategy::ExpiringTimeouts { grace } => {
                let meter = Meter::new(&budget);
                while self.calls.last().is_some_and(|last| *grace < last.invoked) {
                    let calls: Vec<Call> = self.calls.iter().map(|&call| expiring(call, *grace)).collect();
                    match solve(self.partition, &calls, wgl::search, &meter)? {
                        Decision::NoOrder { .. } => *grace = 2 * *grace + 2,
                        order @ Decision::Order(_) => return Ok(Some(order)),
                    }
                }
                Ok(None)
            }
        }
    }
}

fn expiring(call: Call, grace: u64) -> Call {
    if call.deadline.is_some() {
        return call;
    }
    let deadline = call.completed.unwrap_or(call.invoked) + grace;
    Call { deadline: Some(deadline), expect: Expect::MaybeNoEffect, ..call }
}

/// A key whose operations are not linearizable.
pub(super) struct Refuted {
    /// The key's index in the `searches` passed to `refute_any`.
    pub key: usize,
    /// Every prefix that ends before this history index is linearizable.
    pub stuck: u64,
    /// The number of rounds that the search took.
    pub rounds: u32,
}

/// Runs the per-key searches round-robin, and returns the first key found to be non-linearizable. Returns
/// `None` if all keys are linearizable.
pub(super) fn refute_any(searches: Vec<Search<'_>>, budget: Budget) -> Result<Option<Refuted>, Why> {
    let clock = Meter::new(&budget);
    let mut undecided: Vec<_> = searches.into_iter().enumerate().collect();
    let mut gave_up = None;
    let mut rounds = 0;
    while !undecided.is_empty() {
        rounds += 1;
        for (key, mut search) in std::mem::take(&mut undecided) {
            match search.round(&clock, budget.memory) {
                Ok(Some(Decision::Order(_))) => {}
                Ok(Some(Decision::NoOrder { stuck })) => return Ok(Some(Refuted { key, stuck, rounds })),
                Ok(None) => undecided.push((key, search)),
                // Keep going, because another key may still have a violation.
                Err(why) => gave_up = Some(why),
            }
        }
    }
    gave_up.map_or(Ok(None), Err)
}
