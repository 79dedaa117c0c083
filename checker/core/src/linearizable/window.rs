//! Looks for an earlier contradiction just before a known one, without searching the whole history.
//!
//! The precheck may accept a wrong read and then blame the next, correct read, because the two disagree. The
//! shortest invalid prefix ends at the wrong read, but finding that prefix requires a search of everything
//! before it. So this module bisects only a window of the last ops, starting from any state that the earlier
//! ops could have produced.

use std::time::Duration;

use super::bisect::Bisection;
use super::key::{Clue, Decision, KeyCheck, Refutation};
use crate::engine::{self, Task};
use crate::interface::Model;
use crate::span::Span;

/// The time limit for bisecting one window. It applies even if the check has already used up its own time
/// limit.
const TIMEOUT: Duration = Duration::from_millis(300);

impl<M: Model> KeyCheck<'_, M> {
    /// Finds a contradiction that ends before the line `bad`, among the last `size` ops of that prefix.
    pub(super) fn earlier_contradiction(&self, bad: u64, size: usize) -> Option<Clue> {
        let model = &self.checker.model;
        let all = self.spans(bad);
        let (earlier, window) = all.split_at(all.len().saturating_sub(size));
        let since = window.first()?.from();
        let ends: Vec<u64> = window.iter().filter_map(Span::to).collect();
        if !ends.contains(&bad) {
            return None;
        }

        // Ops that are in flight when the window begins may or may not take effect in it.
        let in_flight = earlier.iter().filter(|span| span.end() > since).map(|span| span.opened());
        let ops: Vec<_> = in_flight.chain(window.iter().copied()).collect();
        // The bisection treats an op as unanswered if it ends after the probed line. So compute the initial
        // states for both forms of each op, with and without its response.
        let both_ways: Vec<_> = ops.iter().flat_map(|span| [*span, span.opened()]).collect();
        let mut initial = model.left_by(earlier, &both_ways)?;
        if !initial.contains(&self.checker.initial()) {
            initial.push(self.checker.initial());
        }

        let meter = self.meter.part(TIMEOUT).with_at_least(TIMEOUT);
        let mut bisection =
            Bisection::new(ends, Refutation { stuck: 0, bad, states: Vec::new(), clue: None });
        bisection.run(&|cut| {
            let begun = ops.iter().filter(|span| span.from() < cut);
            let mut spans = begun.map(|&span| if span.end() > cut { span.opened() } else { span }).collect();
            model.thin(&mut spans);
            let task = Task {
                model,
                spans: &spans,
                initial: &initial,
                setup: self.checker.setup,
                meter: &meter,
                turn: 0,
            };
            engine::search(&task).map(Decision::from)
        });
        let cut = bisection.cut();
        if cut == bad || bisection.first_suspect() < cut {
            return None;
        }
        let needed = window.iter().filter(|span| span.end() <= cut).map(Span::from).collect();
        Some(Clue { bad: cut, blames_last: true, needed, since: Some(since) })
    }
}
