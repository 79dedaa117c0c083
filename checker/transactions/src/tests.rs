//! Compares the checker with all orders of a few transactions.

use std::collections::BTreeMap;

use checker::Verdict;
use history::{Attempt, History, Key, MicroOp, Moment, Outcome, Process, Reader, Seen, Txn, TxnRead};
use rand::seq::SliceRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use serde_json::{Value, json};

use crate::{Findings, Isolation, Kind, Transactions, order, replay};

/// What each key holds.
type State = BTreeMap<Key, Seen>;

/// What a transaction reads if the others have left this state.
fn run(txn: &Txn, state: &State) -> Vec<Seen> {
    let mut own = state.clone();
    txn.0.iter().filter_map(|op| apply(op, &mut own)).collect()
}

/// Applies a step. Returns what it reads.
fn apply(op: &MicroOp, state: &mut State) -> Option<Seen> {
    match op {
        MicroOp::Append(key, element) => match state.entry(key.clone()).or_insert(Seen::Nothing) {
            Seen::List(elements) => elements.push(*element),
            other => *other = Seen::List(vec![*element]),
        },
        MicroOp::Write(key, value) => drop(state.insert(key.clone(), Seen::Value(*value))),
        MicroOp::Read(key) => return Some(state.get(key).cloned().unwrap_or(Seen::Nothing)),
    }
    None
}

/// The key that a step writes.
fn written(op: &MicroOp) -> Option<&Key> {
    match op {
        MicroOp::Append(key, _) | MicroOp::Write(key, _) => Some(key),
        MicroOp::Read(_) => None,
    }
}

/// A random history of up to four transactions on two lists or registers. Many come from a database with some isolation level, and some from
/// none.
fn random_history(rng: &mut ChaCha8Rng, has_registers: bool) -> History<Txn, TxnRead> {
    let count = rng.random_range(2..=4);
    let mut element = 0;
    let mut states = vec![State::new()];
    let mut transactions = Vec::new();
    for _ in 0..count {
        let steps = (0..rng.random_range(1..=4)).map(|_| {
            let key = Key::new(["x", "y"][rng.random_range(0..2)]);
            element += 1;
            match rng.random_bool(0.5) {
                true => MicroOp::Read(key),
                false if has_registers => MicroOp::Write(key, element),
                false => MicroOp::Append(key, element),
            }
        });
        let txn = Txn(steps.collect());
        let is_snapshot = rng.random_bool(0.7);
        let mut from = rng.random_range(0..states.len());
        if rng.random_bool(0.4) {
            from = states.len() - 1;
        }
        let mut reads = Vec::new();
        for place in 0..run(&txn, &states[from]).len() {
            if !is_snapshot {
                from = rng.random_range(0..states.len());
            }
            reads.push(run(&txn, &states[from]).swap_remove(place));
        }
        if rng.random_bool(0.03) {
            for read in &mut reads {
                if let Seen::List(elements) = read {
                    elements.pop();
                    if elements.is_empty() {
                        *read = Seen::Nothing;
                    }
                }
            }
        }
        let outcome = match rng.random_range(0..20) {
            0 => Outcome::Fail(String::new()),
            1 | 2 => Outcome::Info(String::new()),
            _ => Outcome::Ok(TxnRead(reads)),
        };
        let mut next = states[states.len() - 1].clone();
        if !matches!(outcome, Outcome::Fail(_)) || rng.random_bool(0.2) {
            txn.0.iter().for_each(|op| drop(apply(op, &mut next)));
        }
        states.push(next);
        transactions.push((txn, outcome));
    }
    // Each transaction has two lines.
    let mut lines: Vec<usize> = (0..2 * count).map(|line| line / 2).collect();
    if rng.random_bool(0.5) {
        lines.shuffle(rng);
    }
    let lines_of =
        |own: usize| lines.iter().enumerate().filter(move |(_, of)| **of == own).map(|(line, _)| line as u64);
    let attempts = transactions.into_iter().enumerate().map(|(own, (op, outcome))| {
        let mut lines = lines_of(own).map(|index| Moment { index, time: index });
        Attempt {
            process: Process(own as u64),
            node: None,
            key: None,
            op,
            invoked: lines.next().unwrap(),
            completed: lines.next(),
            outcome,
        }
    });
    let mut attempts: Vec<_> = attempts.collect();
    attempts.sort_by_key(|attempt| attempt.invoked.index);
    History { attempts, lines: 2 * count as u64, ..History::default() }
}

/// Whether some order of the transactions explains all reads, by the definition of the level.
fn has_order(history: &History<Txn, TxnRead>, level: Isolation) -> bool {
    let attempts: Vec<_> = history.attempts.iter().filter(|attempt| !attempt.failed()).collect();
    extends(&attempts, &mut Vec::new(), &mut vec![State::new()], level)
}

type Attempts<'a> = [&'a Attempt<Txn, TxnRead>];

