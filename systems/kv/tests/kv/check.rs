//! Tests request validation. The check for duplicate writes is compared with an exhaustive search of a
//! transaction's executions.

use crate::strategies::{key, keys, put, txn};
use bytes::Bytes;
use kv::{
    Command, Comparison, Condition, DeleteRange, Keys, KvError, LeaseId, Operand, Put, Range, Step, Txn,
    check,
};
use proptest::collection::vec;
use proptest::prelude::*;

/// Every possible execution of a branch: the writes for each choice of nested branches.
fn executions<'a>(branch: &'a [Step]) -> Vec<Vec<&'a Step>> {
    branch.iter().fold(vec![vec![]], |executions_so_far: Vec<Vec<&'a Step>>, step| {
        let next: Vec<Vec<&Step>> = match step {
            Step::Range(_) => vec![vec![]],
            Step::Put(_) | Step::DeleteRange(_) => vec![vec![step]],
            Step::Txn(inner) => {
                executions(&inner.success).into_iter().chain(executions(&inner.failure)).collect()
            }
        };
        executions_so_far
            .iter()
            .flat_map(|execution| next.iter().map(|more| [execution.clone(), more.clone()].concat()))
            .collect()
    })
}

fn collide(one: &Step, other: &Step) -> bool {
    let hits = |put: &Put, keys: &Keys| match keys {
        Keys::One(key) => put.key == key,
        Keys::Between(from, to) => *from <= put.key && put.key < *to,
        Keys::From(from) => *from <= put.key,
    };
    match (one, other) {
        (Step::Put(one), Step::Put(other)) => one.key == other.key,
        (Step::Put(put), Step::DeleteRange(delete)) | (Step::DeleteRange(delete), Step::Put(put)) => {
            hits(put, &delete.keys)
        }
        _ => false,
    }
}

/// True if two steps in the branch, or in any nested branch, can write the same key in a way that etcd
/// rejects.
fn writes_twice(branch: &[Step]) -> bool {
    let writes = |step| executions(std::slice::from_ref(step)).concat();
    branch.iter().enumerate().any(|(place, later)| {
        let collides = |earlier| {
            let are_nested = matches!((earlier, later), (&Step::Txn(_), Step::Txn(_)));
            let mut own =
                writes(later).into_iter().filter(|step| !are_nested || matches!(step, Step::Put(_)));
            own.any(|one| writes(earlier).iter().any(|other| collide(one, other)))
        };
        matches!(later, Step::Txn(inner) if expected(inner).is_err()) || branch[..place].iter().any(collides)
    })
}

fn expected(txn: &Txn) -> Result<(), KvError> {
    if writes_twice(&txn.success) || writes_twice(&txn.failure) { Err(KvError::DuplicateKey) } else { Ok(()) }
}

/// Generates mostly range deletes, which may nest, touch or overlap, and a few puts.
fn write() -> impl Strategy<Value = Step> {
    let run = prop_oneof![
        8 => (key(), key()).prop_map(|(one, other)| Keys::Between(one.clone().min(other.clone()), one.max(other))),
        1 => keys(),
    ];
    prop_oneof![
        1 => put().prop_map(Step::Put),
        3 => run.prop_map(|keys| Step::DeleteRange(DeleteRange { keys, previous: false })),
    ]
}

proptest! {
    #![proptest_config(crate::cases(2000))]

    #[test]
    fn branch_is_rejected_if_two_writes_collide(steps in vec(write(), 2..6)) {
        let txn = Txn { success: steps, ..Txn::default() };
        prop_assert_eq!(check::command(&Command::Txn(txn.clone()), check::MAX_OPS), expected(&txn));
    }

    #[test]
    fn txn_is_rejected_if_an_execution_writes_a_key_twice(txn in txn()) {
        prop_assert_eq!(check::command(&Command::Txn(txn.clone()), check::MAX_OPS), expected(&txn));
    }
}

fn put_of(key: &'static str) -> Step {
    Step::Put(Put { key: key.into(), value: Some(Bytes::new()), lease: Some(LeaseId::NONE), previous: false })
}

fn success(success: Vec<Step>) -> Command {
    Command::Txn(Txn { success, ..Txn::default() })
}

#[test]
fn empty_key_is_rejected_everywhere() {
    let none = || Keys::One(Bytes::new());
    let hidden = [
        success(vec![put_of("")]),
        success(vec![Step::Range(Range::from_keys(none()))]),
        success(vec![Step::DeleteRange(DeleteRange { keys: none(), previous: false })]),
        success(vec![Step::Txn(Txn { failure: vec![put_of("")], ..Txn::default() })]),
        Command::Txn(Txn {
            conditions: vec![Condition {
                keys: none(),
                comparison: Comparison::Equal,
                operand: Operand::Version(0),
            }],
            ..Txn::default()
        }),
        Command::DeleteRange(DeleteRange { keys: Keys::From(Bytes::new()), previous: false }),
    ];
    for command in hidden {
        assert_eq!(check::command(&command, check::MAX_OPS), Err(KvError::EmptyKey), "{command:?}");
    }
}

#[test]
fn nested_txns_share_the_limit_of_128_ops() {
    let reads = |count| vec![Step::Range(Range::from_keys(Keys::One(Bytes::from_static(b"a")))); count];
    assert_eq!(check::command(&success(reads(128)), check::MAX_OPS), Ok(()));
    assert_eq!(check::command(&success(reads(129)), check::MAX_OPS), Err(KvError::TooManyOps));

    let nested = |outer: usize, inner: usize| {
        let mut steps = reads(outer - 1);
        steps.push(Step::Txn(Txn { failure: reads(inner), ..Txn::default() }));
        success(steps)
    };
    assert_eq!(check::command(&nested(64, 64), check::MAX_OPS), Ok(()));
    assert_eq!(check::command(&nested(64, 65), check::MAX_OPS), Err(KvError::TooManyOps));
}

#[test]
fn deletes_may_overlap_but_not_with_a_put() {
    let delete = |from: &'static str, to: &'static str| {
        Step::DeleteRange(DeleteRange { keys: Keys::Between(from.into(), to.into()), previous: false })
    };
    assert_eq!(check::command(&success(vec![delete("a", "c"), delete("b", "d")]), check::MAX_OPS), Ok(()));
    assert_eq!(check::command(&success(vec![delete("a", "c"), put_of("c")]), check::MAX_OPS), Ok(()));
    assert_eq!(
        check::command(&success(vec![delete("a", "c"), put_of("b")]), check::MAX_OPS),
        Err(KvError::DuplicateKey)
    );
    assert_eq!(
        check::command(&success(vec![put_of("b"), delete("a", "c")]), check::MAX_OPS),
        Err(KvError::DuplicateKey)
    );
}
