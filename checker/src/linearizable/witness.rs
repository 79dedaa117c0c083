//! Builds the witness for an invalid key: a short non-linearizable prefix, reduced to a few ops.
//!
//! The explanation blames the last response of the prefix, the *culprit*. That is right only if the
//! contradiction depends on this response, which is known in three cases:
//!
//! - The prefix is the shortest invalid one, in the whole history or in a [window](super::window).
//! - A rule or a precheck has objected to the response.
//! - The contradiction was reduced to a minimal one, and the prefix was cut after its last response.
//!
//! If the budget runs out before one of them holds, the evidence blames no op.

use std::time::Duration;

use super::Linearizable;
use super::bisect::Bisection;
use super::key::{Clue, KeyCheck, Refutation};
use crate::engine::{self, Found, Task};
use crate::evidence::explain::{Explanation, Refuted, witness_op};
use crate::evidence::shrink::{Contradiction, MOST_NEEDED, Methods, smallest};
use crate::interface::Model;
use crate::span::Span;
use crate::verdict::{By, Witness, WitnessOp};

impl<'a, M: Model> KeyCheck<'a, M> {
    /// Builds a witness that only gives the end of the invalid prefix, with no ops or explanation.
    pub(super) fn bare_witness(&self, by: By, refutation: &Refutation<M::State>) -> Witness {
        let Refutation { stuck, bad, .. } = *refutation;
        Witness {
            sentence: format!("no order explains all results up to index {bad}"),
            key: self.key.cloned(),
            by,
            prefix_ends: bad,
            shortest: stuck == bad,
            ops: Vec::new(),
            minimal: false,
            since: None,
            others: self.attempts.partition_point(|attempt| attempt.invoked.index <= bad),
            states: Vec::new(),
        }
    }

    pub(super) fn witness(&self, by: &By, refutation: Refutation<M::State>) -> Witness {
        let ends = self.spans(u64::MAX).iter().filter_map(Span::to).collect();
        let mut bisection = Bisection::new(ends, refutation);

        // Give the bisection as much time as the verdict took, but at least a second.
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

        // Evidence without a culprit is of little use, so finding one is worth the rest of the budget.
        let meter = self.meter.part(Duration::MAX);
        bisection.run(&|cut| self.decide_prefix(cut, &meter));
        let second = self.reduce(by, &bisection);
        if second.lacks_culprit() { witness } else { second }
    }

    /// Reduces the best prefix of a bisection to a few ops, and explains them.
    fn reduce(&self, by: &By, bisection: &Bisection<M::State>) -> Witness {
        let Linearizable { model, setup, .. } = self.checker;
        let mut refuted = self.refuted(bisection.cut(), bisection);
        let hint = model.explain(&refuted).named;
        let known = bisection.clue().and_then(|clue| known_contradiction(clue, &refuted));
        let methods =
            Methods { rules: self.checker.rules(), precheck: self.checker.precheck(), setup: *setup };
        let contradiction = smallest(&refuted, methods, self.meter, &hint, known);

        // Responses after the last needed one have no part in the contradiction, so they must not be blamed.
        let last_needed = contradiction.needed.iter().filter_map(|&op| refuted.spans[op].to()).max();
        let cut = last_needed.unwrap_or(bisection.cut());
        if cut < bisection.cut() {
            refuted = self.refuted(cut, bisection);
        }
        let few = contradiction.needed.len() <= MOST_NEEDED;
        let needed = if few { contradiction.needed.clone() } else { Vec::new() };
        let since = contradiction.since.filter(|_| few);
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
            key: self.key.cloned(),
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
        Refuted::new(&self.checker.model, self.checker.initial(), self.attempts, cut, states)
    }

    /// Finds the states that are possible before the response on line `cut`, which rules don't report.
    /// Returns no states if the prefix is too long for a quick search.
    fn search_states_at(&self, cut: u64) -> Vec<M::State> {
        let Linearizable { model, setup, .. } = self.checker;
        let (spans, initial) = (self.spans(cut), [self.checker.initial()]);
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

/// The contradiction of a clue, if it lists its ops.
fn known_contradiction<M: Model>(clue: &Clue, refuted: &Refuted<'_, M>) -> Option<Contradiction> {
    let position = |&invoked: &u64| refuted.spans.partition_point(|span| span.from() < invoked);
    let mut needed: Vec<usize> = clue.needed.iter().map(position).collect();
    needed.sort_unstable();
    needed.dedup();
    (!needed.is_empty()).then_some(Contradiction { needed, since: clue.since, minimal: false })
}

/// Describes a contradiction without blaming an op. The first bad prefix ends between the two lines.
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

/// The numbers of ops to search for an earlier contradiction if there is no time to search all of them. A
/// small window comes first, because timeouts can make even a few hundred ops hard to search.
const WINDOWS: [usize; 3] = [16, 64, 256];

/// The maximum length of a prefix that is searched just to find its possible states.
const MAX_OPS_TO_SEARCH: usize = 32;

/// The minimum number of ops to show for a prefix that could not be reduced.
const SHOWN_IF_NOT_REDUCED: usize = 12;

/// The ops that are needed or named. If none is needed, also those that ended last, back to the line
/// `first_suspect`.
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

/// Chooses the ops to show, given pairs of a last line and an op.
fn last_ops(mut ops: Vec<(u64, usize)>, first_suspect: u64) -> Vec<usize> {
    ops.sort_unstable();
    let suspects = ops.len() - ops.partition_point(|&(line, _)| line < first_suspect);
    let count = suspects.clamp(SHOWN_IF_NOT_REDUCED, MOST_NEEDED);
    ops.iter().rev().take(count).map(|&(_, op)| op).collect()
}

#[cfg(test)]
mod tests;
