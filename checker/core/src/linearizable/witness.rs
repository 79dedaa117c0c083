//! Builds the witness for an invalid key: a short non-linearizable prefix, reduced to a few ops.
//!
//! The explanation blames the last response of the prefix, the *culprit*. That is right only if the
//! contradiction depends on this response, which is known in three cases:
//!
//! - The prefix is the shortest invalid one, in the whole history or in a [window](super::window).
//! - A rule or a precheck has identified the response as impossible.
//! - The contradiction was reduced to a minimal one, and the prefix was cut after its last response.
//!
//! If the budget runs out before one of them holds, the evidence blames no op.

use std::time::Duration;

use super::Linearizable;
use super::bisect::Bisection;
use super::key::{Clue, KeyCheck, Refutation};
use crate::engine::{self, Found, Task};
use crate::evidence::explain::{Explanation, Refuted, witness_op};
use crate::evidence::shrink::{Contradiction, MAX_NEEDED, Methods, smallest};
use crate::interface::Model;
use crate::span::Span;
use crate::verdict::{By, Witness, WitnessOp};

impl<'a, M: Model> KeyCheck<'a, M> {
    /// Builds a witness that only gives the end of the invalid prefix, with no ops or explanation.
    pub(super) fn bare_witness(&self, by: By, refutation: &Refutation<M::State>) -> Witness {
        let Refutation { stuck, bad, .. } = *refutation;
        Witness {
            sentence: format!("no order explains all results up to index {bad}"),
            key: self.ops.key.cloned(),
            by,
            prefix_ends: bad,
            shortest: stuck == bad,
            ops: Vec::new(),
            minimal: false,
            since: None,
            others: self.ops.iter().take_while(|attempt| attempt.invoked.index <= bad).count(),
            states: Vec::new(),
        }
    }

    pub(super) fn witness(&self, by: &By, refutation: Refutation<M::State>) -> Witness {
        let ends = self.spans(u64::MAX).iter().filter_map(Span::to).collect();
        let mut bisection = Bisection::new(ends, refutation);

        // Give the bisection as much time as the verdict took, or a second if that is longer, within the
        // remaining budget.
        let meter = self.meter.part(self.meter.elapsed().max(Duration::from_secs(1)));
        bisection.run(&|cut| self.decide_prefix(cut, &meter));
        if bisection.first_suspect() < bisection.cut()
            && let Some(clue) =
                WINDOWS.iter().find_map(|&size| self.earlier_contradiction(bisection.cut(), size))
        {
            bisection.adopt(clue);
        }
        let witness = self.reduce(by, &bisection);
        if !witness.lacks_culprit() || self.meter.left().is_zero() {
            return witness;
        }

        // The witness doesn't say which response is wrong, so it is of little use. Spend the rest of the
        // budget on bisecting further.
        let meter = self.meter.part(Duration::MAX);
        bisection.run(&|cut| self.decide_prefix(cut, &meter));
        let second = self.reduce(by, &bisection);
        if second.lacks_culprit() { witness } else { second }
    }

    /// Builds the witness: reduces the invalid prefix that the bisection found to a few contradicting ops,
    /// and explains them.
    fn reduce(&self, by: &By, bisection: &Bisection<M::State>) -> Witness {
        let Linearizable { model, setup, .. } = self.checker;
        let mut refuted = self.refuted(bisection.cut(), bisection);
        let hint = model.explain(&refuted).named;
        let known = bisection.clue().and_then(|clue| known_contradiction(clue, &refuted));
        let methods =
            Methods { rules: self.checker.rules(), precheck: self.checker.precheck(), setup: *setup };
        let contradiction = smallest(&refuted, methods, self.meter, &hint, known);

        // Cut the prefix after the last response that the contradiction needs, so that no later, unrelated
        // response is blamed.
        let last_needed = contradiction.needed.iter().filter_map(|&op| refuted.spans[op].to()).max();
        let cut = last_needed.unwrap_or(bisection.cut());
        if cut < bisection.cut() {
            refuted = self.refuted(cut, bisection);
        }
        let few = contradiction.needed.len() <= MAX_NEEDED;
        let needed = if few { contradiction.needed.clone() } else { Vec::new() };
        let since = if few { contradiction.since } else { None };
        let minimal = contradiction.minimal && few;
        let shortest = cut <= bisection.first_suspect();
        let is_blamed = bisection.clue().is_some_and(|clue| clue.blames_last && clue.bad == cut);

        refuted.contradiction = Some(contradiction);
        let (explanation, first_suspect) = if shortest || minimal || is_blamed {
            (model.explain(&refuted), cut)
        } else {
            refuted.states.clear();
            (without_culprit(needed.len(), bisection.first_suspect(), cut), bisection.first_suspect())
        };
        let ops = shown(&refuted, &needed, &explanation.named, first_suspect);
        Witness {
            sentence: explanation.sentence,
            key: self.ops.key.cloned(),
            by: by.clone(),
            prefix_ends: cut,
            shortest,
            others: refuted.spans.len() - ops.len(),
            ops,
            minimal,
            since,
            states: refuted.states.iter().map(|state| model.show(state)).collect(),
        }
    }

