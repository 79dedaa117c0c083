//! Compares online (line-by-line) checking with checking the complete history.

use std::collections::BTreeMap;

use history::{Attempt, History, Key, Kind, Line, Moment, Observation, Outcome, Process};
use proptest::prelude::*;

use crate::engine::setup::Setup;
use crate::interface::{Budget, Checker};
use crate::register::{Op, Ret, register};
use crate::testing::Mutant;
use crate::testing::brute_force::{Values, explainable, histories, runner};
use crate::verdict::Verdict;

/// Converts a history's ops back to invocation and completion lines, in index order.
pub(crate) fn lines(history: &History<Op, Ret>) -> Vec<Line<Op, Ret>> {
    let mut lines = BTreeMap::new();
    for Attempt { process, node, key, op, invoked, completed, outcome } in &history.attempts {
        let mut line = |Moment { index, time }, kind| {
            let key = key.clone();
            let seen = Observation { index, time, process: *process, node: *node, key, kind };
            lines.insert(index, Line::Client(seen));
        };
        line(*invoked, Kind::Invoke(*op));
        if let Some(at) = completed {
            line(*at, outcome.clone().into());
        }
    }
    lines.into_values().collect()
}

/// Runs the online checker. Returns its verdict and the lines that it checked.
fn watched(history: &History<Op, Ret>, setup: Setup) -> (Verdict, Vec<u64>) {
    let mut checked = Vec::new();
    let lines = &mut lines(history).into_iter();
    let verdict =
        register().with(setup).watch(lines, &Budget::default(), &mut |line| checked.push(line)).verdict;
    (verdict, checked)
}

#[test]
fn watch_agrees_with_check() {
    for values in [Values::Few, Values::Unique] {
        let outcome = runner(2_000).run(&histories(values), |history| {
            let complete = register().check(&history, &Budget::default());
            let (verdict, mut checked) = watched(&history, Setup::default());
            prop_assert_eq!(verdict.word(), complete.word());
            checked.sort_unstable();
            if let Verdict::Invalid { witness } = verdict {
                // Brute force must confirm that the reported prefix is not linearizable.
                let of_key = history.attempts.iter().filter(|attempt| attempt.key == witness.key);
                prop_assert!(!explainable(&of_key.collect::<Vec<_>>(), witness.prefix_ends), "{:?}", witness);
                prop_assert!(
                    witness.sentence.contains("after all ops acknowledged before"),
                    "{}",
                    witness.sentence
                );
            } else {
                prop_assert_eq!(checked, (0..history.lines).collect::<Vec<_>>());
            }
            Ok(())
        });
        outcome.unwrap();
    }
}

#[test]
fn checking_a_line_before_its_op_ended_is_detected() {
    let setup = Setup { mutant: Mutant::ChecksTooSoon, ..Setup::default() };
    let outcome = runner(8_000).run(&histories(Values::Few), |history| {
        let complete = register().check(&history, &Budget::default());
        prop_assert_eq!(watched(&history, setup).0.word(), complete.word());
        Ok(())
    });
    assert!(outcome.is_err());
}

/// Online checking must need no more memory for 2,000 rounds of ten concurrent writes than for 500 rounds.
#[test]
#[ignore = "night: takes long"]
fn memory_does_not_grow_with_length() {
    let memory_for = |rounds: u64| {
        let mut index = 0;
        let mut line = |process, kind| {
            let seen = Observation {
                index,
                time: index,
                process: Process(process),
                node: None,
                key: Some(Key::new("x")),
                kind,
            };
            index += 1;
            Line::Client(seen)
        };
        let mut lines = Vec::new();
        for round in 0..rounds {
            lines.extend((0..10).map(|process| line(process, Kind::Invoke(Op::Write(10 * round + process)))));
            lines.extend((0..10).map(|process| line(process, Kind::Ok(Ret::Written))));
        }
        // Find the smallest sufficient memory budget, to within 25%.
        let enough = |memory| {
            let budget = Budget { memory, ..Budget::default() };
            register().watch(&mut lines.clone().into_iter(), &budget, &mut |_| {}).verdict.word() == "valid"
        };
        (16_usize..256)
            .map(|steps| (4 + steps % 4) << (steps / 4 + 10))
            .find(|&memory| enough(memory))
            .unwrap()
    };
    assert_eq!(memory_for(2_000), memory_for(500));
}

/// An op that never completes makes the online checker buffer all later lines of its key. At the memory
/// limit, the checker must abandon that key and keep checking the other key.
#[test]
fn lines_waiting_for_an_endless_op_are_bounded() {
    let line = |index, process, key: &str, kind| {
        let key = Some(Key::new(key));
        Line::Client(Observation { index, time: index, process: Process(process), node: None, key, kind })
    };
    let endless = (1_u64..).map(|index| match index % 4 {
        0 => line(index, 1, "held", Kind::Invoke(Op::Write(index))),
        1 => line(index, 2, "free", Kind::Invoke(Op::Read)),
        2 => line(index, 1, "held", Kind::Ok(Ret::Written)),
        _ => line(index, 2, "free", Kind::Ok(Ret::Value(None))),
    });
    // Start at index 3, because line 2 would complete a write that process 1 never invoked.
    let endless = endless.skip_while(|line| !matches!(line, Line::Client(seen) if seen.index == 3));
    let mut lines = std::iter::once(line(0, 0, "held", Kind::Invoke(Op::Read)))
        .chain(std::iter::once(line(1, 2, "free", Kind::Invoke(Op::Read))))
        .chain(endless)
        .take(200_000);
    let mut checked = 0_u64;
    let budget = Budget { memory: 1 << 20, ..Budget::default() };
    let verdict = register().watch(&mut lines, &budget, &mut |_| checked += 1).verdict;
    assert_eq!(verdict.word(), "unknown");
    assert!(checked > 199_990, "{checked} lines were checked or given up");
}

/// The online checker ignores a completion without an invocation, although the file reader rejects it.
#[test]
fn end_without_invocation_is_ignored() {
    let seen = Observation {
        index: 0,
        time: 0,
        process: Process(1),
        node: None,
        key: None,
        kind: Outcome::Ok(Ret::Written).into(),
    };
    let verdict =
        register().watch(&mut [Line::Client(seen)].into_iter(), &Budget::default(), &mut |_| {}).verdict;
    assert_eq!(verdict.word(), "valid");
}
