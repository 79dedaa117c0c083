//! Saturation: adds the ordering edges that every valid transaction order must have, without guessing. It
//! works on a window (a contiguous range) of the search's candidate order.
//!
//! The main search orders two writes only when a read forces it to, and by then the choice depends on earlier
//! guesses. One stale read can make it backtrack through many write orders that other reads already rule out.
//! So where the search got stuck, we first examine each register read with a known writer, and add forced
//! edges until no more follow.
//!
//! This is the pruning step of Cobra (Tan et al., 2020). It needs the transitive closure, whose size is
//! quadratic, so it is limited to a window.

use std::ops::Range;

use checker_core::Why as Limit;
use rustc_hash::FxHashMap;

use super::Search;
use super::facts::{Answer, Cases, Question};
use super::order::{Order, Point};
use crate::graph::Node;
use crate::inferred::{Source, Version};
use crate::level::Visibility;
use crate::meter::Meter;

/// For each read, saturation considers up to this many writers of the key before and after the writer that
/// was read.
const NEAR_WRITERS: usize = 32;

/// Maps each point in the window to its row in the [`Closure`] matrix.
type Rows = FxHashMap<Point, usize>;

/// An undecided two-way ordering choice. `edges` holds each alternative as (from, to) rows of the
/// [`Closure`].
#[derive(Clone, Copy)]
struct Open {
    question: Question,
    edges: [(usize, usize); 2],
}

/// The transitive closure of the edges within a window, as a bit matrix.
struct Closure {
    /// One row of `words` words per point. Bit `i` of a row is set if point `i` must precede that row's
    /// point.
    bits: Vec<u64>,
    words: usize,
}

impl Closure {
    fn new(order: &Order, window: Range<usize>, rows: &Rows) -> Closure {
        let words = rows.len().div_ceil(64);
        let mut closure = Closure { bits: vec![0; rows.len() * words], words };
        for point in &order.points()[window] {
            for before in order.predecessors(*point).filter_map(|before| rows.get(&before)) {
                closure.add(*before, rows[point]);
            }
        }
        closure
    }

    /// Records that `from` and all its known predecessors precede `to`.
    fn add(&mut self, from: usize, to: usize) {
        for word in 0..self.words {
            self.bits[to * self.words + word] |= self.bits[from * self.words + word];
        }
        self.bits[to * self.words + from / 64] |= 1 << (from % 64);
    }

    fn precedes(&self, from: usize, to: usize) -> bool {
        self.bits[to * self.words + from / 64] >> (from % 64) & 1 == 1
    }
}

impl Search<'_> {
    /// Infers the forced edges within `radius` positions of `center`. Returns a proof if no valid order
    /// exists. Must be called before the search makes any assumption.
    pub(super) fn saturate(
        &mut self,
        center: Point,
        radius: usize,
        meter: &mut Meter,
    ) -> Result<Option<Cases>, Limit> {
        let place = self.order.place(center);
        let window = place.saturating_sub(radius)..self.order.points().len().min(place + radius);
        meter.reserve(window.len() * window.len() / 8)?;
        let rows: Rows = self.order.points()[window.clone()].iter().copied().zip(0..).collect();
        let mut groups = self.questions_in(window.clone(), &rows, meter)?;

        // The questions are grouped by the distance between their two writes. Process the closest group
        // first, because its edges imply most other edges. Whenever a group adds an edge, recompute the
        // closure and start over.
        'rounds: loop {
            // `rows` is still valid, because new edges only reorder points within the window.
            let mut closure = Closure::new(&self.order, window.clone(), &rows);
            meter.tick(window.len() * closure.words / 8)?;
            for questions in &mut groups {
                let facts = self.facts.all.len();
                meter.tick(questions.len())?;
                if let Err(contradiction) = self.infer(questions, &mut closure) {
                    return Ok(Some(contradiction));
                }
                meter.reserve(self.facts.growth())?;
                meter.tick(std::mem::take(&mut self.sweep.steps))?;
                if self.facts.all.len() > facts {
                    continue 'rounds;
                }
            }
            return Ok(None);
        }
    }

    /// For each question where one edge would close a cycle, adds the other edge. Leaves only the undecided
    /// questions in `questions`.
    fn infer(&mut self, questions: &mut Vec<Open>, closure: &mut Closure) -> Result<(), Cases> {
        for open in std::mem::take(questions) {
            let edges = open.edges;
            if edges.iter().any(|(from, to)| closure.precedes(*from, *to)) {
                continue;
            }
            let Some(impossible) = edges.iter().position(|(from, to)| closure.precedes(*to, *from)) else {
                questions.push(open);
                continue;
            };
            self.repair((open.question, Vec::new()))?;
            let (from, to) = edges[1 - impossible];
            closure.add(from, to);
        }
        Ok(())
    }

    /// Lists a question for each register read and each nearby writer of its key: did that writer come before
    /// the write that was read, or after the read? Group `i` holds the writers that are `i` writes away from
    /// the write that was read.
    fn questions_in(
        &self,
        window: Range<usize>,
        rows: &Rows,
        meter: &mut Meter,
    ) -> Result<Vec<Vec<Open>>, Limit> {
        let problem = self.problem;
        if problem.level.visibility < Visibility::Snapshot {
            return Ok(Vec::new());
        }
        let place = |node: Node| self.order.place(problem.commit(node));
        let commits = self.order.points()[window]
            .iter()
            .filter(|point| **point == problem.commit(problem.node(**point)));
        let committed: Vec<Node> =
            commits.map(|point| problem.node(*point)).filter(|node| self.sweep.commits(*node)).collect();
        let mut writers: FxHashMap<u32, Vec<Node>> = FxHashMap::default();
        for write in committed.iter().flat_map(|node| problem.writes(*node)) {
            writers.entry(write.key).or_default().push(write.by);
        }

        let edge = |answer: &Answer| {
            let (link, to) = answer.edge?;
            Some((*rows.get(&link.from)?, *rows.get(&to)?))
        };
        let mut groups = vec![Vec::new(); NEAR_WRITERS + 1];
        for &read in committed.iter().flat_map(|node| problem.reads(*node)) {
            let (Some(source @ Source::Writer(writer)), Version::Value(_)) = (read.source, read.version)
            else {
                continue;
            };
            let all = writers.get(&read.key).map_or(&[][..], Vec::as_slice);
            let own = all.partition_point(|other| place(*other) < place(writer));
            let near = own.saturating_sub(NEAR_WRITERS)..all.len().min(own + NEAR_WRITERS);
            meter.reserve(2 * near.len() * size_of::<Open>())?;
            for at in near.filter(|at| all[*at] != writer && all[*at] != read.by) {
                let question = Question::Overwrite { read, source, other: all[at] };
                let edges = problem.answers(question).iter().filter_map(edge).collect::<Vec<_>>();
                groups[at.abs_diff(own)].extend(edges.try_into().map(|edges| Open { question, edges }));
            }
        }
        Ok(groups)
    }
}
