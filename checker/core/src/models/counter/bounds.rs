//! Checks in one pass that each read of a counter is within its bounds, however many adds timed out.
//!
//! A read includes every add that was acknowledged before it began. It may include any other add that began
//! before it ended. That gives a least and a greatest sum.
//!
//! Each timeout widens these bounds for the rest of the history, so a read is also compared with earlier
//! reads. For example, if a read returns 10 and then an add of 3 is invoked and acknowledged, the next read
//! must return at least 13, unless there is a negative add that the first read may have missed.

use rustc_hash::FxHashMap;

use crate::counter::{Counter, Op, Ret};
use crate::engine::events::{Event, events};
use crate::engine::meter::{Meter, Stop};
use crate::engine::rules::{Precheck, Violation};
use crate::span::Span;
use crate::testing::Mutant;

pub(super) static PRECHECK: Precheck<Counter> = Precheck {
    name: "bounds",
    since: "a sum contains all acknowledged adds and no others than those in the history",
    property: "every read is within the bounds that the acknowledged and the attempted adds allow",
    find,
};

#[expect(
    clippy::trivially_copy_pass_by_ref,
    clippy::unnecessary_wraps,
    reason = "all prechecks have this signature"
)]
fn find(_: &Counter, initial: &i64, spans: &[Span<'_, Op>], _: &Meter) -> Result<Option<Violation>, Stop> {
    Ok(first_out_of_bounds(*initial, spans).map(|found| found.violation(spans)))
}

/// A read whose sum is impossible. Ops are indexes into the spans.
pub(super) struct OutOfBounds {
    pub(crate) read: u32,
    pub(crate) is_too_low: bool,
    /// The earlier read from which the bounds follow. `None` if they follow from the initial value.
    pub(crate) earlier: Option<u32>,
    /// The earlier sum plus the adds that definitely took effect between it and the read.
    pub(crate) certain: i128,
    pub(crate) min: i128,
    pub(crate) greatest: i128,
}

impl OutOfBounds {
    fn violation(&self, spans: &[Span<'_, Op>]) -> Violation {
        let began = spans[self.read as usize].from();
        let earlier = self.earlier.map(|earlier| &spans[earlier as usize]);
        // Include an add in the violation only if its acknowledgement tightens the violated bound. For
        // example, if the sum is too low, include the positive adds that must have taken effect between the
        // baseline and the read.
        let matters = |span: &Span<'_, Op>| {
            let Op::Add(delta) = span.attempt.op else { return false };
            if (delta > 0) == self.is_too_low {
                span.end() < began && earlier.is_none_or(|earlier| earlier.end() < span.from())
            } else {
                earlier.is_some_and(|earlier| span.end() < earlier.from())
            }
        };
        let adds = (0..).zip(spans).filter(|(_, span)| matters(span)).map(|(op, _)| op);
        Violation { culprit: self.read, others: adds.chain(self.earlier).collect(), since: None }
    }
}

/// The totals of a set of adds, with negative and positive deltas summed separately.
#[derive(Clone, Copy, Default)]
struct Sums {
    negative: i128,
    positive: i128,
}

impl Sums {
    fn add(&mut self, delta: i64) {
        self.negative += i128::from(delta.min(0));
        self.positive += i128::from(delta.max(0));
    }
}

/// A sum that the counter is known to have had: the initial value, or the result of a read.
#[derive(Clone, Copy)]
struct Baseline {
    sum: i128,
    /// The index and the completion line of the read that returned `sum`. `None` for the initial value.
    read: Option<(u32, u64)>,
    /// The adds that the sum definitely includes.
    before: Sums,
    /// The acknowledged adds that the sum definitely doesn't include.
    after: Sums,
}

impl Baseline {
    /// Returns the lowest sum that a later read may return. `invoked` has the totals of all adds invoked so
    /// far.
    fn min(&self, invoked: Sums) -> i128 {
        self.sum + self.after.positive + invoked.negative - self.before.negative
    }

    /// Returns the highest sum that a later read may return. `invoked` has the totals of all adds invoked so
    /// far.
    fn greatest(&self, invoked: Sums) -> i128 {
        self.sum + self.after.negative + invoked.positive - self.before.positive
    }

    /// Checks a read's `sum` against the bounds from this baseline. `invoked` has the totals of all adds
    /// invoked before the read completed.
    fn check(&self, read: u32, sum: i128, invoked: Sums) -> Option<OutOfBounds> {
        let min = self.min(invoked);
        let greatest = self.greatest(invoked);
        (sum < min || sum > greatest).then(|| OutOfBounds {
            read,
            is_too_low: sum < min,
            earlier: self.read.map(|(earlier, _)| earlier),
            certain: self.sum + self.after.negative + self.after.positive,
            min,
            greatest,
        })
    }
}

/// Returns the first read, in completion order, whose sum is out of bounds. The spans may include failed ops.
pub(super) fn first_out_of_bounds(initial: i64, spans: &[Span<'_, Op>]) -> Option<OutOfBounds> {
    let start = Baseline { sum: initial.into(), read: None, before: Sums::default(), after: Sums::default() };
    // Compare each read with three known sums: the initial value, the earlier read that gives the tightest
    // lower bound, and the earlier read that gives the tightest upper bound.
    let mut baselines = [start; 3];
    let mut invoked = Sums::default();
    // For each read in flight, the baselines when it began.
    let mut reads: FxHashMap<u32, [Baseline; 3]> = FxHashMap::default();

    for event in events(&mut spans.iter().map(|span| (span.from(), span.to())), Mutant::None) {
        let (Event::Invoked(op) | Event::Acknowledged(op)) = event;
        let span = &spans[op as usize];
        match (event, span.attempt.op, span.ret()) {
            (Event::Invoked(_), Op::Add(delta), _) if !span.attempt.failed() => invoked.add(delta),
            (Event::Acknowledged(_), Op::Add(delta), _) => {
                for baseline in &mut baselines {
                    if baseline.read.is_none_or(|(_, ended)| ended < span.from()) {
                        baseline.after.add(delta);
                    }
                }
            }
            (Event::Invoked(_), Op::Read, Some(_)) => {
                reads.insert(op, baselines);
            }
            (Event::Acknowledged(_), Op::Read, Some(&Ret::Value(sum))) => {
                let sum = i128::from(sum);
                let earlier = reads.remove(&op).expect("the read was invoked");
                if let Some(found) = earlier.iter().find_map(|baseline| baseline.check(op, sum, invoked)) {
                    return Some(found);
                }
                let read = Some((op, span.end()));
                let new = Baseline { sum, read, before: earlier[0].after, after: Sums::default() };
                let [_, lower, upper] = &mut baselines;
                if new.min(invoked) >= lower.min(invoked) {
                    *lower = new;
                }
                if new.greatest(invoked) <= upper.greatest(invoked) {
                    *upper = new;
                }
            }
            _ => {}
        }
    }
    None
}
