//! Compares the set and counter checkers with brute-force implementations on small random histories, and
//! tests the generator's final reads.

use std::collections::BTreeSet;
use std::time::Duration;

use checker::{Budget, Checker, Verdict};
use history::{Attempt, History, Kind, Line, NodeId, Observation, Operation, Outcome, Pairing, Process};
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;

use super::counter::{self, EventualCounters};
use super::set::{self, Element, EventualSets};
use crate::generator::{Next, Now, Workload as _};
use crate::messages::is_before;

const SETTLE: Option<Duration> = Some(Duration::from_secs(1));

/// Generates a short history of overlapping ops with random outcomes.
fn random_history<O: Operation>(
    rng: &mut ChaCha8Rng,
    draw: impl Fn(&mut ChaCha8Rng) -> (O, O::Ret),
) -> History<O, O::Ret> {
    let (mut pairing, mut open) = (Pairing::default(), Vec::new());
    for index in 0..rng.random_range(4..12) {
        let (process, kind) = if open.is_empty() || rng.random_bool(0.4) {
            let (op, ret) = draw(rng);
            open.push((Process(index), ret));
            (Process(index), Kind::Invoke(op))
        } else {
            let (process, ret) = open.swap_remove(rng.random_range(0..open.len()));
            let outcome = match rng.random_range(0..6) {
                0 => Outcome::Fail(String::new()),
                1 => Outcome::Info(String::new()),
                _ => Outcome::Ok(ret),
            };
            (process, outcome.into())
        };
        pairing.push(Line::Client(Observation { index, time: index, process, node: None, key: None, kind }));
    }
    pairing.finish()
}

/// Returns every subset of the adds that a read may have seen.
fn choices<'a, O: Operation>(
    history: &'a History<O, O::Ret>,
    read: &Attempt<O, O::Ret>,
    is_final: bool,
) -> Vec<Vec<&'a O>> {
    let mut choices = vec![Vec::new()];
    for add in history.attempts.iter().filter(|add| add.op.is_write() && !add.failed()) {
        if add.invoked > read.completed.unwrap() {
            continue;
        }
        let with: Vec<_> = choices.iter().map(|choice| [choice.as_slice(), &[&add.op]].concat()).collect();
        if is_final && is_before(add, read) {
            choices.clear();
        }
        choices.extend(with);
    }
    choices
}

fn compare<O: Operation + std::fmt::Debug>(
    checker: &dyn Checker<O, O::Ret>,
    draw: impl Fn(&mut ChaCha8Rng) -> (O, O::Ret),
    is_explained: impl Fn(&History<O, O::Ret>, &Attempt<O, O::Ret>) -> bool,
) {
    let mut counts = [0; 2];
    for seed in 0..5000 {
        let history = random_history(&mut ChaCha8Rng::seed_from_u64(seed), &draw);
        let mut reads = history.attempts.iter().filter(|read| read.op.is_read() && read.ret().is_some());
        let expected = reads.all(|read| is_explained(&history, read));
        let is_valid = matches!(checker.check(&history, &Budget::default()), Verdict::Valid { .. });
        assert_eq!(is_valid, expected, "seed {seed}");
        counts[usize::from(is_valid)] += 1;
    }
    assert!(counts.iter().all(|count| *count > 500), "{counts:?}");
}

#[test]
fn counter_agrees_with_brute_force() {
    use counter::Op;
    let draw = |rng: &mut ChaCha8Rng| match (rng.random_bool(0.7), rng.random_range(-2..4)) {
        (true, delta) => (Op::Add(delta), delta),
        (false, sum) => (Op::Read { is_final: rng.random() }, sum),
    };
    compare(&EventualCounters { settle: SETTLE }, draw, |history, read| {
        let (is_final, value) = (read.op == Op::Read { is_final: true }, *read.ret().unwrap());
        let sum = |choice: &Vec<&Op>| choice.iter().map(|op| op.invocation().value.as_i64().unwrap()).sum();
        let sums: BTreeSet<i64> = choices(history, read, is_final).iter().map(sum).collect();
        if is_final { sums.contains(&value) } else { (sums.first()..=sums.last()).contains(&Some(&value)) }
    });
}

