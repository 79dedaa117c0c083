//! Compares each precheck (a linear-time scan for simple violations) with the reference WGL search, on random
//! histories and from several initial states.
//!
//! The responses that a precheck reports must be non-linearizable even if all other results are ignored. It
//! follows that a precheck never rejects a valid history.

use std::cell::Cell;
use std::fmt::Debug;

use history::{History, Operation};
use proptest::prelude::*;

use crate::engine::meter::Meter;
use crate::engine::rules::{Precheck, Violation};
use crate::engine::setup::{Choice, Setup};
use crate::engine::{self, Found, Task};
use crate::interface::{Budget, Model, RetOf};
use crate::span::{Span, by_key, spans};
use crate::testing::Mutant;
use crate::testing::brute_force::{cases, runner};

/// Asserts that the plain search confirms every violation that the precheck reports, and that the precheck
/// catches more than half of the invalid histories.
pub(crate) fn assert_is_sound<M: Model<Op: Debug + Operation<Ret: Debug>>>(
    model: &M,
    precheck: &Precheck<M>,
    initial_states: &[M::State],
    histories: impl Strategy<Value = History<M::Op, RetOf<M>>>,
) {
    let invalid = Cell::new(0);
    let found = Cell::new(0);
    let outcome = runner(cases(12_000)).run(&histories, |history| {
        for (_, attempts) in by_key(&history) {
            let spans = spans(&attempts, u64::MAX, Mutant::None);
            for initial in initial_states {
                invalid
                    .set(invalid.get() + u32::from(!has_order(model, std::slice::from_ref(initial), &spans)));
                let meter = Meter::new(&Budget::default());
                if let Some(violation) = (precheck.find)(model, initial, &spans, &meter).unwrap() {
                    found.set(found.get() + 1);
                    prop_assert!(
                        is_contradiction(model, initial, &spans, &violation),
                        "{violation:?} from {initial:?}"
                    );
                }
            }
        }
        Ok(())
    });
    outcome.unwrap();
    assert!(invalid.get() > 100 && found.get() > invalid.get() / 2, "found {found:?} of {invalid:?}");
}

/// True if the ops that `violation` lists are non-linearizable even when all other ops are made
/// indeterminate.
fn is_contradiction<M: Model>(
    model: &M,
    initial: &M::State,
    all: &[Span<'_, M::Op>],
    violation: &Violation,
) -> bool {
    let since = violation.since.unwrap_or(0);
    let mut spans = Vec::new();
    for (op, span) in (0..).zip(all).filter(|(_, span)| span.end() > since) {
        let is_needed = op == violation.culprit || violation.others.contains(&op);
        assert!(!is_needed || (span.from() >= since && !span.is_open()), "{violation:?}");
        spans.push(if is_needed { *span } else { span.opened() });
    }
    let mut states = vec![initial.clone()];
    if violation.since.is_some() {
        let earlier = all.partition_point(|span| span.from() < since);
        states.extend(
            model.left_by(&all[..earlier], &spans).unwrap().into_iter().filter(|state| state != initial),
        );
    }
    !has_order(model, &states, &spans)
}

fn has_order<M: Model>(model: &M, initial: &[M::State], spans: &[Span<'_, M::Op>]) -> bool {
    let meter = Meter::new(&Budget::default());
    let task = Task { model, spans, initial, setup: Setup::by(Choice::Wgl), meter: &meter, turn: 0 };
    matches!(engine::search(&task).unwrap(), Found::Order(_))
}
