//! Compares the specialized bank searches (`order` and `refute`) with brute force, and checks that histories
//! with many unanswered transfers get a definite verdict.

use std::fmt::Write as _;

use history::{Attempt, History};
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;

use super::*;
use crate::bank::{Ret, bank};
use crate::engine::setup::{Choice, Setup};
use crate::evidence::certificate::verify_order;
use crate::interface::{Checker as _, Model as _};
use crate::span::spans;
use crate::testing::Mutant;
use crate::testing::random::{history, verdict_of};
use crate::verdict::Verdict;

/// The parameters of a generated history.
#[derive(Clone, Copy, Debug)]
struct Shape {
    accounts: u16,
    opening: u32,
    greatest: u32,
    clients: usize,
    ops: usize,
    /// The fraction of transfers that get no response. Up to half of them take effect, immediately or later.
    lost: f64,
    /// The fraction of reads that are corrupted by moving money between accounts.
    wrong: f64,
}

impl Shape {
    fn bank(self) -> Bank {
        Bank { accounts: self.accounts, opening: self.opening, overdraft: false }
    }

    fn transfer(self, rng: &mut ChaCha8Rng) -> (usize, usize, i64) {
        let accounts = usize::from(self.accounts);
        let from = rng.random_range(0..accounts);
        let to = (from + rng.random_range(1..accounts)) % accounts;
        (from, to, rng.random_range(1..=self.greatest).into())
    }

    fn play(self, rng: &mut ChaCha8Rng) -> History<Op, Ret> {
        let mut balances = vec![i64::from(self.opening); self.accounts.into()];
        let mut text = String::new();
        // Each client's in-flight op, as `(process, transfer, completion line)`. The transfer is `None` for a
        // read, and the completion line is `None` until the op has been executed.
        let mut clients = vec![None; self.clients];
        let (mut begun, mut delayed) = (0, Vec::new());
        while begun < self.ops || clients.iter().any(Option::is_some) {
            if rng.random_bool(0.05)
                && let Some(transfer) = delayed.pop()
            {
                pay(&mut balances, transfer);
            }
            let client = &mut clients[rng.random_range(0..self.clients)];
            match client.take() {
                None if begun == self.ops => {}
                None => {
                    begun += 1;
                    let transfer = rng.random_bool(0.6).then(|| self.transfer(rng));
                    text.push_str(
                        &transfer.map_or_else(|| format!("{begun} read\n"), |one| asked(begun, one)),
                    );
                    *client = Some((begun, transfer, None));
                }
                Some((process, transfer, None)) => {
                    let end = match transfer {
                        None => format!("! {:?}", self.read(&balances, rng)),
                        Some(transfer) if rng.random_bool(self.lost) => {
                            match rng.random_range(0..4) {
                                0 => _ = pay(&mut balances, transfer),
                                1 => delayed.push(transfer),
                                _ => {}
                            }
                            "?".to_owned()
                        }
                        Some(transfer) => format!("! null = {}", pay(&mut balances, transfer)),
                    };
                    *client = Some((process, transfer, Some(end)));
                }
                Some((process, _, Some(end))) => writeln!(text, "{process} {end}").unwrap(),
            }
        }
        history(&text)
    }

    fn read(self, balances: &[i64], rng: &mut ChaCha8Rng) -> Vec<i64> {
        let mut shown = balances.to_vec();
        if rng.random_bool(self.wrong) {
            pay(&mut shown, self.transfer(rng));
        }
        shown
    }
}

fn pay(balances: &mut [i64], (from, to, amount): (usize, usize, i64)) -> bool {
    let is_enough = balances[from] >= amount;
    if is_enough {
        balances[from] -= amount;
        balances[to] += amount;
    }
    is_enough
}

fn asked(process: usize, (from, to, amount): (usize, usize, i64)) -> String {
    format!("{process} transfer {{\"from\":{from},\"to\":{to},\"amount\":{amount}}}\n")
}

/// Checks linearizability by trying every order.
fn explainable(left: &[&Attempt<Op, Ret>], balances: &[i64]) -> bool {
    let end = |op: &Attempt<Op, Ret>| op.ret().and(op.completed).map_or(u64::MAX, |at| at.index);
    left.iter().all(|op| op.is_open())
        || left.iter().enumerate().any(|(number, op)| {
            let (mut rest, mut balances) = (left.to_vec(), balances.to_vec());
            rest.remove(number);
            if rest.iter().any(|other| end(other) < op.invoked.index) {
                return false;
            }
            let answer = match op.op {
                Op::Read => Ret::Balances(balances.as_slice().into()),
                Op::Transfer { from, to, amount } => {
                    Ret::Moved(pay(&mut balances, (from.into(), to.into(), amount.into())))
                }
            };
            op.ret().is_none_or(|given| *given == answer) && explainable(&rest, &balances)
        })
}

