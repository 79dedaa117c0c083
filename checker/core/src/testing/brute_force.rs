//! Tests the checker against brute force, and verifies that these tests catch planted bugs.
//!
//! On small random histories with all kinds of outcomes, the checker must agree with an independent
//! exhaustive search. Its linearizations must be valid, and its invalid prefixes must be the shortest. To
//! show that such histories can expose a broken checker, they must also catch each mutant.

use std::time::{Duration, Instant};

use history::{Attempt, History, Key, Moment, NodeId, Outcome, Process};
use proptest::prelude::*;
use proptest::test_runner::{Config, RngAlgorithm, TestRng, TestRunner};

use crate::engine::setup::{Choice, Reductions, Setup};
use crate::interface::{Budget, Checker};
use crate::register::{Op, Register, Ret, register};
use crate::testing::Mutant;
use crate::testing::linearization::verify_linearization;
use crate::verdict::{Standing, Verdict, Witness, WitnessOp};

type Attempted = Attempt<Op, Ret>;

// --- brute force ----------------------------------------------------------------------------------

/// Decides whether the ops are linearizable by trying every order. An op that completes after `cut` is open.
pub(crate) fn explainable(ops: &[&Attempted], cut: u64) -> bool {
    let left: Vec<&Attempted> =
        ops.iter().copied().filter(|op| !op.failed() && op.invoked.index <= cut).collect();
    some_order(&left, None, cut)
}

fn some_order(left: &[&Attempted], content: Content, cut: u64) -> bool {
    if left.iter().all(|op| end(op, cut) == u64::MAX) {
        return true;
    }
    left.iter().enumerate().any(|(number, op)| {
        let mut rest = left.to_vec();
        rest.remove(number);
        rest.iter().all(|other| end(other, cut) > op.invoked.index)
            && effect(op, content, cut).is_some_and(|content| some_order(&rest, content, cut))
    })
}

fn end(op: &Attempted, cut: u64) -> u64 {
    match (&op.outcome, op.completed) {
        (Outcome::Ok(_), Some(at)) if at.index <= cut => at.index,
        _ => u64::MAX,
    }
}

type Content = Option<u64>;

/// Returns the register's content after the op, or `None` if the op's result is impossible.
fn effect(op: &Attempted, content: Content, cut: u64) -> Option<Content> {
    let swaps = |from| content == Some(from);
    let given = if end(op, cut) == u64::MAX { None } else { op.ret().copied() };
    match (op.op, given) {
        (Op::Write(value), _) => Some(Some(value)),
        (Op::Read, Some(Ret::Value(value))) => (value == content).then_some(content),
        (Op::Read, _) => Some(content),
        (Op::Cas { from, to }, None) => Some(if swaps(from) { Some(to) } else { content }),
        (Op::Cas { from, to }, Some(Ret::Swapped(true))) => swaps(from).then_some(Some(to)),
        (Op::Cas { from, .. }, _) => (!swaps(from)).then_some(content),
    }
}

// --- random histories -----------------------------------------------------------------------------

/// A randomly generated simulation step, in which one process invokes an op or advances its pending op.
#[derive(Clone, Debug)]
struct Step {
    process: usize,
    /// The op to invoke if the process is idle.
    op: Op,
    key: u8,
    /// The next event for the process's pending op, if it has one.
    fate: Fate,
}

#[derive(Clone, Copy, Debug)]
enum Fate {
    /// The op takes effect.
    Effect,
    /// The op completes, taking effect now if it hasn't already.
    Answer,
    /// The op completes with a corrupted result.
    Lie(u64),
    /// The op fails, if it has not taken effect.
    Fail,
    /// The op fails, although it may have taken effect.
    FalseFail,
    /// The op ends with `info`.
    Lose,
}

fn value() -> impl Strategy<Value = u64> {
    0_u64..3
}

fn op() -> impl Strategy<Value = Op> {
    prop_oneof![
        3 => Just(Op::Read),
        2 => value().prop_map(Op::Write),
        2 => (value(), value()).prop_map(|(from, to)| Op::Cas { from, to }),
    ]
}

