//! Compares the checker with a brute-force search over all orders of a few transactions. The two must agree
//! on both valid and invalid histories at every level.

use std::collections::BTreeMap;

use checker_core::{Budget, Verdict};
use history::{History, Key, MicroOp, Seen, Txn, TxnRead};
use rand_chacha::ChaCha8Rng;

use super::random::{self, Data, Shape};
use crate::level::{Timing, Visibility};
use crate::{Check, Level, Transaction, replay};

/// Maps each written key to its value and the number of the commit that last wrote it.
pub(super) type State = BTreeMap<Key, (Seen, usize)>;

/// Applies a micro-op as part of commit number `commit`. Returns the value if the op is a read.
pub(super) fn apply(op: &MicroOp, state: &mut State, initial: &Seen, commit: usize) -> Option<Seen> {
    let (MicroOp::Append(key, _) | MicroOp::Write(key, _) | MicroOp::Read(key)) = op;
    let held = state.get(key).map_or(initial, |(held, _)| held).clone();
    let next = match (op, held) {
        (MicroOp::Read(_), held) => return Some(held),
        (MicroOp::Write(_, value), _) => Seen::Value(*value),
        (MicroOp::Append(_, element), Seen::List(elements)) => {
            Seen::List([&elements[..], &[*element]].concat())
        }
        (MicroOp::Append(_, element), _) => Seen::List(vec![*element]),
    };
    state.insert(key.clone(), (next, commit));
    None
}

/// Runs a transaction on a copy of `state` and returns its reads.
pub(super) fn run(txn: &Txn, state: &State, initial: &Seen) -> Vec<Seen> {
    let mut own = state.clone();
    txn.0.iter().filter_map(|op| apply(op, &mut own, initial, 0)).collect()
}

/// Returns the key that `op` writes, or `None` for a read.
fn written(op: &MicroOp) -> Option<&Key> {
    match op {
        MicroOp::Append(key, _) | MicroOp::Write(key, _) => Some(key),
        MicroOp::Read(_) => None,
    }
}

/// Tries all orders of commits, and for each transaction all states that it may have read.
struct AllOrders<'a> {
    transactions: Vec<&'a Transaction>,
    level: Level,
    initial: &'a Seen,
    order: Vec<usize>,
    /// The state before each commit so far, and the latest one.
    states: Vec<State>,
}

