//! Prunes indeterminate register ops that can't help to explain any result.
//!
//! A result *distinguishes* a value from all others. A read of 7 distinguishes 7, and so does a
//! compare-and-set from 7, whether or not it matched. Undistinguished values are interchangeable, so an
//! indeterminate op matters only if it writes or overwrites a distinguished value. Writing an undistinguished
//! value can only explain a compare-and-set that reported a mismatch.
//!
//! If 7 is distinguished, an indeterminate compare-and-set from 5 to 7 makes 5 distinguished too, because it
//! needs a 5 to write the 7.
//!
//! Only a few indeterminate ops with the same effect are needed. Between two acknowledged ops, the register
//! has to take each value at most once, because cycles can be removed. Each effect is thus needed at most
//! once per acknowledged op, and earlier ops can substitute for later ones.

use rustc_hash::{FxHashMap, FxHashSet};

use crate::register::{Op, Ret};
use crate::span::Span;

/// The values that can affect the results of a set of ops: the values that reads returned or that
/// compare-and-sets expected. All other values are interchangeable.
struct Distinguished {
    values: FxHashSet<u64>,
    /// True if any compare-and-set reported a mismatch.
    some_absent: bool,
}

impl Distinguished {
    fn by(ops: &[Span<'_, Op>]) -> Distinguished {
        let mut distinguished = Distinguished { values: FxHashSet::default(), some_absent: false };
        // Maps `to` to the `from` values of indeterminate compare-and-sets.
        let mut needed_for: FxHashMap<u64, Vec<u64>> = FxHashMap::default();
        let mut new: Vec<u64> = Vec::new();
        for op in ops {
            match (op.attempt.op, op.ret()) {
                (Op::Read, Some(Ret::Value(value))) => new.extend(value),
                (Op::Cas { from, .. }, Some(answer)) => {
                    distinguished.some_absent |= *answer == Ret::Swapped(false);
                    new.push(from);
                }
                (Op::Cas { from, to }, None) => needed_for.entry(to).or_default().push(from),
                _ => {}
            }
        }
        while let Some(value) = new.pop() {
            if distinguished.values.insert(value) {
                new.extend(needed_for.remove(&value).into_iter().flatten());
            }
        }
        distinguished
    }

    /// Returns `value` if some op's result depends on it, and `None` if it is interchangeable with other
    /// unobserved values.
    fn content(&self, value: u64) -> Option<u64> {
        self.values.get(&value).copied()
    }

    /// Returns the effect of an indeterminate op, or `None` if the op can't matter. The effect is the value
    /// that it requires (`None` for any) and the value that it writes (`None` if undistinguished).
    fn effect(&self, op: Op) -> Option<(Option<u64>, Option<u64>)> {
        let (from, to) = match op {
            Op::Read => return None,
            Op::Write(value) => (None, self.content(value)),
            Op::Cas { from, to } => (Some(self.content(from)?), self.content(to)),
        };
        let helps = to.is_some() || self.some_absent;
        (helps && (from.is_none() || from != to)).then_some((from, to))
    }
}

/// Removes indeterminate ops that can't explain any result. See [`Model::thin`](crate::Model::thin).
pub(crate) fn thin(ops: &mut Vec<Span<'_, Op>>) {
    let distinguished = Distinguished::by(ops);
    let answers = ops.iter().filter(|op| !op.is_open()).count();
    let mut kept: FxHashMap<_, usize> = FxHashMap::default();
    ops.retain(|op| {
        !op.is_open()
            || distinguished.effect(op.attempt.op).is_some_and(|effect| {
                let kept = kept.entry(effect).or_default();
                *kept += 1;
                *kept <= answers
            })
    });
}

/// Returns the possible states after the `earlier` ops, merging values that the `later` ops can't
/// distinguish.
pub(crate) fn left_by(earlier: &[Span<'_, Op>], later: &[Span<'_, Op>]) -> Vec<Option<u64>> {
    let distinguished = Distinguished::by(later);
    let mut seen = FxHashSet::default();
    let mut states = vec![None];
    for op in earlier.iter().filter(|op| !op.attempt.failed()) {
        let (Op::Write(value) | Op::Cas { to: value, .. }) = op.attempt.op else { continue };
        // Keep only one of the values that the later ops can't tell apart. `content` maps all of them to
        // `None`.
        if seen.insert(distinguished.content(value)) {
            states.push(Some(value));
        }
    }
    states
}
