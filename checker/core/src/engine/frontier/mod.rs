//! The frontier engine, which tracks all possible configurations event by event. It is based on Lowe's
//! just-in-time linearization.
//!
//! The WGL search guesses the order in which ops took effect, and backtracks. This engine instead *sweeps*
//! the history once and keeps the set of all possible configurations, the *frontier*. A configuration
//! consists of the model state and the currently open ops that have already taken effect. Earlier ops can be
//! forgotten, so the size of the frontier depends on the concurrency, not on the length of the history.
//!
//! - An **invocation** opens an op, which gets a bit. Nothing else changes, since the op need not take effect
//!   yet.
//! - An **acknowledgement** means that the op must have taken effect. Configurations in which it has are
//!   kept, and its bit is freed. Every other configuration is extended by applying open ops in all orders
//!   until the acknowledged op has been applied, or dropped if that is impossible.
//! - If the frontier becomes empty, there is no linearization.
//!
//! *Unanswered* ops, such as timeouts, stay open forever. If each had its own bit, each could double the
//! frontier. These [`Reductions`](crate::Reductions) limit that growth, and can be disabled separately:
//!
//! 1. *Classes.* Unanswered ops with the same arguments are interchangeable once they are invoked. Only the
//!    number used of each class is kept: the frontier grows with a product of small numbers instead of a
//!    power of two.
//! 2. *Dominance.* Suppose that configurations A and B have the same state and bits, and A used no more ops
//!    of any class than B. Then A allows every continuation that B allows, so B is dropped.
//!    The same holds if A has also applied read-only ops that B has not, because A can skip them.
//! 3. *Greed.* A read-only op takes effect as soon as its result matches the state, because it can't affect
//!    later ops. Unanswered read-only ops are ignored.
//! 4. *Laziness.* A sequence of unanswered ops is applied only directly before an op with a known result,
//!    because anywhere else it could be postponed. The sequence must also let that op reach a state that it
//!    couldn't reach otherwise. Trying unanswered ops one at a time is *not* enough: from 0, a read of 2 may
//!    need both an unanswered cas(0,1) and an unanswered cas(1,2).
//! 5. *A race.* There can still be many combinations of unanswered ops, so two cheap approximate sweeps run
//!    first. The beam sweep keeps only a few configurations with the same bits and state, so it can only
//!    prove that a linearization exists. The relaxed sweep may reuse unanswered ops, so it can only prove
//!    that none exists. Together they decide most histories. If the exact frontier grows too large,
//!    [`reachable`] looks for a result that is impossible in every state, and then the depth-first search is
//!    tried.
//!
//! A *valid* verdict needs a linearization as proof. The sweep usually builds it on the way (see
//! [`settled`]). In case that takes too much memory, it also checkpoints the frontier about every √n events.
//! A second pass can then replay the segments from last to first, and follow one path back to the start.
//!
//! This engine doesn't find the shortest invalid prefix. It uses each op's eventual result from the moment of
//! invocation, which is correct for the verdict. But the prefix that ends where the frontier became empty may
//! still be linearizable, because its open ops could return other results. To find out, search that prefix
//! separately.
//!
//! To see the effect of each optimization, run `harness bench checker --ablation`. Dominance can make a
//! history with many timeouts slower to check, but it limits memory use on other histories.

mod conditions;
mod configs;
mod open;
mod reachable;
mod routes;
mod settled;
mod sweep;
mod trace;
mod transitions;
mod used;

use std::time::Duration;

pub(crate) use self::sweep::{Precision, Progress, Sweep};
use self::trace::{Swept, sweep};
use crate::engine::events::Event;
use crate::engine::meter::Stop;
use crate::engine::{Problem, Solution, wgl};
use crate::verdict::Why;

/// The number of configurations that the approximate beam sweep keeps for each combination of model state and
/// applied open ops.
const BEAM_WIDTH: usize = 2;

/// The minimum time that the exact sweep gets to look for an earlier violation, once an approximate sweep has
/// proved the history invalid.
const MIN_TIME_AFTER_VERDICT: Duration = Duration::from_secs(1);

/// Searches for a linearization.
pub(crate) fn search(problem: &Problem<'_>) -> Result<Solution, Stop> {
    match max_open(problem) {
        0..=64 => search_with::<1>(problem),
        65..=256 => search_with::<4>(problem),
        257..=1024 => search_with::<16>(problem),
        // Fall back to depth-first search, because the widest bitset holds only 1,024 open ops.
        _ => wgl::search(problem),
    }
}