#[test]
fn set_agrees_with_brute_force() {
    use set::Op;
    let element = |rng: &mut ChaCha8Rng| Element::Integer(rng.random_range(0..2));
    let draw = |rng: &mut ChaCha8Rng| {
        if rng.random() {
            return (Op::Add(element(rng)), set::Ret::default());
        }
        (Op::Read { is_final: rng.random() }, (0..rng.random_range(0..3)).map(|_| element(rng)).collect())
    };
    compare(&EventualSets { settle: SETTLE }, draw, |history, read| {
        let (is_final, shown) = (read.op == Op::Read { is_final: true }, read.ret().unwrap());
        let is_shown = |choice: &Vec<&Op>| {
            let added: BTreeSet<_> =
                choice.iter().map(|op| op.invocation().value.as_i64().unwrap()).collect();
            added.len() == shown.len() && added.iter().all(|added| shown.contains(&Element::Integer(*added)))
        };
        let mut earlier = history
            .attempts
            .iter()
            .filter(|other| other.op == Op::Read { is_final: false } && is_before(other, read));
        let keeps_earlier =
            earlier.all(|other| other.ret().unwrap().iter().all(|element| shown.contains(element)));
        choices(history, read, is_final).iter().any(is_shown) && (keeps_earlier || !is_final)
    });
}

#[test]
fn final_reads_wait_and_then_ask_each_node_that_has_a_client() {
    let mut generator = EventualCounters { settle: SETTLE }.generator(1);
    let free = [Process(0), Process(1)];
    let answer = |generator: &mut dyn crate::Generator<Op = counter::Op, Ret = i64>, time| {
        let Next::Invoke { process, key, op } = generator.next(Now { time, free: &free }) else {
            return None;
        };
        for kind in [Kind::Invoke(op), Kind::Ok(0)] {
            generator.observe(&Observation { index: 0, time, process, node: None, key: key.clone(), kind });
        }
        Some((process, op))
    };
    answer(&mut *generator, 0).unwrap();
    generator.conclude_at(&[NodeId(1), NodeId(2), NodeId(3)]);
    assert_eq!(generator.next(Now { time: 5, free: &free }), Next::Wait { until: Some(1_000_000_005) });
    let reads: Vec<_> = std::iter::from_fn(|| answer(&mut *generator, 1_000_000_005)).collect();
    assert_eq!(reads, free.map(|process| (process, counter::Op::Read { is_final: true })));
    assert_eq!(generator.next(Now { time: 1_000_000_005, free: &free }), Next::Done);
}

#[test]
fn final_reads_wait_for_a_slow_node_unless_the_time_is_given() {
    const SECOND: u64 = 1_000_000_000;
    // Returns the second of the first final read, if the second node gets the adds at `converges_at`.
    let first_final_read = |settle, converges_at: u64| {
        let mut generator = EventualCounters { settle }.generator(1);
        let mut sums = std::collections::BTreeMap::new();
        let mut time = 0;
        for step in 0.. {
            if step == 20 {
                generator.conclude_at(&[NodeId(1), NodeId(2)]);
            }
            let (process, key, op) = match generator.next(Now { time, free: &[Process(0), Process(1)] }) {
                Next::Invoke { op: counter::Op::Read { is_final: true }, .. } | Next::Done => break,
                Next::Invoke { process, key, op } => (process, key, op),
                Next::Wait { until } => {
                    time = until.unwrap();
                    continue;
                }
            };
            let sum: &mut i64 = sums.entry(key.clone()).or_default();
            if let counter::Op::Add(delta) = op {
                *sum += delta;
            }
            let lags = process == Process(1) && time < converges_at * SECOND;
            for kind in [Kind::Invoke(op), Kind::Ok(if lags { 0 } else { *sum })] {
                generator.observe(&Observation {
                    index: 0,
                    time,
                    process,
                    node: None,
                    key: key.clone(),
                    kind,
                });
            }
        }
        time / SECOND
    };
    assert_eq!(first_final_read(None, 0), 10);
    assert_eq!(first_final_read(None, 15), 16);
    assert_eq!(first_final_read(None, 100), 40);
    assert_eq!(first_final_read(SETTLE, 15), 1);
}
