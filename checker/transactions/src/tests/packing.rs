//! Tests that packing a history is lossless and preserves its verdict.

use checker::{Budget, Verdict};
use history::{History, Kind, Line, NemesisOp, Observation, Pairing, Txn, TxnRead};

use super::random::{self, Data, Shape};
use crate::{Check, Isolation, Packed};

/// Converts a history to lines, with one process per transaction. A fault replaces the last line, so one
/// transaction stays open.
fn lines(history: &History<Txn, TxnRead>) -> Vec<Line<Txn, TxnRead>> {
    let mut all = Vec::new();
    for (process, one) in (0..).map(history::Process).zip(&history.attempts) {
        let end = one.completed.unwrap();
        for (at, kind) in [(one.invoked, Kind::Invoke(one.op.clone())), (end, one.outcome.clone().into())] {
            // Only some lines name a node, so the invocation, the completion, both or neither may have it.
            let node = at.index.is_multiple_of(2).then_some(history::NodeId(2));
            all.push(Observation {
                index: at.index,
                time: 7 * at.time,
                process,
                node,
                key: one.key.clone(),
                kind,
            });
        }
    }
    all.sort_by_key(|line| line.index);
    let last = all.pop().unwrap();
    let fault =
        NemesisOp { index: last.index, time: last.time, f: "kill".to_owned(), value: 1.into(), error: None };
    all.into_iter().map(Line::Client).chain([Line::Nemesis(fault)]).collect()
}

#[test]
fn packed_history_has_the_same_ops_and_verdict() {
    let (mut rng, mut proven) = (random::rng(), [0, 0]);
    let (check, budget) = (Check::new(Isolation::StrictSerializable), Budget::default());
    for case in 0..2_000 {
        let data = if case % 5 == 0 { Data::Both } else { Data::Lists };
        let has_keys = case % 2 == 0;
        let shape = Shape { data, repeats_values: case % 3 == 0, has_initial: false, has_keys };
        let (mut packed, mut pairing) = (Packed::default(), Pairing::default());
        for line in lines(&random::history(&mut rng, shape).0) {
            packed.push(line.clone());
            pairing.push(line);
        }
        let history = pairing.finish();
        if let Some(verdict) = check.prove(&packed, &budget) {
            assert_eq!(lines_by_key(&verdict), lines_by_key(&check.find(&history, &budget).verdict));
            proven[usize::from(has_keys)] += 1;
        }
        assert_eq!(packed.unpack(), history);
    }
    assert!(proven.iter().all(|count| *count > 50), "{proven:?}");
}

/// Returns, for each key of a *valid* verdict, the sorted line indexes of the transactions in its
/// linearization.
fn lines_by_key(verdict: &Verdict) -> Vec<(Option<history::Key>, Vec<u64>)> {
    let Verdict::Valid { linearization: Some(witness) } = verdict else { panic!("{verdict:?}") };
    let mut keys: Vec<_> = witness.keys.iter().map(|one| (one.key.clone(), one.order.clone())).collect();
    for (_, order) in &mut keys {
        order.sort_unstable();
    }
    keys
}