fn fate() -> impl Strategy<Value = Fate> {
    prop_oneof![
        12 => Just(Fate::Effect),
        12 => Just(Fate::Answer),
        4 => value().prop_map(Fate::Lie),
        2 => Just(Fate::Fail),
        1 => Just(Fate::FalseFail),
        3 => Just(Fate::Lose),
    ]
}

/// Whether a generated history reuses a few values or writes a new value each time.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Values {
    /// Writes and compare-and-sets reuse three values.
    Few,
    /// Every write uses a new value, and there are no compare-and-sets.
    Unique,
}

pub(crate) fn histories(values: Values) -> impl Strategy<Value = History<Op, Ret>> {
    let step = (0_usize..4, op(), 0_u8..4, fate());
    let step = step.prop_map(|(process, op, key, fate)| Step { process, op, key: key / 3, fate });
    proptest::collection::vec(step, 4..26).prop_map(move |steps| play(&steps, values))
}

/// Simulates `steps` on two registers and returns the history, including any corrupted outcomes.
fn play(steps: &[Step], values: Values) -> History<Op, Ret> {
    let mut attempts: Vec<Attempted> = Vec::new();
    let mut contents = [None; 2];
    let mut processes: [u64; 4] = [0, 1, 2, 3];
    // For each process, the index of its pending op, and the result if the op has taken effect.
    let mut open: [Option<(usize, Option<Ret>)>; 4] = [None; 4];
    let mut index = 0;
    for step in steps {
        let at = Moment { index, time: index };
        let Some((number, answer)) = open[step.process] else {
            open[step.process] = Some((attempts.len(), None));
            attempts.push(Attempt {
                process: Process(processes[step.process]),
                node: Some(NodeId(1)),
                key: Some(Key::new(format!("k{}", step.key))),
                op: match (values, step.op) {
                    (Values::Few, op) => op,
                    (Values::Unique, Op::Write(_)) => Op::Write(index),
                    (Values::Unique, _) => Op::Read,
                },
                invoked: at,
                completed: None,
                outcome: Outcome::Info("still open".into()),
            });
            index += 1;
            continue;
        };
        let attempt = &mut attempts[number];
        let key = usize::from(attempt.key != Some(Key::new("k0")));
        let mut take_effect = || answer.unwrap_or_else(|| execute(&mut contents[key], attempt.op));
        let outcome = match step.fate {
            Fate::Effect => {
                open[step.process] = Some((number, Some(take_effect())));
                continue;
            }
            Fate::Fail if answer.is_some() => continue,
            Fate::Answer => Outcome::Ok(take_effect()),
            Fate::Lie(value) => {
                let lie = lie(
                    take_effect(),
                    if values == Values::Few { value } else { (3 * value + index) % index },
                );
                Outcome::Ok(lie)
            }
            Fate::Fail | Fate::FalseFail => Outcome::Fail("refused".into()),
            Fate::Lose => Outcome::Info("lost".into()),
        };
        if matches!(outcome, Outcome::Info(_)) {
            processes[step.process] += 4;
        }
        attempt.outcome = outcome;
        attempt.completed = Some(at);
        open[step.process] = None;
        index += 1;
    }
    History { attempts, lines: index, ..History::default() }
}

fn execute(content: &mut Content, op: Op) -> Ret {
    match op {
        Op::Read => Ret::Value(*content),
        Op::Write(value) => {
            *content = Some(value);
            Ret::Written
        }
        Op::Cas { from, to } if *content == Some(from) => {
            *content = Some(to);
            Ret::Swapped(true)
        }
        Op::Cas { .. } => Ret::Swapped(false),
    }
}

fn lie(ret: Ret, value: u64) -> Ret {
    match ret {
        Ret::Value(_) => Ret::Value(Some(value)),
        Ret::Written => Ret::Written,
        Ret::Swapped(swapped) => Ret::Swapped(!swapped),
    }
}

// --- agreement ------------------------------------------------------------------------------------

fn of_key<'a>(history: &'a History<Op, Ret>, key: Option<&Key>) -> Vec<&'a Attempted> {
    history.attempts.iter().filter(|attempt| attempt.key.as_ref() == key).collect()
}

