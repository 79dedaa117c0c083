//! The frontier engine: all configurations that are possible so far, event by event (after Lowe's
//! just-in-time linearization).
//!
//! The plain search guesses which op took effect first, second, third, and backtracks. This engine never
//! guesses. It walks along the history once and keeps *all* possible configurations. A configuration is the
//! state, and which of the ops that are open right now have taken effect already. Nothing earlier has to be
//! remembered, so the size of the frontier depends on the concurrency, not on the length of the history.
//!
//! - An **invocation** opens an op, which gets a bit. Nothing else changes, since the op need not take effect
//!   yet.
//! - An **acknowledgement** requires the op. Configurations in which it has taken effect stay, and its bit
//!   becomes free. From the others, open ops take effect in all orders until it has. A configuration from
//!   which that cannot be reached is dropped.
//! - If no configuration is left, this acknowledgement cannot be explained.
//!
//! Unanswered ops stay open for ever. With a bit for each, every one of them would double the frontier; this
//! is where such searches fail. Hence these [`Reductions`](crate::Reductions), each with a switch:
//!
//! 1. *Classes.* Unanswered ops with the same arguments are interchangeable once they are invoked. Only the
//!    number used of each class is kept: the frontier grows with a product of small numbers instead of a
//!    power of two.
//! 2. *Dominance.* Of two configurations with the same state and bits, one that used no more of any class
//!    than the other can continue in every way in which the other can. So the other is dropped.
//! 3. *Greed.* An op that changes nothing takes effect as soon as its answer fits: it commutes with all that
//!    follow. If it was never answered, it is left out.
//! 4. *Laziness.* An unanswered op takes effect only directly before an op whose answer is known, or before
//!    another unanswered op that does so; anywhere else it could be postponed. And it does so only if the op
//!    with the known answer then leaves a state that it could not have left otherwise; if not, the unanswered
//!    op was used for nothing. It is *not* enough to use only ops that enable an answer by themselves: from
//!    0, unanswered cas(0,1) and cas(1,2) enable a read of 2 only together.
//! 5. *A race.* The choice which unanswered ops were used, and which others could have been used instead,
//!    still multiplies. So two cheap sweeps go first, each reliable in one direction. One keeps only a few
//!    configurations with the same bits and state: if it finds an order, there is one. The other may use
//!    unanswered ops any number of times: if it finds no order, there is none. They decide most histories. If
//!    the frontier grows large all the same, [`reachable`] tests whether some answer fits no state at all,
//!    and then the depth-first search gets a try.
//!
//! A *yes* needs an order. The sweep saves the frontier at every √n-th event. A second pass, segment by
//! segment from the end, records from which configuration each one came, and traces one back to the
//! beginning. So memory grows with √n.
//!
//! Left out: an op that is open at some event and answered later is held to that later answer from the
//! beginning. For the verdict this is right. But the prefix that ends where the frontier became empty may
//! still be explained by another answer of that op. To find the shortest bad prefix, search again with that
//! cut.
//!
//! # Effect of each optimization
//!
//! `harness bench checker --ablation` disables the optimizations one at a time. These figures are from one
//! thread of a 2 GHz Xeon. Each figure is the median time of three runs, relative to the time with all
//! optimizations enabled, so 2 means twice as slow. A dash means a timeout after ten seconds. For comparison,
//! the last column shows `wgl`, the classic Wing-Gong-Lowe search.
//!
//! | History | No classes | No dominance | No greed | No laziness | No race | All disabled | `wgl` |
//! |---|---|---|---|---|---|---|---|
//! | `porcupine-etcd` | 1.3 | 1.2 | 1.8 | 1.0 | 0.84 | – | 23 |
//! | `cas-1m` | 1.1 | 0.98 | – | 1.4 | 1.0 | – | 1.5 |
//! | `no-1k-never` | 1.2 | 0.64 | 3.7 | 1.6 | 1.2 | – | – |
//! | `no-10k-never` | 1.9 | 0.25 | 0.14 | 1.5 | – | – | – |
//!
//! The histories `no-1k-never` and `no-10k-never` are designed to be hard to search. The first has 1,000
//! operations and about 22 timeouts, and the second has 10,000 operations and about 100 timeouts. Each
//! contains one read of a value that was never written. The dominance optimization makes these two histories
//! slower to check, but it limits memory use on other histories.