    fn refuted(&self, cut: u64, bisection: &Bisection<M::State>) -> Refuted<'a, M> {
        let states = match bisection.states_at(cut) {
            [] => self.search_states_at(cut),
            known => known.to_vec(),
        };
        let attempts: Vec<_> = self.ops.iter().collect();
        Refuted::new(&self.checker.model, self.checker.initial(), &attempts, cut, states)
    }

    /// Runs a short search for the states that are possible before the response on line `cut`, because the
    /// linear-time checks don't report states. Returns no states if the prefix is too long to search quickly.
    fn search_states_at(&self, cut: u64) -> Vec<M::State> {
        let Linearizable { model, setup, .. } = self.checker;
        let spans = self.spans(cut);
        let initial = [self.checker.initial()];
        if spans.len() > MAX_OPS_TO_SEARCH {
            return Vec::new();
        }
        let meter = self.meter.part(Duration::from_millis(100));
        let task = Task { model, spans: &spans, initial: &initial, setup: *setup, meter: &meter, turn: 0 };
        match engine::search(&task) {
            Ok(Found::NoOrder { stuck, states, .. }) if stuck == cut => states,
            _ => Vec::new(),
        }
    }
}

/// Converts the invocation lines in `clue` to a [`Contradiction`], which has indexes into the spans. Returns
/// `None` if `clue` lists no ops.
fn known_contradiction<M: Model>(clue: &Clue, refuted: &Refuted<'_, M>) -> Option<Contradiction> {
    let position = |&invoked: &u64| refuted.spans.partition_point(|span| span.from() < invoked);
    let mut needed: Vec<usize> = clue.needed.iter().map(position).collect();
    needed.sort_unstable();
    needed.dedup();
    (!needed.is_empty()).then_some(Contradiction { needed, since: clue.since, minimal: false })
}

/// Describes a contradiction without blaming an op. The shortest invalid prefix ends somewhere between the
/// lines `first_suspect` and `cut`.
fn without_culprit(needed: usize, first_suspect: u64, cut: u64) -> Explanation {
    let contradiction = if needed == 0 {
        format!("a response between index {first_suspect} and index {cut} cannot be explained")
    } else {
        "no order explains all of the marked responses".to_owned()
    };
    let sentence =
        format!("{contradiction}, but the checker ran out of time or memory before it found the wrong one");
    Explanation { sentence, named: Vec::new() }
}

/// The window sizes, in ops, for finding an earlier contradiction when there is no time to bisect the whole
/// history. The smallest window comes first, because timeouts can make even a few hundred ops hard to search.
const WINDOWS: [usize; 3] = [16, 64, 256];

/// The maximum length of a prefix that is searched just to find its possible states.
const MAX_OPS_TO_SEARCH: usize = 32;

/// The minimum number of ops to show for a prefix that could not be reduced.
const SHOWN_IF_NOT_REDUCED: usize = 12;

/// Returns the ops for the witness: those that form the contradiction (`needed`) and those that the
/// explanation mentions (`named`). If `needed` is empty, also includes the ops that ended last.
fn shown<M: Model>(
    refuted: &Refuted<'_, M>,
    needed: &[usize],
    named: &[usize],
    first_suspect: u64,
) -> Vec<WitnessOp> {
    let spans = &refuted.spans;
    let mut shown = [needed, named].concat();
    if needed.is_empty() {
        let ends = spans.iter().map(|span| span.to().unwrap_or(span.from()));
        shown.extend(last_ops(ends.zip(0..).collect(), first_suspect));
    }
    shown.sort_unstable();
    shown.dedup();
    shown.into_iter().map(|op| witness_op(&spans[op], needed.contains(&op), named.contains(&op))).collect()
}

/// Returns the ops that ended last, given `(last line, op index)` pairs. Goes back to line `first_suspect`,
/// but takes at least `SHOWN_IF_NOT_REDUCED` and at most `MAX_NEEDED` ops.
fn last_ops(mut ops: Vec<(u64, usize)>, first_suspect: u64) -> Vec<usize> {
    ops.sort_unstable();
    let suspects = ops.len() - ops.partition_point(|&(line, _)| line < first_suspect);
    let count = suspects.clamp(SHOWN_IF_NOT_REDUCED, MAX_NEEDED);
    ops.iter().rev().take(count).map(|&(_, op)| op).collect()
}

#[cfg(test)]
mod tests;
