//! The steps of the counter's linearization search. A step applies some adds, and then one read.
//!
//! An op may be applied only if it was invoked before every unapplied op completed. So a step first applies
//! some number of adds in completion order. It then chooses a subset of the adds that are in flight at that
//! point or have timed out.

use std::rc::Rc;

use smallvec::SmallVec;

use super::ops::{ByEnd, Ops};
use super::subsets::{Group, Subset, subsets};

/// The limits on the number of timed-out adds that one step may apply. The search tries the lowest limit
/// first.
const TIMEOUT_LIMITS: [u32; 5] = [0, 1, 2, 4, u32::MAX];

/// If a search asks for at least this many subsets of adds, it tries all [`TIMEOUT_LIMITS`], even after a
/// lower limit has produced results.
const THOROUGH: usize = 8;

/// A set of ops, identified by their positions in completion order (see [`ByEnd`]).
#[derive(Clone, PartialEq, Eq, Hash, Default)]
struct Positions {
    /// The first position that is not in the set.
    first_missing: usize,
    /// The later positions that are in the set, in ascending order.
    later: SmallVec<usize, 2>,
}

impl Positions {
    fn contains(&self, position: usize) -> bool {
        position < self.first_missing || self.later.binary_search(&position).is_ok()
    }

    /// Returns a copy of the set that also contains all positions before `end`, and the positions in `more`.
    fn with(&self, end: usize, more: impl Iterator<Item = usize>) -> Positions {
        let mut first_missing = end.max(self.first_missing);
        let mut later: SmallVec<usize, 2> = self.later.iter().copied().chain(more).collect();
        later.sort_unstable();
        later.retain(|&position| {
            first_missing += usize::from(position == first_missing);
            position > first_missing
        });
        Positions { first_missing, later }
    }

    /// Returns the positions in this set that are not in `earlier`, which must be a subset of it.
    fn since(&self, earlier: &Positions) -> impl Iterator<Item = usize> {
        let all = (earlier.first_missing..self.first_missing).chain(self.later.iter().copied());
        all.filter(|&position| !earlier.contains(position))
    }

    /// Measures how early the ops in this set were applied: sums the distance, in history lines, from `now`
    /// to each completion that comes after `now`.
    fn lines_early(&self, ops: &ByEnd, now: u64) -> u64 {
        let latest_first = self.later.iter().rev().copied().chain((0..self.first_missing).rev());
        latest_first.map_while(|position| ops.end(position).checked_sub(now)).sum()
    }
}

/// The ops that have taken effect.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) struct Applied {
    adds: Positions,
    reads: Positions,
    /// The number of timed-out adds applied so far, for each entry of `Ops::timeouts`.
    timeouts: Rc<[u32]>,
}

/// The state of the search just after a read took effect: the ops applied so far, and the counter's sum.
#[derive(Clone)]
pub(super) struct Step {
    applied: Applied,
    sum: i64,
    timeouts_used: u32,
}

/// A point in the history at which a read may take effect.
struct Point {
    read: usize,
    /// The position of the first unapplied add, in completion order. All earlier adds take effect before the
    /// read.
    first_waiting: usize,
    /// The read's result minus the sum after the adds before `first_waiting`. In-flight and timed-out adds
    /// must make up this difference.
    missing: i64,
}

impl Step {
    pub(super) fn initial(ops: &Ops, sum: i64) -> Step {
        let timeouts = vec![0; ops.timeouts.len()].into();
        let applied = Applied { adds: Positions::default(), reads: Positions::default(), timeouts };
        Step { applied, sum, timeouts_used: 0 }
    }

    pub(super) fn applied(&self) -> &Applied {
        &self.applied
    }

    pub(super) fn timeouts_used(&self) -> u32 {
        self.timeouts_used
    }

    /// Returns the key for ranking steps that have applied equally many reads: the number of timed-out adds
    /// used, and then how early the acknowledged adds were applied. A lower cost leaves more choices for
    /// later reads.
    pub(super) fn cost(&self, ops: &Ops) -> (u32, u64) {
        let Applied { adds, reads, .. } = &self.applied;
        let now = ops.reads[reads.first_missing + reads.later.len() - 1].from;
        (self.timeouts_used, adds.lines_early(&ops.adds, now))
    }

    /// Returns the steps that can follow this step, each of which applies one more read. Tries about `count`
    /// subsets of adds per read.
    pub(super) fn successors(&self, ops: &Ops, count: usize) -> Vec<Step> {
        let reads = self.next_reads(ops);
        let points: Vec<Vec<Point>> = reads.into_iter().map(|read| self.points(ops, read)).collect();
        let mut steps = Vec::new();
        for limit in TIMEOUT_LIMITS {
            let had_steps = !steps.is_empty();
            for of_read in &points {
                let wanted = steps.len() + count;
                for point in of_read {
                    let missing = wanted - steps.len();
                    if missing > 0 {
                        steps.extend(self.steps_at(ops, point, limit, missing));
                    }
                }
            }
            // A greedy search (`count == 1`) stops at the first limit that yields a step. Those steps may be
            // dead ends, so a beam search tries one more limit, or all limits if `count` is at least
            // `THOROUGH`.
            if (had_steps && count < THOROUGH) || ops.timeouts.is_empty() || (count == 1 && !steps.is_empty())
            {
                break;
            }
        }
        steps
    }

    /// The line before which the next read must take effect.
    fn deadline(&self, ops: &Ops) -> u64 {
        ops.reads.end(self.applied.reads.first_missing)
    }

