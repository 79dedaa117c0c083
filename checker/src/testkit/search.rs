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

/// The step limit of the first round is this much for each operation.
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
    /// Assumes that an operation which timed out took effect within `grace` further events, or never. Old
    /// timeouts then no longer multiply the orders. An order found this way is valid, but finding none proves
    /// nothing.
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

    /// Gives each strategy one turn, until `clock` runs out. Returns `None` if another round is needed.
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

    /// Returns `None` if the strategy can't decide, whatever its budget.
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

/// A key whose operations have no order.
pub(super) struct Refuted {
    /// The position of the key's search.
    pub key: usize,
    /// Every prefix that ends before this index has an order.
    pub stuck: u64,
    /// The number of rounds that the search took.
    pub rounds: u32,
}

/// Runs the searches until one finds no order. Returns `None` if all of them find one.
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
                // Another key may still have a violation.
                Err(why) => gave_up = Some(why),
            }
        }
    }
    gave_up.map_or(Ok(None), Err)
}