fn is_explainable(history: &History<Op, Ret>) -> bool {
    let keys = [Key::new("k0"), Key::new("k1")];
    keys.iter().all(|key| explainable(&of_key(history, Some(key)), u64::MAX))
}

/// True if the reported prefix is invalid, but becomes valid without its last line.
fn is_shortest(history: &History<Op, Ret>, witness: &Witness) -> bool {
    let ops = of_key(history, witness.key.as_ref());
    !explainable(&ops, witness.prefix_ends) && explainable(&ops, witness.prefix_ends - 1)
}

/// True if the witness's sentence names enough ops: two if the witness has an acknowledged write before its
/// last line, and one otherwise.
fn names_enough(witness: &Witness) -> bool {
    let named = witness.ops.iter().filter(|op| op.named).count();
    let named_ops = witness.sentence.matches("process ").count();
    let other = |op: &&WitnessOp| {
        op.f == "write" && op.standing == Standing::Acknowledged && op.completed != Some(witness.prefix_ends)
    };
    named_ops >= named && named >= if witness.ops.iter().any(|op| other(&op)) { 2 } else { 1 }
}

/// Runs `check` on a short history, and retries up to three times if it takes 100 ms or more. That happens
/// only if the machine stalls, which can trip the checker's fixed time limits for building a witness and make
/// a test flaky.
pub(crate) fn without_stall(check: impl Fn() -> Verdict) -> Verdict {
    for _ in 0..3 {
        let began = Instant::now();
        let verdict = check();
        if began.elapsed() < Duration::from_millis(100) {
            return verdict;
        }
    }
    check()
}

/// Returns the number of test cases: `nightly` in nightly CI, and an eighth of that otherwise.
pub(crate) fn cases(nightly: u32) -> u32 {
    if std::env::var_os("HARNESS_NIGHT").is_some() { nightly } else { nightly / 8 }
}

/// Creates a runner for at least `cases` cases. `PROPTEST_CASES` can raise the number.
pub(crate) fn runner(cases: u32) -> TestRunner {
    let asked = Config::default();
    let config = Config { cases: cases.max(asked.cases), failure_persistence: None, ..asked };
    TestRunner::new(config)
}

#[test]
fn plain_search_agrees_with_brute_force() {
    agrees(Setup { engine: Choice::Wgl, ..Setup::default() }, 12_000);
}

#[test]
fn frontier_agrees_with_brute_force() {
    agrees(Setup { engine: Choice::Frontier, ..Setup::default() }, 12_000);
}

/// Tests each of the frontier engine's state-space reductions, except `race`, twice: as the only one
/// disabled, and as the only one enabled.
#[test]
fn frontier_agrees_with_brute_force_for_all_reductions() {
    let all = Reductions::default();
    let none = Reductions::NONE;
    let some = [
        none,
        Reductions { classes: false, ..all },
        Reductions { dominance: false, ..all },
        Reductions { greedy: false, ..all },
        Reductions { lazy: false, ..all },
        Reductions { classes: true, ..none },
        Reductions { dominance: true, ..none },
        Reductions { greedy: true, ..none },
        Reductions { lazy: true, ..none },
    ];
    for reductions in some {
        agrees(Setup { engine: Choice::Frontier, reductions, ..Setup::default() }, 3_000);
    }
}

#[test]
fn default_engine_agrees_with_brute_force() {
    agrees(Setup::default(), 12_000);
}

fn agrees(setup: Setup, nightly_cases: u32) {
    let cases = cases(nightly_cases);
    let seen = std::cell::Cell::new((0, 0));
    let outcome = runner(cases).run(&histories(Values::Few), |history| {
        let (valid, invalid) = seen.get();
        let explainable = is_explainable(&history);
        seen.set(if explainable { (valid + 1, invalid) } else { (valid, invalid + 1) });
        match without_stall(|| register().with(setup).check(&history, &Budget::default())) {
            Verdict::Valid { linearization } => {
                prop_assert!(explainable, "valid, but no order explains it");
                let linearization = linearization.expect("the checker returns a linearization");
                prop_assert_eq!(verify_linearization(&Register, &history, &linearization), Ok(()));
            }
            Verdict::Invalid { witness } => {
                prop_assert!(!explainable, "invalid, but some order explains it");
                prop_assert!(is_shortest(&history, &witness), "not the shortest: {witness:?}");
                prop_assert!(names_enough(&witness), "names too few ops: {witness:?}");
            }
            Verdict::Unknown { why } => prop_assert!(false, "unknown: {why:?}"),
        }
        Ok(())
    });
    outcome.unwrap();
    let (valid, invalid) = seen.get();
    assert!(valid > cases / 4 && invalid > cases / 4, "{valid} valid and {invalid} invalid histories");
}

