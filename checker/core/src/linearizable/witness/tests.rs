//! Uses brute force to check that witnesses are still correct when the checker's budget runs out.
//!
//! The tests limit steps instead of time, so that the checker stops at the same point on every machine.

use std::collections::BTreeSet;

use history::History;

use super::*;
use crate::engine::meter::{Meter, STRIDE};
use crate::engine::setup::{Choice, Setup};
use crate::interface::{Budget, Checker};
use crate::register::{Op, Ret, cas_register};
use crate::span::KeyOps;
use crate::testing::brute_force::cases;
use crate::testing::shrink::{small, weakened};
use crate::verdict::Verdict;

/// Returns a step budget that allows about `searches` short linearizability searches.
fn budget(searches: u64) -> Budget {
    Budget { steps: searches * u64::from(STRIDE), ..Budget::default() }
}

/// True if some subset of the other responses is linearizable by itself, but not together with the response
/// of `op`.
fn is_part_of_contradiction(history: &History<Op, Ret>, witness: &Witness, op: u64) -> bool {
    let invoked = history.attempts.iter().map(|attempt| attempt.invoked.index);
    let others: Vec<u64> =
        invoked.filter(|&other| other != op && other >= witness.since.unwrap_or(0)).collect();
    (0..1_u32 << others.len()).rev().any(|bits| {
        let chosen = others.iter().enumerate().filter(|(position, _)| bits & (1 << position) != 0);
        let mut chosen: BTreeSet<u64> = chosen.map(|(_, &other)| other).collect();
        let had_order = weakened(history, witness, &chosen);
        chosen.insert(op);
        had_order && !weakened(history, witness, &chosen)
    })
}

#[track_caller]
fn assert_is_true(history: &History<Op, Ret>, witness: &Witness, seed: u64) {
    let needed: BTreeSet<u64> = witness.ops.iter().filter(|op| op.needed).map(|op| op.invoked).collect();
    assert!(!needed.is_empty(), "seed {seed}: no op is needed in {witness:#?}");
    assert!(
        !weakened(history, witness, &needed),
        "seed {seed}: the needed ops have an order in {witness:#?}"
    );
    if witness.lacks_culprit() {
        assert!(!witness.sentence.contains("process"), "seed {seed}: an op is blamed in {witness:#?}");
        return;
    }
    let culprit =
        witness.culprit().unwrap_or_else(|| panic!("seed {seed}: the culprit is not needed in {witness:#?}"));
    let blamed = witness.sentence.split(", ").next().unwrap();
    assert!(blamed.contains(&format!("(index {})", witness.prefix_ends)), "seed {seed}: {witness:#?}");
    // Skip the next assertion for an unreduced witness from a rule or a precheck. It blames the response that
    // failed that check, even if the other ops already contradict each other.
    let is_by_search = matches!(&*witness.by.engine, "frontier" | "wgl");
    if is_by_search || witness.shortest || witness.minimal {
        let is_guilty = is_part_of_contradiction(history, witness, culprit.invoked);
        assert!(is_guilty, "seed {seed}: the culprit contradicts nothing in {witness:#?}");
    }
}

#[test]
fn evidence_is_true_whenever_the_budget_runs_out() {
    let mut unreduced = 0;
    let mut without_culprit = 0;
    for seed in 0..u64::from(cases(16_000)) {
        let history = small(seed).broken(seed);
        for engine in [Choice::Auto, Choice::Frontier, Choice::Wgl] {
            let checker = cas_register().with(Setup::by(engine));
            let Verdict::Invalid { witness } = checker.check(&history, &budget(seed % 12)) else { continue };
            assert_is_true(&history, &witness, seed);
            unreduced += u32::from(!witness.minimal);
            without_culprit += u32::from(witness.lacks_culprit());
        }
    }
    assert!(
        unreduced > 500 && without_culprit > 20,
        "{unreduced} unreduced, {without_culprit} without a culprit"
    );
}

/// A bisection may time out on its first probe, and leave a prefix that is much longer than the shortest
/// invalid one. The reduction must still blame the right op.
#[test]
fn culprit_is_found_without_the_shortest_prefix() {
    let checker = cas_register();
    let mut shortened = 0;
    for seed in 0..u64::from(cases(16_000)) {
        let history = small(seed).broken(seed);
        if checker.check(&history, &Budget::default()).word() == "valid" {
            continue;
        }
        let ops = KeyOps::group(&history).remove(0);
        let meter = Meter::new(&budget([2, 8, 1_000_000][usize::try_from(seed % 3).unwrap()]));
        let check = KeyCheck { checker: &checker, ops: &ops, turn: 0, meter: &meter };
        let ends: Vec<u64> = check.spans(u64::MAX).iter().filter_map(Span::to).collect();
        let bad = *ends.iter().max().unwrap();
        let bisection = Bisection::new(ends, Refutation { stuck: 0, bad, states: Vec::new(), clue: None });

        let witness = check.reduce(&Choice::Frontier.by(), &bisection);

        assert_is_true(&history, &witness, seed);
        shortened += u32::from(witness.prefix_ends < bad && !witness.lacks_culprit());
    }
    assert!(shortened > 50, "only {shortened} prefixes were cut after their culprit");
}

#[test]
fn contradiction_in_a_window_holds_in_the_whole_history() {
    let checker = cas_register();
    let mut found = 0;
    for seed in 0..u64::from(cases(16_000)) {
        let history = small(seed).broken(seed);
        let ops = KeyOps::group(&history).remove(0);
        let meter = Meter::new(&Budget::default());
        let check = KeyCheck { checker: &checker, ops: &ops, turn: 0, meter: &meter };
        let ends: Vec<u64> = check.spans(u64::MAX).iter().filter_map(Span::to).collect();
        let Some(&bad) = ends.iter().max() else { continue };
        let Some(clue) = check.earlier_contradiction(bad, 6) else { continue };
        found += 1;
        let mut bisection =
            Bisection::new(ends, Refutation { stuck: 0, bad, states: Vec::new(), clue: None });
        bisection.adopt(clue);

        let witness = check.reduce(&Choice::Frontier.by(), &bisection);

        assert_is_true(&history, &witness, seed);
        assert!(witness.prefix_ends < bad, "seed {seed}: {witness:#?}");
    }
    assert!(found > 50, "only {found} windows had a contradiction");
}