impl AllOrders<'_> {
    /// True if `self.order` can be extended to a valid commit order.
    fn extends(&mut self) -> bool {
        let left: Vec<usize> = (0..self.transactions.len()).filter(|own| !self.order.contains(own)).collect();
        // The remaining transactions need not commit if none of them was acknowledged.
        if left.iter().all(|own| self.transactions[*own].ret().is_none()) {
            return self.level.visibility != Visibility::Uncommitted || self.explains_dirty_reads();
        }
        for own in left.iter().copied() {
            if self.transactions[own].failed()
                || left.iter().any(|other| self.waits_for(own, *other))
                || !self.is_possible(own)
            {
                continue;
            }
            let mut next = self.states[self.order.len()].clone();
            self.order.push(own);
            for op in &self.transactions[own].op.0 {
                apply(op, &mut next, self.initial, self.order.len());
            }
            self.states.push(next);
            if self.extends() {
                return true;
            }
            self.order.pop();
            self.states.pop();
        }
        false
    }

    /// True if the level requires transaction `own` to start after `other` commits.
    fn waits_for(&self, own: usize, other: usize) -> bool {
        let [own, other] = [own, other].map(|index| self.transactions[index]);
        let Some(end) = other.ret().and(other.completed) else { return false };
        let in_session = own.process == other.process && other.invoked.index < own.invoked.index;
        match self.level.timing {
            Timing::Free => false,
            Timing::Session => in_session,
            Timing::RealTime => in_session || end.index < own.invoked.index,
        }
    }

    /// True if the isolation level allows transaction `own` to commit next, given the values that it read.
    fn is_possible(&self, own: usize) -> bool {
        let transaction = self.transactions[own];
        let ops = &transaction.op.0;
        let now = &self.states[self.order.len()];
        let Some(TxnRead(answers)) = transaction.ret() else { return true };
        match self.level.visibility {
            Visibility::Uncommitted => true,
            Visibility::Serial => run(&transaction.op, now, self.initial) == *answers,
            Visibility::Snapshot => {
                let earliest =
                    self.order.iter().rposition(|other| self.waits_for(own, *other)).map_or(0, |at| at + 1);
                self.states[earliest..].iter().any(|then| {
                    let is_unchanged = |key: &Key| then.get(key) == now.get(key);
                    run(&transaction.op, then, self.initial) == *answers
                        && ops.iter().filter_map(written).all(is_unchanged)
                })
            }
            Visibility::Committed => {
                let results: Vec<Vec<Seen>> =
                    self.states.iter().map(|then| run(&transaction.op, then, self.initial)).collect();
                let reads = ops.iter().enumerate().filter(|(_, op)| written(op).is_none());
                reads.enumerate().all(|(number, (step, read))| {
                    let has_written =
                        ops[..step].iter().filter_map(written).any(|key| *read == MicroOp::Read(key.clone()));
                    let earliest = if has_written { results.len() - 1 } else { 0 };
                    results[earliest..].iter().any(|result| result[number] == answers[number])
                })
            }
        }
    }

    /// Checks a complete order against the rules of read uncommitted.
    fn explains_dirty_reads(&self) -> bool {
        let everything: Vec<&MicroOp> = self.transactions.iter().flat_map(|one| &one.op.0).collect();
        let times = |op: &MicroOp| everything.iter().filter(|other| **other == op).count();
        let acknowledged =
            self.order.iter().map(|own| self.transactions[*own]).filter(|one| one.ret().is_some());
        let committed: Vec<&MicroOp> = acknowledged.flat_map(|one| &one.op.0).collect();
        let mut reads = self.transactions.iter().flat_map(|one| crate::inferred::answered(one));
        reads.all(|(op, seen)| match (op, seen, self.initial) {
            (_, None, _) => true,
            (_, Some(seen), initial) if seen == initial => true,
            (MicroOp::Read(key), Some(Seen::Value(value)), _) => {
                times(&MicroOp::Write(key.clone(), *value)) > 0
            }
            (MicroOp::Read(key), Some(Seen::List(elements)), initial) => {
                let Some(elements) = elements.strip_prefix(crate::inferred::elements(initial)) else {
                    return false;
                };
                let appends: Vec<MicroOp> =
                    elements.iter().map(|one| MicroOp::Append(key.clone(), *one)).collect();
                let unique = appends.iter().filter(|append| times(append) == 1);
                appends
                    .iter()
                    .all(|append| appends.iter().filter(|other| *other == append).count() <= times(append))
                    && unique
                        .filter_map(|append| committed.iter().position(|other| *other == append))
                        .is_sorted()
            }
            _ => false,
        })
    }
}

/// Whether some order of the transactions explains all reads, by the definition of the level.
fn has_order(history: &History<Txn, TxnRead>, level: Level, initial: &Seen) -> bool {
    history.attempts.iter().all(|one| {
        let is_first = history.attempts.iter().find(|other| other.key == one.key) == Some(one);
        let transactions = history.attempts.iter().filter(|other| other.key == one.key).collect();
        !is_first
            || AllOrders { transactions, level, initial, order: Vec::new(), states: vec![State::new()] }
                .extends()
    })
}

/// The number of histories to generate per shape. `.ci/nightly` raises it and uses an optimized build.
fn cases() -> u32 {
    std::env::var("TRANSACTIONS_CASES").map_or(400, |cases| cases.parse().unwrap())
}