/// Whether the order can be continued. `states` are those before each transaction so far, and the last one.
fn extends(all: &Attempts<'_>, order: &mut Vec<usize>, states: &mut Vec<State>, level: Isolation) -> bool {
    let is_left = |own: &usize| !order.contains(own);
    // What was not answered need not have happened.
    if (0..all.len()).filter(is_left).all(|own| all[own].ret().is_none()) {
        return true;
    }
    let left: Vec<usize> = (0..all.len()).filter(is_left).collect();
    for own in left.iter().copied() {
        let attempt = all[own];
        let is_late = left.iter().any(|other| {
            let end = all[*other].ret().and(all[*other].completed);
            end.is_some_and(|end| end.index < attempt.invoked.index)
        });
        if level == Isolation::StrictSerializable && is_late || !is_possible(attempt, states, level) {
            continue;
        }
        let mut next = states[states.len() - 1].clone();
        attempt.op.0.iter().for_each(|op| drop(apply(op, &mut next)));
        order.push(own);
        states.push(next);
        if extends(all, order, states, level) {
            return true;
        }
        order.pop();
        states.pop();
    }
    false
}

/// Whether a transaction can come next with these answers.
fn is_possible(attempt: &Attempt<Txn, TxnRead>, states: &[State], level: Isolation) -> bool {
    let Some(answers) = attempt.ret() else { return true };
    let (now, ops) = (&states[states.len() - 1], &attempt.op.0);
    match level {
        Isolation::Serializable | Isolation::StrictSerializable => run(&attempt.op, now) == answers.0,
        Isolation::RepeatableRead | Isolation::SnapshotIsolation => states.iter().any(|then| {
            let is_unchanged = |key: &Key| then.get(key) == now.get(key);
            run(&attempt.op, then) == answers.0 && ops.iter().filter_map(written).all(is_unchanged)
        }),
        Isolation::ReadCommitted => {
            let current = run(&attempt.op, now);
            let reads = ops.iter().enumerate().filter(|(_, op)| matches!(op, MicroOp::Read(_)));
            reads.zip(answers.0.iter().zip(&current)).all(|((step, read), (answer, current))| {
                let MicroOp::Read(key) = read else { return false };
                let has_written = ops[..step].iter().filter_map(written).any(|other| other == key);
                answer == current
                    || !has_written
                        && states.iter().any(|then| then.get(key).unwrap_or(&Seen::Nothing) == answer)
            })
        }
    }
}

/// The levels that differ.
const LEVELS: [Isolation; 4] = [
    Isolation::ReadCommitted,
    Isolation::SnapshotIsolation,
    Isolation::Serializable,
    Isolation::StrictSerializable,
];

/// The seed of the property tests, which is fixed in the gate.
fn seed() -> u64 {
    std::env::var("PROPTEST_RNG_SEED").map_or(1, |seed| seed.parse().unwrap())
}

#[test]
fn levels_of_lists_match_all_orders() {
    let mut rng = ChaCha8Rng::seed_from_u64(seed());
    let mut refuted = BTreeMap::new();
    for number in 0..100_000 {
        let history = random_history(&mut rng, false);
        for level in LEVELS {
            let found = Transactions(level).find(&history);
            let is_valid = matches!(found.verdict, Verdict::Valid { .. });
            assert_eq!(is_valid, has_order(&history, level), "{number} {level}: {history:?}\n{found:?}");
            *refuted.entry(level).or_insert(0) += u32::from(!is_valid);
            if level == Isolation::StrictSerializable {
                let order = replay::order(&history.attempts);
                assert_eq!(order.is_some(), is_valid, "{number}: {history:?}");
                assert!(
                    order.is_none_or(|order| order::explains(&order, &history.attempts)),
                    "{number}: {history:?}"
                );
            }
        }
    }
    // The histories tell the levels apart.
    assert!(refuted.values().is_sorted() && refuted[&Isolation::ReadCommitted] > 1_000, "{refuted:?}");
}

/// Registers do not show the order of their values, so some wrong histories are not refuted. But nothing right is, and every proof
/// is one.
#[test]
fn levels_of_registers_agree_with_all_orders() {
    let mut rng = ChaCha8Rng::seed_from_u64(!seed());
    let (mut missed, mut refuted, mut proven) = (0, 0, 0);
    for number in 0..20_000 {
        let history = random_history(&mut rng, true);
        for level in LEVELS {
            let found = Transactions(level).find(&history);
            let has_order = has_order(&history, level);
            let describe = || format!("{number} {level}: {history:?}\n{found:?}");
            match &found.verdict {
                Verdict::Valid { linearization: Some(_) } if level <= Isolation::Serializable => {
                    assert!(has_order, "{}", describe());
                    proven += 1;
                }
                Verdict::Valid { .. } => missed += u32::from(!has_order),
                _ => {
                    assert!(!has_order, "{}", describe());
                    refuted += 1;
                }
            }
        }
    }

    assert!(missed < refuted / 10 && proven > 20_000, "{missed} {refuted} {proven}");
}