#[test]
fn searches_agree_with_brute_force() {
    let shape = Shape { accounts: 3, opening: 3, greatest: 3, clients: 3, ops: 9, lost: 0.6, wrong: 0.2 };
    let mut rng = ChaCha8Rng::seed_from_u64(1);
    let [mut valid, mut invalid, mut declined] = [0; 3];
    for _ in 0..3000 {
        let history = shape.play(&mut rng);
        let attempts: Vec<_> = history.attempts.iter().collect();
        let spans = spans(&attempts, u64::MAX, Mutant::None);
        for model in [shape.bank(), Bank::UNKNOWN] {
            // For an unknown bank, use the WGL search instead of trying all opening balances.
            let is_explainable = |history: &History<Op, Ret>| {
                if model.is_unknown() {
                    return bank(model)
                        .with(Setup::by(Choice::Wgl))
                        .check(history, &Budget::default())
                        .word()
                        == "valid";
                }
                explainable(&history.attempts.iter().collect::<Vec<_>>(), &[3; 3])
            };
            match in_rounds(model, &model.init(), &spans, &Meter::new(&Budget::default())).unwrap() {
                Ruling::Order(order) => {
                    valid += 1;
                    assert_eq!(verify_order(&model, model.init(), &spans, &order), Ok(()));
                    assert!(is_explainable(&history), "{history:?}");
                }
                Ruling::Contradiction(clash) => {
                    invalid += 1;
                    assert!(!is_explainable(&history.before(clash.bad + 1)), "{clash:?} in {history:?}");
                }
                Ruling::Declined => declined += 1,
            }
        }
    }
    assert!(valid > 2000 && invalid > 1000 && declined < 600, "{valid}, {invalid}, {declined}");
}

/// Returns a budget that limits steps instead of time, so that verdicts are the same on every machine.
fn steps() -> Budget {
    Budget { time: Duration::MAX, steps: 20_000_000, ..Budget::default() }
}

#[test]
fn long_histories_with_many_unanswered_transfers_are_valid() {
    let usual = Shape { accounts: 5, opening: 20, greatest: 5, clients: 5, ops: 400, lost: 0.1, wrong: 0.0 };
    let shapes = [
        usual,
        Shape { lost: 0.85, ..usual },
        Shape { accounts: 8, opening: 10, ops: 3000, ..usual },
        Shape { opening: 1000, greatest: 200, ops: 1000, lost: 0.35, ..usual },
    ];
    for (shape, seed) in shapes.into_iter().flat_map(|shape| (0..3).map(move |seed| (shape, seed))) {
        let history = shape.play(&mut ChaCha8Rng::seed_from_u64(seed));
        for model in [shape.bank(), Bank::UNKNOWN] {
            assert_eq!(bank(model).check(&history, &steps()).word(), "valid", "seed {seed} of {shape:?}");
        }
    }
}

/// Builds a history with a read of four accounts, unanswered transfers, and a second read.
fn between_reads(transfers: &[(usize, usize, i64)], second: &[i64]) -> History<Op, Ret> {
    let mut text = format!("0 read\n0 ! {:?}\n", [100_000; 4]);
    for (process, transfer) in (1..).zip(transfers) {
        writeln!(text, "{}{process} ?", asked(process, *transfer)).unwrap();
    }
    history(&format!("{text}0 read\n0 ! {second:?}"))
}

#[test]
fn read_after_many_unanswered_transfers_is_decided() {
    for count in [24_u8, 200] {
        // The amounts are even, and no money passes between the first two accounts and the others.
        let transfers: Vec<_> = (0..count)
            .map(|at| (usize::from(at % 4), usize::from((at % 4) ^ 1), 2 * i64::from(at) + 2))
            .collect();
        let mut right = [100_000; 4];
        for transfer in transfers.iter().step_by(3) {
            pay(&mut right, *transfer);
        }
        for (error, expected) in [
            ((0, 1, 0), "valid"),
            ((0, 1, 1), "invalid"),
            ((0, 2, 2), "invalid"),
            ((0, 1, 50_000), "invalid"),
        ] {
            let mut shown = right;
            pay(&mut shown, error);
            let history = between_reads(&transfers, &shown);
            let with_balances = bank(Bank::UNKNOWN).starting_from(Balances::Known([100_000; 4].into()));
            for checker in [bank(Bank::UNKNOWN), with_balances] {
                // Skip building the witness, because this test checks only the verdict.
                let checker = checker.with(Setup { bare: true, ..Setup::default() });
                let verdict: Verdict = checker.check(&history, &steps());
                assert_eq!(verdict.word(), expected, "{count} transfers, and the error {error:?}");
            }
        }
    }
}

#[test]
fn unreachable_balances_are_explained() {
    let transfers: Vec<_> = (1..=10).map(|amount| (0, 1, amount)).collect();
    assert_eq!(
        verdict_of(&bank(Bank::UNKNOWN), &between_reads(&transfers, &[99_944, 100_056, 100_000, 100_000])),
        "process 0 read [99944, 100056, 100000, 100000] (index 23), but process 0 read [100000, 100000, 100000, \
         100000] (index 1), and the transfers in between cannot make the difference, whichever of the unanswered \
         ones happened"
    );
}
