//! Decides what reads leave open: the order of writes to a register, the writer of a repeated value, and under snapshot
//! isolation the order of appends that no read shows.
//!
//! The questions are those of a polygraph (Papadimitriou, 1979), which Cobra and PolySI give to a solver all at once.
//! Nearly all of them have an obvious answer, so here a question is asked only when it matters:
//!
//! 1. Take an order that fits the known edges, and is close to the order in time.
//! 2. Run the transactions in that order. If all reads are explained, it is the witness.
//! 3. Otherwise the first wrong read raises a question. Each answer is an edge, and some would close a cycle. If one
//!    answer is left, it is inferred; of several, the most plausible one is assumed. The order changes to fit it.
//! 4. If none is left, the latest assumption that is to blame is retracted, and its answer is excluded for as long as the
//!    other ones to blame hold. If no assumption is to blame, no order exists.
//!
//! Step 4 is dynamic backtracking (Ginsberg, 1993), which is complete and terminates. It leaves assumptions about other
//! parts of the history alone, so a long history costs as much as its parts together. The problem is NP-complete, and a
//! search may run out of its budget. If it is stuck at one place, it begins again, and first [saturates](saturate) that
//! place.

mod facts;
mod order;
mod problem;
mod proof;
mod saturate;
mod sweep;

use std::ops::ControlFlow;

use checker::Why as Limit;

use crate::anomaly::Anomaly;
use crate::cycles;
use crate::graph::{Node, Why};
use crate::level::{Timing, Visibility};
use crate::meter::Meter;
use facts::{Answer, Cases, Facts, Question};
use order::{Link, Order, Point};
use sweep::{Sweep, Violation};

pub(crate) use problem::Problem;
pub(crate) use proof::{Alternative, Argument, Claim, Objection, Premise};

/// An estimate of the memory that the sweep needs for each write.
const BYTES_PER_WRITE: usize = 80;

/// How many steps the restricted search may take for each transaction and each read.
const STEPS_WITH_TIMELY_WRITES: u64 = 2_000;

/// After so many dead ends without getting further, the search is stuck.
const PATIENCE: usize = 200;
/// How many points on each side of such a place are saturated at first, and at most.
const FIRST_RADIUS: usize = 1 << 10;
const MAX_RADIUS: usize = 1 << 12;

#[cfg(test)]
thread_local! {
    /// Histories that are small enough for a brute force never get stuck.
    pub(crate) static ALWAYS_SATURATES: std::cell::Cell<bool> = const { std::cell::Cell::new(false) };
}

/// What a search has found.
pub(crate) enum Outcome {
    /// An order as [`explains`](crate::replay::explains) takes it.
    Order(Vec<Node>),
    /// No order exists.
    Refuted(Anomaly),
}

/// Searches for an order that explains the history at the level, which is at least read committed.
pub(crate) fn search(problem: &Problem<'_>, meter: &mut Meter) -> Result<Outcome, Limit> {
    let paths = problem.level.paths();
    meter.reserve(2 * Order::size(problem.graph, paths) + BYTES_PER_WRITE * problem.accesses.writes.len())?;
    if let Some(order) = with_timely_writes(problem, meter) {
        return Ok(Outcome::Order(order));
    }
    match Order::new(problem.graph, paths, |_, _| true, |point| problem.due(point)) {
        Some(order) => complete(problem, &order, meter),
        None => Ok(Outcome::Refuted(cycles::among(paths, problem.graph, problem.transactions))),
    }
}

