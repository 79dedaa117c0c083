//! Searches for the dependencies that reads don't determine: the order of writes to a register, the writer of
//! a repeated value, and, under snapshot isolation, the order of unobserved appends.
//!
//! These choices, called *questions* here, are the constraints of a polygraph (Papadimitriou, 1979). Cobra
//! and PolySI pass them to a solver up front. Nearly all have an obvious answer, so this search handles them
//! lazily:
//!
//! 1. Start with a topological order of the known edges that is close to real-time order.
//! 2. Replay the transactions in that order. If every read matches, the order is the witness.
//! 3. Otherwise, the first wrong read raises a question. Each answer is an edge, and answers that would close
//!    a cycle are ruled out. If one answer remains, infer it. If several remain, assume the most plausible
//!    one. Update the order to respect the new edge.
//! 4. If no answer remains, retract the latest assumption involved in the conflict. Its answer stays excluded
//!    while the other assumptions involved still hold. If no assumption is involved, no order exists.
//!
//! Step 4 is dynamic backtracking (Ginsberg, 1993), which is complete and terminates. It keeps unrelated
//! assumptions, so the cost of a long history is the sum of the costs of its parts. The problem is
//! NP-complete, so a search may still exhaust its budget. If it gets stuck, it restarts and first
//! [saturates](saturate) the region where it was stuck.

mod facts;
mod order;
mod problem;
mod proof;
mod saturate;
mod sweep;

use std::ops::ControlFlow;

use checker_core::Why as Limit;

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

/// The estimated memory per write for replaying a candidate order.
const BYTES_PER_WRITE: usize = 80;

/// The step budget of `with_timely_writes`, per transaction and per read.
const STEPS_WITH_TIMELY_WRITES: u64 = 2_000;

/// The number of times that the search may backtrack without progress before it restarts. The limit grows if
/// the search gets stuck in the same region again.
const INITIAL_MAX_DEAD_ENDS: usize = 200;
/// The initial radius, in positions of the order, of the window in which [`saturate`] infers edges after the
/// search gets stuck.
const FIRST_RADIUS: usize = 1 << 10;
const MAX_RADIUS: usize = 1 << 12;

#[cfg(test)]
thread_local! {
    /// Forces saturation in tests, because histories that are small enough for brute force never get stuck.
    pub(crate) static ALWAYS_SATURATES: std::cell::Cell<bool> = const { std::cell::Cell::new(false) };
}

/// The result of a search.
pub(crate) enum SearchOutcome {
    /// An order of the transactions that satisfies the level, in the format that
    /// [`explains`](crate::replay::explains) expects.
    Order(Vec<Node>),
    /// No order of the transactions satisfies the level, as this anomaly proves.
    Refuted(Anomaly),
}

/// Searches for an order of the transactions that satisfies `problem.level` and explains every read. The
/// level must be at least read committed.
pub(crate) fn search(problem: &Problem<'_>, meter: &mut Meter) -> Result<SearchOutcome, Limit> {
    let paths = problem.level.paths();
    meter.reserve(2 * Order::size(problem.graph, paths) + BYTES_PER_WRITE * problem.accesses.writes.len())?;
    if let Some(order) = with_timely_writes(problem, meter) {
        return Ok(SearchOutcome::Order(order));
    }
    match Order::new(problem.graph, paths, |_, _| true, |point| problem.due(point)) {
        Some(order) => complete(problem, &order, meter),
        None => Ok(SearchOutcome::Refuted(cycles::among(paths, problem.graph, problem.transactions))),
    }
}

/// A fast first attempt that assumes that writing transactions respect real time, as in a database with read
/// replicas. The extra real-time edges expose a wrong guess early. Returns `None` if it finds no order, which
/// proves nothing.
fn with_timely_writes(problem: &Problem<'_>, meter: &mut Meter) -> Option<Vec<Node>> {
    let Problem { level, accesses, .. } = problem;
    if level.timing != Timing::Free || level.visibility < Visibility::Snapshot || accesses.reads.is_empty() {
        return None;
    }
    let is_kept = |link: Link, to: Point| {
        let node = problem.node(to);
        let only_reads = node < problem.graph.transactions && problem.writes(node).is_empty();
        // Let read-only transactions be stale by dropping their incoming session and real-time edges. That
        // leaves their write-read edges and their own start-to-commit edge.
        !only_reads || link.why == Why::Read || problem.node(link.from) == node
    };
    let order = Order::new(problem.graph, level.in_real_time().paths(), is_kept, |point| problem.due(point))?;
    let steps = STEPS_WITH_TIMELY_WRITES * (problem.transactions.len() + accesses.reads.len()) as u64;
    match meter.share(steps, |meter| complete(problem, &order, meter)) {
        Ok(SearchOutcome::Order(order)) => Some(order),
        Ok(SearchOutcome::Refuted(_)) | Err(_) => None,
    }
}