/// Returns the maximum number of concurrently open ops, not counting unanswered ops.
fn max_open(problem: &Problem<'_>) -> usize {
    let (mut open, mut max) = (0_usize, 0);
    for event in problem.events {
        match *event {
            Event::Invoked(op) => open += usize::from(!problem.ops[op as usize].is_open),
            Event::Acknowledged(_) => open -= 1,
        }
        max = max.max(open);
    }
    max
}

/// Searches for a linearization, using a bitset of `W` words for the open ops.
fn search_with<const W: usize>(problem: &Problem<'_>) -> Result<Solution, Stop> {
    let race = problem.setup.reductions.race;
    // `good` and `bad` are op indexes that bracket the first violation. The beam sweep linearized everything
    // before the response of `good`, and the relaxed sweep found a contradiction at the response of `bad`.
    let (mut good, mut bad) = (None, None);
    if race && problem.ops.iter().any(|op| op.is_open) {
        match cheap_sweep::<W>(problem, Precision::Beam(BEAM_WIDTH))? {
            Swept::Order(order) => return Ok(Solution::Order(order)),
            Swept::Stuck(op) => good = Some(op),
            Swept::TooLarge => {}
        }
        // The relaxed sweep is the faster one, so it may find a contradiction even if the beam ran out of
        // time.
        if let Swept::Stuck(op) = cheap_sweep::<W>(problem, Precision::Relaxed)? {
            if good == Some(op) {
                return Ok(no_order(problem, good, op, true));
            }
            bad = Some(op);
        }
    }
    // If the relaxed sweep has proved the history invalid, the exact sweep can only find an earlier
    // contradiction. Limit the exact sweep's time in that case, to leave time for building the witness.
    let limited = bad.map(|_| problem.meter.part(problem.meter.elapsed().max(MIN_TIME_AFTER_VERDICT)));
    let problem = &Problem { meter: limited.as_ref().unwrap_or(problem.meter), ..*problem };
    let swept = match sweep::<W>(problem, Precision::Exact, race) {
        // The frontier grew too large. Look for a result that is impossible in every state, and then try a
        // depth-first search, which may need less memory.
        Ok(Swept::TooLarge) | Err(Stop::Budget(Why::OutOfMemory)) if race => {
            if let Some(op) = reachable::first_impossible_result(problem)? {
                return Ok(no_order(problem, good, op, false));
            }
            let lent = problem.meter.lend(8)?;
            if let Ok(solution) = wgl::search(&Problem { meter: lent.meter(), ..*problem }) {
                return Ok(solution);
            }
            drop(lent);
            sweep::<W>(problem, Precision::Exact, false)
        }
        swept => swept,
    };
    match (swept, bad) {
        (Ok(Swept::Order(order)), _) => Ok(Solution::Order(order)),
        (Ok(Swept::Stuck(op)), _) => Ok(no_order(problem, Some(op), op, true)),
        (Err(Stop::Budget(_)), Some(op)) => Ok(no_order(problem, good, op, false)),
        (Err(stop), _) => Err(stop),
        (Ok(Swept::TooLarge), _) => unreachable!("an unlimited sweep never returns `TooLarge`"),
    }
}

/// Runs an approximate sweep with a quarter of the remaining budget. Returns `TooLarge` if that budget runs
/// out.
fn cheap_sweep<const W: usize>(problem: &Problem<'_>, precision: Precision) -> Result<Swept, Stop> {
    let lent = problem.meter.lend(4)?;
    match sweep::<W>(&Problem { meter: lent.meter(), ..*problem }, precision, true) {
        Err(Stop::Budget(_)) => Ok(Swept::TooLarge),
        swept => swept,
    }
}

/// Builds the result for a history with no linearization.
///
/// Every prefix that ends before the response of `stuck` is linearizable. The frontier became empty at the
/// response of `empty`, but that relied on the later results of the ops that were open then. So a prefix is
/// only known to be invalid if it includes all of those results.
fn no_order(problem: &Problem<'_>, stuck: Option<u32>, empty: u32, reported: bool) -> Solution {
    let here = problem.events.iter().position(|event| *event == Event::Acknowledged(empty));
    let (before, after) = problem.events.split_at(here.expect("the op was acknowledged"));
    let began = before.iter().filter(|event| matches!(event, Event::Invoked(_))).count();
    let mut ended = after.iter().rev().filter_map(|event| match event {
        Event::Acknowledged(op) if (*op as usize) < began => Some(*op),
        _ => None,
    });
    Solution::NoOrder { stuck, bad: ended.next().expect("the unexplained op is among them"), reported }
}