/// Searches only among the orders in which transactions that write respect real time, as they do in a database whose
/// replicas answer reads. These edges refute a wrong assumption at once; without them, it may show only after many others.
fn with_timely_writes(problem: &Problem<'_>, meter: &mut Meter) -> Option<Vec<Node>> {
    let Problem { level, accesses, .. } = problem;
    if level.timing != Timing::Free || level.visibility < Visibility::Snapshot || accesses.reads.is_empty() {
        return None;
    }
    let is_kept = |link: Link, to: Point| {
        let node = problem.node(to);
        let only_reads = node < problem.graph.transactions && problem.writes(node).is_empty();
        // All other edges into such a transaction are those of time.
        !only_reads || link.why == Why::Read || problem.node(link.from) == node
    };
    let order = Order::new(problem.graph, level.in_real_time().paths(), is_kept, |point| problem.due(point))?;
    let steps = STEPS_WITH_TIMELY_WRITES * (problem.transactions.len() + accesses.reads.len()) as u64;
    match meter.share(steps, |meter| complete(problem, &order, meter)) {
        Ok(Outcome::Order(order)) => Some(order),
        Ok(Outcome::Refuted(_)) | Err(_) => None,
    }
}

/// Changes an order until it explains the history, or until it is clear that none does.
fn complete(problem: &Problem<'_>, order: &Order, meter: &mut Meter) -> Result<Outcome, Limit> {
    let mut hard_places: Vec<(Point, usize)> = Vec::new();
    #[cfg(test)]
    hard_places.extend(
        order.points().first().filter(|_| ALWAYS_SATURATES.get()).map(|point| (*point, FIRST_RADIUS)),
    );
    let mut patience = PATIENCE;
    loop {
        let stuck_at =
            match meter.scope(|meter| attempt(problem, order.clone(), &hard_places, patience, meter))? {
                ControlFlow::Break(outcome) => return Ok(outcome),
                ControlFlow::Continue(point) => point,
            };
        // There are only so many places, and the patience grows without a bound. So the search still ends.
        let is_near = |(center, radius): &&mut (Point, usize)| {
            order.place(*center).abs_diff(order.place(stuck_at)) < *radius / 2
        };
        if let Some((_, radius)) = hard_places.iter_mut().find(is_near) {
            *radius = MAX_RADIUS.min(2 * *radius);
            patience = patience.saturating_mul(4);
        } else {
            hard_places.push((stuck_at, FIRST_RADIUS));
        }
    }
}

/// Searches from the beginning. Ends with an outcome, or with the point at which it was stuck.
fn attempt(
    problem: &Problem<'_>,
    order: Order,
    hard_places: &[(Point, usize)],
    patience: usize,
    meter: &mut Meter,
) -> Result<ControlFlow<Outcome, Point>, Limit> {
    let mut search = Search { problem, order, facts: Facts::default(), sweep: Sweep::new(problem) };
    let refuted = |contradiction, facts: &Facts| {
        Ok(ControlFlow::Break(Outcome::Refuted(proof::anomaly(&contradiction, facts, problem))))
    };
    for &(center, radius) in hard_places {
        if let Some(contradiction) = search.saturate(center, radius, meter)? {
            return refuted(contradiction, &search.facts);
        }
    }

    let mut furthest = Progress::default();
    while let Some(point) = search.order.points().get(search.sweep.place).copied() {
        if search.sweep.place > furthest.place {
            furthest = Progress { place: search.sweep.place, point, dead_ends: search.facts.dead_ends };
        }
        if let Err(violation) = search.sweep.advance(point, &search.order, &search.facts) {
            if let Err(contradiction) = search.repair(violation) {
                return refuted(contradiction, &search.facts);
            }
            if search.facts.dead_ends - furthest.dead_ends > patience {
                return Ok(ControlFlow::Continue(furthest.point));
            }
            meter.reserve(search.facts.growth())?;
        }
        meter.tick(std::mem::take(&mut search.sweep.steps))?;
    }
    let nodes = search.order.points().iter().map(|point| problem.node(*point));
    Ok(ControlFlow::Break(Outcome::Order(nodes.filter(|node| search.sweep.commits(*node)).collect())))
}

/// The furthest place that a search has reached, and how things stood then.
#[derive(Default)]
struct Progress {
    place: usize,
    point: Point,
    dead_ends: usize,
}