mod conditions;
mod configs;
mod open;
mod reachable;
mod routes;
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

/// How many configurations with the same bits and state the first cheap sweep keeps.
const BEAM_WIDTH: usize = 2;

/// The least time for the exact sweep after a cheap sweep has shown that there is no order.
const MIN_TIME_AFTER_VERDICT: Duration = Duration::from_secs(1);

/// Searches for an order.
pub(crate) fn search(problem: &Problem<'_>) -> Result<Solution, Stop> {
    match max_open(problem) {
        0..=64 => search_with::<1>(problem),
        65..=256 => search_with::<4>(problem),
        257..=1024 => search_with::<16>(problem),
        // With so many open ops, the frontier would not fit into memory anyway.
        _ => wgl::search(problem),
    }
}

/// The largest number of ops that are open at once, counting only those that are acknowledged later.
fn max_open(problem: &Problem<'_>) -> usize {
    let (mut open, mut most) = (0_usize, 0);
    for event in problem.events {
        match *event {
            Event::Invoked(op) => open += usize::from(!problem.ops[op as usize].is_open),
            Event::Acknowledged(_) => open -= 1,
        }
        most = most.max(open);
    }
    most
}

/// Searches for an order, with `W` words of bits for the open ops.
fn search_with<const W: usize>(problem: &Problem<'_>) -> Result<Solution, Stop> {
    let race = problem.setup.reductions.race;
    // Results of the cheap sweeps: before the answer of `good` there is an order, with that of `bad` there is
    // none.
    let (mut good, mut bad) = (None, None);
    if race && problem.ops.iter().any(|op| op.is_open) {
        match cheap_sweep::<W>(problem, Precision::Beam(BEAM_WIDTH))? {
            Swept::Order(order) => return Ok(Solution::Order(order)),
            Swept::Stuck(op) => good = Some(op),
            Swept::TooLarge => {}
        }
        // The relaxed sweep is the faster one, so it may find a contradiction even if the beam ran out of time.
        if let Swept::Stuck(op) = cheap_sweep::<W>(problem, Precision::Relaxed)? {
            if good == Some(op) {
                return Ok(no_order(problem, good, op, true));
            }
            bad = Some(op);
        }
    }
    // Once the verdict is certain, the exact sweep can only find an earlier answer. It must leave time for the evidence.
    let limited = bad.map(|_| problem.meter.part(problem.meter.elapsed().max(MIN_TIME_AFTER_VERDICT)));
    let problem = &Problem { meter: limited.as_ref().unwrap_or(problem.meter), ..*problem };
    let swept = match sweep::<W>(problem, Precision::Exact, race) {
        // A depth-first search may find an order with less memory.
        Ok(Swept::TooLarge) | Err(Stop::Budget(Why::OutOfMemory)) if race => {
            if let Some(op) = reachable::first_impossible_answer(problem)? {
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
        (Ok(Swept::TooLarge), _) => unreachable!("a sweep without a limit does not stop at one"),
    }
}

/// A sweep with a quarter of the remaining budget. If that is not enough, the sweep is no help and ends as
/// `TooLarge`.
fn cheap_sweep<const W: usize>(problem: &Problem<'_>, precision: Precision) -> Result<Swept, Stop> {
    let lent = problem.meter.lend(4)?;
    match sweep::<W>(&Problem { meter: lent.meter(), ..*problem }, precision, true) {
        Err(Stop::Budget(_)) => Ok(Swept::TooLarge),
        swept => swept,
    }
}

/// Any prefix that ends before the answer of `stuck` has an order. The answer of `empty` cannot be explained,
/// given the later answers of the ops that were open there. So up to the last of these there certainly is no
/// order.
fn no_order(problem: &Problem<'_>, stuck: Option<u32>, empty: u32, reported: bool) -> Solution {
    let here = problem.events.iter().position(|event| *event == Event::Acknowledged(empty));
    let (before, after) = problem.events.split_at(here.expect("it was answered"));
    let began = before.iter().filter(|event| matches!(event, Event::Invoked(_))).count();
    let mut ended = after.iter().rev().filter_map(|event| match event {
        Event::Acknowledged(op) if (*op as usize) < began => Some(*op),
        _ => None,
    });
    Solution::NoOrder { stuck, bad: ended.next().expect("the unexplained op is among them"), reported }
}
