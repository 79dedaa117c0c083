//! Tests long register histories from a simulated database, and the checker's budget limits.

use std::time::Duration;

use checker_core::{Assessment, Budget, Checker as _, Verdict, Why};
use history::{Attempt, History, Key, MicroOp, Moment, Outcome, Process, Seen, Txn, TxnRead};
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;

use super::random;
use crate::{Check, Isolation};

/// Parameters of the simulated workload and database.
#[derive(Clone, Copy, Debug)]
struct Load {
    transactions: usize,
    keys: usize,
    /// The fraction of transactions that are read-only and see a snapshot up to `max_lag` commits old.
    stale: f64,
    max_lag: usize,
    /// How many different values are written.
    values: i64,
    /// The fraction of writes that follow a read of the same key.
    updates: f64,
}

const CLIENTS: usize = 20;
const USUAL: Load =
    Load { transactions: 3_000, keys: 50, stale: 0.1, max_lag: 200, values: i64::MAX, updates: 0.5 };

/// A serializable history. Each transaction takes effect at some moment while it is open.
fn history(load: Load) -> History<Txn, TxnRead> {
    history_from(random::rng(), load)
}

fn history_from(mut rng: ChaCha8Rng, load: Load) -> History<Txn, TxnRead> {
    let keys: Vec<Key> = (0..load.keys).map(|key| Key::new(key.to_string())).collect();
    // The values of each key, each with the commit that wrote it.
    let mut versions: Vec<Vec<(usize, i64)>> = vec![Vec::new(); load.keys];
    let mut history: History<Txn, TxnRead> = History::default();
    let mut open: [Option<usize>; CLIENTS] = [None; CLIENTS];
    let mut commits: usize = 0;
    let mut written = 0;
    while history.attempts.len() < load.transactions || open.iter().any(Option::is_some) {
        let client = rng.random_range(0..CLIENTS);
        let now = Moment { index: history.lines, time: history.lines };
        let Some(attempt) = open[client].map(|place| &mut history.attempts[place]) else {
            if history.attempts.len() < load.transactions {
                open[client] = Some(history.attempts.len());
                let process = Process(client as u64);
                let outcome = Outcome::Info(String::new());
                let op = Txn(Vec::new());
                history.attempts.push(Attempt {
                    process,
                    node: None,
                    key: None,
                    op,
                    invoked: now,
                    completed: None,
                    outcome,
                });
                history.lines += 1;
            }
            continue;
        };
        if attempt.ret().is_some() {
            attempt.completed = Some(now);
            open[client] = None;
            history.lines += 1;
            continue;
        }

        commits += 1;
        let is_stale = rng.random_bool(load.stale);
        let state =
            if is_stale { commits.saturating_sub(rng.random_range(1..=load.max_lag)) } else { commits };
        let mut reads = Vec::new();
        for _ in 0..rng.random_range(1..=4) {
            let key = rng.random_range(0..load.keys);
            let writes = !is_stale && rng.random_bool(0.5);
            if !writes || rng.random_bool(load.updates) {
                let visible = versions[key].partition_point(|(commit, _)| *commit <= state);
                reads.push(
                    versions[key][..visible].last().map_or(Seen::Nothing, |(_, value)| Seen::Value(*value)),
                );
                attempt.op.0.push(MicroOp::Read(keys[key].clone()));
            }
            if writes {
                written += 1;
                versions[key].push((commits, written % load.values));
                attempt.op.0.push(MicroOp::Write(keys[key].clone(), written % load.values));
            }
        }
        attempt.outcome = Outcome::Ok(TxnRead(reads));
    }
    history
}

/// Returns a budget limited by steps instead of time, so that results don't depend on machine speed.
fn steps(steps: u64) -> Budget {
    Budget { time: Duration::MAX, steps, ..Budget::default() }
}

#[test]
fn serializable_history_with_stale_reads_has_a_witness() {
    for load in [USUAL, Load { keys: 5, ..USUAL }, Load { keys: 1_000, max_lag: 3_000, ..USUAL }] {
        let history = history(load);
        for (level, verdict) in [
            (Isolation::SnapshotIsolation, "valid"),
            (Isolation::Serializable, "valid"),
            (Isolation::StrictSerializable, "invalid"),
        ] {
            assert_eq!(
                Check::new(level).check(&history, &steps(100_000_000)).word(),
                verdict,
                "{level}, {load:?}"
            );
        }
    }
}

#[test]
fn history_with_some_repeated_values_has_a_witness() {
    let history = history(Load { stale: 0.0, values: 1_000, ..USUAL });
    let findings = Check::new(Isolation::StrictSerializable).find(&history, &steps(100_000_000));
    assert!(findings.verdict.word() == "valid" && findings.ambiguous > 50, "{findings:?}");
}

/// Makes one read stale in a history of blind writes. Blind writes allow so many orders that the search needs
/// saturation, not just backtracking, to reach a verdict.
#[test]
fn one_stale_read_of_a_writer_is_decided() {
    let serial =
        history_from(ChaCha8Rng::seed_from_u64(1), Load { keys: 100, stale: 0.0, updates: 0.0, ..USUAL });
    // Each number is the index of a transaction that reads once and then writes twice. Its read is replaced
    // with an older value.
    for (stale, verdict) in [(2_082, "invalid"), (2_114, "valid")] {
        let mut history = serial.clone();
        let MicroOp::Read(key) = &serial.attempts[stale].op.0[0] else {
            unreachable!("it begins with a read")
        };
        let earlier = serial.attempts[..stale].iter().rev().filter_map(|transaction| transaction.op.0.last());
        let mut values = earlier.filter_map(|step| match step {
            MicroOp::Write(other, value) if other == key => Some(*value),
            _ => None,
        });
        let Outcome::Ok(TxnRead(reads)) = &mut history.attempts[stale].outcome else {
            unreachable!("all commit")
        };
        reads[0] = Seen::Value(values.nth(1).unwrap());
        assert_eq!(Check::new(Isolation::Serializable).check(&history, &steps(20_000_000)).word(), verdict);
    }
}

#[test]
fn each_limit_makes_the_verdict_unknown() {
    let history = history(USUAL);
    for (budget, why) in [
        (Budget { time: Duration::ZERO, ..Budget::default() }, Why::OutOfTime),
        (steps(1_000), Why::OutOfTime),
        (Budget { memory: 100_000, ..Budget::default() }, Why::OutOfMemory),
    ] {
        let Assessment { verdict, remarks, .. } =
            Check::new(Isolation::Serializable).assess(&history, &budget);
        assert_eq!(verdict, Verdict::Unknown { why });
        assert!(remarks.last().unwrap().starts_with("no anomaly was found"), "{remarks:?}");
    }
}

#[test]
#[ignore = "night: takes long"]
fn hundred_thousand_transactions_have_a_witness() {
    for keys in [5, 10, 100, 1_000, 10_000] {
        for max_lag in [10, 1_000, 100_000] {
            let load = Load { transactions: 100_000, keys, max_lag, ..USUAL };
            let history = history(load);
            let began = std::time::Instant::now();
            let verdict = Check::new(Isolation::Serializable).check(&history, &Budget::default());
            println!("{load:?}: {} in {:.1?}", verdict.word(), began.elapsed());
            assert_eq!(verdict.word(), "valid", "{load:?}");
        }
    }
}
