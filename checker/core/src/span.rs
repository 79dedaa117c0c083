//! Represents the ops of each key as intervals within a prefix of the history.
//!
//! This module defines what an op's outcome means for a linearizability checker:
//! - `ok`: the op took effect once between invocation and completion, and its result must match the model.
//! - `fail`: it did not take effect, and is left out.
//! - `info`, or no outcome: the op is *open*. It may take effect at any time after its invocation, even after
//!   the history ends, or never. Its result is unknown.
//!
//! Linearizability is prefix-closed: if a prefix is not linearizable, neither is any extension of it. A
//! history can therefore be *cut* at a line. Ops invoked after the cut are removed, and ops acknowledged
//! after it become open. A failed op is removed even if it fails after the cut, because otherwise an op that
//! never happened could explain the prefix.
//!
//! Linearizability is also compositional: a history is linearizable if each key's ops are. Keys are therefore
//! checked separately.

use std::num::NonZeroU64;
use std::ops::Range;

use history::{Attempt, History, Key, Operation};
use rustc_hash::FxHashMap;

use crate::evidence::certificate::small;
use crate::interface::Interval;
use crate::testing::Mutant;

/// An op's interval within a history prefix, whose last line is called the cut. The type is kept small,
/// because a history can have ten million ops.
#[derive(Debug)]
pub struct Span<'a, O: Operation> {
    /// The full record of the op, including any outcome after the cut.
    pub(crate) attempt: &'a Attempt<O, O::Ret>,
    /// The line of the op's `ok` completion, or `None` if the op is open. Never zero, because the invocation
    /// comes first.
    to: Option<NonZeroU64>,
}

#[expect(clippy::expl_impl_clone_on_copy, reason = "a derived one would ask for an op that is Copy")]
impl<O: Operation> Clone for Span<'_, O> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<O: Operation> Copy for Span<'_, O> {}

impl<'a, O: Operation> Span<'a, O> {
    /// Creates a span. `to` is the line that acknowledges the op, if any.
    pub(crate) fn new(attempt: &'a Attempt<O, O::Ret>, to: Option<u64>) -> Span<'a, O> {
        Span { attempt, to: to.and_then(NonZeroU64::new) }
    }

    /// Returns this span without its result, so the op may take effect at any time after its invocation, or
    /// never. This only relaxes constraints: a valid linearization stays valid.
    #[must_use]
    pub(crate) fn opened(self) -> Span<'a, O> {
        Span { to: None, ..self }
    }

    /// The line that acknowledges the op, or `None` if the op is open at the cut.
    pub(crate) fn to(&self) -> Option<u64> {
        self.to.map(NonZeroU64::get)
    }

    /// The op's invocation line.
    pub(crate) fn from(&self) -> u64 {
        self.attempt.invoked.index
    }

    /// The op's completion line, or `u64::MAX` if the op is open.
    pub(crate) fn end(&self) -> u64 {
        self.to().unwrap_or(u64::MAX)
    }

    /// The op's result, if it is known at the cut.
    pub(crate) fn ret(&self) -> Option<&'a O::Ret> {
        self.to.and(self.attempt.ret())
    }

    /// True if the op has no `ok` completion within the history prefix.
    pub(crate) fn is_open(&self) -> bool {
        self.to.is_none()
    }

    pub(crate) fn when(&self) -> Interval {
        Interval { from: self.attempt.invoked, to: self.to.and(self.attempt.completed) }
    }
}

/// The ops of one key, including failed ones, in the order of their invocations.
pub(crate) struct KeyOps<'a, O: Operation> {
    pub(crate) key: Option<&'a Key>,
    /// The ops of all keys.
    attempts: &'a [Attempt<O, O::Ret>],
    /// The runs of consecutive `attempts` that have this key. A range is the size of one reference, so this
    /// never takes more memory than a list of the ops.
    runs: Vec<Range<u32>>,
}

impl<'a, O: Operation> KeyOps<'a, O> {
    /// Groups a history's ops by key. The keys are sorted.
    pub(crate) fn group(history: &'a History<O, O::Ret>) -> Vec<KeyOps<'a, O>> {
        let attempts = history.attempts.as_slice();
        let mut runs: FxHashMap<Option<&Key>, Vec<Range<u32>>> = FxHashMap::default();
        let mut start = 0;
        // There may be ten million ops, so use a hash map, with one lookup per run.
        for run in attempts.chunk_by(|one, two| one.key == two.key) {
            let end = start + run.len();
            runs.entry(run[0].key.as_ref()).or_default().push(small(start)..small(end));
            start = end;
        }
        let mut keys: Vec<Option<&Key>> = runs.keys().copied().collect();
        keys.sort_unstable();
        let ops_of = |key| KeyOps { key, attempts, runs: runs.remove(&key).unwrap_or_default() };
        keys.into_iter().map(ops_of).collect()
    }

    pub(crate) fn len(&self) -> usize {
        self.runs.iter().map(ExactSizeIterator::len).sum()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &'a Attempt<O, O::Ret>> {
        self.runs.iter().flat_map(|run| &self.attempts[run.start as usize..run.end as usize])
    }

    /// Returns the spans in the history prefix that ends at line `cut`, without failed ops.
    pub(crate) fn spans(&self, cut: u64, mutant: Mutant) -> Vec<Span<'a, O>> {
        collect_spans(self.iter(), self.len(), cut, mutant)
    }
}

/// A key and its ops.
type OfKey<'a, O> = (Option<&'a Key>, Vec<&'a Attempt<O, <O as Operation>::Ret>>);

/// Like [`KeyOps::group`], but lists each key's ops, for random access.
pub(crate) fn by_key<O: Operation>(history: &History<O, O::Ret>) -> Vec<OfKey<'_, O>> {
    KeyOps::group(history).into_iter().map(|ops| (ops.key, ops.iter().collect())).collect()
}

/// Returns the spans of one key's ops in the history prefix that ends at line `cut`, without failed ops.
pub(crate) fn spans<'a, O: Operation>(
    attempts: &[&'a Attempt<O, O::Ret>],
    cut: u64,
    mutant: Mutant,
) -> Vec<Span<'a, O>> {
    collect_spans(attempts.iter().copied(), attempts.len(), cut, mutant)
}

fn collect_spans<'a, O: Operation>(
    attempts: impl Iterator<Item = &'a Attempt<O, O::Ret>>,
    count: usize,
    cut: u64,
    mutant: Mutant,
) -> Vec<Span<'a, O>> {
    let begun = attempts.take_while(|attempt| attempt.invoked.index <= cut);
    let kept = begun.filter(|attempt| !attempt.failed() || mutant.is(Mutant::TakesFailAsOk));
    let mut spans = Vec::with_capacity(count);
    spans.extend(kept.map(|attempt| mutant.apply(span_at(attempt, cut))));
    spans
}

/// Returns the spans of one key up to `cut`, including failed ops.
pub(crate) fn all_spans<'a, O: Operation>(attempts: &[&'a Attempt<O, O::Ret>], cut: u64) -> Vec<Span<'a, O>> {
    let begun = attempts.iter().take_while(|attempt| attempt.invoked.index <= cut);
    begun.map(|&attempt| span_at(attempt, cut)).collect()
}

/// Returns the op's span in the history prefix that ends at line `cut`. The op must be invoked by that line.
pub(crate) fn span_at<O: Operation>(attempt: &Attempt<O, O::Ret>, cut: u64) -> Span<'_, O> {
    let acknowledged = attempt.ret().and(attempt.completed).map(|at| at.index);
    Span::new(attempt, acknowledged.filter(|&index| index <= cut))
}