    /// The reads that may take effect next.
    fn next_reads(&self, ops: &Ops) -> Vec<usize> {
        let done = &self.applied.reads;
        let begun = ops.reads.begun_before(done.first_missing, self.deadline(ops));
        let waiting = begun.filter(|&read| !done.contains(read));
        if ops.direction == 0 {
            // If a read matches the current sum and no add must precede it, try only that read. It uses no
            // adds, so it can't rule out any other read.
            let waiting: Vec<usize> = waiting.collect();
            let next_add_ends = ops.adds.end(self.applied.adds.first_missing);
            let fits =
                |&&read: &&usize| ops.reads[read].value == self.sum && ops.reads[read].from < next_add_ends;
            return waiting.iter().find(fits).map_or_else(|| waiting.clone(), |&read| vec![read]);
        }
        // The sum is monotonic, so the reads must take effect in the order of their results.
        Vec::from_iter(
            waiting.min_by_key(|&read| (ops.reads[read].value * ops.direction, ops.reads[read].from)),
        )
    }

    /// Returns the points in the sequence of acknowledged adds at which `read` may take effect. Points whose
    /// sum is closest to the read's result come first.
    fn points(&self, ops: &Ops, read: usize) -> Vec<Point> {
        let deadline = self.deadline(ops);
        let mut missing = ops.reads[read].value - self.sum;
        let mut points = Vec::new();
        let adds = &self.applied.adds;
        for add in (adds.first_missing..).filter(|&add| !adds.contains(add)) {
            if missing * ops.direction < 0 {
                break;
            }
            if ops.adds.end(add) > ops.reads[read].from {
                points.push(Point { read, first_waiting: add, missing });
            }
            if ops.adds.end(add) > deadline {
                break;
            }
            missing -= ops.adds[add].value;
        }
        points.sort_by_key(|point| point.missing.unsigned_abs());
        points
    }

    /// Returns up to `count` steps that apply the read at `point`. Each step reaches the read's sum with
    /// in-flight adds and at most `limit` timed-out adds.
    fn steps_at(&self, ops: &Ops, point: &Point, limit: u32, count: usize) -> Vec<Step> {
        let line = ops.adds.end(point.first_waiting).min(self.deadline(ops));
        let begun = ops.adds.begun_before(point.first_waiting, line);
        let mut in_flight: Vec<usize> = begun.filter(|&add| !self.applied.adds.contains(add)).collect();
        // Exclude the add `first_waiting` if the read can also take effect after that add completes. The next
        // `Point` covers that case, so including the add here would duplicate steps.
        if line < self.deadline(ops) {
            in_flight.retain(|&add| add != point.first_waiting);
        }

        let group = |&add: &usize| Group { delta: ops.adds[add].value, size: 1, has_timed_out: false };
        let mut groups: Vec<Group> = in_flight.iter().map(group).collect();
        if limit > 0 {
            for (class, &used) in ops.timeouts.iter().zip(self.applied.timeouts.iter()) {
                let begun = class.ops.partition_point(|add| add.from < line);
                let size = u32::try_from(begun).unwrap_or(u32::MAX).saturating_sub(used);
                groups.push(Group { delta: class.delta, size, has_timed_out: true });
            }
        }
        let found = subsets(&groups, point.missing, limit, count);
        found.iter().map(|subset| self.after(ops, point, &in_flight, subset)).collect()
    }

    /// Returns the step that applies the adds in `subset` and then the read at `point`. A group index in
    /// `subset` refers to `in_flight` or, past its end, to `ops.timeouts`.
    fn after(&self, ops: &Ops, point: &Point, in_flight: &[usize], subset: &Subset) -> Step {
        let adds = subset.iter().filter_map(|&(group, _)| in_flight.get(group).copied());
        let mut applied = Applied {
            adds: self.applied.adds.with(point.first_waiting, adds),
            reads: self.applied.reads.with(0, [point.read].into_iter()),
            timeouts: Rc::clone(&self.applied.timeouts),
        };
        let mut timeouts_used = self.timeouts_used;
        for &(group, count) in subset {
            if let Some(class) = group.checked_sub(in_flight.len()) {
                Rc::make_mut(&mut applied.timeouts)[class] += count;
                timeouts_used += count;
            }
        }
        Step { applied, sum: ops.reads[point.read].value, timeouts_used }
    }
}

/// Converts a path that has applied all reads to a linearization, as indexes into the spans.
pub(super) fn order(ops: &Ops, path: &[Step]) -> Vec<u32> {
    // Spans are numbered by their invocations, so sorting the adds between two reads respects real time.
    let mut order = Vec::new();
    for pair in path.windows(2) {
        let [before, after] = [&pair[0].applied, &pair[1].applied];
        let start = order.len();
        order.extend(after.adds.since(&before.adds).map(|add| ops.adds[add].span));
        for (number, class) in ops.timeouts.iter().enumerate() {
            let used = before.timeouts[number] as usize..after.timeouts[number] as usize;
            order.extend(class.ops[used].iter().map(|add| add.span));
        }
        order[start..].sort_unstable();
        order.extend(after.reads.since(&before.reads).map(|read| ops.reads[read].span));
    }

    // The remaining acknowledged adds take effect after the last read.
    let last = &path[path.len() - 1].applied.adds;
    let start = order.len();
    let remaining = (last.first_missing..ops.adds.len()).filter(|&add| !last.contains(add));
    order.extend(remaining.map(|add| ops.adds[add].span));
    order[start..].sort_unstable();
    order
}