struct Search<'a> {
    problem: &'a Problem<'a>,
    order: Order,
    facts: Facts,
    sweep: Sweep<'a>,
}

/// An answer that closes no cycle, and the points that its edge would move.
struct Possible {
    answer: Answer,
    pulled: Vec<Point>,
}

impl Search<'_> {
    /// Answers a question, or retracts an assumption. Fails with the proof if neither is possible.
    fn repair(&mut self, (question, premises): Violation) -> Result<(), Cases> {
        let mut answers = self.problem.answers(question);
        if let Question::Source(read) = question {
            self.sweep.steps += self.problem.candidates[&read.key].len();
            answers.sort_by_cached_key(|answer| self.distance(answer));
        }

        // Two possible answers show that none can be inferred.
        let mut possible = Vec::new();
        let mut cases = Cases { question, premises, refuted: Vec::new() };
        for answer in answers {
            match self.try_answer(answer) {
                Ok(pulled) => possible.push(Possible { answer, pulled }),
                Err(refutation) => cases.refuted.push(refutation),
            }
            if possible.len() == 2 {
                break;
            }
        }

        let is_only = possible.len() == 1;
        let Some(Possible { answer, pulled }) =
            possible.into_iter().min_by_key(|one| self.implausibility(one))
        else {
            self.facts.backtrack(cases)?;
            self.sweep.forget_retracted(&self.facts, &self.order);
            return Ok(());
        };
        let fact = if is_only { self.facts.infer(answer, cases) } else { self.facts.assume(answer) };
        if let Some((link, to)) = answer.edge {
            let changed = self.order.add(link, to, fact, pulled);
            self.sweep.steps += changed.len() / 8;
            self.sweep.rewind(changed.start);
        }
        if let Some((read, source)) = answer.source {
            self.sweep.set_source(read, source, fact, &self.order);
        }
        Ok(())
    }

    /// The points that an answer would move, or its refutation.
    fn try_answer(&mut self, answer: Answer) -> Result<Vec<Point>, facts::RefutationId> {
        // A cycle is the simpler reason, so it is looked for first.
        let mut pulled = Vec::new();
        if let Some((link, to)) = answer.edge {
            match self.order.pulled_by(link.from, to, &self.facts, &mut self.sweep.steps) {
                Ok(points) => pulled = points,
                Err(path) => return Err(self.facts.refute_by_cycle(answer, path)),
            }
        }
        self.facts.refutation_of(&answer).map_or(Ok(pulled), Err)
    }

    /// Sorts the possible sources of a read: those that commit anyway come first, and among them the nearest.
    fn distance(&self, answer: &Answer) -> (bool, usize) {
        let Some((link, to)) = answer.edge else { return (false, self.sweep.place) };
        let is_optional = !self.sweep.commits(self.problem.node(link.from));
        (is_optional, self.order.place(link.from).abs_diff(self.order.place(to)))
    }

    /// How much an answer contradicts the order in time, in lines of the history. Databases often serve old reads, but
    /// rarely put a write before one that was already acknowledged. On a tie, fewer changes to the order are better.
    fn implausibility(&self, Possible { answer, pulled }: &Possible) -> (u64, u64, usize) {
        let problem = self.problem;
        let Some((_, to)) = answer.edge.filter(|_| answer.source.is_none()) else { return (0, 0, 0) };
        let target = problem.transactions[problem.node(to) as usize];
        let end = target.ret().and(target.completed).map_or(u64::MAX, |end| end.index);
        let mut of_writes = 0;
        let mut of_reads = 0;
        for point in pulled.iter().copied() {
            let node = problem.node(point);
            let Some(transaction) = problem.transactions.get(node as usize) else { continue };
            let writes = point == problem.commit(node) && !problem.writes(node).is_empty();
            let worst = if writes { &mut of_writes } else { &mut of_reads };
            *worst = transaction.invoked.index.saturating_sub(end).max(*worst);
        }
        (of_writes, of_reads, pulled.len())
    }
}