/// Compares verdicts until each isolation level has rejected a different number of histories, which shows
/// that the generator exercises the differences between the levels. Some differences, such as write skew
/// without a stale read, are so rare that one batch can miss them.
fn assert_agreement(data: Data, repeats_values: bool) {
    const MAX_BATCHES: usize = 20;
    let mut rng = random::rng();
    let mut refuted = BTreeMap::new();
    for _ in 0..MAX_BATCHES {
        compare_batch(&mut rng, data, repeats_values, &mut refuted);
        let mut counts: Vec<u32> = refuted.values().copied().collect();
        counts.sort_unstable();
        if counts[0] > 0 && counts.is_sorted_by(|one, next| one < next) {
            return;
        }
    }
    panic!("the histories don't distinguish all levels: {refuted:?}");
}

/// Asserts that the checker agrees with brute force on a batch of histories, and counts the invalid
/// histories of each level in `refuted`.
fn compare_batch(rng: &mut ChaCha8Rng, data: Data, repeats_values: bool, refuted: &mut BTreeMap<&str, u32>) {
    for (has_initial, has_keys) in [(false, false), (true, false), (false, true)] {
        let shape = Shape { data, repeats_values, has_initial, has_keys };
        for case in 0..cases() {
            crate::search::ALWAYS_SATURATES.set(case % 2 == 1);
            let (history, initial) = random::history(rng, shape);
            for level in Level::ALL.iter().copied().filter(|level| level.name() != "repeatable-read") {
                let found =
                    Check::new(level).starting_from(initial.clone()).find(&history, &Budget::default());
                let expected = if has_order(&history, level, &initial) { "valid" } else { "invalid" };
                assert_eq!(
                    found.verdict.word(),
                    expected,
                    "{level} from {initial:?}:\n{}{found:?}",
                    random::show(&history)
                );
                assert_ne!(found.verdict, Verdict::Valid { linearization: None });
                // The history must really violate the level that its worst anomaly claims to refute.
                if let Some(worst) = found.anomalies.first().filter(|_| level.name() == "strict-serializable")
                {
                    let refuted = worst.refutes().into();
                    assert!(
                        !has_order(&history, refuted, &initial),
                        "{worst:?}:\n{}",
                        random::show(&history)
                    );
                }
                *refuted.entry(level.name()).or_default() += u32::from(expected == "invalid");
            }
        }
    }
}

#[test]
fn lists_agree_with_all_orders() {
    assert_agreement(Data::Lists, false);
}

#[test]
fn lists_with_repeated_elements_agree_with_all_orders() {
    assert_agreement(Data::Lists, true);
}

#[test]
fn registers_agree_with_all_orders() {
    assert_agreement(Data::Registers, false);
}

#[test]
fn registers_with_repeated_values_agree_with_all_orders() {
    assert_agreement(Data::Registers, true);
}

#[test]
fn lists_beside_registers_agree_with_all_orders() {
    assert_agreement(Data::Both, true);
}

/// Feeds the verifier random orders to test its rejections. The other tests only give it correct orders from
/// the search.
#[test]
fn verifier_rejects_random_orders_of_invalid_histories() {
    use rand::seq::SliceRandom as _;
    let mut rng = random::rng();
    let mut accepted = 0;
    for _ in 0..cases() {
        let shape = Shape { data: Data::Both, repeats_values: true, has_initial: false, has_keys: false };
        let (history, initial) = random::history(&mut rng, shape);
        let transactions: Vec<&Transaction> = history.attempts.iter().collect();
        for level in Level::ALL[1..].iter().copied() {
            let times = if level.visibility == Visibility::Snapshot { 2 } else { 1 };
            let possible = (0..).zip(&transactions).filter(|(_, one)| !one.failed());
            let mut order: Vec<u32> = possible.flat_map(|(node, _)| vec![node; times]).collect();
            let is_accepted = (0..8).any(|_| {
                order.shuffle(&mut rng);
                replay::explains(&order, &transactions[..], level, &initial)
                    || replay::explains(&order[order.len().min(1)..], &transactions[..], level, &initial)
            });
            assert!(
                !is_accepted || has_order(&history, level, &initial),
                "{level} {order:?}:\n{}",
                random::show(&history)
            );
            accepted += u32::from(is_accepted);
        }
    }
    assert!(accepted > cases(), "{accepted}");
}
