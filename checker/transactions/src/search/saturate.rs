//! Infers all that follows without an assumption, in one part of the order.
//!
//! The search asks a question only when the current order violates it, and by then assumptions are mixed into
//! the answer. One stale read can then send it through countless orders of earlier writes, most of which the
//! other reads exclude anyway. So where the search is stuck, every question about a read with a known source
//! is asked beforehand, until no further answer follows. This is the pruning of Cobra (Tan et al., 2020). It
//! needs the transitive closure, whose size is quadratic, so it is done only in a window.

use std::ops::Range;

use checker::Why as Limit;
use rustc_hash::FxHashMap;

use super::Search;
use super::facts::{Answer, Cases, Question};
use super::order::{Order, Point};
use crate::graph::Node;
use crate::inferred::{Source, Version};
use crate::level::Visibility;
use crate::meter::Meter;

/// How many writers of a key on each side of a source are asked about.
const NEAR_WRITERS: usize = 32;

/// The number of each point of the window.
type Rows = FxHashMap<Point, usize>;

/// A question, and the rows between which each of its answers would add an edge.
#[derive(Clone, Copy)]
struct Open {
    question: Question,
    edges: [(usize, usize); 2],
}

/// Which points of a window must come before which.
struct Closure {
    /// For each point, a bit for each one before it.
    bits: Vec<u64>,
    words: usize,
}

impl Closure {
    fn of(order: &Order, window: Range<usize>, rows: &Rows) -> Closure {
        let words = rows.len().div_ceil(64);
        let mut closure = Closure { bits: vec![0; rows.len() * words], words };
        for point in &order.points()[window] {
            for before in order.predecessors(*point).filter_map(|before| rows.get(&before)) {
                closure.add(*before, rows[point]);
            }
        }
        closure
    }

    /// Puts a point, and all that is known to precede it, before another one.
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
    /// Saturates the points around this one. There must be no assumption yet. Returns the proof if no order
    /// exists.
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

        // The edges of near writers imply most others. So the closure is renewed before farther ones are
        // looked at.
        'rounds: loop {
            // New edges move points only within the window.
            let mut closure = Closure::of(&self.order, window.clone(), &rows);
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

    /// Answers the questions that have only one possible answer, and keeps those that have two.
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

    /// For each read of a register: whether each of the nearest other writers came before its source, or
    /// after it. They are grouped by the distance of that writer.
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