/// With unique writes, the witness must name at most five ops. Together with the writes of the values that
/// they read, those ops must be non-linearizable.
#[test]
fn named_ops_contradict_each_other_with_unique_writes() {
    let refuted = std::cell::Cell::new(0);
    let outcome = runner(cases(12_000)).run(&histories(Values::Unique), |history| {
        if let Verdict::Invalid { witness } = without_stall(|| register().check(&history, &Budget::default()))
        {
            refuted.set(refuted.get() + 1);
            let ops = of_key(&history, witness.key.as_ref());
            let named = |op: &&&Attempted| {
                witness.ops.iter().any(|shown| shown.named && shown.invoked == op.invoked.index)
            };
            let named_ops: Vec<&Attempted> = ops.iter().filter(named).copied().collect();
            let saw = |value| named_ops.iter().any(|op| op.ret() == Some(&Ret::Value(Some(value))));
            let mut kept = ops.clone();
            kept.retain(|op| named(&op) || matches!(op.op, Op::Write(value) if saw(value)));
            prop_assert!(
                !witness.sentence.contains("can only hold"),
                "only the general sentence: {witness:?}"
            );
            prop_assert!(
                !witness.sentence.contains("no order of the ops"),
                "only the general sentence: {witness:?}"
            );
            prop_assert!(named_ops.len() <= 5, "names too many ops: {witness:?}");
            prop_assert!(!explainable(&kept, witness.prefix_ends), "names too few ops: {witness:?}");
        }
        Ok(())
    });
    outcome.unwrap();
    assert!(refuted.get() > cases(2_000), "{} invalid histories", refuted.get());
}

/// Returns true if a broken checker disagrees with brute force on some history.
fn is_noticed(engine: Choice, mutant: Mutant) -> bool {
    let setup = Setup { engine, mutant, ..Setup::default() };
    // Few histories expose some of the bugs, so always use the same seed and the full number of cases.
    let config =
        Config { cases: 12_000, max_shrink_iters: 0, failure_persistence: None, ..Config::default() };
    let mut runner = TestRunner::new_with_rng(config, TestRng::deterministic_rng(RngAlgorithm::ChaCha));
    let outcome = runner.run(&histories(Values::Few), |history| {
        let verdict = register().with(setup).check(&history, &Budget::default());
        prop_assert_eq!(verdict.word() == "valid", is_explainable(&history));
        Ok(())
    });
    outcome.is_err()
}

fn are_noticed(engine: Choice, mutants: &[Mutant]) {
    let unnoticed = mutants.iter().filter(|&&mutant| !is_noticed(engine, mutant));
    assert_eq!(unnoticed.collect::<Vec<_>>(), <[&Mutant; 0]>::default());
}

#[test]
fn bugs_in_outcomes_are_detected() {
    let mutants = [Mutant::DropsRealTime, Mutant::TakesInfoAsOk, Mutant::TakesFailAsOk];
    are_noticed(Choice::Wgl, &mutants);
    are_noticed(Choice::Frontier, &mutants);
}

#[test]
fn bugs_in_plain_search_are_detected() {
    are_noticed(Choice::Wgl, &[Mutant::MemoIgnoresState, Mutant::MemoIgnoresOpenOps]);
}

#[test]
fn bugs_in_frontier_are_detected() {
    are_noticed(
        Choice::Frontier,
        &[
            Mutant::DominanceInverted,
            Mutant::ForgetsUsedOps,
            Mutant::UsesOpsTwice,
            Mutant::UsesOpsOneByOne,
            Mutant::GreedyForAll,
            Mutant::KeepsBitSet,
            Mutant::IgnoresAcknowledgements,
        ],
    );
}