/// Repairs an order until it explains the history, or proves that no order does.
fn complete(problem: &Problem<'_>, order: &Order, meter: &mut Meter) -> Result<SearchOutcome, Limit> {
    let mut hard_places: Vec<(Point, usize)> = Vec::new();
    #[cfg(test)]
    hard_places.extend(
        order.points().first().filter(|_| ALWAYS_SATURATES.get()).map(|point| (*point, FIRST_RADIUS)),
    );
    let mut max_dead_ends = INITIAL_MAX_DEAD_ENDS;
    loop {
        let stuck_at =
            match meter.scope(|meter| attempt(problem, order.clone(), &hard_places, max_dead_ends, meter))? {
                ControlFlow::Break(outcome) => return Ok(outcome),
                ControlFlow::Continue(point) => point,
            };
        // Restart with saturation around the stuck point. If a window is already centered nearby, widen it
        // and allow more dead ends. This terminates, because there are finitely many windows and the dead-end
        // limit keeps growing.
        let is_near = |(center, radius): &&mut (Point, usize)| {
            order.place(*center).abs_diff(order.place(stuck_at)) < *radius / 2
        };
        if let Some((_, radius)) = hard_places.iter_mut().find(is_near) {
            *radius = MAX_RADIUS.min(2 * *radius);
            max_dead_ends = max_dead_ends.saturating_mul(4);
        } else {
            hard_places.push((stuck_at, FIRST_RADIUS));
        }
    }
}

/// Runs one search from scratch. Returns its outcome, or the point at which it got stuck.
fn attempt(
    problem: &Problem<'_>,
    order: Order,
    hard_places: &[(Point, usize)],
    max_dead_ends: usize,
    meter: &mut Meter,
) -> Result<ControlFlow<SearchOutcome, Point>, Limit> {
    let mut search = Search { problem, order, facts: Facts::default(), sweep: Sweep::new(problem) };
    let refuted = |contradiction, facts: &Facts| {
        Ok(ControlFlow::Break(SearchOutcome::Refuted(proof::anomaly(&contradiction, facts, problem))))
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
            if search.facts.dead_ends - furthest.dead_ends > max_dead_ends {
                return Ok(ControlFlow::Continue(furthest.point));
            }
            meter.reserve(search.facts.growth())?;
        }
        meter.tick(std::mem::take(&mut search.sweep.steps))?;
    }
    let nodes = search.order.points().iter().map(|point| problem.node(*point));
    Ok(ControlFlow::Break(SearchOutcome::Order(nodes.filter(|node| search.sweep.commits(*node)).collect())))
}

/// The furthest position that a search has reached, and its count of dead ends at that time.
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

/// An answer whose edge closes no cycle. `pulled` lists the points that must move earlier in the order to
/// satisfy that edge.
struct Possible {
    answer: Answer,
    pulled: Vec<Point>,
}

impl Search<'_> {
    /// Resolves a violation by inferring or assuming an answer to its question. If every answer is
    /// impossible, backtracks. If there is no assumption to retract, returns the proof that no order exists.
    fn repair(&mut self, (question, premises): Violation) -> Result<(), Cases> {
        let mut answers = self.problem.answers(question);
        if let Question::Source(read) = question {
            self.sweep.steps += self.problem.candidates[&read.key].len();
            answers.sort_by_cached_key(|answer| self.distance(answer));
        }

        // Stop at two possible answers, which is enough to know that neither can be inferred.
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

    /// Tests whether `answer` is still possible. Returns the points that its edge would move earlier in the
    /// order, or the refutation that rules it out.
    fn try_answer(&mut self, answer: Answer) -> Result<Vec<Point>, facts::RefutationId> {
        // Check for a cycle first, because it makes a simpler proof.
        let mut pulled = Vec::new();
        if let Some((link, to)) = answer.edge {
            match self.order.pulled_by(link.from, to, &self.facts, &mut self.sweep.steps) {
                Ok(points) => pulled = points,
                Err(path) => return Err(self.facts.refute_by_cycle(answer, path)),
            }
        }
        self.facts.refutation_of(&answer).map_or(Ok(pulled), Err)
    }

    /// The sort key for a read's candidate writers. Writers that are already treated as committed come first,
    /// and ties go to the writer nearest to the read in the current order.
    fn distance(&self, answer: &Answer) -> (bool, usize) {
        let Some((link, to)) = answer.edge else { return (false, self.sweep.place) };
        let is_optional = !self.sweep.commits(self.problem.node(link.from));
        (is_optional, self.order.place(link.from).abs_diff(self.order.place(to)))
    }

    /// Scores how far an answer would move transactions against real-time order. Lower is more plausible.
    ///
    /// Returns the worst displacement of a write and of a read, both in history lines, and the number of
    /// moved points. Writes are compared first, because databases often serve stale reads but rarely reorder
    /// acknowledged writes.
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
