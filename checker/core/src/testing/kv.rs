//! Compares the two key-value models on small random histories of one key.
//!
//! [`Kv::from_history`] merges some strings that [`Kv::plain`] distinguishes. Both must give the same
//! verdicts, and the comparison must catch a model that merges too many strings.

use std::cell::RefCell;
use std::sync::Arc;

use history::{Attempt, History, Key, Moment, Outcome, Process};
use proptest::prelude::*;
use proptest::test_runner::{Config, TestRunner};

use crate::interface::{Budget, Checker};
use crate::kv::{Kv, Op, Ret};
use crate::linearizable::Linearizable;
use crate::testing::brute_force::without_stall;
use crate::testing::linearization::verify_linearization;
use crate::verdict::Verdict;

/// A randomly generated simulation step, in which one process invokes an op or advances its pending op.
#[derive(Clone, Debug)]
pub(crate) struct Step {
    process: usize,
    op: Op,
    fate: Fate,
}

#[derive(Clone, Debug)]
enum Fate {
    /// The op takes effect.
    Effect,
    /// The op completes, taking effect now if it hasn't already.
    Answer,
    /// The op completes. A get returns this string instead of the real value.
    Lie(Arc<str>),
    /// The op ends with `info` if it has taken effect, and otherwise stays pending.
    Lose,
}

/// Samples from a few strings, some of which are prefixes or suffixes of others.
fn text() -> impl Strategy<Value = Arc<str>> {
    prop::sample::select(vec!["a", "b", "ab", "ba", ""]).prop_map(Arc::from)
}

pub(crate) fn steps() -> impl Strategy<Value = Vec<Step>> {
    let op = prop_oneof![
        4 => Just(Op::Get),
        1 => text().prop_map(Op::Put),
        4 => text().prop_map(Op::Append),
    ];
    let fate = prop_oneof![
        6 => Just(Fate::Effect),
        8 => Just(Fate::Answer),
        1 => text().prop_map(Fate::Lie),
        1 => Just(Fate::Lose),
    ];
    let step = (0..3_usize, op, fate).prop_map(|(process, op, fate)| Step { process, op, fate });
    prop::collection::vec(step, 0..24)
}

fn apply(op: &Op, text: &mut String) -> Ret {
    match op {
        Op::Get => return Ret::Value(text.as_str().into()),
        Op::Put(new) => *text = new.to_string(),
        Op::Append(part) => text.push_str(part),
    }
    Ret::Done
}

pub(crate) fn history(steps: &[Step]) -> History<Op, Ret> {
    let mut history = History::default();
    let mut text = String::new();
    // For each process, the index of its pending op, and the result if the op has taken effect.
    let mut open: [Option<(usize, Option<Ret>)>; 3] = [const { None }; 3];
    for Step { process, op, fate } in steps {
        let at = Moment { index: history.lines, time: history.lines };
        let Some((place, found)) = &mut open[*process] else {
            open[*process] = Some((history.attempts.len(), None));
            history.attempts.push(Attempt {
                process: Process(*process as u64),
                node: None,
                key: Some(Key::new("x")),
                op: op.clone(),
                invoked: at,
                completed: None,
                outcome: Outcome::Info("open".into()),
            });
            history.lines += 1;
            continue;
        };
        let attempt = &mut history.attempts[*place];
        if !matches!(fate, Fate::Lose) {
            found.get_or_insert_with(|| apply(&attempt.op, &mut text));
        }
        attempt.outcome = match (fate, found.clone()) {
            (Fate::Effect, _) | (_, None) => continue,
            (Fate::Lie(lie), Some(Ret::Value(_))) => Outcome::Ok(Ret::Value(Arc::clone(lie))),
            (Fate::Lose, Some(_)) => Outcome::Info("lost".into()),
            (_, Some(ret)) => Outcome::Ok(ret),
        };
        attempt.completed = Some(at);
        history.lines += 1;
        open[*process] = None;
    }
    history
}

/// Returns the verdict as a word and, for an invalid history, the last line of the shortest invalid prefix.
fn verdict_of(model: Kv, history: &History<Op, Ret>) -> (&'static str, Option<u64>) {
    let checker = Linearizable::new("kv", model);
    match without_stall(|| checker.check(history, &Budget::default())) {
        Verdict::Valid { linearization } => {
            let order = linearization.expect("the search returns an order");
            verify_linearization(&Kv::plain(), history, &order).expect("the order explains the history");
            ("valid", None)
        }
        Verdict::Invalid { witness } => ("invalid", Some(witness.prefix_ends)),
        Verdict::Unknown { .. } => ("unknown", None),
    }
}

/// Checks 3,000 random histories. Returns the counts of valid histories, invalid histories and disagreements.
fn compare(other: impl Fn(&History<Op, Ret>) -> Kv) -> [usize; 3] {
    let counts = RefCell::new([0; 3]);
    let config = Config { failure_persistence: None, ..Config::with_cases(3000) };
    let mut runner = TestRunner::new(config);
    let run = runner.run(&steps(), |steps| {
        let history = history(&steps);
        let (plain, other) = (verdict_of(Kv::plain(), &history), verdict_of(other(&history), &history));
        let mut counts = counts.borrow_mut();
        counts[usize::from(plain.0 == "invalid")] += 1;
        counts[2] += usize::from(plain != other);
        Ok(())
    });
    run.expect("single histories are not asserted");
    counts.into_inner()
}

#[test]
fn merging_unread_strings_preserves_verdicts() {
    let [valid, invalid, differently] = compare(Kv::from_history);
    assert!(valid > 300 && invalid > 300, "{valid} valid, {invalid} invalid");
    assert_eq!(differently, 0);
}

#[test]
fn merging_an_observed_string_is_detected() {
    let [_, _, differently] = compare(|history| {
        let mut model = Kv::from_history(history);
        let got = model.got.as_mut().expect("Kv::from_history sets it");
        let last = got.iter().max().cloned();
        got.retain(|text| Some(text) != last.as_ref());
        model
    });
    assert!(differently > 0);
}
