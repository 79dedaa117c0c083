//! Finds commits that were acknowledged and then lost.
//!
//! Levels without real-time guarantees allow stale reads, so a commit that no read observes doesn't violate
//! them. But once all clients have stopped and the nodes have converged, a read must see every commit.

use std::collections::HashMap;

use checker_core::Witness;
use history::{History, Key, MicroOp, Seen, Txn, TxnRead};

use crate::explain;
use crate::graph::Node;

/// Finds the first acknowledged append that is missing from the final reads, which start at line `from`.
pub fn lost_commit(history: &History<Txn, TxnRead>, from: u64) -> Option<Witness> {
    let acknowledged =
        (0..).zip(&history.attempts).filter_map(|(node, attempt)| Some((node, attempt, attempt.ret()?)));
    // Transactions with different top-level keys use independent databases.
    let mut lists: HashMap<(Option<&Key>, &Key), (Node, &Seen)> = HashMap::new();
    for (reader, attempt, read) in
        acknowledged.clone().filter(|(_, attempt, _)| attempt.invoked.index >= from)
    {
        let keys = attempt
            .op
            .0
            .iter()
            .filter_map(|step| if let MicroOp::Read(key) = step { Some(key) } else { None });
        lists.extend(keys.zip(&read.0).map(|(key, seen)| ((attempt.key.as_ref(), key), (reader, seen))));
    }
    let earlier =
        acknowledged.filter(|(_, attempt, _)| attempt.completed.is_some_and(|end| end.index < from));
    let mut lost = earlier.filter_map(|(writer, attempt, _)| {
        attempt.op.0.iter().find_map(|step| {
            let MicroOp::Append(key, element) = step else { return None };
            let (reader, seen) = lists.get(&(attempt.key.as_ref(), key))?;
            (!matches!(seen, Seen::List(all) if all.contains(element))).then_some((
                [writer, *reader],
                key,
                *element,
            ))
        })
    });
    let (both, key, element) = lost.next()?;
    let transactions: Vec<_> = history.attempts.iter().collect();
    Some(explain::lost_commit(both, key, element, 1 + lost.count(), &transactions))
}

#[cfg(test)]
mod tests {
    use history::Reader;

    use super::*;

    #[test]
    fn only_acknowledged_appends_must_be_in_final_reads() {
        let lost = |outcome: &str, read: &str, from| {
            let text = format!(
                r#"{{"process":0,"type":"invoke","f":"txn","value":[["append","x",1]]}}
                {{"process":0,"type":"{outcome}","f":"txn","value":[["append","x",1]]}}
                {{"process":1,"type":"invoke","f":"txn","value":[["r","y",null],["r","x",null]]}}
                {{"process":1,"type":"ok","f":"txn","value":[["r","y",null],["r","x",{read}]]}}"#
            );
            let history = Reader::<_, Txn>::new(text.as_bytes()).read_all().unwrap();
            lost_commit(&history, from).map(|witness| witness.sentence)
        };
        let sentence =
            "lost commit: T1 (index 1) appended 1 to x, and the final read by T2 (index 3) does not have it";
        assert_eq!(lost("ok", "null", 2).unwrap(), sentence);
        assert_eq!(
            [lost("ok", "[1]", 2), lost("info", "null", 2), lost("ok", "null", 4)],
            [None, None, None]
        );
    }

    #[test]
    fn final_read_of_another_database_is_ignored() {
        let text = r#"{"process":0,"type":"invoke","f":"txn","key":"a","value":[["append","x",1]]}
            {"process":0,"type":"ok","f":"txn","key":"a","value":[["append","x",1]]}
            {"process":1,"type":"invoke","f":"txn","key":"b","value":[["r","x",null]]}
            {"process":1,"type":"ok","f":"txn","key":"b","value":[["r","x",null]]}"#;
        let history = Reader::<_, Txn>::new(text.as_bytes()).read_all().unwrap();
        assert!(lost_commit(&history, 2).is_none());
    }
}
