//! Generates small random histories. Many satisfy some isolation level, and some satisfy none.

use std::fmt::Write as _;

use history::{Attempt, History, Key, MicroOp, Moment, Operation as _, Outcome, Process, Seen, Txn, TxnRead};
use rand::seq::{IndexedRandom as _, SliceRandom as _};
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;

use super::brute_force::{State, apply, run};

/// The data type of the keys.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Data {
    Lists,
    Registers,
    Both,
}

/// Options for generating a history.
#[derive(Clone, Copy)]
pub(super) struct Shape {
    pub(super) data: Data,
    pub(super) repeats_values: bool,
    /// Whether keys have content before the first write.
    pub(super) has_initial: bool,
    /// True to split the transactions between two independent databases, with the history keys `a` and `b`.
    pub(super) has_keys: bool,
}

/// Creates an RNG with the same seed as the property tests.
pub(super) fn rng() -> ChaCha8Rng {
    ChaCha8Rng::seed_from_u64(std::env::var("PROPTEST_RNG_SEED").map_or(1, |seed| seed.parse().unwrap()))
}

/// Generates a history and the initial value of its keys.
pub(super) fn history(rng: &mut ChaCha8Rng, shape: Shape) -> (History<Txn, TxnRead>, Seen) {
    let initial = match shape.data {
        Data::Lists if shape.has_initial => Seen::List(vec![0]),
        Data::Registers if shape.has_initial => Seen::Value(0),
        _ => Seen::Nothing,
    };
    let mut transactions = Vec::new();
    let databases = if shape.has_keys { vec![Some(Key::new("a")), Some(Key::new("b"))] } else { vec![None] };
    for key in &databases {
        let count = rng.random_range(2..=7 - 2 * databases.len() + usize::from(!shape.has_keys));
        let outcomes = simulate_database(rng, shape, &initial, count);
        transactions.extend(outcomes.into_iter().map(|(op, outcome)| (key.clone(), op, outcome)));
    }

    // Assign two history lines to each transaction, for its invocation and its completion. Shuffling them
    // makes transactions overlap.
    let mut lines: Vec<usize> = (0..2 * transactions.len()).map(|line| line / 2).collect();
    if rng.random_bool(0.5) {
        lines.shuffle(rng);
    }
    let mut attempts = Vec::new();
    for (own, (key, op, outcome)) in transactions.into_iter().enumerate() {
        let own_lines = (0..).zip(&lines).filter(|(_, of)| **of == own);
        let mut moments = own_lines.map(|(index, _)| Moment { index, time: index });
        let invoked = moments.next().unwrap();
        // Pick any process, even if its transactions then overlap. That also happens in imported histories
        // without real-time information.
        let process = Process(rng.random_range(0..4));
        attempts.push(Attempt { process, node: None, key, op, invoked, completed: moments.next(), outcome });
    }
    attempts.sort_by_key(|attempt| attempt.invoked.index);
    (History { attempts, lines: lines.len() as u64, ..History::default() }, initial)
}

fn simulate_database(
    rng: &mut ChaCha8Rng,
    shape: Shape,
    initial: &Seen,
    count: usize,
) -> Vec<(Txn, Outcome<TxnRead>)> {
    let names = &["x", "y", "z"][..rng.random_range(1..=3)];
    let mut written = 0;
    let mut states = vec![State::new()];
    let mut transactions = Vec::new();
    for _ in 0..count {
        let mut steps = Vec::new();
        for _ in 0..rng.random_range(1..=4) {
            let name = *names.choose(rng).unwrap();
            let is_register = shape.data == Data::Registers || shape.data == Data::Both && name == "y";
            written += 1;
            let value = if shape.repeats_values { rng.random_range(0..3) } else { written };
            steps.push(match rng.random_bool(0.5) {
                true => MicroOp::Read(Key::new(name)),
                false if is_register => MicroOp::Write(Key::new(name), value),
                false => MicroOp::Append(Key::new(name), value),
            });
        }
        let txn = Txn(steps);
        let outcome = match rng.random_range(0..20) {
            0 => Outcome::Fail(String::new()),
            1..=3 => Outcome::Info(String::new()),
            _ => Outcome::Ok(TxnRead(answers(rng, &txn, &states, initial))),
        };
        let mut next = states[states.len() - 1].clone();
        let commits = rng.random_bool(match outcome {
            Outcome::Ok(_) => 1.0,
            Outcome::Info(_) => 0.7,
            Outcome::Fail(_) => 0.2,
        });
        if commits {
            for op in &txn.0 {
                apply(op, &mut next, initial, 0);
            }
        }
        states.push(next);
        transactions.push((txn, outcome));
    }
    transactions
}

/// Generates a transaction's reads from the latest state, an older state or a mix of states. Occasionally
/// corrupts a read.
fn answers(rng: &mut ChaCha8Rng, txn: &Txn, states: &[State], initial: &Seen) -> Vec<Seen> {
    let is_snapshot = rng.random_bool(0.8);
    let mut from = if rng.random_bool(0.5) { states.len() - 1 } else { rng.random_range(0..states.len()) };
    let mut reads = Vec::new();
    for place in 0..run(txn, &states[from], initial).len() {
        if !is_snapshot {
            from = rng.random_range(0..states.len());
        }
        let mut read = run(txn, &states[from], initial).swap_remove(place);
        if rng.random_bool(0.02) {
            read = spoiled(rng, read);
        }
        reads.push(read);
    }
    reads
}

fn spoiled(rng: &mut ChaCha8Rng, read: Seen) -> Seen {
    match read {
        Seen::List(mut elements) => {
            let place = rng.random_range(0..elements.len());
            match rng.random_range(0..4) {
                0 => elements.shuffle(rng),
                1 => elements.push(elements[place]),
                2 => elements.push(rng.random_range(0..12)),
                _ => _ = elements.remove(place),
            }
            if elements.is_empty() { Seen::Nothing } else { Seen::List(elements) }
        }
        Seen::Value(_) if rng.random_bool(0.3) => Seen::Nothing,
        Seen::Value(_) => Seen::Value(rng.random_range(0..12)),
        Seen::Nothing => Seen::Nothing,
    }
}

/// Formats a history for assertion messages, one transaction per line.
pub(super) fn show(history: &History<Txn, TxnRead>) -> String {
    let mut text = String::new();
    for one in &history.attempts {
        let steps = one.ret().map_or(one.op.invocation().value, |ret| one.op.completion(ret).value);
        let outcome = if one.failed() { "fail" } else { one.ret().map_or("info", |_| "ok") };
        let lines = one.invoked.index..one.completed.unwrap().index;
        writeln!(text, "{:?} {:?} {lines:?} {outcome} {steps}", one.key, one.process).unwrap();
    }
    text
}
