//! Finds a linearization of a counter's history, even if many adds timed out.
//!
//! Adds commute, so only the reads need an order, and each read needs a set of adds that leads from the
//! previous sum to its own. The general search tries all subsets of the timed-out adds instead, and there are
//! too many.
//!
//! This search is greedy. For each read it takes the cheapest [`Step`]: few timed-out adds, and otherwise the
//! adds that end soonest, which leaves the most choices for later reads. When it gets stuck, it goes back a
//! few reads and repeats them as a beam search, which keeps several steps for each read. If that fails, it
//! goes back further with a wider beam.
//!
//! The search is incomplete, so it never reports a contradiction. If it gives up, the general search decides.
//! The caller verifies any linearization that it finds.

mod ops;
mod steps;
mod subsets;

use std::rc::Rc;

use rustc_hash::FxHashSet;

use self::ops::Ops;
use self::steps::Step;
use crate::counter::{Counter, Op};
use crate::engine::meter::{Meter, Reserved, STRIDE, Stop};
use crate::engine::rules::Ruling;
use crate::span::Span;

/// The parameters of one beam search.
#[derive(Clone, Copy)]
struct Effort {
    /// The number of reads to backtrack before searching forward again.
    back: usize,
    /// The beam width: the number of candidate states to keep after each read.
    width: usize,
    /// The number of subsets of adds to try when extending a candidate by one read.
    subsets: usize,
}

const GREEDY: Effort = Effort { back: 0, width: 1, subsets: 1 };

/// The beam searches to try, in order, when the greedy search is stuck.
const REPAIRS: [Effort; 7] = [
    Effort { back: 4, width: 8, subsets: 4 },
    Effort { back: 12, width: 32, subsets: 6 },
    Effort { back: 64, width: 32, subsets: 6 },
    Effort { back: 32, width: 256, subsets: 16 },
    Effort { back: 512, width: 64, subsets: 8 },
    Effort { back: 128, width: 1024, subsets: 32 },
    Effort { back: 2048, width: 256, subsets: 16 },
];

/// The estimated memory use per op, in bytes.
const BYTES: usize = 96;

/// Searches for a linearization, using at most half of the remaining budget.
#[expect(clippy::trivially_copy_pass_by_ref, reason = "all specialized searches have this signature")]
pub(super) fn decide(_: &Counter, initial: &i64, spans: &[Span<'_, Op>], meter: &Meter) -> Ruling {
    let order = meter.lend(2).and_then(|lent| find_order(*initial, spans, lent.meter()));
    order.ok().flatten().map_or(Ruling::Declined, Ruling::Order)
}

fn find_order(initial: i64, spans: &[Span<'_, Op>], meter: &Meter) -> Result<Option<Vec<u32>>, Stop> {
    let mut reserved = Reserved::new(meter, spans.len(), BYTES)?;
    let Some(ops) = Ops::new(initial, spans) else { return Ok(None) };
    // Charge for `Applied::timeouts`, an array with one count per distinct delta. Every step that uses a
    // timed-out add makes its own copy.
    let timeouts: usize = ops.timeouts.iter().map(|class| class.ops.len()).sum();
    reserved.charge(timeouts.min(ops.reads.len()) * ops.timeouts.len() * size_of::<u32>())?;

    let mut search = Search { ops: &ops, path: vec![Step::initial(&ops, initial)], meter, extended: 0 };
    while search.path.len() <= ops.reads.len() {
        if !search.advance()? {
            return Ok(None);
        }
    }
    Ok(Some(steps::order(&ops, &search.path)))
}

/// A step of a beam search, with the steps that led to it.
struct Trail {
    step: Step,
    previous: Option<Rc<Trail>>,
}

struct Search<'a> {
    ops: &'a Ops,
    /// The linearization so far: the initial state, followed by one step for each read that has been placed.
    path: Vec<Step>,
    meter: &'a Meter,
    /// The number of steps whose successors were computed.
    extended: u32,
}

impl Search<'_> {
    /// Extends the linearization by at least one read. Returns false if the greedy step and all beam searches
    /// fail.
    fn advance(&mut self) -> Result<bool, Stop> {
        let used_before = self.timeouts_used();
        if self.extend(GREEDY)? {
            // If the greedy step used a timed-out add, run a small beam search that may avoid it. Each
            // timed-out add can be used only once, and a later read may need it.
            if self.timeouts_used() > used_before {
                self.extend(REPAIRS[0])?;
            }
            return Ok(true);
        }
        for effort in REPAIRS {
            if self.extend(effort)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn timeouts_used(&self) -> u32 {
        self.path.last().map_or(0, Step::timeouts_used)
    }

    /// Backtracks by `effort.back` reads, and runs a beam search from there. If the search gets past more
    /// reads than the current path, replaces the end of the path and returns true.
    fn extend(&mut self, effort: Effort) -> Result<bool, Stop> {
        let explained = self.path.len() - 1;
        let start = explained.saturating_sub(effort.back);
        // Looking a few reads ahead avoids a path that gets stuck again immediately.
        let goal = self.ops.reads.len().min(explained + 1 + effort.back.isqrt());
        let mut beam = vec![Rc::new(Trail { step: self.path[start].clone(), previous: None })];
        let mut reached = start;
        while reached < goal {
            let next = self.next_beam(&beam, effort)?;
            if next.is_empty() {
                break;
            }
            beam = next;
            reached += 1;
        }
        if reached <= explained {
            return Ok(false);
        }

        let trails = std::iter::successors(beam.first(), |trail| trail.previous.as_ref());
        self.path.truncate(start);
        self.path.extend(trails.map(|trail| trail.step.clone()));
        self.path[start..].reverse();
        Ok(true)
    }

    /// Extends each candidate in `beam` by one read, and returns the `effort.width` cheapest distinct
    /// results, cheapest first.
    fn next_beam(&mut self, beam: &[Rc<Trail>], effort: Effort) -> Result<Vec<Rc<Trail>>, Stop> {
        let mut candidates = Vec::new();
        for previous in beam {
            if self.extended.is_multiple_of(STRIDE) {
                self.meter.check(0)?;
            }
            self.extended = self.extended.wrapping_add(1);
            let steps = previous.step.successors(self.ops, effort.subsets);
            candidates.extend(steps.into_iter().map(|step| (step, previous)));
        }
        candidates.sort_by_cached_key(|(step, _)| step.cost(self.ops));

        let mut seen = FxHashSet::default();
        let distinct = candidates.iter().filter(|(step, _)| seen.insert(step.applied()));
        let trails = distinct
            .map(|(step, previous)| Trail { step: step.clone(), previous: Some(Rc::clone(previous)) });
        Ok(trails.take(effort.width).map(Rc::new).collect())
    }
}
