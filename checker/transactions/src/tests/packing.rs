//! Tests that packing a history is lossless and preserves its verdict.

use checker_core::{Budget, KeyOrder, Verdict};
use history::{History, Key, Kind, Line, NemesisOp, Observation, Pairing, Seen, Txn, TxnRead};

use super::random::{self, Data, Shape};
use crate::graph::Node;
use crate::{Check, Isolation, Packed, replay};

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
            // The two orders can differ, because each may omit different indeterminate transactions.
            let full_verdict = check.find(&history, &budget).verdict;
            assert_eq!(verified_keys(&verdict, &history), verified_keys(&full_verdict, &history));
            proven[usize::from(has_keys)] += 1;
        }
        assert_eq!(packed.unpack(), history);
    }
    assert!(proven.iter().all(|count| *count > 50), "{proven:?}");
}

/// Asserts that the verdict is *valid* and that the order of each key explains the history. Returns the
/// keys.
fn verified_keys(verdict: &Verdict, history: &History<Txn, TxnRead>) -> Vec<Option<Key>> {
    let Verdict::Valid { linearization: Some(witness) } = verdict else { panic!("{verdict:?}") };
    let strict = Isolation::StrictSerializable.into();
    for KeyOrder { key, order, .. } in &witness.keys {
        let transactions: Vec<_> = history.attempts.iter().filter(|one| one.key == *key).collect();
        let invoked_at = |line: u64| transactions.iter().position(|one| one.invoked.index == line).unwrap();
        let nodes: Vec<_> = order.iter().map(|line| Node::try_from(invoked_at(*line)).unwrap()).collect();
        let is_witness = replay::explains(&nodes, &transactions[..], strict, &Seen::Nothing);
        assert!(is_witness, "{order:?} doesn't explain {key:?} in {history:?}");
    }
    witness.keys.iter().map(|one| one.key.clone()).collect()
}