/// Checks transactions that ran one after the other. Each has its outcome and answer.
fn checked(transactions: &[(&str, &str)]) -> Findings {
    let mut text = String::new();
    for (process, (outcome, answer)) in transactions.iter().enumerate() {
        let answer: Vec<Vec<Value>> = serde_json::from_str(answer).unwrap();
        let mut asked = answer.clone();
        asked.iter_mut().filter(|step| step[0] == "r").for_each(|step| step[2] = Value::Null);
        for (kind, value) in [("invoke", &asked), (outcome, if *outcome == "ok" { &answer } else { &asked })]
        {
            let line = json!({ "process": process, "type": kind, "f": "txn", "value": value });
            text.extend([line.to_string(), "\n".to_owned()]);
        }
    }
    let history = Reader::<_, Txn>::new(text.as_bytes()).read_all().unwrap();
    Transactions(Isolation::Serializable).find(&history)
}

#[test]
fn odd_histories_are_understood() {
    let (append, twice) = (r#"[["append","x",1]]"#, r#"[["r","x",[1,1]]]"#);
    for (transactions, expected) in [
        // Lists and registers in one history.
        (
            &[("ok", r#"[["w","y",1]]"#), ("ok", r#"[["r","x",[]],["append","x",1],["r","x",[1]]]"#)][..],
            "valid",
        ),
        (
            &[
                ("ok", r#"[["w","z",1]]"#),
                ("ok", r#"[["r","x",[]],["append","x",1]]"#),
                ("ok", r#"[["r","x",[]],["append","x",2]]"#),
                ("ok", r#"[["r","x",[1,2]]]"#),
            ],
            "lost update: T1 (index 3) and T2 (index 5) read the same version of x, and both wrote the next one",
        ),
        // What was written twice is not checked.
        (&[("ok", r#"[["append","x",1],["r","x",[1]]]"#), ("info", append)], "valid"),
        (&[("ok", append), ("ok", append), ("ok", twice)], "valid"),
        (&[("ok", append), ("ok", twice)], "duplicate element: T1 (index 3) read 1 twice in x"),
        (&[("ok", r#"[["r","x",5]]"#)], "garbage read: T1 (index 1) read 5 in x, which no transaction wrote"),
        (
            &[("ok", r#"[["append","x",1],["append","x",2]]"#), ("ok", r#"[["r","x",[2,1]]]"#)],
            "incompatible order: T1 (index 3) read 1 in x before what T2 (index 1) wrote there earlier",
        ),
        (
            &[("ok", r#"[["r","x",[1]],["append","x",1]]"#)],
            "future read: T1 (index 1) read 1 in x before it wrote that itself",
        ),
        (&[("ok", "[]")], "valid"),
        // The first two write y, so the read of c puts one before the other. Only that makes the last two a contradiction.
        (
            &[
                ("ok", r#"[["append","b",1],["append","y",1],["r","c",[]]]"#),
                ("ok", r#"[["append","c",1],["append","y",2],["r","a",[]],["append","x",1]]"#),
                ("ok", r#"[["append","a",1],["append","x",2],["r","b",[]]]"#),
            ],
            "G-SI: T1 (index 3) and T2 (index 5) both wrote x, but none had ended when the other began: T1 read a before T2 wrote it, T2 read b before T3 (index 1) wrote it, and T3 wrote y before T1 did",
        ),
    ] {
        match checked(transactions).verdict {
            Verdict::Invalid { witness } => assert_eq!(witness.sentence, expected),
            other => assert_eq!(other.word(), expected),
        }
    }
}

#[test]
fn what_is_not_checked_is_not_proven() {
    let append = ("ok", r#"[["append","x",1]]"#);
    // After two appends, the list is empty.
    let verdict =
        checked(&[append, append, ("ok", r#"[["r","x",[1,1]]]"#), ("ok", r#"[["r","x",[]]]"#)]).verdict;
    assert!(matches!(verdict, Verdict::Valid { linearization: None }), "{verdict:?}");
}

#[test]
fn order_in_time_is_named_if_a_cycle_is_worse_with_it() {
    let skew = [("ok", r#"[["r","x",[]],["append","y",1]]"#), ("ok", r#"[["r","y",[]],["append","x",1]]"#)];
    let half_read =
        [("ok", r#"[["append","x",1],["append","y",1]]"#), ("ok", r#"[["r","x",[1]],["r","y",[]]]"#)];
    for (transactions, expected) in
        [(skew, &["G2-item", "G-single-realtime"][..]), (half_read, &["G-single"])]
    {
        let names: Vec<&str> = checked(&transactions).anomalies.into_iter().map(Kind::name).collect();
        assert_eq!(names, expected);
    }
}
